#!/bin/sh
# Fetches every student's repository and grades the class. The reports are in grades/ afterwards.
#
#   REPOSITORIES  where they are, with {} for the student's id: https://github.com/my-school/week-3-{}.git
#   TOKEN         a token that may read them, where they are private
#
# A commit's time is what its author's machine said. Where that matters, run this just after the due date.
set -eu
cd "$(dirname "$0")"
if [ -z "${REPOSITORIES:-}" ]; then
  echo "REPOSITORIES is not set: where are the students' repositories? With {} for the id." >&2
  exit 2
fi
chmod +x swarmlab
rm -rf submissions
mkdir submissions
./swarmlab class students . | while read -r id; do
  url=$(printf '%s' "$REPOSITORIES" | sed "s|{}|$id|; s|^https://|https://${TOKEN:+oauth2:$TOKEN@}|")
  if GIT_TERMINAL_PROMPT=0 git clone --quiet --depth 1 "$url" "submissions/$id" </dev/null 2>/dev/null; then
    echo "$id,$(git -C "submissions/$id" log -1 --format=%cI)" >>submissions/submitted.csv
  else
    echo "nothing from $id"
  fi
done
# this machine is thrown away afterwards: nobody minds if an answer uses it up
./swarmlab grade submissions --trusted --assignment .
