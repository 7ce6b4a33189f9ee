# Says whether the log of the running `kettle` container is limited to 4 MB.
# shellcheck shell=sh disable=SC2016

format='{{.HostConfig.LogConfig.Type}}{{range $key, $value := .HostConfig.LogConfig.Config}} {{$key}}={{$value}}{{end}}'
container=$(docker ps -q --filter label=com.docker.swarm.service.name=kettle | head -n 1)
[ -n "$container" ] || { echo absent; exit; }
docker inspect --format "$format" "$container" | awk '{
  size = $1 == "local" ? "20m" : ""
  files = $1 == "local" ? 5 : 1
  for (i = 2; i <= NF; i++) {
    if ($i ~ /^max-size=/) size = tolower(substr($i, 10))
    if ($i ~ /^max-file=/) files = substr($i, 10)
  }
  unit = size ~ /k/ ? 1024 : size ~ /m/ ? 1024 * 1024 : size ~ /g/ ? 1024 * 1024 * 1024 : 1
  if ($1 == "none") print "small"
  else if (size + 0 <= 0) print "unlimited"
  else print (size * unit * files <= 4 * 1024 * 1024 ? "small" : "large")
}'
