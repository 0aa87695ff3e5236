# The front door to set-up, CMake and CTest. `make help` lists the targets, and docs/install.md explains the variables.

# Sites, modules and conda export such common names for their own ends, so only the command line sets them.
OWN_VARIABLES := BUILD CHECK CMAKE_OPTIONS CUDA DATA DEPS JOBS ONLY OPTIONS PACKAGES PREFIX REVISION SANITIZE UNITY V WERROR
$(foreach name,$(OWN_VARIABLES),$(if $(filter environment,$(origin $(name))),$(eval undefine $(name))))
quote    = '$(subst ','\'',$(1))'
is_on    = $(filter-out 0 n N no No NO false False FALSE off Off OFF,$(1))
# Paths may contain spaces, which $(abspath) would split. Some shells do not expand the ~ in NAME=~/folder.
absolute = $(if $(filter ~%,$(firstword $(1))),$(patsubst ~%,$(HOME)%,$(1)),$(if $(filter-out /%,$(firstword $(1))),$(CURDIR)/)$(1))

SHELL  := bash
BUILD  ?= $(if $(call is_on,$(SANITIZE)),build-sanitize,build)
PREFIX ?= /usr/local
DEPS   ?= $(wildcard .deps)
override PYTHON := $(BUILD)/venv/bin/python
export override DEPS := $(call absolute,$(DEPS))
export SKEWBENCH_BUILD := $(call absolute,$(BUILD))
# What set-up installs comes first, also if it has yet to do so. NVIDIA's installers leave the PATH alone.
export PATH := $(or $(DEPS),$(CURDIR)/.deps)/bin:$(SKEWBENCH_BUILD)/cmake/cmake/data/bin:$(SKEWBENCH_BUILD)/cmake/bin:$(PATH):/usr/local/cuda/bin
# The clone's Python must not see the packages of another, and needs its cache because pip compiles nothing.
unexport CDPATH PYTHONPATH PYTHONDONTWRITEBYTECODE

# Set-up and `make clean` replace these, so they must not be somebody else's.
BUILT   := bit_identical cmake cuda cuda_on_cpu database gpu mypy obj simgrid site stamps tests Testing units venv skewbench.tar.xz \
  CMakeCache.txt CMakeFiles CTestTestfile.cmake cmake_install.cmake compile_commands.json install_manifest*.txt *_headers.dir \
  build.ninja .ninja_* Makefile compile.log configure.log cuda_found setup.log
IS_OURS := $(filter build,$(BUILD))$(wildcard $(BUILD)/stamps/source_list $(BUILD)/stamps/found)
$(if $(word 2,$(BUILD)),$(error BUILD='$(BUILD)' must be a path without blanks; a relative path or a link will do))
$(if $(IS_OURS),,$(if $(wildcard $(addprefix $(BUILD)/,bin lib $(BUILT))),$(error BUILD=$(BUILD) is not a build folder of skewbench; name an empty or a new folder)))

# $(call set_up,PARTS) installs what is missing, except PARTS, and configures. $(compile) takes CMake's targets and files.
set_up  = OPTIONAL='$(1)' PYTHONPATH=$(call quote,$(PYTHONPATH)) tools/setup/install.sh $(BUILD)
compile = MAKEFLAGS= cmake --build $(BUILD) -j $(JOBS) $(if $(call is_on,$(V)),--verbose) --target
# Both counts respect a container's quota. Tests use physical cores only.
count   = $$(cd python && python3 -Bc 'import os; from skewbench.launch.processors import cores, cpu_quota; print($(1))' 2>/dev/null || nproc)
JOBS   ?= $(or $(patsubst -j%,%,$(filter -j%,$(MAKEFLAGS))),$(call count,int(max(1, min(cpu_quota(), len(os.sched_getaffinity(0)))))))
$(if $(call is_on,$(V)),,.SILENT:)
$(if $(filter first-programs,$(MAKECMDGOALS)),,.NOTPARALLEL:)
.PHONY: help run test test-more test-full test-gpu setup deps build python install uninstall bundle format lint docs site site-tools clean
.PHONY: answers bit-identical compile_commands.json first-programs venv tools always

