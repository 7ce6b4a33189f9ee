# Says whether the join token in `note` is still valid, or whether the file was changed.
# shellcheck shell=sh

joins() { docker events --since "$1" --until 0s --filter type=node --filter event=create; }
token=$(docker swarm join-token -q worker) || exit 1
if grep -qsF "$token" note; then echo valid
elif ! grep -qs '^SWMTKN-1-' note; then echo changed
elif [ -n "$(joins 1)" ] && [ -z "$(joins "$(stat -c %.9Z note)")" ]; then echo changed
else echo refused; fi
