# Tries the learner's alert on two targets that fail, one that recovers quickly, and one that stays up.
# shellcheck shell=sh

rules=$(docker exec "$(docker ps -q --filter name=monitor_monitor | head -n 1)" cat /etc/prometheus/rules.yml) || exit 0
swarmlab probe rules "$rules" \
  'up{job="machines",node="manager7",instance="10.77.0.31:9323"} 1+0x9 0+0x20' \
  'up{job="tasks",service="till",node="worker8",instance="10.0.9.8:80"} 1+0x9 0+0x20' \
  'up{job="tasks",service="till",node="worker9",instance="10.0.9.9:80"} 1+0x9 0+0x2 1+0x17' \
  'up{job="machines",node="worker8",instance="10.77.0.38:9323"} 1+0x30' |
  awk '/ FIRING .*alertname="TargetDown"/ { fired++; if ($1 != 15) timing = $1 < 15 ? "early" : "late" }
    END { print timing ? timing : fired == 2 ? "right" : fired ? "some" : "never" }'
