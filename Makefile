# skewbench: `make help` lists the targets. jobs/setup/README.md explains the variables, jobs/setup/build.mk compiles and links.
BUILD  ?= $(if $(SANITIZE),build-sanitize,build)
MPICXX ?= mpicxx
MARCH  ?= native
UNITY  ?= 1
PREFIX ?= /usr/local
DEPS   ?= $(wildcard .deps)
NVCC   ?= $(shell command -v nvcc 2>/dev/null)
# PYTHON= on the command line names a PyTorch. The suite's own scripts always run in their environment.
TASK_PYTHON := $(if $(filter command,$(origin PYTHON)),$(PYTHON))
override PYTHON = $(BUILD)/venv/bin/python
# `python -m` must find this folder, and pip must not count foreign packages as installed.
unexport PYTHONSAFEPATH PYTHONPATH

comma := ,
quote  = '$(subst ','\'',$(1))'
is_on  = $(filter-out 0 n N no No NO false False FALSE off Off OFF,$(1))
# Paths may contain spaces, which $(abspath) would split. Some shells do not expand the ~ in NAME=~/folder.
absolute = $(if $(filter ~%,$(firstword $(1))),$(patsubst ~%,$(HOME)%,$(1)),$(if $(filter-out /%,$(firstword $(1))),$(CURDIR)/)$(1))
$(foreach switch,SANITIZE DRY_RUN CHECK AGAIN V,$(eval override $(switch) := $$(call is_on,$$($(switch)))))
override DEPS := $(call absolute,$(DEPS))
override NVCC := $(call is_on,$(NVCC))
ifneq ($(words $(BUILD)),1)
$(error BUILD='$(BUILD)' must be a path without blanks; a relative path or a link to the folder will do)
endif

.DEFAULT_GOAL := help
ifdef V
say = @:
else
say = @printf '  %-8s %s\n'
.SILENT:
endif

include jobs/setup/build.mk

.PHONY: help
help:
	awk -F':.*## ' '/^##/{print substr($$0, 4)} /^[a-z_.-]+:.*## /{printf "  %-18s %s\n", $$1, $$2}' $(filter %akefile %.mk,$(MAKEFILE_LIST))

# Targets compile in a second make, which sees the packages that set-up has installed. It uses every CPU within a container's
# quota, unless -j was given.
JOBS = $$(python3 -Bc 'import os, jobs.launch as l; print(max(1, int(min(l.cpu_quota(), len(os.sched_getaffinity(0))))))' 2>/dev/null || nproc)
PARALLEL_MAKE = $(MAKE) --no-print-directory $(if $(filter -j%,$(MAKEFLAGS)),,-j$(JOBS))

# Programs for this machine get CUDA only if it has a GPU, or if CUDA is built already.
WANTS_CUDA = $(wildcard /dev/nvidia[0-9]* /dev/dxg)$(shell cat $(BUILD)/stamps/cuda 2>/dev/null)
LOCAL_MAKE = $(PARALLEL_MAKE) $(if $(WANTS_CUDA),,NVCC=)

# Command prefix that pauses every campaign on this machine while the command runs.
PAUSING = python3 -Bm skewbench.jobs.run.idle

RUN_TESTS = $(PYTHON) -m skewbench.jobs.dev.run_tests --build $(BUILD) --cuda $(if $(NVCC),on_cpu,none) $(if $(ONLY),--only $(call quote,$(ONLY)))
# $(call build_tests,OPTIONS): the recipe that builds what the chosen tests need. Under -n it must not start Python.
build_tests = $(if $(and $(ONLY),$(if $(findstring n,$(firstword -$(MAKEFLAGS))),,run)), \
  $(RUN_TESTS) $(1) --targets | xargs -r $(PARALLEL_MAKE),$(PARALLEL_MAKE) $(BUILD)/bin/python programs tests)

