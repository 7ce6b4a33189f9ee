# Says whether the join token in `note` is still valid, or whether the file was changed.
# shellcheck shell=sh

# With a later `--since`, Docker would stop searching at the first event that is out of order.
joined=$(docker events --since 1 --until 0s --filter type=node --filter event=create --format '{{.TimeNano}}' | tail -n 1)
token=$(docker swarm join-token -q worker) || exit 1
if grep -qsF "$token" note; then echo valid
elif ! grep -qs '^SWMTKN-1-' note; then echo changed
elif [ -n "$joined" ] && [ "$joined" -lt "$(stat -c %.9Z note | tr -d .)" ]; then echo changed
else echo refused; fi