## Start
help: ## list these targets
	awk -F':.*## ' '/^##/{print substr($$0, 4)} /^[a-z-]+:.*## /{printf "  %-11s %s\n", $$1, $$2}' Makefile
	echo 'The command $(BUILD)/bin/skewbench does everything else: try its --help.'
# The first run gets CUDA only if this machine has a GPU, or if the driver has it already.
run: ## set up, build, train a first sweep, time communication
	$(if $(wildcard /dev/nvidia[0-9]* /dev/dxg)$(shell cat $(BUILD)/bin/.train.cuda 2>/dev/null),,NVCC=) $(call set_up,gtest benchmark tools) --system
	$(MAKE) --no-print-directory -j2 JOBS=$(JOBS) venv first-programs
	tools/setup/first_run.sh $(BUILD) $(call quote,$(call absolute,$(DATA)))
first-programs:
	$(compile) train comm_bench topology partition

## Test
CTEST = SKEWBENCH_TEST_FULL=$(if $(filter test-full,$@),1) SKEWBENCH_TEST_ONLY=$(call quote,$(ONLY)) ctest --test-dir $(BUILD) $(if $(ONLY),,$(PART_of_$@))
PART_of_test      = -L '^basic$$'
PART_of_test-more = -L '^more$$'
test: ## set up, build, test every part; ONLY=REGEX chooses tests
test-more: ## run the slower tests, also with PyTorch (600 MB)
test-full: ## run all of these, the longest tests and the sanitizers
test test-more test-full:
	$(call set_up,$(if $(ONLY)$(filter-out test,$@),,tools)) development
	needs=$$($(CTEST) -N -V | sed -n 's/^Labels://p' | grep -o 'needs:[^ ]*' | cut -d: -f2 | sort -u); \
	[[ $$needs != *all_tools* ]] || { $(SET_UP_LINT); $(PYTHON) tools/setup/python_setup.py || echo 'python: its tests will be skipped'; }; \
	$(compile) checksums $${needs/all_tools}
	rm -rf $(BUILD)/Testing/junit
	$(CTEST) -j $(call count,cores()) --output-on-failure --no-label-summary --output-junit Testing/junit/ctest.xml; \
	$(PYTHON) tools/ctest/summary.py $(BUILD)/Testing/junit
test-gpu: ## run the CUDA tests on a GPU; writes results/bench/gpu/
	$(call set_up,benchmark fashion_mnist tools)
	[ -s $(BUILD)/stamps/cuda ] || { echo 'test-gpu: without a working nvcc, there are no CUDA kernels to test' >&2; exit 1; }
	$(compile) programs gpu_tests
	$(BUILD)/bin/skewbench bench gpu --phases train,comm,tests,sanitizer $(OPTIONS)

## Build and install
setup: ## install missing packages, make the Python environment
	$(call set_up) development && echo 'setup: ready'
deps: ## install the dependencies with conda; CUDA=12.8 adds CUDA
	$(call set_up) --conda
build: ## build all programs into build/bin, with CUDA if possible
	$(call set_up,gtest fashion_mnist python tools) && $(compile) programs
$(BUILD)/%: always
	$(call set_up,gtest benchmark fashion_mnist tools) --system && $(compile) $*
python: venv ## add PyTorch to the clone, for `skewbench train --task`
	$(PYTHON) tools/setup/python_setup.py && echo 'python: ready; $(BUILD)/bin/python has PyTorch and skewbench'
