# Says whether `labels` is still the original service.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

# The original service has rejected tasks in its history, and all of its tasks have the same definition. `--force` changes neither.
tasks=$(docker service ps -q labels 2>/dev/null)
[ -n "$tasks" ] || { echo 'the service was removed'; exit; }
docker service ps labels --format '{{.CurrentState}}' | grep -q Rejected || { echo 'the service was replaced'; exit; }
definitions=$(docker inspect --format '{{json .Spec.ContainerSpec}} {{json .Spec.Placement.Constraints}}' $tasks 2>/dev/null | sort -u | wc -l)
[ $definitions = 1 ] && [ "$(docker service inspect labels --format '{{.Spec.Mode.Replicated.Replicas}}')" = 1 ] &&
  echo 'the original service' || echo 'the service was changed'
