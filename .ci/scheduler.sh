# shellcheck shell=bash
# Runs jobs side by side, each in a process of its own, so that `set -e` applies and a failure ends only that job.
# A job is a function, or FUNCTION:ARGUMENT. .ci/deep.sh declares the jobs, and decides which have to run.

# Set by .ci/run.
: "${cache:?}" "${scratch:?}"

logs=$cache/logs
capacity=$(($(nproc) * 100))
# Labs detach from the process that starts them, so only a cgroup finds all of a job's processes and their CPU time. With
# cgroup v2, labs leave the group too. A job is then only a process and its descendants.
cgroups=/sys/fs/cgroup/cpuacct/ci-$(sha256sum <<<"$cache" | cut -c 1-12)

# With autogrouping, Linux shares the CPUs out by session first, and every lab and browser has its own. `nice` alone would give way to
# none of them, so the command gets a session too, whose share is the smallest.
at_lowest_priority=(setsid --wait nice -n 19 sh -c '[ ! -e /proc/self/autogroup ] || echo 19 >/proc/self/autogroup; exec "$@"' --)

declared=() queue=()
declare -A cpu_of=() minutes_of=() traits_of=() state_of=() pid_of=() start_of=()

# Declares jobs: CPU MINUTES TRAITS JOB...
# CPU is each job's average use in percent of one CPU, or `all` if it fills the machine or needs a quiet one. MINUTES is a rough
# duration. TRAITS is a list of words:
#   background   it doesn't depend on the clock, so it runs at the lowest priority, even beside a job that takes `all`
#   lock=NAME    it never runs beside another job with this lock
#   after=JOB    it waits for that job, if that is part of the run, and doesn't run unless that passes
job() {
  local name
  for name in "${@:4}"; do
    declared+=("$name")
    cpu_of[$name]=${1/all/$capacity}
    minutes_of[$name]=$2
    traits_of[$name]=$3
  done
}

has_trait() { [[ " ${traits_of[$1]} " = *" $2 "* ]]; }

# Takes the cache for this run, and removes what a killed run has left.
start_scheduler() {
  exec 8>"$cache/lock"
  flock --nonblock 8 || { echo "another run of the slow gates is using $cache" >&2; exit 2; }
  mkdir -p "$logs"

  end_processes "$cgroups"
  [ ! -L "$cache/scratch" ] || rm -rf --one-file-system "$(readlink "$cache/scratch")"
  ln -sfn "$scratch" "$cache/scratch"
  # A link leads to a hierarchy that also shares out the CPUs, where `nice` would have no effect between jobs.
  [ -L "${cgroups%/*}" ] || mkdir "$cgroups" 2>/dev/null || true

  trap 'trap "" HUP INT TERM; end_processes "$cgroups" "${pid_of[@]}"; rm -rf --one-file-system "$scratch" "$cache/scratch"' EXIT
  trap 'exit 129' HUP
  trap 'exit 130' INT
  trap 'exit 143' TERM
}

