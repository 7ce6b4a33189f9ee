# shellcheck shell=bash
# The slow gates: their jobs, the order of those, and the records from which a run resumes.
#
# First, everything is installed and compiled, one job at a time: the gates in `builds`, and the function prepare_GATE of each
# other gate. The remaining jobs therefore don't wait for the locks of apt or Cargo, and no compiler slows them down.

# Set by .ci/run.
: "${cache:?}" "${release:?}"
# shellcheck source=.ci/scheduler.sh
. .ci/scheduler.sh

# The first one deletes its large build directory, so it runs before the others fill the disk.
builds=(source_installs compiles_for_32_bits other_systems without_web_libraries released_api_is_kept release)
declare -A key_of=()
# One line for each job's latest run: its name, result, key, commit, date, machine and times.
record=${SWARMLAB_CI_RECORD:-$cache/gates/record}

# Long jobs come first. Besides the scheduler's traits, `chapter` marks a job whose result depends only on `chapter_inputs`.
# lock=e2e stands for the end-to-end tests' ports and cache, and for target/debug/swarmlab, which Cargo replaces when the features change.
declare_jobs() {
  local chapter all_chapters
  mapfile -t all_chapters < <(chapters)
  job all 25 '' source_installs
  job all 3 '' compiles_for_32_bits other_systems without_web_libraries
  job all 25 '' released_api_is_kept
  job all 45 '' release

  # The emulated steps fill the idle time of all later jobs, but only the native run shows which steps those are.
  for chapter in "${all_chapters[@]}"; do
    job 100 4 'after=release chapter' "labs_on_docker_engine:$chapter"
    job 100 15 "after=release after=labs_on_docker_engine:$chapter chapter background" "labs_on_docker_engine:emulated-$chapter"
  done
  job 100 10 background invariants_in_simulation:{seeds,hours}

  # These miss heartbeats or time out on a busy machine.
  job all 25 after=release packages_on_stock_kernels:debian-{13,12}
  job all 5 after=release packages_on_stock_kernels:arm64
  job all 20 'after=release lock=e2e' online_book_in_browsers:{chromium,firefox,webkit}
  job all 10 'after=release lock=e2e' workbench_in_browsers:{chromium,firefox,webkit}

  # These keep all CPUs busy.
  job all 40 'after=release lock=e2e' grades_match_the_lab:exercises
  job all 30 after=release incidents_are_proven
  job all 30 'lock=e2e lock=dockerd' readme_in_docker
  job all 35 lock=e2e tests_under_load on_a_crowded_machine:tests
  job all 15 lock=e2e tests_as_user:{unprepared,prepared}
  job all 8 lock=e2e on_a_crowded_machine:chapters
  job all 4 lock=e2e tests_without_namespaces
  job all 10 'after=release lock=e2e' grades_match_the_lab:assignments class_of_forty_is_graded

  # These mostly wait.
  job 40 26 after=release labs_at_a_persons_pace:wait
  job 65 17 'after=release lock=repairs' labs_at_a_persons_pace:{walk,resume,sittings}
  job 30 15 after=release real_software_runs
  job 50 6 'after=release lock=e2e lock=dockerd' labs_in_containers
  job 50 1 'lock=e2e lock=dockerd' chapter_in_containers
  job 10 7 after=release "${all_chapters[@]/#/checks_fail_then_pass:}"
  job 15 2 after=release "${all_chapters[@]/#/labs_without_fib_and_numgen:}"
  job 80 3 after=release packages_install
  job 80 2 lock=e2e writes_survive_crashes
  job 80 1 'after=release lock=dockerd' grading_in_shards hosting_in_shards
  job 50 1 '' kubernetes_accepts_exports images_pull_from_a_registry

  job all 4 '' stack_files_match_docker
  job 100 8 '' "${all_chapters[@]/#/labs_in_the_emulator:}"
  job 100 5 'after=release chapter' "${all_chapters[@]/#/answers_get_their_verdicts:}"
}

# Runs slow gates, or single jobs of them, and fails unless all pass.
run_slow_gates() {
  local name gate first=() preparations=() second=() due=()
  local account=$cache/gates/deep-${inputs:-}
  [[ -n ${resumes:-} && -n ${inputs:-} ]] || account=$scratch/account
  mkdir -p "$account"
  touch "$account"/{builds,gates,jobs} "$record"
  start_scheduler

  for name in "${declared[@]}"; do
    [[ " $* " = *" $name "* || " $* " = *" ${name%:*} "* ]] || continue
    if [[ " ${builds[*]} " = *" $name "* ]]; then first+=("$name"); else second+=("$name"); fi
  done
  if [[ " $* " = *" release "* ]]; then export SWARMLAB_CI_BINARY=$release; fi

  estimate "${first[@]}" "${second[@]}"
  say "builds, with logs in $logs"
  find_due_jobs "${first[@]}"
  schedule "$account/builds" "${due[@]}"

  find_due_jobs "${second[@]}"
  for name in "${due[@]}"; do
    gate=${name%:*}
    declare -F "prepare_$gate" >/dev/null || continue
    traits_of[$name]+=" after=prepare_$gate"
    [[ " ${preparations[*]} " = *" prepare_$gate "* ]] || preparations+=("prepare_$gate")
  done
  job all 0 '' "${preparations[@]}"
  schedule "$account/builds" "${preparations[@]}"

  say gates
  schedule "$account/gates" "${due[@]}"
  say results
  results "${first[@]}" "${second[@]}" | tee "$scratch/results"
  if [ "${passed:-}" = passed-deep ] && [ -e dist/SHA256SUMS ]; then cp "$scratch/results" dist/GATES.txt; fi
  summarize "${first[@]}" "${preparations[@]}" "${second[@]}"
}

