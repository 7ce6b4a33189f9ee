# Names the first setting in loyalty.yml that differs from the hotfix.
# shellcheck shell=sh

docker stack config -c /root/loyalty.yml 2>/dev/null | tr -d '"' | awk '
  $1 == "image:" { image = $2 }
  $1 == "replicas:" { replicas = $2 }
  $1 == "POINTS:" || $1 == "DEBUG:" { env = env $1 $2 }
  END {
    if (NR == 0) print "invalid"
    else if (image != "swarmlab/web:2.0") print "image"
    else if (replicas != 2) print "replicas"
    else if (env != "POINTS:3") print "environment"
    else print "same"
  }'
