# Compares the secret in this node's task of `sessions` with /lab/session.key.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=sessions | head -n 1)
[ -n "$task" ] || { echo "no task of sessions runs on this node"; exit; }
key=$(docker exec $task cat /run/secrets/session-key 2>/dev/null) || { echo 'the task has no /run/secrets/session-key'; exit; }
[ "$key" = "$(cat /lab/session.key)" ] && echo 'the key from the file' || echo 'different content'
