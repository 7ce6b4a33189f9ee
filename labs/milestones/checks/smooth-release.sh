# Prints `smooth` if no checkout has failed since the storefront's oldest task was created, and both versions have served since.
# shellcheck shell=sh
# shellcheck disable=SC2046 # Each ID becomes an argument.

# Going back to 1.0 isn't the release.
docker service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' storefront 2>/dev/null | grep -q ':2\.0' || { echo 'no change'; exit; }

began=$(docker inspect --format '{{json .CreatedAt}}' $(docker service ps -q -f desired-state=running storefront 2>/dev/null) 2>/dev/null |
  LC_ALL=C sort | head -n 1 | cut -c 2-20 | tr T ' ')
[ -n "$began" ] || { echo 'no change'; exit; }
report=$(curl -s -m 8 "http://127.0.0.1:8081/?format=json&since=$(date -u -d "$began" +%s)")
case $report in
  '') echo 'no report' ;;
  *'"reason"'*) echo failed ;;
  *'"1.0":'*'"2.0":'*) echo smooth ;;
  *) echo 'no change' ;;
esac
