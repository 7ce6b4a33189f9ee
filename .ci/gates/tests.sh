# shellcheck shell=bash
# Gates that run `cargo test` on different machines, and its slow parts.

# Set by .ci/run.
: "${cache:?}" "${debug:?}" "${scratch:?}" "${user:?}"

# The README's test command on an unprepared machine, and then the tests that skipped there on the prepared one.
tests() {
  local skipped name
  log_tests "$scratch/unprepared" .ci/unprepared cargo test --no-fail-fast
  mapfile -t skipped < <(sed -n 's/.*SKIPPED \([^ ]*\): needs .*/\1/p' "$scratch/unprepared" | sort -u)
  [ ${#skipped[@]} -gt 0 ] || { echo "no test reported a skip, although Docker's CLI was hidden" >&2; return 1; }

  say "the ${#skipped[@]} tests that skipped, on the prepared machine"
  log_tests "$scratch/prepared" cargo test --no-fail-fast --tests -- --exact "${skipped[@]}"
  for name in "${skipped[@]}"; do
    grep -qF "test $name ..." "$scratch/prepared" || { echo "$name skipped, and didn't run again" >&2; return 1; }
  done
}

# Where namespaces are forbidden, the tests that need them skip, the others pass, and `run` prints the remedy.
tests_without_namespaces() {
  local status=0
  .ci/unprepared --no-namespaces cargo test --quiet --no-fail-fast
  .ci/unprepared --no-namespaces "$debug" run chapter-5 | tee "$scratch/refusal" || status=$?
  [ $status = 2 ]
  grep -q remedy: "$scratch/refusal"
}

prepare_tests_without_namespaces() { build_tests; }

# All tests as an ordinary user on an unprepared machine, and the end-to-end tests on the prepared one. Both run under load.
tests_as_user() {
  local runner="target.'cfg(unix)'.runner = ['$PWD/.ci/as-user', '$user']"
  case $1 in
    unprepared) under_load .ci/unprepared cargo --config "$runner" test --tests --no-fail-fast ;;
    prepared) SWARMLAB_ALLOWED_SKIPS=$SWARMLAB_ALLOWED_SKIPS,root under_load cargo --config "$runner" test --test e2e ;;
  esac
}

prepare_tests_as_user() { build_tests; }

# All tests as root on the prepared machine. With `tests_as_user`, that makes three runs under load.
tests_under_load() { under_load cargo test --no-fail-fast; }

prepare_tests_under_load() { build_tests; }

# The tests, or the chapters, on a machine that has the real program behind every applet and stand-in.
on_a_crowded_machine() {
  case $1 in
    tests) .ci/crowded "$cache/crowded" cargo test --no-fail-fast ;;
    chapters) each_chapter .ci/crowded "$cache/crowded" "$debug" run ;;
  esac
}

prepare_on_a_crowded_machine() {
  build_tests
  .ci/crowded --prepare "$cache/crowded"
}

# A made-up class of forty, hostile ones among them, graded as root and as an ordinary user.
class_of_forty_is_graded() {
  prefer_release
  some_tests --test e2e -- --ignored classroom::
}

prepare_class_of_forty_is_graded() { build_tests; }

# Every exercise of the book, answered by an untidy student, alone and in whole assignments, submitted and graded.
# SWARMLAB_CHAPTERS=2,10 and SWARMLAB_SEEDS=1,2 choose a part.
grades_match_the_lab() {
  local selection
  case $1 in
    exercises) selection=(homework::untidy:: --skip homework::untidy::assignments::) ;;
    assignments) selection=(homework::untidy::assignments::) ;;
  esac
  SWARMLAB_BIN=$(realpath "${release:?}") some_tests --test e2e -- --ignored --nocapture --test-threads 1 "${selection[@]}"
}

prepare_grades_match_the_lab() { build_tests; }

# Managers that die and are cut off, again and again.
writes_survive_crashes() { some_tests --test e2e -- --ignored crashes::; }

prepare_writes_survive_crashes() { build_tests; }

# Both clients read many more generated stack files than `tests` has time for.
stack_files_match_docker() { STACK_FILES=6000 some_tests -p docker-cli --test stack_files; }

prepare_stack_files_match_docker() { cargo test --quiet --no-run -p docker-cli --test stack_files; }

invariants_in_simulation() {
  case $1 in
    seeds) some_tests -p swarm-sim -- --ignored ;;
    hours) cargo sim -- --hours 240 ;;
  esac
}

prepare_invariants_in_simulation() {
  cargo test --quiet --no-run -p swarm-sim
  cargo build --quiet --profile sim -p swarm-sim
}

build_tests() { cargo test --quiet --no-run; }

# log_tests FILE COMMAND...: copies the command's output to the file. If it fails, each panic's message and its callers in tests/e2e
# are repeated at the end, where a shortened log keeps them.
log_tests() {
  "${@:2}" 2>&1 | tee "$1" && return
  local status=$?
  say "why the tests failed"
  awk '/^thread .* panicked at / { left = 10 } /^stack backtrace:/ { left = 0 } left-- > 0 || /^ +[0-9]+: e2e::[^{]*$/' "$1" | cut -c 1-1000
  return $status
}

# Like `cargo test`, but fails if no test ran, as after a module is renamed.
some_tests() {
  log_tests "$scratch/tests" cargo test "$@"
  grep -aq '^test result: ok\. [1-9]' "$scratch/tests" || { echo "no test matches: cargo test $*" >&2; return 1; }
}

# Gives the end-to-end tests the release's binary, which needs less CPU time, if the gate `release` is part of this run.
prefer_release() { [ -z "${SWARMLAB_CI_BINARY:-}" ] || export SWARMLAB_BIN=$SWARMLAB_CI_BINARY; }

# Runs a command while a busy loop competes for every CPU, as when a class is being graded. Races show up here.
under_load() (
  for _ in $(seq "$(nproc)"); do timeout --foreground 2h sh -c 'while :; do :; done' & done
  trap 'kill $(jobs -p)' EXIT
  "$@"
)
