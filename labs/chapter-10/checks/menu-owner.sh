# Says whether the config with the menu belongs to the stack.
# shellcheck shell=sh

id=$(docker service inspect menu_board --format '{{range .Spec.TaskTemplate.ContainerSpec.Configs}}{{println .ConfigID .File.Name}}{{end}}' | awk '$2 ~ "^/?menu.txt$" { print $1 }')
if [ -z "$id" ]; then echo none
elif docker config ls -q --filter label=com.docker.stack.namespace=menu | grep -qx "$id"; then echo stack
else echo other; fi
