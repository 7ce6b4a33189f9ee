# Prints the permissions of the password file in this node's task of `refunds`.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=refunds | head -n 1)
[ -n "$task" ] || { echo "no task of refunds runs on this node"; exit; }
docker exec $task stat -c %A /etc/refunds/password 2>/dev/null || echo 'there is no /etc/refunds/password'
