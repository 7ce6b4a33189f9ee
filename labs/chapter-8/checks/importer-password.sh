# Says whether this node's task of `restock` has the right password.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

task=$(docker ps -q -f label=com.docker.swarm.service.name=restock | head -n 1)
[ -n "$task" ] || { echo "no task of restock runs on this node"; exit; }
sum=$(docker exec $task sha256sum /run/secrets/importer-password 2>/dev/null) || { echo 'there is no /run/secrets/importer-password'; exit; }
case $sum in 3a4a632446a802aa*) echo accepted ;; *) echo refused ;; esac
