# Prints the other services that were removed together with `web`, or after it.
# shellcheck shell=sh

{ docker events --since 1 --until 0s --filter type=service --filter event=remove --format '{{.Actor.Attributes.name}} {{json .}}' |
    sed 's/ .*"time":\([0-9]*\).*/ \1/'
  docker service ls --format '{{.Name}} 0'; } |
  awk '{ removed[$1] = $2 }
    END { for (name in removed) if (name ~ /^(mailer|prices)$/ && removed["web"] && removed[name] >= removed["web"] - 2) print name }'