# Runs jobs, and calls `job_ended JOB RESULT_LINE` after each: TIMESHEET JOB...
# Every second adds its time and the machine's CPU time to the file TIMESHEET, so that a killed run still counts.
schedule() {
  local timesheet=$1 name counted=$SECONDS now ticks earlier_ticks
  queue=("${@:2}")
  for name in "${queue[@]}"; do state_of[$name]=waiting; done
  earlier_ticks=$(busy_ticks)

  start_jobs
  while [ ${#pid_of[@]} -gt 0 ]; do
    sleep 1 8>&-
    for name in "${!pid_of[@]}"; do
      [ ! -e "/proc/${pid_of[$name]}" ] || continue
      finish_job "$name"
      start_jobs
    done

    now=$SECONDS ticks=$(busy_ticks)
    echo "$((now - counted)) $((ticks - earlier_ticks))" >>"$timesheet"
    counted=$now earlier_ticks=$ticks
  done
}

# Prints the machine's CPU time, in hundredths of a second.
busy_ticks() {
  local normal niced system irq softirq
  read -r _ normal niced system _ _ irq softirq _ </proc/stat
  echo $((normal + niced + system + irq + softirq))
}

# Starts jobs in their order. None overtakes one that is waiting for CPUs, or the large jobs would all come last.
start_jobs() {
  local name used is_full=
  for name in "${queue[@]}"; do
    if has_trait "$name" background || ! is_ready "$name"; then continue; fi
    used=$(cpu_in_use foreground)
    if ((used > 0 && used + ${cpu_of[$name]} > capacity)); then is_full=1 && break; fi
    start_job "$name"
  done

  # One background job always runs. More of them start only on CPUs that no other job wants.
  for name in "${queue[@]}"; do
    if ! has_trait "$name" background || ! is_ready "$name"; then continue; fi
    used=$(cpu_in_use background)
    if ((used > 0 && (is_full || used + $(cpu_in_use foreground) + ${cpu_of[$name]} > capacity))); then break; fi
    start_job "$name" "${at_lowest_priority[@]}"
  done
}

# Prints the declared CPU use of the jobs that run in the `foreground` or the `background`.
cpu_in_use() {
  local name kind sum=0
  for name in "${!pid_of[@]}"; do
    if has_trait "$name" background; then kind=background; else kind=foreground; fi
    [ $kind != "$1" ] || sum=$((sum + ${cpu_of[$name]}))
  done
  echo $sum
}

is_ready() {
  local trait other
  [ "${state_of[$1]}" = waiting ] || return 1
  [ -z "${SWARMLAB_CI_MINUTES:-}" ] || ((SECONDS / 60 + ${minutes_of[$1]} < SWARMLAB_CI_MINUTES)) || return 1

  for trait in ${traits_of[$1]}; do
    case $trait in
      after=*) [ "${state_of[${trait#*=}]:-passed}" = passed ] || return 1 ;;
      lock=*) for other in "${!pid_of[@]}"; do ! has_trait "$other" "$trait" || return 1; done ;;
    esac
  done
}

# JOB [WRAPPER...]
start_job() {
  local name=$1 group=$cgroups/${1/:/.}
  (
    if [ -d "$cgroups" ]; then mkdir -p "$group" && echo "$BASHPID" >"$group/cgroup.procs"; fi
    # A script's asynchronous commands ignore these signals, and the tests would inherit that.
    env --default-signal=INT,QUIT "${@:2}" .ci/run --job "$name" "$scratch" && status=0 || status=$?
    LC_ALL=C times >"$scratch/$name.times"
    exit "$status"
  ) </dev/null >"$logs/$name.log" 2>&1 8>&- &

  pid_of[$name]=$!
  start_of[$name]=$SECONDS
  state_of[$name]=running
  printf '%6d s  started  %s\n' $SECONDS "$name"
}

finish_job() {
  local name=$1 group=$cgroups/${1/:/.} cpu='?' result
  if wait "${pid_of[$name]}"; then state_of[$name]=passed; else state_of[$name]=FAILED; fi
  unset 'pid_of[$name]'

  if [ -d "$group" ]; then
    cpu=$(($(<"$group/cpuacct.usage") / 1000000000))
  elif [ -e "$scratch/$name.times" ]; then
    cpu=$(awk -F '[ms ]+' 'END { print "at least", int(($1 + $3) * 60 + $2 + $4) }' "$scratch/$name.times")
  fi
  printf -v result '%6d s  %-7s  %s in %d s, CPU %s s' $SECONDS "${state_of[$name]}" "$name" $((SECONDS - ${start_of[$name]})) "$cpu"
  echo "$result"

  job_ended "$name" "$result"
  end_processes "$group"
}

# Ends the processes in a cgroup, and these processes with their descendants, and removes the group: CGROUP [PID...].
# They get 15 s to clean up, because Docker gives its containers 10.
end_processes() {
  local group=$1 signal pids=("${@:2}")
  for signal in TERM KILL; do
    mapfile -t pids < <(with_descendants "${pids[@]}"; find "$group" -name cgroup.procs -exec cat {} + 2>/dev/null)
    [ ${#pids[@]} -gt 0 ] || break
    kill -s $signal "${pids[@]}" 2>/dev/null || true
    for _ in {1..30}; do
      [[ $(ps -o state= -p "${pids[*]}") = *[A-Yt]* ]] || break
      sleep 0.5
    done
  done
  find "$group" -depth -type d -delete 2>/dev/null || true
}

with_descendants() {
  local pid child
  for pid in "$@"; do
    [ -e "/proc/$pid" ] || continue
    echo "$pid"
    for child in $(pgrep --parent "$pid"); do with_descendants "$child"; done
  done
}
