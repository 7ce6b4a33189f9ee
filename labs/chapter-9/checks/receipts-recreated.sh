# Says whether the learner removed and recreated `receipts`.
# shellcheck shell=sh

docker events --since 1 --until 0s --filter type=service --filter service=receipts |
  awk '/ service remove / { new = 1 } /updatestate\.new=paused/ { new = 0 } END { print new ? "recreated" : "original" }'
