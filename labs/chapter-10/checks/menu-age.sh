# Says which was created last: `menu_board` or its config.
# shellcheck shell=sh

id=$(docker service inspect menu_board --format '{{range .Spec.TaskTemplate.ContainerSpec.Configs}}{{println .ConfigID .File.Name}}{{end}}' | awk '$2 ~ "^/?menu.txt$" { print $1 }')
[ -n "$id" ] && { docker config inspect "$id" --format '{{json .CreatedAt}} config'; docker service inspect menu_board --format '{{json .CreatedAt}} service'; } | LC_ALL=C sort | awk 'END { print $2 }'
