# Builds, tests and installs skewbench. The command `skewbench` does everything else.
# `make help` lists the targets, docs/install.md explains the variables, and tools/setup/build.mk compiles and links.

# Sites, modules and conda export such common names for their own ends, so only the command line sets them.
OWN_VARIABLES := BUILD CHECK CUDA DATA DEPS ONLY OPTIONS PACKAGES PREFIX REVISION SANITIZE UNITY V WERROR
$(foreach name,$(OWN_VARIABLES),$(if $(filter environment,$(origin $(name))),$(eval undefine $(name))))
BUILD  ?= $(if $(SANITIZE),build-sanitize,build)
MARCH  ?= native
UNITY  ?= 1
PREFIX ?= /usr/local
DEPS   ?= $(wildcard .deps)
NVCC   ?= $(shell $(SET_PATH) command -v nvcc 2>/dev/null)

comma := ,
quote  = '$(subst ','\'',$(1))'
is_on  = $(filter-out 0 n N no No NO false False FALSE off Off OFF,$(1))
# Paths may contain spaces, which $(abspath) would split. Some shells do not expand the ~ in NAME=~/folder.
absolute = $(if $(filter ~%,$(firstword $(1))),$(patsubst ~%,$(HOME)%,$(1)),$(if $(filter-out /%,$(firstword $(1))),$(CURDIR)/)$(1))
override DEPS := $(call absolute,$(DEPS))
# The compilers and MPI of DEPS come first, also if set-up has yet to create it. Before make 4.4, $(shell) needs SET_PATH for that.
# NVIDIA's installers do not put nvcc on the PATH.
export PATH := $(or $(DEPS),$(CURDIR)/.deps)/bin:$(PATH):/usr/local/cuda/bin
SET_PATH    := PATH=$(call quote,$(PATH));
# On a Cray, the compiler CC links the site's MPI. It is preferred to any mpicxx but that of DEPS.
CC_LINKS_MPI := echo 'int main() { MPI_Finalize(); }' | CC -include mpi.h -x c++ - -o /dev/null >/dev/null 2>&1
ifndef MPICXX
MPICXX := $(shell $(SET_PATH) [ ! -e $(call quote,$(or $(DEPS),.deps)/bin/mpicxx) ] && $(CC_LINKS_MPI) && echo CC || echo mpicxx)
endif
# One compiler must build everything. By default it is g++, unless MPI's wrapper calls another.
compiler_version = $(shell $(SET_PATH) $(1) -dumpversion 2>/dev/null)
ifeq ($(origin CXX),default)
ifneq ($(filter-out $(call compiler_version,$(CXX)),$(call compiler_version,$(MPICXX))),)
CXX := $(MPICXX)
endif
endif
$(foreach switch,SANITIZE CHECK V NVCC,$(eval override $(switch) := $$(call is_on,$$($(switch)))))
ifneq ($(words $(BUILD)),1)
$(error BUILD='$(BUILD)' must be a path without blanks; a relative path or a link to the folder will do)
endif
# What make creates in BUILD beside bin/ and lib/. It replaces and deletes these, so they must not be somebody else's.
BUILT := bit_identical compile.log cuda cuda_found cuda_on_cpu gpu mypy obj setup.log simgrid site skewbench.tar.xz stamps tests units venv
IS_OURS := $(filter build,$(BUILD))$(wildcard $(addprefix $(BUILD)/stamps/,compile source_list sources))
FOREIGN := $(if $(IS_OURS),,$(wildcard $(addprefix $(BUILD)/,bin lib $(filter-out cuda_found,$(BUILT)))))
ifneq ($(FOREIGN),)
$(error BUILD=$(BUILD) is not a build folder of skewbench, and holds $(firstword $(FOREIGN)); name an empty or a new folder)
endif

# The clone's own Python, which must not see the packages of another.
# With PIP=no it may see a foreign package named `tools`, so the targets for users start their scripts by path.
override PYTHON := $(BUILD)/venv/bin/python
unexport PYTHONPATH
# pip compiles nothing, so without the cache each start of Python would compile its libraries again.
unexport PYTHONDONTWRITEBYTECODE
export SKEWBENCH_BUILD := $(call absolute,$(BUILD))
SKEWBENCH := $(BUILD)/bin/skewbench

.DEFAULT_GOAL := help
ifdef V
say = @:
else
say = @printf '  %-8s %s\n'
.SILENT:
endif

