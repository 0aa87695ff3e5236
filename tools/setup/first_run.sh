#!/bin/sh
# The work of `make run`, once the programs are built: first_run.sh BUILD DATA
build=$1 data=$2
skewbench=$build/bin/skewbench
python=$build/venv/bin/python

# A failed case must not stop the later steps, but without a launcher, as on a Cray's login node, none can work.
cores=$("$python" -Ic '
import sys
from skewbench.launch import mpi_launcher, processors
sys.excepthook = lambda _, error, __: sys.exit(f"skewbench: {error}")
mpi_launcher.find_launcher(sys.argv[1])
print(processors.cores())' "$build/bin/train") || exit

"$skewbench" sweep run jobs/sweeps/first.toml --jobs "$cores" ${data:+--set "data=$data"}
code=$?
echo
"$skewbench" bench comm --quick || code=$?
echo
"$skewbench" report jobs/sweeps/first.toml || exit
[ $code = 0 ] || exit $code
"$python" tools/gpu/first_run.py ${data:+--data "$data"}

case $build in /*) ;; *) build="\$PWD/$build" ;; esac
cat <<END

Next, train a case of your own, or follow docs/tutorial.md:
  export PATH="$build/bin:\$PATH"
  skewbench train --model mlp --topology ring --skew dirichlet:0.1
END
