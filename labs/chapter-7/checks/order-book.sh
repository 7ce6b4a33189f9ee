# Prints the order book as this node's task of @service@ sees it.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=@service@ | head -n 1)
[ -n "$task" ] || { echo "no task of @service@ runs on this node"; exit; }
docker exec $task cat /data/book 2>/dev/null || echo 'there is no /data/book'
