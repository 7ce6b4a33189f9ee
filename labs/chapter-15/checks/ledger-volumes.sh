# Counts the named volumes that the two ledgers mount at /data.
# shellcheck shell=sh

docker service inspect books_ledger-0 books_ledger-1 --format '{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{println .Type .Target .Source}}{{end}}' |
  awk '$1 == "volume" && $2 ~ "^/data/?$" && NF == 3 { n++ } END { print n + 0 }'
