# Says whether this node's task of `labels` has its bind mount.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=labels | head -n 1)
[ -n "$task" ] || { echo "no task of labels runs on this node"; exit; }
docker inspect $task --format '{{range .Mounts}}{{println .Source .Destination}}{{end}}' | grep -qx '/root/templates /templates' ||
  { echo 'it runs without its original mount'; exit; }
docker exec $task test -d /templates && echo 'it runs with its folder' || echo '/templates is not a folder'