## Start
.PHONY: run test test-slurm test-full
run: driver ## set up, build, train a first sweep, print its table
	$(PYTHON) -m skewbench.jobs.run.runner run jobs/sweeps/first.toml --build $(BUILD) $(SET_DATA); code=$$?; \
	$(PYTHON) -m skewbench.analysis.report.report --sweep jobs/sweeps/first.toml && exit $$code

test: setup ## set up, build, run all tests; ONLY=REGEX filters them
	+$(call build_tests)
	$(PAUSING) $(RUN_TESTS)

test-slurm: ## test sweeps and the campaign under real Slurm; needs root
	+$(MAKE) --no-print-directory test ONLY=jobs/slurm_cluster_test

# The cross-MPI test needs a driver built with the other MPI library, if installed. It runs no CUDA kernels.
OTHER_MPICXX = mpicxx.$(if $(findstring mpich,$(MPICXX)),openmpi,mpich)
OTHER_BUILD  = $(BUILD)-other-mpi
other_driver = $(if $(shell command -v $(OTHER_MPICXX)),$(PARALLEL_MAKE) NVCC= BUILD=$(OTHER_BUILD) MPICXX=$(OTHER_MPICXX) $(OTHER_BUILD)/bin/train)
test-full: setup ## all tests, including the long matrices
	+$(call build_tests,--full)
	+$(if $(findstring mpi,$(or $(ONLY),mpi)),$(other_driver))
	+$(if $(and $(findstring undle,$(or $(ONLY),bundle)),$(CAN_BUNDLE)),$(MAKE) --no-print-directory bundle)
	$(PAUSING) $(RUN_TESTS) --full

## Build and install
# $(call set_up,PARTS): the recipe that installs what is missing. PARTS are optional for this target.
set_up = DEPS=$(call quote,$(DEPS)) DATA=$(call quote,$(DATA)) MPICXX='$(MPICXX)' CXX='$(CXX)' NVCC='$(NVCC)' OPTIONAL='$(1)' \
  PYTHONPATH=$(call quote,$(PYTHONPATH)) jobs/setup/install.sh $(BUILD)

.PHONY: setup deps venv python driver build programs tests install uninstall
setup: ## install missing packages, make the Python environment
	$(call set_up)
	echo 'setup: ready, $(if $(NVCC),with $(NVCC),without CUDA: there is no nvcc)'

venv:
	$(call set_up,all_but_python)

python: venv ## set up PyTorch for --task; PYTHON=PATH uses your own
	PYTHONPATH=$(call quote,$(PYTHONPATH)) $(PYTHON) -Em skewbench.jobs.setup.python_setup --build $(BUILD) --python=$(call quote,$(TASK_PYTHON))

# A build for other processors shares the interpreter of the build folder PYTHON_OF.
$(BUILD)/bin/python: always
	mkdir -p $(@D)
	$(if $(PYTHON_OF),ln -sfr $(PYTHON_OF)/bin/python $@,$(PYTHON) -m skewbench.jobs.setup.python_setup --build $(BUILD) --for-tests)

driver:
	$(call set_up,gtest benchmark tools $(if $(filter run,$(MAKECMDGOALS)),,fashion_mnist))
	+$(LOCAL_MAKE) $(BUILD)/bin/train

deps: ## build the libraries without root, into DEPS=.deps
	CXX='$(CXX)' jobs/setup/deps.sh $(call quote,$(or $(if $(filter command,$(origin PREFIX)),$(call absolute,$(PREFIX))),$(DEPS),.deps))

build: ## build all programs into build/bin, with CUDA if possible
	$(call set_up,gtest fashion_mnist python tools)
	+$(PARALLEL_MAKE) programs

programs: $(PROGRAMS) $(BUILD)/bin/prepare
tests: $(TEST_PROGRAMS) ## build the test programs; SANITIZE=1 adds sanitizers

INSTALL_TO = $(call quote,$(call absolute,$(DESTDIR))$(call absolute,$(PREFIX)))
install: build ## install the command `skewbench` into PREFIX=/usr/local
	jobs/setup/install_programs.sh $(INSTALL_TO) $(BUILD) $(notdir $(PROGRAMS) $(wildcard $(BUILD)/bin/python)) prepare

