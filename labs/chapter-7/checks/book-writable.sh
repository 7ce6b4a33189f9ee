# Says whether this node's task of `accounts` can write to the order book.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=accounts | head -n 1)
[ -n "$task" ] || { echo "no task of accounts runs on this node"; exit; }
docker exec $task sh -c 'if [ ! -e /data/book ]; then echo "there is no /data/book"; elif [ -w /data/book ]; then echo writable; else echo read-only; fi'
