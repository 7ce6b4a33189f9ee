# Says whether a replica limit or a host-mode port keeps `teas` to one task per node.
# shellcheck shell=sh

docker service inspect teas --format 'max {{with .Spec.TaskTemplate.Placement}}{{.MaxReplicas}}{{end}} {{json .Spec.EndpointSpec}}' | awk 'NF { print ($2 == 1 || /PublishedPort[^}]*host/) ? "one" : "several" }'
