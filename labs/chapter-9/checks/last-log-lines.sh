# Prints the last two log lines of a replaced task of `packing`.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker service ps -q --filter desired-state=shutdown packing 2>/dev/null | head -n 1)
[ -n "$task" ] || { echo 'no task has been replaced'; exit; }
docker service logs --raw $task | tail -n 2 | paste -s -d , | sed 's/,/, /'
