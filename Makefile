# skewbench: `make help` explains every target.
#
# Sources are found, not listed; a new .cc file takes part by the end of its name:
#   *_main.cc   a program, build/bin/<name without _main>
#   *_test.cc   a test program; *_mpi_test.cc runs under mpirun on the ranks named in its "// ranks:" line
#   *_ref.cc    plain loops, built without -march and fast-math, as tests are
#   else        build/lib/lib<folder>.a
# kernels/cuda.mk has what nvcc adds: *.cu, *_cuda.cc, *_nccl.cc, *_cuda_test.cc. Without it *_without_nvcc.cc stand in.
BUILD  ?= $(if $(SANITIZE),build-sanitize,build)
CXX    ?= g++
MPICXX ?= mpicxx
MARCH  ?= native
PREFIX ?= $(wildcard $(CURDIR)/.deps)
DATA   ?= $(if $(PREFIX),$(wildcard $(PREFIX)/share/datasets/fashion-mnist))
NVCC   ?= $(shell command -v nvcc 2>/dev/null)
PYTHON := $(BUILD)/venv/bin/python
# `python -m` must find this folder, and pip must not count foreign packages as installed.
unexport PYTHONSAFEPATH PYTHONPATH
comma  := ,

# Debian's HDF5 is found by pkg-config; a PREFIX made by `make deps` comes first. Warnings in its headers are not ours.
export PKG_CONFIG_PATH := $(if $(PREFIX),$(PREFIX)/lib/pkgconfig:$(PREFIX)/share/pkgconfig:)$(PKG_CONFIG_PATH)
PREFIX_INCLUDE = $(if $(PREFIX),-isystem $(PREFIX)/include)
PREFIX_LIB     = $(if $(PREFIX),-L$(PREFIX)/lib -Wl$(comma)-rpath$(comma)$(PREFIX)/lib)
HDF5_CFLAGS := $(shell pkg-config --cflags hdf5 2>/dev/null)
HDF5_LIBS   := $(shell pkg-config --libs hdf5 2>/dev/null || echo -lhdf5)

# SANITIZE=1: a finding ends the program. Less optimised, or inlining hides where; GCC's warning is wrong about std::regex.
# Open MPI leaks at start-up: run with ASAN_OPTIONS=detect_leaks=0.
SANITIZERS := $(if $(SANITIZE),-fsanitize=address$(comma)undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -Wno-maybe-uninitialized)

# -Wno-psabi: how a vector wider than a register is passed does not matter, since whatever takes one is inlined (kernels/base/lanes.h).
# Contraction is off everywhere: production code writes std::fma where it wants one, so a reference in plain loops can
# state the same operations and be equal to the bit.
COMMON    := -std=c++20 -g1 -ffp-contract=off -Wall -Wextra -Wshadow -Werror -Wno-stringop-overflow -Wno-array-bounds -Wno-psabi \
  -MMD -MP -I. -DOMPI_SKIP_MPICXX -DMPICH_SKIP_MPICXX $(SANITIZERS)
COMPUTE   := $(if $(SANITIZE),-O1,-O3) -march=$(MARCH) -fno-math-errno -fno-trapping-math -fopenmp-simd -fopenmp
REFERENCE := -O2
# Tests, programs and tables are mostly headers, and what takes time in them is in the libraries: -Og compiles in half of the
# time of -O3. They start with headers compiled beforehand; -Winvalid-pch (an error): never in vain.
THIN      := -Og -fopenmp
INCLUDES   = $(PREFIX_INCLUDE) $(HDF5_CFLAGS) $(CUDA_INCLUDE)
LIBS       = $(SANITIZERS) $(PREFIX_LIB) -ldnnl $(HDF5_LIBS) -lz -lfmt -fopenmp

# Who links what: a folder's programs take these libraries, in the order in which one uses the next.
USES_kernels       := kernels
USES_partitions    := partitions kernels
USES_comm          := comm kernels
USES_bench/harness := bench/harness comm kernels
USES_bench/comm    := bench/comm bench/harness comm kernels
USES_bench/train   := bench/train bench/harness comm partitions kernels
USES_bench/kernels := bench/kernels $(USES_bench/train)
LIBS_bench/kernels := -lbenchmark -lpthread
LIBS_of_tests      := -lgtest_main -lgtest -lpthread
FOLDERS := bench/kernels bench/comm bench/train bench/harness comm partitions kernels