# The environment of the scripts in tools/setup.
TOOLCHAIN := $(foreach name,DEPS CXX MPICXX NVCC CUDNN_ROOT NCCL_ROOT,$(name)=$(call quote,$($(name))))

include tools/setup/build.mk

HEARTBEAT = tools/setup/heartbeat.sh

# $(call set_up,PARTS): the recipe that installs what is missing. The target can do without PARTS.
set_up = $(TOOLCHAIN) DATA=$(call quote,$(DATA)) OPTIONAL='$(1)' \
  PYTHONPATH=$(call quote,$(PYTHONPATH)) $(HEARTBEAT) tools/setup/install.sh $(BUILD)

# Both counts respect a container's quota. Training uses physical cores only.
ask_launch = $$(PYTHONPATH=python python3 -Bc 'import os; from skewbench.launch import processors; print($(1))' 2>/dev/null || nproc)
CORES = $(call ask_launch,processors.cores())
CPUS  = $(call ask_launch,max(1$(comma) int(min(processors.cpu_quota()$(comma) len(os.sched_getaffinity(0))))))

# Targets compile in a second make, which sees the packages that set-up has installed. It uses every CPU, unless -j was given.
SECOND_MAKE   = $(MAKE) --no-print-directory HEARTBEAT= $(if $(filter -j%,$(MAKEFLAGS)),,-j$(CPUS))
PARALLEL_MAKE = $(HEARTBEAT) $(SECOND_MAKE)
IS_DRY_RUN    = $(findstring n,$(firstword -$(MAKEFLAGS)))
QUIET_MAKE    = $(HEARTBEAT) $(if $(V)$(IS_DRY_RUN),,--log $(BUILD)/compile.log) $(SECOND_MAKE)

.PHONY: help run test test-more test-full test-gpu setup deps build python install uninstall bundle format lint docs site site-tools clean

## Start
help: ## list these targets
	awk -F':.*## ' '/^##/{print substr($$0, 4)} /^[a-z-]+:.*## /{printf "  %-11s %s\n", $$1, $$2}' Makefile
	echo 'The command $(SKEWBENCH) does everything else: try its --help.'

# The first run gets CUDA only if this machine has a GPU, or if CUDA is built already.
WANTS_CUDA = $(wildcard /dev/nvidia[0-9]* /dev/dxg)$(shell cat $(BUILD)/stamps/cuda 2>/dev/null)
SET_DATA   = $(if $(DATA),--set data=$(call quote,$(call absolute,$(DATA))))
# A failed case must not stop the later steps, but without a launcher, as on a Cray's login node, none can work.
REQUIRE_LAUNCHER = $(PYTHON) -Ic 'import sys; from skewbench.launch.mpi_launcher import find_launcher; \
  sys.excepthook = lambda _, error, __: sys.exit(f"skewbench: {error}"); find_launcher(sys.argv[1])' $(BUILD)/bin/train
run: ## set up, build, train a first sweep, time communication
	$(call set_up,gtest benchmark tools) --system
	+$(QUIET_MAKE) $(if $(WANTS_CUDA),,NVCC=) venv $(SKEWBENCH) $(addprefix $(BUILD)/bin/,train comm_bench topology partition)
	$(REQUIRE_LAUNCHER)
	$(SKEWBENCH) sweep run jobs/sweeps/first.toml --jobs $(CORES) $(SET_DATA); code=$$?; \
	echo; $(SKEWBENCH) bench comm --quick || code=$$?; \
	echo; $(SKEWBENCH) report jobs/sweeps/first.toml && exit $$code
	$(HEARTBEAT) $(PYTHON) tools/gpu/first_run.py $(if $(DATA),--data $(call quote,$(call absolute,$(DATA))))
	printf '%s\n' '' 'Next, train a case of your own, or follow docs/tutorial.md:' \
	  '  export PATH="$(if $(filter /%,$(BUILD)),,$$PWD/)$(BUILD)/bin:$$PATH"' \
	  '  skewbench train --model mlp --topology ring --skew dirichlet:0.1'

## Test
RUN_TESTS = $(PYTHON) -m tools.run_tests --cuda $$($(CUDA_WORKS) && echo on_cpu || echo none) \
  $(if $(ONLY),--only $(call quote,$(ONLY))) $(if $(SANITIZE),--timeout 3600)
