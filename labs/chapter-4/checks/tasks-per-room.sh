# Counts the running tasks of `web` in each room.
# shellcheck shell=sh
# shellcheck disable=SC2034 # `age` takes the rest of the line.

docker service ps web --filter desired-state=running --format '{{.Node}} {{.CurrentState}}' | {
  cellar=0 attic=0
  while read -r node state age; do
    case $node/$state in
      worker[123]/Running) cellar=$((cellar + 1)) ;;
      worker4/Running) attic=$((attic + 1)) ;;
    esac
  done
  echo "$cellar in the cellar, $attic in the attic"
}