FOUND   := $(sort $(shell find kernels comm partitions bench -name '*.cc' ! -path '*/cuda_on_cpu/*'))
SOURCES := $(filter-out $(if $(NVCC),%_without_nvcc.cc,%_cuda.cc %_nccl.cc %_cuda_test.cc %_cuda_mpi_test.cc),$(FOUND))
MAINS      := $(filter %_main.cc,$(SOURCES))
CUDA_TESTS := $(filter %_cuda_test.cc %_cuda_mpi_test.cc,$(SOURCES))
TESTS      := $(filter-out $(CUDA_TESTS),$(filter %_test.cc,$(SOURCES)))
# %_on_mpi.cc stands in for a library of NVIDIA where kernels run on the CPU.
PARTS      := $(filter-out $(MAINS) $(TESTS) $(CUDA_TESTS) %_on_mpi.cc,$(SOURCES))
# Algorithms register themselves by static objects, so all of them are linked, not taken from a library.
ALGORITHMS := $(filter bench/train/algorithms/%,$(PARTS))
ON_MPI     := $(filter comm/% bench/%,$(SOURCES))
OF_THIN    := $(filter-out %/peaks.cc,$(filter bench/kernels/% %_versions.cc %_cuda.cc %_cudnn.cc %_nccl.cc %_test.cc %_main.cc,$(SOURCES)))

# What `train` is made of, with or without nvcc: a result says so (bench/train/results/build_hash.h).
DRIVER_SOURCES := bench/train/train_main.cc $(sort $(shell find kernels comm partitions bench/train bench/harness/environment.h bench/harness/environment.cc \
  ! -path '*/cuda_on_cpu/*' ! -path '*/testing/*' ! -path '*/speed/*' ! -name '*_main.cc' ! -name 'formula*.h' ! -name variations.h ! -name short_run.h \
  ! -name '*test*' ! -name '*_cases.h' '(' -name '*.cc' -o -name '*.cu' -o -name '*.h' ')'))

object  = $(patsubst %.cu,$(BUILD)/obj/%.cu.o,$(patsubst %.cc,$(BUILD)/obj/%.o,$(1)))
library = $(patsubst %,$(BUILD)/lib/lib%.a,$(subst /,_,$(1)))
folder  = $(firstword $(foreach folder,$(FOLDERS),$(if $(filter $(folder)/%,$(1)),$(folder))))
PROGRAMS      := $(patsubst %_main.cc,$(BUILD)/bin/%,$(notdir $(MAINS)))
TEST_PROGRAMS := $(patsubst %.cc,$(BUILD)/tests/%,$(TESTS))

# A program's prerequisites and what it is linked with: its path, its source, further libraries.
ASKS_FIRST := $(call object,kernels/base/processor.cc)
links = $(ASKS_FIRST) $(if $(filter bench/train,$(USES_$(1))),$(call object,$(ALGORITHMS))) $(call library,$(USES_$(1)))
define program
$(1): $(call object,$(2)) $(call links,$(call folder,$(2)))
$(1): private COMPILER = $(if $(filter $(ON_MPI),$(2)),$(MPICXX),$(CXX))
$(1): private FURTHER = $(3) $(LIBS_$(call folder,$(2)))
endef
.DEFAULT_GOAL := help
ifdef V
say = @:
else
say = @printf '  %-8s %s\n'
.SILENT:
endif

.PHONY: help
help: ## this list
	awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-17s %s\n", $$1, $$2}' $(filter %akefile %.mk,$(MAKEFILE_LIST))

# A build uses every core, unless -j came from the command line.
PARALLEL_MAKE = $(MAKE) --no-print-directory $(if $(filter -j%,$(MAKEFLAGS)),,-j$(shell nproc))

RUN_TESTS = $(PYTHON) jobs/run_tests.py --build $(BUILD) --cuda $(if $(NVCC),on_cpu,none)

.PHONY: run test test-slurm test-full
run: setup ## install, build the driver, run the first sweep, print its table
	+$(PARALLEL_MAKE) $(BUILD)/bin/train
	$(MAKE) --no-print-directory sweep SWEEP=jobs/sweeps/first.toml; code=$$?; \
	$(MAKE) --no-print-directory report SWEEP=jobs/sweeps/first.toml && exit $$code

test: setup ## install, build, run every test; ONLY=REGEX: programs or tests (Suite.Name) whose name matches
	+$(if $(ONLY),$(RUN_TESTS) --only '$(ONLY)' --targets | xargs -r $(PARALLEL_MAKE),$(PARALLEL_MAKE) build tests)
	$(RUN_TESTS) $(if $(ONLY),--only '$(ONLY)')