# Prints how long these jobs should take on this machine, by their declared CPU use and durations.
estimate() {
  local name longest=0 work=0
  find_due_jobs "$@" >/dev/null
  for name in "${due[@]}"; do
    work=$((work + ${cpu_of[$name]} * ${minutes_of[$name]}))
    longest=$((${minutes_of[$name]} > longest ? ${minutes_of[$name]} : longest))
  done
  echo "These jobs should take about $((work / capacity > longest ? work / capacity : longest)) minutes. A new machine needs longer for the builds."
}

# Prints the record of these jobs: the commit, and each one's result.
results() {
  local name
  echo "The slow gates of commit ${commit:-(with uncommitted changes)}"
  for name in "$@"; do
    if [ "${state_of[$name]}" = waiting ]; then printf '%-44s NOT RUN\n' "$name"; else grep "^$name " "$record"; fi
  done | sort -V
}

# Sets `due` to those of these jobs that have to run.
find_due_jobs() {
  local name
  due=()
  for name in "$@"; do
    key_of[$name]=$(job_key "$name")
    if has_passed "$name"; then state_of[$name]=passed; else due+=("$name"); fi
  done
  [ $# = ${#due[@]} ] || echo "$(($# - ${#due[@]})) of $# jobs have already passed on these files"
}

has_passed() {
  [ -n "${resumes:-}" ] || has_trait "$1" chapter || return 1
  [ "${key_of[$1]}" != - ] && grep -qE "^$1 +passed +${key_of[$1]} " "$record"
}

# Prints a checksum of a job's inputs, or `-` if they are unknown.
job_key() {
  local known
  if known=$(job_inputs "$1"); then sha256sum <<<"$known" | cut -c 1-12; else echo -; fi
}

# Prints what a job's result depends on. Fails if that is unknown, as with uncommitted changes.
job_inputs() {
  if has_trait "$1" chapter; then
    local lab=${1#*:}
    release_commit >/dev/null && chapter_inputs "${lab#emulated-}"
  elif [[ -z ${inputs:-} || -n ${SWARMLAB_CHAPTERS:-}${SWARMLAB_SEEDS:-} ]]; then
    return 1
  elif [ "$1" = release ]; then
    # Later jobs need its files, which another build may have replaced.
    echo "${commit:?} $(cat "$release" dist/SHA256SUMS 2>/dev/null | sha256sum)"
  elif has_trait "$1" after=release; then
    release_commit >/dev/null && echo "$inputs $(inputs_of "$(release_commit)")"
  else
    echo "$inputs"
  fi
}

job_ended() {
  echo "$2" >>"$account/jobs"
  # The next attempt overwrites the log.
  [ "${state_of[$1]}" = passed ] || cp "$logs/$1.log" "$logs/$1.failed.log"
  [[ $1 != prepare_* ]] || return 0

  [ "$1" != release ] || key_of[$1]=$(job_key release)
  local tested=${commit:--}
  {
    grep -v "^$1 " "$record" || true
    printf '%-44s %-6s  %-12s  %-8s  %s  %s, %s CPUs  %s\n' "$1" "${state_of[$1]}" "${key_of[$1]}" "${tested:0:8}" "$(date -u +%F)" \
      "$(uname -srm)" "$(nproc)" "${2#* in }"
  } | sort -V >"$scratch/record"
  cp "$scratch/record" "$record"
}

# Prints the failures among these jobs, and the times of all runs on these files.
summarize() {
  local name phase failed=() left=()
  for name in "$@"; do
    case ${state_of[$name]} in
      FAILED) failed+=("$name") && say "the end of $name" && tail -n 30 "$logs/$name.log" ;;
      waiting) left+=("$name") ;;
    esac
  done

  say "times, including earlier parts of this run"
  awk '{ sub(/:.*/, "", $4); time[$4] += $6; cpu[$4] += $(NF - 1); failures[$4] += $3 == "FAILED" }
    END { for (gate in time) printf "%6d s, CPU %5d s  %s%s\n", time[gate], cpu[gate], gate,
      failures[gate] ? " (failed attempts: " failures[gate] ")" : "" }' "$account/jobs" | sort -rn
  for phase in builds gates; do
    awk -v phase=$phase '{ time += $1; ticks += $2 }
      END { printf "The %s took %d s, and the machine used %d s of CPU time.\n", phase, time, ticks / 100 }' "$account/$phase"
  done

  [ ${#left[@]} = 0 ] || echo "NOT RUN, for lack of time or because a job that they need failed: ${left[*]}"
  for name in "${failed[@]}"; do echo "FAILED: $name; see $logs/$name.log"; done
  [ $((${#failed[@]} + ${#left[@]})) = 0 ]
}
