# Says whether the registry accepted the pull for the newest task of `blend`.
# shellcheck shell=sh

since=$(docker service ps -q --filter desired-state=running blend 2>/dev/null | xargs -r docker inspect --format '{{json .CreatedAt}}' | tr -d '"' | LC_ALL=C sort | tail -n 1)
[ -n "$since" ] || { echo none; exit; }
docker service logs --raw --since "$since" vault 2>/dev/null |
  awk '/blend.manifests/ { if ($NF == 401) refused = 1; else accepted = 1 } END { print refused && !accepted ? "refused" : "accepted" }'