test-slurm: ## a sweep through a whole Slurm on this host; as root, with slurm-wlm and munge installed
	+$(MAKE) --no-print-directory test ONLY=jobs/slurm_cluster_test

# The test of two MPI libraries wants a driver with the other one, where that is installed. It runs no CUDA kernels.
OTHER_MPICXX = mpicxx.$(if $(findstring mpich,$(MPICXX)),openmpi,mpich)
OTHER_BUILD  = $(BUILD)-other-mpi
other_driver = $(if $(shell command -v $(OTHER_MPICXX)),$(PARALLEL_MAKE) NVCC= BUILD=$(OTHER_BUILD) MPICXX=$(OTHER_MPICXX) $(OTHER_BUILD)/bin/train)
test-full: setup ## make test, the long matrices and make mutants; ONLY=REGEX as there
	+$(if $(ONLY),$(RUN_TESTS) --full --only '$(ONLY)' --targets | xargs -r $(PARALLEL_MAKE),$(PARALLEL_MAKE) build tests)
	+$(if $(findstring mpi,$(or $(ONLY),mpi)),$(other_driver))
	$(RUN_TESTS) --full $(if $(ONLY),--only '$(ONLY)')
	+$(if $(ONLY),,$(MAKE) --no-print-directory mutants)

.PHONY: setup deps
setup: ## install what is missing, make the Python environment
	PREFIX='$(PREFIX)' MPICXX='$(MPICXX)' CXX='$(CXX)' DATA='$(DATA)' jobs/setup/install.sh $(BUILD)

deps: ## without root: libraries from pinned sources into .deps, where every make finds them, or into PREFIX=DIR; ONLY="NAME NAME": these
	CXX='$(CXX)' MIRROR='$(MIRROR)' TARBALLS='$(TARBALLS)' jobs/setup/deps.sh '$(or $(PREFIX),.deps)' $(BUILD)

.PHONY: build tests
build: $(PROGRAMS) ## build every program into build/bin
tests: $(TEST_PROGRAMS) ## build the test programs; SANITIZE=1: checking addresses and undefined behaviour, in build-sanitize

.PHONY: data
data: | $(PYTHON) ## download and verify DATASET=cifar10|cifar100; FROM=PATH takes an archive or folder that is already there
	$(PYTHON) partitions/fetch.py '$(DATASET)' --from="$$FROM" --mirror='$(MIRROR)'

build: $(BUILD)/bin/prepare
$(BUILD)/bin/prepare: partitions/prepare.sh
	mkdir -p $(@D)
	{ cat $<; echo "# $$(realpath --relative-to=$(BUILD) .)"; } > $@
	chmod +x $@

.PHONY: sweep status slurm tune report compare table
sweep tune report table bench-train: | $(PYTHON)
$(PYTHON):
	$(MAKE) --no-print-directory setup

sweep: ## run a sweep: SWEEP=jobs/sweeps/NAME.toml; AGAIN=all|PATTERN: what another build left, too
	$(if $(SWEEP),,$(error make sweep needs SWEEP=jobs/sweeps/NAME.toml))
	+$(PARALLEL_MAKE) $(BUILD)/bin/train
	$(PYTHON) jobs/sweep.py run $(SWEEP) --build $(BUILD) $(if $(DATA),--set data='$(DATA)') $(if $(AGAIN),--again '$(AGAIN)')

status: | $(PYTHON) ## how far a sweep is, here or in Slurm: SWEEP=jobs/sweeps/NAME.toml
	$(if $(SWEEP),,$(error make status needs SWEEP=jobs/sweeps/NAME.toml))
	$(PYTHON) jobs/sweep.py status $(SWEEP) --build $(BUILD)

slurm: | $(PYTHON) ## submit a sweep as a job array: SWEEP=... CLUSTER=jobs/clusters/NAME.toml; DRY_RUN=1 prints the scripts
	$(if $(and $(SWEEP),$(CLUSTER)),,$(error make slurm needs SWEEP=jobs/sweeps/NAME.toml and CLUSTER=jobs/clusters/NAME.toml))
	+$(PARALLEL_MAKE) $(BUILD)/bin/train
	+march=$$(sed -n 's/^march *= *"\([^"]*\)".*/\1/p' '$(CLUSTER)'); \
	[ -z "$$march" ] || $(PARALLEL_MAKE) BUILD=$(BUILD)-$$march MARCH=$$march $(BUILD)-$$march/bin/train
	$(PYTHON) jobs/slurm.py $(SWEEP) $(CLUSTER) --build $(BUILD) $(if $(DATA),--set data='$(DATA)') $(if $(DRY_RUN),--dry-run)

