# Sourced by every wrapper of the bundle, after it has set $root. Uses only what is built into a POSIX shell.
lib=$root/lib
loader=$root/libexec/bin/ld.so  # next to the programs, because they find their files through /proc/self/exe
case $root in *[:\;]*) echo "skewbench: the loader cannot search $root; move it to a path without ':' and ';'" >&2; exit 1 ;; esac

# Prints what the machine's loader makes of the files that need the newest symbol versions.
trace() {
  while read -r probe; do
    LD_TRACE_LOADED_OBJECTS=1 /lib64/ld-linux-x86-64.so.2 --library-path "$1${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}" "$root/$probe" 2>&1 ||
      echo "version \`GLIBC_ unusable"
  done <"$lib/probes"
}

# Sets SKEWBENCH_LIBRARIES, a search path. Children inherit the choice.
choose_libraries() {
  python=${SKEWBENCH_PYTHON:-python3}
  [ "$SKEWBENCH_CHOSEN_FOR" != "$root $python" ] || return 0
  folders=$lib/common$("$python" -c 'import glob, sys
for name in "cudnn", "nccl":
    for found in [path for base in sys.path if base for path in glob.glob(glob.escape(base) + "/nvidia/" + name + "/lib")][:1]:
        sys.stdout.write(":" + found)' 2>/dev/null </dev/null)
  report=$(trace "$folders")
  for placeholder in "$lib"/absent/*; do
    case $report in *"${placeholder##*/} => not found"*) folders=$folders:$placeholder ;; esac
    library=${placeholder##*/lib}
    case $SKEWBENCH_WITHOUT in *"${library%%.*}"*) folders=$placeholder:$folders ;; esac
  done
  case $(trace "$folders") in *'not found'* | *'version `'*)
    folders=$folders:$lib/compiler
    case $(trace "$folders") in *'not found'* | *'version `'*) folders=$folders:$lib/glibc ;; esac ;;
  esac
  export SKEWBENCH_LIBRARIES="$folders" SKEWBENCH_CHOSEN_FOR="$root $python"
}

# Open MPI on one host, through shared memory. The paths of a loaded MPI module must not apply, but the user's MCA settings do.
configure_mpi() {
  set -a
  OPAL_PREFIX=$root OPAL_PKGDATADIR=$root/share/openmpi OPAL_SYSCONFDIR=$root/share/openmpi
  OMPI_MCA_mca_base_component_path=$lib/openmpi PMIX_MCA_mca_base_component_path=$lib/pmix
  OMPI_MCA_plm=isolated OMPI_MCA_pml=ob1 OMPI_MCA_btl=self,vader OMPI_MCA_ess_singleton_isolated=1
  OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1 HWLOC_PLUGINS_PATH=$lib/none
  : "${OMPI_MCA_btl_vader_single_copy_mechanism=none}" "${OMPI_MCA_rmaps_base_oversubscribe=1}" "${HOME=$root}"
  : "${OMPI_MCA_hwloc_base_binding_policy=none}"
  if [ -e "$root/bin/prterun" ]; then  # Open MPI 5
    OMPI_PRTERUN=$root/bin/prterun PRTE_PKGDATADIR=$OPAL_PKGDATADIR PMIX_PKGDATADIR=$OPAL_PKGDATADIR PRTE_SYSCONFDIR=$OPAL_SYSCONFDIR
    OMPI_MCA_btl=self,sm PRTE_MCA_plm=ssh PRTE_MCA_ras=^slurm
    : "${PRTE_MCA_rmaps_default_mapping_policy=:oversubscribe}" "${PRTE_MCA_hwloc_default_binding_policy=none}"
    unset OMPI_MCA_plm
  fi
  set +a
  unset SLURM_STEP_NUM_TASKS  # in the shell of `srun --pty`, a single rank would mistake itself for one of several
}

# Python, the shell and NVIDIA's tools must not load the bundle's libssl and libz.
restore_environment() {
  [ "${SKEWBENCH_USER_LIBRARIES+set}" ] || return 0
  export LD_LIBRARY_PATH="$SKEWBENCH_USER_LIBRARIES" SKEWBENCH_PYTHON="$SKEWBENCH_USER_PYTHON"
  unset SKEWBENCH_USER_LIBRARIES
}

start_program() {
  choose_libraries
  configure_mpi
  export SKEWBENCH_USER_LIBRARIES="$LD_LIBRARY_PATH" SKEWBENCH_USER_PYTHON="$SKEWBENCH_PYTHON" SKEWBENCH_PYTHON="$root/bin/python"
  folders=$SKEWBENCH_LIBRARIES${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}
  case $SKEWBENCH_LIBRARIES in */glibc) exec "$loader" --library-path "$folders:/usr/lib64" "$@" ;; esac
  export LD_LIBRARY_PATH="$folders"
  exec "$@"
}

start_tool() { exec "$loader" --library-path "$lib/tools:$lib/common:$lib/compiler:$lib/glibc" "$@"; }

start_python() {
  export PYTHONPATH="$root/python${PYTHONPATH:+:$PYTHONPATH}"
  exec "${SKEWBENCH_PYTHON:-python3}" "$@"
}

start_gpu_day() {
  choose_libraries
  read -r commit changed <"$root/libexec/bin/revision"
  export GPU_DAY_BUILD="$root" GPU_DAY_MPIRUN='"$build"/bin/mpirun' GPU_DAY_REVISION="$commit, changed: $changed"
  export PATH="$PATH:$root/tools" OMPI_MCA_mpi_yield_when_idle=1
  exec "$root/jobs/gpu/gpu_day" "$@"
}

restore_environment
