# Prints the volume that the task of `search` in slot @slot@ mounts at /data.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=search -f name=search.@slot@. | head -n 1)
[ -n "$task" ] || { echo "no task in slot @slot@ runs on this node"; exit; }
docker inspect $task --format '{{range .Mounts}}{{if eq .Destination "/data"}}{{.Name}}{{end}}{{end}}'