tune: ## choose the learning rates of a sweep: SWEEP=jobs/sweeps/NAME.toml; make sweep then uses them
	$(if $(SWEEP),,$(error make tune needs SWEEP=jobs/sweeps/NAME.toml))
	+$(PARALLEL_MAKE) $(BUILD)/bin/train
	$(PYTHON) jobs/tune.py $(SWEEP) --build $(BUILD) $(if $(DATA),--set data='$(DATA)')

.PHONY: claims
claims: | $(PYTHON) ## which findings of the papers hold, from runs that it completes; CLAIM=NAME: one of jobs/claims
	+$(PARALLEL_MAKE) $(BUILD)/bin/train
	$(PYTHON) jobs/claims.py $(CLAIM) --build $(BUILD) $(if $(DATA),--set data='$(DATA)') $(if $(AGAIN),--again)

# Tables say which results the present sources did not make. Where the driver was never built, as where results were copied to, it is not.
present_driver = $(if $(wildcard $(BUILD)/bin/train),+$(PARALLEL_MAKE) $(BUILD)/bin/train)
report compare table: export SKEWBENCH_BUILD = $(BUILD)
how = $(if $(METRIC),--metric $(METRIC)) $(if $(CLOCK),--clock $(CLOCK))
report: ## table, figures, CSV, report.html of SWEEP=...; METRIC=average|worst|top5, CLOCK=virtual|measured
	$(present_driver)
	$(PYTHON) -m analysis.report --sweep $(or $(SWEEP),jobs/sweeps/first.toml) $(how)

compare: ## the same of any runs: RUNS="a.h5 b.h5 folder", into OUT=results/comparison
	$(if $(RUNS),,$(error make compare needs RUNS="FILE.h5 FOLDER ..."))
	$(present_driver)
	$(PYTHON) -m analysis.report --runs $(RUNS) $(if $(OUT),--out '$(OUT)') $(how)

.PHONY: tables
tables: | $(PYTHON) ## the published tables that own runs can fill, and what each takes
	$(PYTHON) -m analysis.papers

table: ## TABLE=NAME: published values, own ones beside them
	$(if $(TABLE),,$(error make table needs TABLE=NAME, a file of analysis/tables/))
	$(present_driver)
	$(PYTHON) -m analysis.table --table $(TABLE)

.PHONY: compare-comm
compare-comm: | $(PYTHON) ## two results of comm_bench row by row, and how their machines differ: A=FILE.h5 B=FILE.h5
	$(if $(and $(A),$(B)),,$(error make compare-comm needs A=FILE.h5 and B=FILE.h5))
	$(PYTHON) -m analysis.compare_comm '$(A)' '$(B)'

.PHONY: bench-train
bench-train: build ## speed of whole steps, memory, start-up
	$(PYTHON) jobs/bench_train.py --build $(BUILD) $(if $(DATA),--data '$(DATA)')

.PHONY: bench-pytorch
bench-pytorch: | $(PYTHON) ## training steps here and in PyTorch, side by side; downloads PyTorch, and says how much that is
	+$(PARALLEL_MAKE) $(BUILD)/bin/bench_train
	$(PYTHON) jobs/bench_pytorch.py --build $(BUILD)

.PHONY: bench-comm
bench-comm: | $(PYTHON) ## what exchanging and averaging with neighbours costs, on RANKS=N [all cores]; OPTIONS=... chooses rows
	+$(PARALLEL_MAKE) $(BUILD)/bin/comm_bench
	$(PYTHON) jobs/bench_comm.py --build $(BUILD) $(if $(RANKS),-np $(RANKS)) --out $(BUILD)/bench/comm $(OPTIONS)
	$(PYTHON) -m analysis.comm_figure $(BUILD)/bench/comm.h5

.PHONY: format lint clean
FORMATTER = $(BUILD)/venv/bin/clang-format
format: ## bring C++ and CUDA sources into shape, as .clang-format says
	jobs/setup/install.sh $(BUILD) format
	git ls-files -co --exclude-standard '*.cc' '*.h' '*.cu' '*.cuh' | xargs -P $(shell nproc) -n 32 $(FORMATTER) -i

lint: ## check the rules that a machine can check, the shape of sources among them
	jobs/setup/install.sh $(BUILD) format
	python3 jobs/lint.py --formatter $(FORMATTER)

