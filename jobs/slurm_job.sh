# The body of every job script. N.sh (python/skewbench/sweep/slurm.py) sets these variables
# and sources a copy of this file:
#   cases        a file with one command line per case
#   per_job      the number of cases that a job runs in parallel
#   ranks, gpus  per case and node
#   modules_failed  set if `module load` has failed
# `sbatch N.sh` runs the cases as a job array. `bash N.sh [LINE...]` runs them here, one after the other.

job=${SLURM_ARRAY_TASK_ID:+${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID}
[[ -z $job && $0 == */slurm_script ]] && job=$SLURM_JOB_ID SLURM_ARRAY_TASK_ID=1  # a site without job arrays
failed=${cases%/*}/$job.failed  # line numbers of this job's failed cases; python/skewbench/sweep/case_state.py reads them
here="$HOSTNAME in $(cat /proc/sys/kernel/random/boot_id)-$(stat -Lc %i /proc/self/ns/pid)"  # as pid_space() of python/skewbench/results/liveness.py
count=$(wc -l <"$cases") status=0 warned='' terminated='' launcher='' confine=''
stopped=42  # exit code of a driver that has written a checkpoint on request
unset SLURM_{STEP_ID,STEP_NUM_TASKS,PROCID,LOCALID} PMI_{FD,PORT,ID,JOBID,RANK,SIZE} PMIX_{ID,NAMESPACE,RANK} ${!PMIX_SERVER_*}  # as _OUTER_RANK of python/skewbench/launch/launch.py

mark() { echo "# $(date -u +%FT%TZ) $*" >>"$log"; }

# Replaces this shell by a launcher that has SIGTERM blocked. Slurm may signal all processes of a job,
# and mpirun or its daemons would then kill the ranks before they have saved a checkpoint.
exec_launcher() {
  local blocked='env --block-signal=TERM,INT'
  $blocked true 2>/dev/null || exec "$@"  # before coreutils 8.31
  local bin=$(dirname "$(command -v "$1")")
  if [[ -n $job && $bin != *' '* ]]; then  # the daemons of Open MPI 4 and 5
    [ -x $bin/orted ] && export OMPI_MCA_orte_launch_agent=${OMPI_MCA_orte_launch_agent:-$blocked $bin/orted}
    [ -x $bin/prted ] && export PRTE_MCA_prte_launch_agent=${PRTE_MCA_prte_launch_agent:-$blocked $bin/prted}
  fi
  exec $blocked "$@"
}

# SIGUSR1 comes `warning-seconds` before the time limit, and SIGTERM with pre-emption or scancel.
# The program then saves its state and exits with $stopped.
forward_signals() {
  trap 'signalled=yes warned=yes; kill -USR1 $(jobs -p) 2>/dev/null' USR1
  trap 'signalled=yes warned=yes terminated=yes; terminate_children 2>/dev/null' TERM INT
}

# Ranks get SIGTERM if they are on this node, because it also ends a hung run.
terminate_children() {
  if [ -n "$launcher" ]; then
    pkill -TERM -P $launcher -x train || kill -USR1 $launcher
  else
    kill -TERM $(jobs -p)
  fi
}

# Prints "ending" if Slurm has cancelled or requeued this job, and "preempted" during the grace time before that.
job_state() {
  [ -n "$job" ] || return
  case $(scontrol show job "$job") in
    *JobState=RUNNING*PreemptTime=[!N]*) echo preempted ;;
    *JobState=RUNNING*) ;;
    *JobState=*) echo ending ;;
  esac
}

# Requeues a job that was pre-empted or is near its time limit. `scontrol requeue` would also revive a cancelled one.
requeue_unless_cancelled() {
  local state=$(job_state)
  if [ "$state" = preempted ] || [ -z "$state$terminated" ]; then scontrol requeue "$job"; fi
}

# Waits for the given processes, and ends them if this shell is killed. Sets `code` to the last exit code.
# Sets `status` to $stopped if any process has saved its state, else to the last failure.
supervise() {
  exec 9> >(trap "" USR1 TERM INT; read -r _ || kill -HUP "$@" 2>/dev/null)
  for child; do
    until signalled=; wait $child; code=$?; [ -z "$signalled" ]; do :; done  # a signal ends `wait`, but not the child
    [ $code = 0 ] || [ $status = $stopped ] || status=$code
  done
  (echo >&9)
}

# Kills the launcher $1 if it outlasts a rank's timeout by 10 s, like watch() of python/skewbench/launch/foreground.py. Skips $2 bytes of the log.
watch_launcher() {
  grep -qE '^train: (a )?rank .*: timed out$' < <(tail -c +$(($2 + 1)) -F --pid=$1 "$log") || return
  timeout 10 tail -f --pid=$1 /dev/null
  [ $? = 124 ] || return
  echo "train: the launcher was still waiting 10 s after the timeout; a host may be cut off" >>"$log"
  kill -KILL $1
}

# Fails in the case's log, where `sweep status` looks for the reason.
require_modules() {
  [ -z "$modules_failed" ] && return
  echo "the modules of the cluster file cannot be loaded${job:+; see ${cases%/*}/$job.out}"
  exit 1
}

# Runs the case in line $line, unless it has a result.
run_case() {
  eval "set -- $(sed -n "${line}p" "$cases")"
  result=${!#}
  log=${result%.h5}.log
  [ -e "$result" ] && return
  earlier=$(stat -c %s "$log" 2>/dev/null)
  [ -z "$warned" ] || { status=$stopped; return; }
  { mark "start pid $BASHPID on $here${job:+, job $job}: $*"; require_modules; exec_launcher "$@"; } >>"$log" 2>&1 &
  launcher=$!
  (watch_launcher $launcher ${earlier:-0} &>/dev/null &)
  supervise $launcher
  if [ ! -e "$result" ]; then
    state=$(job_state)
    [ "$state" = ending ] && return  # the case did not fail, and Slurm's output has the reason
    # mpirun of MPICH 4.0 may lose the code after a signal. During start-up, the signal is fatal.
    if [ -n "$state$terminated" ] || { [ -n "$warned" ] && ((code == 0 || code == 128 + $(kill -l USR1))); }; then
      code=$stopped status=$stopped
    fi
    if [ -n "$job" ] && [ $code != $stopped ] && [ $per_job != 1 ]; then echo $line >>"$failed"; fi
  fi
  mark "exit $code"
}

# Prints the hardware threads of each core that this shell may use, one core per line, ordered by NUMA node.
own_cores() {
  lscpu --parse=NODE,SOCKET,CORE,CPU | sort -t, -k1,1n -k2,2n -k3,3n -k4,4n | awk -F, -v list="$(taskset -cp $$ | sed 's/.* //')" '
    BEGIN { for (i = split(list, ranges); i; i--) { n = split(ranges[i], ends, "-"); for (c = +ends[1]; c <= ends[n]; c++) own[c] } }
    $4 in own { core = $1 FS $2 FS $3; printf "%s%s", core == last ? "," : "\n", $4; last = core }'
}

commas() { local IFS=,; echo "$*"; }

# Runs the cases of this job at the same time, each on its own cores and GPUs.
run_in_parallel() {
  read -d '' -ra cores < <(own_cores)
  IFS=, read -ra devices <<<"${CUDA_VISIBLE_DEVICES:-$(seq -s, 0 $((per_job * gpus - 1)))}"
  width=$((ranks * ${SLURM_CPUS_PER_TASK:-1})) children=()
  share=$((gpus ? ${#cores[@]} * gpus / ${#devices[@]} : 0))  # of a whole node too, so that consecutive GPUs get one socket
  ((share < width)) || width=$share
  ((width * per_job <= ${#cores[@]})) || width=$((${#cores[@]} / per_job))
  ((${#cores[@]} <= SLURM_CPUS_ON_NODE)) || width=0  # the site does not confine jobs, so any of these cores may be another job's
  # mpirun must start its ranks itself: a job step would wait for that of the first case. A step of srun must see all the job's cores.
  export {OMPI,PRTE}_MCA_{ras,plm}=^slurm {,I_MPI_}HYDRA_BOOTSTRAP=fork
  unset HYDRA_LAUNCHER_EXTRA_ARGS I_MPI_HYDRA_BOOTSTRAP_EXEC_EXTRA_ARGS SLURM_{CPUS,TRES}_PER_TASK
  scratch=$(mktemp -d || mktemp -d -p /tmp) || exit
  trap 'rm -rf "$scratch"' EXIT
  [ -n "$SLURM_RESTART_COUNT" ] || rm -f "$failed"  # another cluster may have used this job number
  for ((slot = 0, line = (SLURM_ARRAY_TASK_ID - 1) * per_job + 1; slot < per_job && line <= count; slot++, line++)); do
    grep -qsx $line "$failed" && continue  # it may have been submitted again
    (
      forward_signals
      mkdir "$scratch/$slot"  # Open MPI's launchers race for a shared session folder
      export {OMPI_MCA_orte,PRTE_MCA_prte}_tmpdir_base="$scratch/$slot"
      ((width)) && confine="taskset -c $(commas "${cores[@]:slot * width:width}")"
      ((gpus)) && confine+=" env CUDA_VISIBLE_DEVICES=$(commas "${devices[@]:slot * gpus:gpus}")"
      run_case
      exit $status
    ) &
    children+=($!)
  done
  supervise "${children[@]}" 2>/dev/null  # "Terminated" would hide Slurm's reason from `sweep status`
  rm -rf "$scratch"  # a requeue may kill the EXIT trap
  [ $status = 0 ] && [ -e "$failed" ] && status=1
}

forward_signals
if [ -n "$job" ] && [ $per_job != 1 ]; then
  run_in_parallel
else
  for line in ${SLURM_ARRAY_TASK_ID:-${*:-$(seq $count)}}; do
    ((line >= 1 && line <= count)) || { echo "$cases has lines 1 to $count, not $line" >&2; exit 1; }
    run_case
    [ -z "$warned" ] || break
  done
fi
if [ $status = $stopped ] && [ -n "$job" ]; then requeue_unless_cancelled; fi
exit $status