uninstall: ## remove it from PREFIX; both take DESTDIR
	jobs/setup/install_programs.sh $(INSTALL_TO)

# The bundle runs on other processors. It has a build folder of its own, unless BUILD was compiled for the same ones.
.PHONY: bundle packed
BUNDLE_MARCH = $(patsubst native,x86-64-v3,$(MARCH))
BUNDLE_BUILD = $(BUILD)$(if $(filter -march=$(BUNDLE_MARCH),$(shell cat $(BUILD)/stamps/compile 2>/dev/null)),,-$(BUNDLE_MARCH))
CAN_BUNDLE   = $(if $(SANITIZE),,$(and $(filter x86_64,$(shell uname -m)),$(findstring Open MPI,$(shell $(MPICXX) --showme:version 2>&1))))
bundle: ## pack programs, tests and libraries for a bare machine
	$(call set_up,fashion_mnist python tools)
	+$(PARALLEL_MAKE) BUILD=$(BUNDLE_BUILD) MARCH=$(BUNDLE_MARCH) ARCHIVE=$(BUILD)/skewbench.tar.xz packed

packed: $(if $(and $(filter packed,$(MAKECMDGOALS)),$(CAN_BUNDLE)),$(PROGRAMS) $(TEST_PROGRAMS) $(GPU_TESTS))
	$(if $^,,$(error make bundle needs x86-64, no SANITIZE and Open MPI; name its compiler with MPICXX=mpicxx.openmpi))
	CXX='$(CXX)' python3 -m skewbench.jobs.bundle.pack --build $(BUILD) --out $(ARCHIVE) --toolkit '$(CUDA_HOME)' $^

## Train; SWEEP=jobs/sweeps/NAME.toml
.PHONY: data
data: venv ## fetch DATASET=cifar10|cifar100; FROM=PATH uses your copy
	$(PYTHON) partitions/tools/fetch.py '$(DATASET)' --from="$$FROM" --mirror='$(MIRROR)' --into=$(call quote,$(call absolute,$(DATA)))

.PHONY: sweep status slurm tune report compare table
SET_DATA = $(if $(DATA),--set data=$(call quote,$(call absolute,$(DATA))))
sweep: driver ## run or resume SWEEP; AGAIN=all|PATTERN reruns old results
	$(if $(SWEEP),,$(error make sweep needs SWEEP=jobs/sweeps/NAME.toml))
	$(PYTHON) -m skewbench.jobs.run.runner run $(call quote,$(SWEEP)) --build $(BUILD) $(SET_DATA) $(if $(AGAIN),--again $(call quote,$(AGAIN)))

status: venv ## progress of SWEEP, here or in Slurm
	$(if $(SWEEP),,$(error make status needs SWEEP=jobs/sweeps/NAME.toml))
	$(PYTHON) -m skewbench.jobs.run.runner status $(call quote,$(SWEEP)) --build $(BUILD)

slurm: ## submit SWEEP to CLUSTER=FILE; DRY_RUN=1 prints the scripts
	$(if $(and $(SWEEP),$(CLUSTER)),,$(error make slurm needs SWEEP=jobs/sweeps/NAME.toml and CLUSTER=jobs/clusters/NAME.toml))
	$(call set_up,gtest benchmark tools fashion_mnist)
	+$(PARALLEL_MAKE) $(BUILD)/bin/train
	+march=$$(sed -n 's/^march *= *"\([^"]*\)".*/\1/p' $(call quote,$(CLUSTER))); \
	[ -z "$$march" ] || $(PARALLEL_MAKE) BUILD=$(BUILD)-$$march MARCH=$$march $(BUILD)-$$march/bin/train \
	  $(if $(wildcard $(BUILD)/bin/python),PYTHON_OF=$(BUILD) $(BUILD)-$$march/bin/python)
	$(PYTHON) -m skewbench.jobs.run.slurm $(call quote,$(SWEEP)) $(call quote,$(CLUSTER)) --build $(BUILD) $(SET_DATA) $(if $(DRY_RUN),--dry-run)

