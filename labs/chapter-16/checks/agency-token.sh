# Says whether the join token in `agency-token` is still valid, or whether the file was changed.
# shellcheck shell=sh

token=$(docker swarm join-token -q worker) || exit 1
if grep -qsF "$token" agency-token; then echo valid
elif ! grep -qs '^SWMTKN-1-' agency-token; then echo changed
else { docker info --format '{{json .Swarm.Cluster.CreatedAt}} changed{{println}}{{json .Swarm.Cluster.UpdatedAt}} changed'
  date -u -r agency-token '+"%Y-%m-%dT%H:%M:%S.%NZ" refused'; } | LC_ALL=C sort | awk 'NR == 2 { print $2 }'
fi
