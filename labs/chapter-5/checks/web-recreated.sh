# Says whether the learner removed and recreated `web`.
# shellcheck shell=sh

{ docker events --since 1 --until 0s --filter type=service --filter service=web; docker service ls --filter label=lab.reset --format 'reset {{.Name}}'; } |
  awk '/ service remove / { new = 1 } /replicas\.new=3, replicas\.old=6[,)]/ || /^reset web$/ { new = 0 } END { print new ? "recreated" : "original" }'