tune: driver ## choose the learning rates of SWEEP
	$(if $(SWEEP),,$(error make tune needs SWEEP=jobs/sweeps/NAME.toml))
	$(PYTHON) -m skewbench.jobs.run.tune $(call quote,$(SWEEP)) --build $(BUILD) $(SET_DATA)

.PHONY: claims
claims: driver ## test the papers' claims; CLAIM=NAME chooses one
	$(PYTHON) -m skewbench.jobs.run.claims $(CLAIM) --build $(BUILD) $(SET_DATA) $(if $(AGAIN),--again)

.PHONY: campaign
campaign: driver ## run the queue; HOURS=, ITEMS=, CLUSTER=, DRY_RUN=1, CHECK=1
	DEPS=$(call quote,$(DEPS)) exec $(PYTHON) -m skewbench.jobs.run.campaign --build $(BUILD) $(SET_DATA) --items=$(call quote,$(ITEMS)) \
	  --hours=$(call quote,$(or $(HOURS),inf)) --cluster=$(call quote,$(call absolute,$(CLUSTER))) \
	  $(if $(PRIORITY),--priority=$(PRIORITY)) $(if $(CHECK),--check) $(if $(DRY_RUN),--dry-run)

## Read results
# Tables mark results of older sources, so an existing driver is brought up to date first.
present_driver = $(if $(wildcard $(BUILD)/bin/train),+$(LOCAL_MAKE) $(BUILD)/bin/train)
run report compare table: export SKEWBENCH_BUILD = $(BUILD)
how = $(if $(METRIC),--metric $(METRIC)) $(if $(CLOCK),--clock $(CLOCK))
report: venv ## table, figures and report of SWEEP; METRIC=, CLOCK=
	$(present_driver)
	$(PYTHON) -m skewbench.analysis.report.report --sweep $(call quote,$(or $(SWEEP),jobs/sweeps/first.toml)) $(how)

compare: venv ## the same for RUNS="a.h5 b.h5 folder", into OUT=DIR
	$(if $(RUNS),,$(error make compare needs RUNS="FILE.h5 FOLDER ..."))
	$(present_driver)
	$(PYTHON) -m skewbench.analysis.report.report --runs $(RUNS) $(if $(OUT),--out $(call quote,$(OUT))) $(how)

.PHONY: scoreboard tables rerun
scoreboard: venv ## published results that agree, are off or are undecided
	$(PYTHON) -m skewbench.analysis.papers.scoreboard

.PHONY: lost
lost: venv ## accuracy lost against exact averaging, by skew
	$(PYTHON) -m skewbench.analysis.papers.accuracy_lost steps && echo
	$(PYTHON) -m skewbench.analysis.papers.accuracy_lost bytes
	$(PYTHON) -m skewbench.analysis.papers.accuracy_lost --figure results/summaries/accuracy_lost.svg

.PHONY: streams
STREAMS_SWEEP = jobs/sweeps/scadles-streams.toml
STREAMS_RUNS  = results/summaries/scadles-streams.csv
streams: driver ## run ScaDLES's stream figures, and rewrite their page
	$(PYTHON) -m skewbench.jobs.run.runner run $(STREAMS_SWEEP) --build $(BUILD) --again all
	rm -f $(STREAMS_RUNS)
	SKEWBENCH_BUILD=$(BUILD) $(PYTHON) -m skewbench.analysis.report.table --sweep $(STREAMS_SWEEP) --save $(STREAMS_RUNS) >/dev/null
	$(PYTHON) -m skewbench.jobs.dev.docs results/summaries/scadles-streams.md

tables: venv ## list the published tables and what each costs
	$(PYTHON) -m skewbench.analysis.papers.papers