TO   = $(call quote,$(call absolute,$(DESTDIR))$(call absolute,$(PREFIX)))
VENV = $(TO)/libexec/skewbench
LINK = ../libexec/skewbench/bin/skewbench
OWNS_COMMAND = [ ! -e $(TO)/bin/skewbench ] || [ "$$(readlink $(TO)/bin/skewbench)" = $(LINK) ] || { echo $(TO)/bin/skewbench was not installed by make\; move it away >&2; exit 1; }
install: build ## install the command `skewbench` into PREFIX=/usr/local
	$(OWNS_COMMAND)
	umask 022 && mkdir -p $(TO)/bin && $(PYTHON) -m venv $(VENV) && rm -rf $(VENV)/lib/*/site-packages/skewbench{,-*}
	umask 022 && cp $(BUILD)/venv/lib/*/site-packages/their_packages.pth $(VENV)/lib/*/site-packages 2>/dev/null || \
	  $(VENV)/bin/python -I -m pip install -q --no-user -r tools/setup/requirements.txt cloudpickle pandas
	umask 022 && DESTDIR= cmake --install $(BUILD) --component package --prefix $(VENV)/lib/python*/site-packages >/dev/null
	install tools/setup/installed_command.sh $(VENV)/bin/skewbench && ln -sf $(LINK) $(TO)/bin && echo installed: try $(TO)/bin/skewbench --help
uninstall: ## remove it from PREFIX; both take DESTDIR
	$(OWNS_COMMAND)
	[ -e $(VENV)/pyvenv.cfg ] || exec echo skewbench is not in $(TO); rm -rf $(TO)/bin/skewbench $(VENV) && echo removed skewbench from $(TO)
# The bundle runs on other processors, so by default it has a build folder of its own.
BUNDLE_MARCH = $(or $(filter-out native,$(MARCH)),x86-64-v3)
BUNDLE_BUILD = $(BUILD)$(if $(filter $(BUNDLE_MARCH),$(MARCH)),,-$(BUNDLE_MARCH))
bundle: venv ## pack programs, tests and libraries for a bare machine
	$(call set_up,fashion_mnist tools) --system
	$(MAKE) --no-print-directory BUILD=$(BUNDLE_BUILD) MARCH=$(BUNDLE_MARCH) $(BUNDLE_BUILD)/bundled
	SKEWBENCH_BUILD=$(BUNDLE_BUILD) $(PYTHON) tools/bundle/pack.py --out $(BUILD)/skewbench.tar.xz

## Develop
format: tools ## format the C++, CUDA and Python sources
	git ls-files -coz --exclude-standard '*.cc' '*.h' '*.cu' '*.cuh' | xargs -0 -P $$(nproc) -n 32 $(BUILD)/venv/bin/clang-format -i
	$(PYTHON) -m ruff check --quiet --select I --fix && $(PYTHON) -m ruff format --quiet
lint: setup ## check the repository's rules and formatting
	$(SET_UP_LINT) && $(PYTHON) -m tools.lint
docs: venv ## regenerate the tables in the pages; CHECK=1 only compares
	$(PYTHON) -m tools.docs $(if $(call is_on,$(CHECK)),--check)
site: ## build the searchable manual into build/site
	$(call set_up,gtest fashion_mnist tools) site && $(compile) programs && $(PYTHON) -m tools.website.build
site-tools: ## install what test-more needs to test the site
	$(call set_up,all_but_python) development site browser
clean: ## remove what make has built
	cd $(BUILD) 2>/dev/null || exit 0; for record in bin/.*.sources; do name=$${record#bin/.}; rm -f "bin/$${name%.sources}"; done; \
	rm -rf $(BUILT) bin/{skewbench,python,ptx_to_cpp,.*.sources,.*.cuda} lib/lib*.a; rmdir bin lib "$$PWD" 2>/dev/null || true

# For developers: `answers` rewrites results/answers.csv, and `bit-identical` compares ten runs with those of REVISION.
answers: build
	$(PYTHON) -m tools.answers
bit-identical: build
	[ ! -s $(BUILD)/stamps/cuda ] || $(compile) cuda_on_cpu/bin/train
	$(PYTHON) -m tools.bit_identical $(call quote,$(or $(REVISION),HEAD)) $$([ ! -s $(BUILD)/stamps/cuda ] || echo --cuda)
DATABASE = UNITY=0 CMAKE_OPTIONS=-DCMAKE_DISABLE_PRECOMPILE_HEADERS=ON tools/setup/configure.sh $(BUILD)/database && cp $(BUILD)/database/compile_commands.json .
SET_UP_LINT = $(call set_up,all_but_python) lint && $(DATABASE)
compile_commands.json: setup
	$(DATABASE)
venv tools:
	$(call set_up,all_but_python) $(if $(filter tools,$@),development)
