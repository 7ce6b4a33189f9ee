# Prints the update state of `station_web`. A rollback counts only if an unhealthy task has exited.
# shellcheck shell=sh

state=$(docker service inspect station_web --format '{{with .UpdateStatus}}{{.State}}{{end}}')
if [ "$state" = rollback_completed ] && ! docker service ps station_web --format '{{.Image}} {{.CurrentState}}' | grep -qE 'web:unhealthy.* (Failed|Complete)'
then echo other; else echo "$state"; fi
