# Says which of the swarm's join tokens manager1 serves to new machines.
# shellcheck shell=sh

case $(curl -s -m 5 http://manager1:8000/token) in
  "$(docker swarm join-token --quiet worker)") echo worker ;;
  "$(docker swarm join-token --quiet manager)") echo manager ;;
  *) echo invalid ;;
esac
