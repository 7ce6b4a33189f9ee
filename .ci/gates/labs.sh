# shellcheck shell=bash
# Gates that run the book's chapters.

# Set by .ci/run.
: "${cache:?}" "${debug:?}" "${release:?}" "${scratch:?}" "${user:?}"

# Every chapter, as its readers run it: as an ordinary user.
labs() {
  [ -x "$debug" ] || cargo build --quiet
  install -m 755 "$debug" "$scratch/swarmlab"
  each_chapter runuser --user "$user" -- env --chdir / XDG_RUNTIME_DIR= "$scratch/swarmlab" run
}

book() {
  [ -x "$debug" ] || cargo build --quiet
  "$debug" book build --dest "$CARGO_TARGET_DIR/book"
  "$debug" book check --built "$CARGO_TARGET_DIR/book"
}

# Every chapter as root, as on the kernels of WSL 2 and Docker Desktop.
labs_without_fib_and_numgen() { SWARMLAB_NFT_WITHOUT=fib,numgen "$release" run --format plain "$1"; }

# Every check fails before its step and passes after it.
checks_fail_then_pass() { "$release" verify --checks "$1"; }

# Every step works after a pause, after a restart and out of order, if necessary with the repair that the lab offers, and from its
# sitting's starting state.
labs_at_a_persons_pace() { "$release" verify all "--$1"; }

# Every exercise's wrong answers and alternatives.
answers_get_their_verdicts() { "$release" verify --answers "$1"; }

# A few trials of the incidents' proof. The seed is fixed, so that a failure can be repeated.
incidents() {
  [ -x "$debug" ] || cargo build --quiet
  install -m 755 "$debug" "$scratch/swarmlab"
  runuser --user "$user" -- env --chdir / XDG_RUNTIME_DIR= "$scratch/swarmlab" verify incidents --sample 16 --jobs 8
}

# Every cause in each of its places, with its repairs and the blind recipes, and every pair of causes. Then some classes' draws.
incidents_are_proven() (
  "$release" verify incidents --jobs 24
  cd "$(mktemp -d -p "$scratch")" || exit
  for level in 1 2 3; do
    "$release" class new "level-$level" --incidents scheduling,releases,tasks,networks,data,nodes --level $level
    printf '%s\n' id s{1..6} >"level-$level/roster.csv"
    "$release" class handout "level-$level"
  done
)

# Every chapter passes on the Docker Engine in SWARMLAB_DOCKER_DIR, or else on Debian's. Steps that need IPVS or ESP run in an emulated
# machine if this kernel lacks them.
labs_on_docker_engine() {
  local chapter=${1#emulated-} part=--emulated
  [ "$1" != "$chapter" ] || part=--native
  tests/oracle/run "$release" "$chapter" $part "$cache/gates/docker-$chapter-$(chapter_inputs "$chapter").json"
}

prepare_labs_on_docker_engine() { tests/oracle/emulate --prepare; }

# The last first: they take longest.
chapters() { for lab in labs/*/lab.toml; do basename "$(dirname "$lab")"; done | sort -rV; }

# Runs `COMMAND CHAPTER` for every chapter, a few at a time since a lab mostly waits; prints what each said in order.
each_chapter() {
  local failed=0 chapter
  # shellcheck disable=SC2016 # The inner shell expands these.
  chapters | xargs -P 3 -I '{}' sh -c '"$@" "{}" >"'"$scratch"'/{}" 2>&1; echo $? >"'"$scratch"'/{}.code"' -- "$@"
  for chapter in $(chapters); do
    cat "$scratch/$chapter"
    [ "$(cat "$scratch/$chapter.code")" = 0 ] || { echo "FAILED: $* $chapter"; failed=1; }
  done
  return $failed
}

# Prints a checksum of what a chapter's result depends on: the source that the release was built from, and the chapter's files.
chapter_inputs() {
  local built unused=$'\tcrates/([^/]*/tests|lab-tui|lab-web|swarm-sim)/'
  built=$(release_commit)
  {
    [ -z "${SWARMLAB_DOCKER_DIR:-}" ] || "$SWARMLAB_DOCKER_DIR/dockerd" --version
    git ls-tree -r "$built" -- Cargo.toml Cargo.lock build.rs src crates | grep -vE "$unused" &&
      git ls-files -z -co --exclude-standard -- "labs/$1/" labs/checks/ "book/src/$1.md" tests/oracle/ | xargs -0 sha256sum
  } | sha256sum | cut -c 1-16
}

release_commit() { [ -x "$release" ] && "$release" --version | sed 's/.*(\(.*\))$/\1/'; }
