# The body of every job script. The script N.sh (jobs/run/slurm.py) sets these variables, and sources a copy of this file:
#   cases        a file with one command line per case
#   per_job      the number of cases that a job runs side by side
#   ranks, gpus  per case and node
#   modules_failed  set if `module load` has failed
# `sbatch N.sh` runs the cases as a job array. `bash N.sh [LINE...]` runs them here, one after the other.

job=${SLURM_ARRAY_TASK_ID:+${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID}
failed=${cases%/*}/$job.failed  # line numbers of this job's failed cases; jobs/cases/case_state.py reads them
here="$HOSTNAME in $(cat /proc/sys/kernel/random/boot_id)-$(stat -Lc %i /proc/self/ns/pid)"  # as pid_space() of analysis/runs/liveness.py
count=$(wc -l <"$cases") status=0 warned='' confine=''
stopped=42  # exit code of a driver that has written a checkpoint on request

mark() { echo "# $(date -u +%FT%TZ) $*" >>"$log"; }

# SIGUSR1 comes `warning-seconds` before the time limit. The program then saves its state and exits with $stopped.
forward_warning() { trap 'signalled=yes warned=yes; kill -USR1 $(jobs -p) 2>/dev/null' USR1; }

# Waits for the given processes, and ends them if this shell is killed. Sets `code` to the last exit code.
# Sets `status` to $stopped if any process has saved its state, else to the last failure.
supervise() {
  exec 9> >(trap "" USR1; read -r _ || kill "$@" 2>/dev/null)
  for child; do
    until signalled=; wait $child; code=$?; [ -z "$signalled" ]; do :; done  # a signal ends `wait`, but not the child
    [ $code = 0 ] || [ $status = $stopped ] || status=$code
  done
  (echo >&9)
}

# Kills the launcher $1 if it outlasts a rank's timeout by 10 s, like watch() of jobs/run/launch.py. Skips $2 bytes of the log.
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
  { mark "start pid $BASHPID on $here${job:+, job $job}: $*"; require_modules; exec "$@"; } >>"$log" 2>&1 &
  launcher=$!
  (watch_launcher $launcher ${earlier:-0} &>/dev/null &)
  supervise $launcher
  [ "$code$warned" = 0yes ] && [ ! -e "$result" ] && code=$stopped status=$stopped  # mpirun of MPICH 4.0 may lose the code after a signal
  if [ -n "$job" ] && [ $code != $stopped ] && [ ! -e "$result" ]; then
    [[ $(scontrol show job "$job") == *JobState=COMPLETING* ]] && return  # the job was cancelled or preempted: the case did not fail
    [ $per_job = 1 ] || echo $line >>"$failed"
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
run_side_by_side() {
  read -d '' -ra cores < <(own_cores)
  IFS=, read -ra devices <<<"${CUDA_VISIBLE_DEVICES:-$(seq -s, 0 $((per_job * gpus - 1)))}"
  width=$((ranks * ${SLURM_CPUS_PER_TASK:-1})) children=()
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
      forward_warning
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

forward_warning
if [ -n "$job" ] && [ $per_job != 1 ]; then
  run_side_by_side
else
  for line in ${SLURM_ARRAY_TASK_ID:-${*:-$(seq $count)}}; do
    ((line >= 1 && line <= count)) || { echo "$cases has lines 1 to $count, not $line" >&2; exit 1; }
    run_case
    [ -z "$warned" ] || break
  done
fi
if [ $status = $stopped ] && [ -n "$job" ]; then scontrol requeue "$job"; fi
exit $status
