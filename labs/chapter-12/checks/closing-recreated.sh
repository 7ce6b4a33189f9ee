# Says whether `closing` was created after the swarm and `note` last changed.
# shellcheck shell=sh

{ docker service inspect closing --format '{{json .CreatedAt}} recreated'
  docker info --format '{{json .Swarm.Cluster.UpdatedAt}} original'
  date -u -r note '+"%Y-%m-%dT%H:%M:%S.%NZ" original' 2>/dev/null; } | LC_ALL=C sort | awk 'END { print $2 }'
