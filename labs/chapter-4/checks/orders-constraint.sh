# Says what the constraints of `orders` select a node by.
# shellcheck shell=sh
# shellcheck disable=SC2018,SC2019 # The constraints are ASCII.

case $(docker service inspect orders --format '{{.Spec.TaskTemplate.Placement.Constraints}}' | tr -d ' ' | tr A-Z a-z) in
  *node.hostname*|*node.id*) echo "a machine's name or ID" ;;
  *node.labels.room==*node.labels.disk==ssd*|*node.labels.disk==ssd*node.labels.room==*) echo "the room as well as the disk's label" ;;
  *node.labels.disk==ssd*) echo "the disk's label" ;;
  *) echo "neither the disk's label nor a name" ;;
esac