clean: ## remove the build folder
	rm -rf $(BUILD)

# The kernels' targets, and what nvcc adds.
include kernels/cuda.mk

# Objects. A change of flags rebuilds: the stamp holds them, and what stands behind `native` and $(MPICXX), which is another thing on
# another machine or with other modules.
STAMP := $(BUILD)/flags
BEHIND_NAMES := $(shell { $(if $(filter native,$(MARCH)),$(CXX) -march=native -dM -E -x c++ /dev/null;) $(MPICXX) -show; } 2>/dev/null | cksum)
FLAGS_TEXT := $(BEHIND_NAMES) $(CXX) $(MPICXX) $(COMMON) $(COMPUTE) $(REFERENCE) $(THIN) $(INCLUDES) $(NVCC) $(NVCC_FLAGS) $(ARCHITECTURES)
ifneq ($(shell cat $(STAMP) 2>/dev/null),$(strip $(FLAGS_TEXT)))
$(shell mkdir -p $(BUILD) && printf '%s' "$(strip $(FLAGS_TEXT))" > $(STAMP))
endif

COMPILER = $(CXX)
OPTIMISE = $(COMPUTE)
$(call object,$(ON_MPI)): private COMPILER = $(MPICXX)
$(call object,$(OF_THIN)): private OPTIMISE = $(THIN)
$(call object,$(filter %_ref.cc,$(SOURCES))): private OPTIMISE = $(REFERENCE)

$(BUILD)/obj/%.o: %.cc $(STAMP)
	$(say) CXX $<
	mkdir -p $(@D)
	$(COMPILER) $(COMMON) $(OPTIMISE) $(INCLUDES) $(HEADERS) -c $< -o $@

# Headers compiled beforehand by the compiler that uses them: plain, or MPI's.
PRECOMPILED := $(BUILD)/obj/precompiled
$(PRECOMPILED)/%.h.gch: kernels/testing/precompiled.h $(STAMP)
	$(say) HEADERS $(@F)
	mkdir -p $(@D)
	$(if $(filter mpi,$*),$(MPICXX),$(CXX)) $(COMMON) $(THIN) $(INCLUDES) -x c++-header -c $< -o $@
PLAIN_THIN := $(call object,$(filter-out $(ON_MPI),$(OF_THIN)))
MPI_THIN   := $(call object,$(filter $(ON_MPI),$(OF_THIN)))
$(PLAIN_THIN): $(PRECOMPILED)/plain.h.gch
$(PLAIN_THIN): private HEADERS = -Winvalid-pch -include $(PRECOMPILED)/plain.h
$(MPI_THIN): $(PRECOMPILED)/mpi.h.gch
$(MPI_THIN): private HEADERS = -Winvalid-pch -include $(PRECOMPILED)/mpi.h

# Libraries.
$(BUILD)/lib/%.a:
	$(say) AR $@
	mkdir -p $(@D)
	rm -f $@
	ar rcs $@ $^
$(foreach folder,$(FOLDERS),$(eval $(call library,$(folder)): $(call object,$(filter-out $(ALGORITHMS),$(filter $(folder)/%,$(PARTS))))))

$(BUILD)/driver_sources.o: $(DRIVER_SOURCES)
	{ echo 'extern const char driver_sources[]; const char driver_sources[] ='; sha256sum $^ | sed 's/.*/"&\\n"/'; echo ';'; } | $(CXX) -x c++ -c - -o $@
$(call library,bench/train): $(BUILD)/driver_sources.o

# Programs. Every one asks first whether the processor has what it was compiled for.
$(ASKS_FIRST): private COMMON += -DBUILT_FOR='"$(MARCH)"'

$(foreach main,$(MAINS),$(eval $(call program,$(BUILD)/bin/$(patsubst %_main.cc,%,$(notdir $(main))),$(main))))
$(foreach test,$(TESTS),$(eval $(call program,$(BUILD)/tests/$(patsubst %.cc,%,$(test)),$(test),$(LIBS_of_tests))))
$(PROGRAMS) $(TEST_PROGRAMS) $(GPU_TESTS):
	$(say) LINK $@
	mkdir -p $(@D)
	$(COMPILER) $^ $(FURTHER) $(LIBS) $(CUDA_LIBS) -o $@

-include $(patsubst %.o,%.d,$(call object,$(SOURCES))) $(PRECOMPILED)/plain.h.d $(PRECOMPILED)/mpi.h.d