# $(call build_tests,OPTIONS): builds what the tests need that these options choose. Under -n, Python must not start.
build_tests = chosen=$(if $(IS_DRY_RUN),,$$($(RUN_TESTS) $(1) --targets | sed '/\//s|^|$(BUILD)/|')); \
  $(PARALLEL_MAKE) $${chosen:-try-pytorch programs tests}

test: ## set up, build, test every part; ONLY=REGEX chooses tests
	$(call set_up,$(if $(ONLY),,tools)) development
	+$(call build_tests,$(if $(ONLY),,--part basic))
	$(RUN_TESTS) $(if $(ONLY),,--part basic)

test-more: ready-to-test ## run the slower tests, also with PyTorch (600 MB)
	$(RUN_TESTS) $(if $(ONLY),,--part more)

# One test compares two MPI libraries, if a second is installed. Another unpacks the bundle, and one runs on SimGrid.
IS_OPEN_MPI  = $(findstring Open MPI,$(shell $(SET_PATH) $(MPICXX) --showme:version 2>&1))
OTHER_MPICXX = $(shell command -v mpicxx.$(if $(findstring mpich,$(MPICXX)),openmpi,mpich))
OTHER_BUILD  = $(BUILD)-other-mpi
OTHER_DRIVER = $(PARALLEL_MAKE) NVCC= BUILD=$(OTHER_BUILD) MPICXX=$(notdir $(OTHER_MPICXX)) $(OTHER_BUILD)/bin/train
# The C++ tests run a second time, in a build with the sanitizers. ONLY=sanitized chooses these runs.
SANITIZED    = $(if $(SANITIZE),,$(if $(findstring sanitize,$(or $(ONLY),sanitize)),$(BUILD)-sanitize))
test-full: ready-to-test ## run all of these, the longest tests and the sanitizers
	+$(if $(and $(findstring mpi,$(or $(ONLY),mpi)),$(OTHER_MPICXX)),$(OTHER_DRIVER))
	+$(if $(and $(findstring undle,$(or $(ONLY),bundle)),$(CAN_BUNDLE)),$(MAKE) --no-print-directory bundle)
	+$(if $(and $(findstring simgrid,$(or $(ONLY),simgrid)),$(CAN_SIMULATE)),$(PARALLEL_MAKE) $(ON_SIMGRID))
	+$(if $(SANITIZED),$(PARALLEL_MAKE) NVCC= SANITIZE=1 BUILD=$(SANITIZED) tests)
	$(RUN_TESTS) --full $(SANITIZED:%=--sanitized %)

test-gpu: ## run the CUDA tests on a GPU; writes results/bench/gpu/
	$(call set_up,benchmark fashion_mnist tools)
	$(CUDA_WORKS) || { echo 'test-gpu: without a working nvcc, there are no CUDA kernels to test' >&2; exit 1; }
	+$(PARALLEL_MAKE) programs $(GPU_TEST_LINKS)
	$(PYTHON) tools/gtest_programs.py
	$(SKEWBENCH) bench gpu --phases train,comm,tests,sanitizer $(OPTIONS)

## Build and install
setup: ## install missing packages, make the Python environment
	$(call set_up) development
	echo 'setup: ready'

deps: ## install the dependencies with conda; CUDA=12.8 adds CUDA
	CUDA='$(CUDA)' PACKAGES='$(PACKAGES)' $(call set_up) --conda

build: ## build all programs into build/bin, with CUDA if possible
	$(call set_up,gtest fashion_mnist python tools)
	+$(PARALLEL_MAKE) programs

python: venv ## add PyTorch to the clone, for `skewbench train --task`
	$(HEARTBEAT) $(PYTHON) tools/setup/python_setup.py
	echo 'python: ready; $(BUILD)/bin/python has PyTorch and skewbench'

INSTALL_TO = $(call quote,$(call absolute,$(DESTDIR))$(call absolute,$(PREFIX)))
install: build ## install `skewbench` with pip into PREFIX=/usr/local
	tools/setup/install_programs.sh $(INSTALL_TO) $(BUILD)

uninstall: ## remove it from PREFIX; both take DESTDIR
	tools/setup/install_programs.sh $(INSTALL_TO)

