# Counts the tasks of `shop_web` whose lines have reached the collector's file.
# shellcheck shell=sh

docker service ps --filter desired-state=running --format '{{.Node}} [^ ]*{{.Name}}.{{.ID}}' shop_web |
  while read -r sender; do grep -qs "$sender" /root/logs/shop.log && echo "$sender"; done | wc -l
