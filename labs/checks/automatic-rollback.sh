# Prints @release@ if the last update of @service@ is the one that started an unhealthy task.
# shellcheck shell=sh
# shellcheck disable=SC2046 # Each ID becomes an argument.

# An automatic rollback belongs to the update that failed, so the bad task is no older than that update.
# A rollback by hand is a new update, which starts after the bad task.
began=$(docker service inspect @service@ --format '{{if .UpdateStatus}}{{json .UpdateStatus.StartedAt}}{{end}}' 2>/dev/null)
[ -n "$began" ] || { echo 'no release since the last change'; exit; }
{ echo "$began 0"; docker inspect --format '{{json .CreatedAt}} {{.Spec.ContainerSpec.Image}}' $(docker service ps -q @service@) 2>/dev/null; } |
  LC_ALL=C sort | sed -n '/ 0$/,$p' | grep -q web:unhealthy &&
  echo "@release@" || echo 'another update, or a rollback by hand'
