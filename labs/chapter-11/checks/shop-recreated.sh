# Says whether the learner removed and recreated `shop`.
# shellcheck shell=sh

{ docker events --since 1 --until 0s --filter type=service --filter service=shop; docker service ls --filter label=lab.reset --format 'reset {{.Name}}'; } |
  awk '/ service remove / { new = 1 } /^reset shop$/ { new = 0 } END { print new ? "recreated" : "original" }'
