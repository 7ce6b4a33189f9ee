#!/bin/sh
# Fetches every student's repository and grades the class. The reports are written to grades/.
#
#   REPOSITORIES  their URL, with {} for the student's id: https://github.com/my-school/week-3-{}.git
#   TOKEN         a token with read access, if they are private
#
# Commit times come from the student's machine and can be forged. If that matters, run this just after the due date.
set -eu
cd "$(dirname "$0")"
if [ -z "${REPOSITORIES:-}" ]; then
  echo "REPOSITORIES is not set; set it to the URL of the students' repositories, with {} for the student id" >&2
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
    echo "no submission from $id"
  fi
done
# --trusted is safe here, because this machine is disposable and an answer may exhaust it.
./swarmlab grade submissions --trusted --assignment .
