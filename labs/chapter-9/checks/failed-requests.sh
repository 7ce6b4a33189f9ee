# Counts the requests that failed during a release. The customers log each answer's version, or `x` for a failure.
# @before@ is a run of answers from the old version, and @after@ is the new version.
# shellcheck shell=sh
# shellcheck disable=SC2086 # The unquoted values are IDs or numbers.

# Only the running task's log counts, so stopping the customers during the release proves nothing.
log=$(docker service ps -q --filter desired-state=running customers 2>/dev/null | head -n 1 | xargs -r docker service logs --raw | tr -d '\n')
failed=$(echo "$log" | sed 's/.*@before@//' | tr -cd x | wc -c)
case $log in
  *@before@*@after@) echo $failed ;;
  *@before@*) [ $failed -gt 1 ] && echo $failed || echo waiting ;;
  *) echo missed ;;
esac
