# Says whether this node's task of `ledger` can reach manager1.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=ledger | head -n 1)
[ -n "$task" ] || { echo "no task of ledger runs on this node"; exit; }
docker exec $task ping -c 1 -W 1 10.77.0.11 > /dev/null 2>&1 && echo 'it reaches manager1' || echo 'no way out'
