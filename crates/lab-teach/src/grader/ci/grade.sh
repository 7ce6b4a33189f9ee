#!/bin/sh
# Fetches every student's repository and grades the class. The reports are written to grades/.
#
#   grade.sh [fetch | shard I | merge]    one stage, if several machines share the work
#
#   SWARMLAB_URL  the address of @ARCHIVE@, or of the binary; the archive beside it for this machine's architecture is used
#   REPOSITORIES  their URL, with {} for the student's id or GitHub login: https://github.com/my-school/week-3-{}.git
#   TOKEN         a token with read access, if they are private
#
# Commit times come from the student's machine and can be forged. If that matters, run this just after the due date.
set -eu
cd "$(dirname "$0")"
machine=$(uname -m)
# swarmlab.sha256 pins the build for @PINNED@. On another machine, the version and the commit have to match instead.
is_pinned() {
  [ -f swarmlab ] || return 1
  if [ "$machine" = @PINNED@ ]; then
    sha256sum --check --status swarmlab.sha256
  else
    [ "$(./swarmlab --version 2>/dev/null)" = 'swarmlab @VERSION@' ]
  fi
}
if ! is_pinned; then
  # Several machines may share this folder, so the program goes elsewhere.
  own=$(mktemp -d)
  trap 'rm -rf "$own"' EXIT
  cp swarmlab.sha256 "$own"
  program=$own/swarmlab
  url=$(printf %s "${SWARMLAB_URL:-@URL@}" | sed -E "s/-linux-(x86_64|aarch64)[.]tar/-linux-$machine.tar/")
  if command -v swarmlab >/dev/null; then ln -s "$(command -v swarmlab)" "$program"; fi
  if ! (cd "$own" && is_pinned); then
    [ -n "$url" ] || { echo "SWARMLAB_URL is not set; set it to the address of @ARCHIVE@" >&2 && exit 2; }
    rm -f "$program"
    curl --fail --silent --show-error --location --retry 3 --output "$own/download" "$url"
    tar -xJOf "$own/download" --wildcards '*/bin/swarmlab' >"$program" 2>/dev/null || cp "$own/download" "$program"
    chmod +x "$program"
    (cd "$own" && is_pinned) || { echo "$url isn't the build that swarmlab.sha256 pins; run 'swarmlab class ci' with that release" >&2 && exit 2; }
  fi
fi
program=${program:-./swarmlab}

fetch() {
  if [ -z "${REPOSITORIES:-}" ]; then
    echo "REPOSITORIES is not set; set it to the URL of the students' repositories, with {} for the student id" >&2
    exit 2
  fi
  if [ -e submissions ]; then
    earlier=$(mktemp -d submissions-XXXXXX)
    mv submissions "$earlier"
    echo "Moved the earlier submissions to $earlier." >&2
  fi
  "$program" class fetch "$REPOSITORIES" .
}
# Grading never downloads. It stops if an image is still missing, and continues if this machine already had it.
pull() { for image in @IMAGES@; do "$program" image pull "$image" || echo "couldn't pull $image" >&2; done; }
# --trusted is safe here, because this machine is disposable and an answer may exhaust it.
grade() { "$program" grade submissions --trusted --assignment . "$@"; }

case ${1:-all} in
  all) fetch && pull && grade ;;
  fetch) fetch ;;
  shard) pull && grade --shard "$2/@SHARDS@" --out "shards/$2" ;;
  merge) grade --merge shards/* ;;
  *) echo "usage: grade.sh [fetch | shard I | merge]" >&2 && exit 2 ;;
esac
