# Prints the last lines of the customers' log.
# shellcheck shell=sh

# Lines from before the lab was last switched off don't show that anyone is being served now.
id=$(docker ps -q --filter label=com.docker.swarm.service.name=customers | head -n 1)
docker logs --tail 3 --since "$(docker inspect --format '{{.State.StartedAt}}' "$id")" "$id"
