# Says whether the service that version 2 depends on is running.
# shellcheck shell=sh

# The wording doesn't name `prices`, because finding it is the exercise.
docker service ps prices --filter desired-state=running --format '{{.CurrentState}}' 2>/dev/null | grep -q Running &&
  echo 'what version 2 needs is running' || echo 'something that version 2 needs is not running'
