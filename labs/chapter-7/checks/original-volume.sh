# Says whether this node's task of `invoices` mounts the `order-book` volume.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=invoices | head -n 1)
[ -n "$task" ] || { echo "no task of invoices runs on this node"; exit; }
book=$(docker volume inspect order-book --format '{{.Mountpoint}}')
docker inspect $task --format '{{range .Mounts}}{{println .Source .Destination}}{{end}}' | grep -qxF "$book /data" &&
  echo 'the book with the original order' || echo 'a different book, or none'
