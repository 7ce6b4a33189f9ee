# Says whether `shop` was created before this node's engine started, and so came from the backup.
# shellcheck shell=sh

created=$(docker service inspect shop --format '{{json .CreatedAt}}' 2>/dev/null) || { echo missing; exit; }
{ echo "$created recreated"; date -u -r /var/run/docker.sock '+"%Y-%m-%dT%H:%M:%S.%NZ" original'; } | LC_ALL=C sort | awk 'END { print $2 }'
