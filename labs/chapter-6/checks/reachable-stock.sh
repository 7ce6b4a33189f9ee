# Counts the tasks of `stock` that answer this node's task of `web` within @seconds@ seconds. It asks them all at once.
# shellcheck shell=sh
# shellcheck disable=SC2046 # Each ID becomes an argument.

docker exec $(docker ps -q -f name=^web) sh -c 'for ip in $(nslookup tasks.stock | grep -o "10\.0\.9\.[0-9]*" | sort -u); do curl -s -m @seconds@ -o /dev/null http://$ip/ && echo answers & done; wait' | grep -c answers