# The bundle runs on other processors. It has a build folder of its own, unless BUILD was compiled for the same ones.
BUNDLE_MARCH = $(patsubst native,x86-64-v3,$(MARCH))
BUNDLE_BUILD = $(BUILD)$(if $(filter -march=$(BUNDLE_MARCH),$(shell cat $(BUILD)/stamps/compile 2>/dev/null)),,-$(BUNDLE_MARCH))
BUNDLED      = $(patsubst $(BUILD)/%,$(BUNDLE_BUILD)/%,$(PROGRAMS) $(TEST_PROGRAMS) $(GPU_TEST_PROGRAMS) $(TEST_LINKS) $(GPU_TEST_LINKS))
CAN_BUNDLE   = $(if $(SANITIZE),,$(and $(filter x86_64,$(shell uname -m)),$(IS_OPEN_MPI)))
bundle: bundle-setup ## pack programs, tests and libraries for a bare machine
	$(if $(CAN_BUNDLE),,$(error make bundle needs x86-64, no SANITIZE and Open MPI; name its compiler with MPICXX=mpicxx.openmpi))
	+$(PARALLEL_MAKE) BUILD=$(BUNDLE_BUILD) MARCH=$(BUNDLE_MARCH) $(BUNDLED)
	CXX='$(CXX)' SKEWBENCH_BUILD=$(BUNDLE_BUILD) $(HEARTBEAT) $(PYTHON) -m tools.bundle.pack \
	  --out $(BUILD)/skewbench.tar.xz --toolkit '$(if $(NVCC),$(CUDA_HOME))' $(BUNDLED)

## Develop
format: tools ## format the C++, CUDA and Python sources
	echo $(filter %.cc %.h %.cu %.cuh,$(FILES)) | xargs -P $(CPUS) -n 32 $(BUILD)/venv/bin/clang-format -i
	$(PYTHON) -m ruff check --quiet --select I --fix
	$(PYTHON) -m ruff format --quiet

lint: tools ## check the repository's rules and formatting
	$(HEARTBEAT) $(PYTHON) -m tools.lint

docs: venv $(SKEWBENCH) ## regenerate the tables in the pages; CHECK=1 only compares
	$(HEARTBEAT) $(PYTHON) -m tools.docs $(if $(CHECK),--check)

site: ## build the searchable manual into build/site
	$(call set_up,gtest fashion_mnist tools) site
	+$(PARALLEL_MAKE) programs
	$(HEARTBEAT) $(PYTHON) -m tools.website.build

site-tools: ## install what test-more needs to test the site
	$(call set_up,all_but_python) development site browser

clean: ## remove what make has built
	rm -f $(PROGRAMS) $(foreach record,sources cuda,$(patsubst $(BUILD)/bin/%,$(BUILD)/bin/.%.$(record),$(PROGRAMS))) \
	  $(SKEWBENCH) $(BUILD)/bin/python $(call library,$(LIBRARIES) nccl_on_mpi)
	rm -rf $(addprefix $(BUILD)/,$(BUILT))
	rmdir $(BUILD)/bin $(BUILD)/lib $(BUILD) 2>/dev/null || true

# --- Not in the help: more tools for developers, beside compile_commands.json and those of kernels/cuda.mk ---
.PHONY: answers bit-identical

# Rewrites the known answers in results/answers.csv.
answers: build
	$(PYTHON) -m tools.answers

# Compares ten runs with those of REVISION, bit for bit.
bit-identical: build
	+$(if $(NVCC),$(PARALLEL_MAKE) $(ON_CPU)/bin/train)
	$(HEARTBEAT) $(PYTHON) -m tools.bit_identical $(call quote,$(or $(REVISION),HEAD)) $(if $(NVCC),--cuda)

# --- Steps of other targets, and of tools/setup/pip_build.py ---
.PHONY: programs tests venv tools ready-to-test try-pytorch bundle-setup missing in-parallel

programs: $(PROGRAMS) $(SKEWBENCH)
tests: $(TEST_LINKS)

$(SKEWBENCH): tools/setup/start.sh | $(BUILD)/stamps/sources
	install -D $< $@

venv:
	$(call set_up,all_but_python)

tools:
	$(call set_up,all_but_python) development

ready-to-test: setup
	+$(call build_tests)

try-pytorch:
	$(HEARTBEAT) $(PYTHON) tools/setup/python_setup.py || echo 'python: the tests of PyTorch tasks will be skipped'

bundle-setup:
	$(call set_up,fashion_mnist tools)

missing:
	$(call set_up) --missing

in-parallel:
	+$(PARALLEL_MAKE) $(TARGETS)
