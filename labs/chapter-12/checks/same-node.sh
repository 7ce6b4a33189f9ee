# Says whether this node joined the swarm before its engine last started.
# shellcheck shell=sh

{ date -u -r /var/run/docker.sock '+"%Y-%m-%dT%H:%M:%S.%NZ" same'; docker node inspect self --format '{{json .CreatedAt}} new' 2>/dev/null; } |
  LC_ALL=C sort | awk '/^"/ { last = $2 } END { print last }'
