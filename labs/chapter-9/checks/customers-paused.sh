# Says whether the customers were paused during or after the last release of `shop`.
# shellcheck shell=sh

docker events --since 1 --until 0s --filter event=update --filter event=pause --filter event=unpause --filter event=kill --filter event=start |
  awk '/ container / && /service\.name=customers[,)]/ {
      if (/ pause / || /signal=19[,)]/) paused = missed = 1
      else if (/ (unpause|start) / || /signal=(9|18)[,)]/) paused = 0
    }
    / service update / && /name=shop[,)]/ && /image\.new=/ { missed = paused }
    END { print missed ? "paused" : "running" }'