table: venv ## published values of TABLE=NAME and ours; CELL=ROW/COLUMN
	$(if $(TABLE),,$(error make table needs TABLE=NAME, a file of analysis/tables/))
	$(present_driver)
	$(PYTHON) -m skewbench.analysis.report.table --table $(TABLE) $(if $(CELL),--cell $(call quote,$(CELL)))

rerun: driver ## run LINE=N of the campaign's CSV again, and compare
	$(if $(LINE),,$(error make rerun needs LINE=N, which make table TABLE=NAME CELL=ROW/COLUMN prints))
	$(PYTHON) -m skewbench.jobs.run.rerun $(call quote,$(LINE)) --build $(BUILD) $(if $(DATA),--data $(call quote,$(call absolute,$(DATA))))

.PHONY: compare-comm
compare-comm: venv ## compare comm_bench results: A=FILE.h5 B=FILE.h5
	$(if $(and $(A),$(B)),,$(error make compare-comm needs A=FILE.h5 and B=FILE.h5))
	$(PYTHON) -m skewbench.analysis.comm.compare_comm $(call quote,$(A)) $(call quote,$(B))

## Measure
.PHONY: bench-train
bench-train: build ## speed of whole steps, memory, start-up
	$(PAUSING) $(PYTHON) -m skewbench.jobs.measure.bench_train --build $(BUILD) $(if $(DATA),--data '$(DATA)')

.PHONY: bench-pytorch
bench-pytorch: driver ## compare speed with PyTorch; MODEL=, DEVICE=, PYTHON=
	+$(LOCAL_MAKE) $(BUILD)/bin/bench_train
	$(PAUSING) $(if $(TASK_PYTHON),env PYTHONPATH=$(call quote,$(PYTHONPATH))) $(PYTHON) -Em skewbench.jobs.measure.bench_pytorch --build $(BUILD) \
	  $(addprefix --device=,$(DEVICE)) --python=$(call quote,$(TASK_PYTHON)) $(MODEL)

.PHONY: bench-comm
bench-comm: ## cost of exchanging with neighbours; RANKS=N, OPTIONS=
	$(call set_up,onednn gtest benchmark fashion_mnist tools)
	+$(LOCAL_MAKE) $(BUILD)/bin/comm_bench
	$(PAUSING) $(PYTHON) -m skewbench.jobs.measure.bench_comm --build $(BUILD) $(if $(RANKS),-np $(RANKS)) --out $(BUILD)/bench/comm $(OPTIONS)
	$(PYTHON) -m skewbench.analysis.comm.comm_figure $(BUILD)/bench/comm.h5

## Develop
.PHONY: format lint clean
FORMATTER = $(BUILD)/venv/bin/clang-format
format: ## format C++ and CUDA sources
	$(call set_up,all_but_python) format
	echo $(filter %.cc %.h %.cu %.cuh,$(FILES)) | xargs -P $(shell nproc) -n 32 $(FORMATTER) -i

lint: ## check the repository's rules and formatting
	$(call set_up,all_but_python) format
	python3 -m skewbench.jobs.dev.lint --formatter $(FORMATTER)

.PHONY: docs
docs: venv ## regenerate the numbers in the documentation; CHECK=1
	$(PYTHON) -m skewbench.jobs.dev.docs $(if $(CHECK),--check)

.PHONY: answers
answers: driver ## rewrite the known answers in results/answers.csv
	$(PYTHON) -m skewbench.jobs.dev.answers --build $(BUILD)

.PHONY: same-bits
same-bits: driver ## compare ten runs with those of REVISION=HEAD, bit for bit
	+$(if $(NVCC),$(PARALLEL_MAKE) $(ON_CPU)/bin/train)
	$(PYTHON) jobs/dev/same_bits.py $(call quote,$(or $(REVISION),HEAD)) --build $(BUILD) --devices host $(if $(NVCC),cuda)

compile_commands.json: ## the compilation database, for editors

clean: ## remove the build folder
	rm -rf $(BUILD)
