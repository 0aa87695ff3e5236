# Rules that compile and link. Reading this file writes nothing.
#
# Sources are found, not listed. The end of a file's name decides its role:
#   *_main.cc     a program, build/bin/<name without _main>
#   *_test.cc     tests, which build/tests/<path without .cc> runs; *_mpi_test.cc runs on the ranks that its "// ranks:" line names
#   *_ref.cc      a reference in plain loops, built without -march
#   *.cu, *_cuda.cc, *_cudnn.cc, *_nccl.cc   CUDA code (kernels/cuda.mk), linked ahead of the libraries
#   *_absent.cc   a fallback, which the linker takes from its library only where that CUDA code is not linked
#   any other     a part of its folder's library
# CUDA is thus a choice at link time: all other objects are the same with and without it.

# --- Flags ---

# MPI's wrappers call the compiler that the user has named.
ifeq ($(filter default,$(origin CXX))$(filter $(MPICXX),$(CXX))$(findstring mpi,$(notdir $(CXX))),)
export OMPI_CXX  ?= $(CXX)
export MPICH_CXX ?= $(CXX)
# Before make 4.4, $(shell) does not see exported variables.
WRAPPER_ENVIRONMENT := OMPI_CXX=$(call quote,$(OMPI_CXX)) MPICH_CXX=$(call quote,$(MPICH_CXX))
endif
IS_CLANG := $(findstring clang,$(shell $(SET_PATH) $(CXX) --version 2>/dev/null))

# SANITIZE=1: a finding ends the program. Open MPI leaks at start-up, so run with ASAN_OPTIONS=detect_leaks=0.
SANITIZERS := $(if $(SANITIZE),-fsanitize=address$(comma)undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -g1)

# -Wno-psabi: functions that take vectors wider than a register are always inlined (kernels/base/lanes.h).
WARNINGS := -Wall -Wextra -Wshadow -Wno-array-bounds -Wno-psabi $(if $(call is_on,$(WERROR)),-Werror) \
  $(if $(IS_CLANG),-Wno-pass-failed -Wno-unknown-pragmas -Wno-unused-private-field,-Winvalid-pch -Wno-stringop-overflow -Wno-stringop-overread $(if $(SANITIZE),-Wno-maybe-uninitialized))

hdf5_flags = $(shell $(SET_PATH) $(TOOLCHAIN) tools/setup/hdf5_flags.sh $(1))
DEPS_INCLUDE := $(if $(DEPS),-isystem $(call quote,$(DEPS)/include))
DEPS_LIB     := $(if $(DEPS),-L$(call quote,$(DEPS)/lib) -Wl$(comma)-rpath$(comma)$(call quote,$(DEPS)/lib))
# Changes with the packages of a conda environment.
DEPS_STAMP   := $(if $(DEPS),$(shell LC_ALL=C ls $(call quote,$(DEPS))/conda-meta 2>/dev/null | cksum))

# Contraction is off: production code writes std::fma where it wants one, so a reference can match it bit for bit.
COMMON    := -std=c++20 -pthread -ffp-contract=off -I. -DOMPI_SKIP_MPICXX -DMPICH_SKIP_MPICXX $(SANITIZERS) \
  $(DEPS_INCLUDE) $(call hdf5_flags,--cflags)
PROCESSOR := -march=$(MARCH) -fno-math-errno -fno-trapping-math -fopenmp-simd -fopenmp

# Each source has one of four levels of optimisation.
FLAGS_compute   := $(if $(SANITIZE),-O1,-O3) -g1 $(PROCESSOR)
FLAGS_cold      := -O1 $(PROCESSOR)
FLAGS_thin      := -Og $(PROCESSOR)
FLAGS_reference := -O2

LIBS := $(SANITIZERS) $(DEPS_LIB) $(call hdf5_flags,--libs) -lz -lfmt -fopenmp -pthread

# --- Libraries: their folders, and what their programs link ---

# A source belongs to the first library that has its folder.
LIBRARIES := bench_kernels bench_comm speed train harness comm partitions products translator emulator kernels
FOLDERS_bench_kernels := bench/kernels
FOLDERS_bench_comm    := bench/comm
FOLDERS_speed         := bench/throughput
FOLDERS_train         := bench/train
FOLDERS_harness       := bench/harness
FOLDERS_comm          := comm
FOLDERS_partitions    := partitions
FOLDERS_products      := kernels/conv2d kernels/linear kernels/products
FOLDERS_translator    := tools/emulator/translator
FOLDERS_emulator      := tools/emulator
FOLDERS_kernels       := kernels base

USES_kernels       := kernels
USES_emulator      := translator kernels emulator
USES_products      := products kernels -ldnnl
USES_partitions    := partitions kernels
USES_comm          := comm kernels
USES_harness       := harness $(USES_comm)
USES_bench_comm    := bench_comm $(USES_harness)
USES_train         := train harness comm partitions $(USES_products)
USES_speed         := speed $(USES_train)
USES_bench_kernels := bench_kernels $(USES_speed) -lbenchmark

# --- Sources ---

FILES      := $(filter-out %/test_main.cc,$(sort $(shell find base kernels comm partitions bench tools/emulator \( -name '.*' -o -name __pycache__ \) -prune -o -type f -print)))
SIMGRID    := bench/train/testing/simgrid
SOURCES    := $(filter %.cc %.cu,$(filter-out tools/emulator/% $(SIMGRID)/%,$(FILES)))
MAINS      := $(filter %_main.cc,$(SOURCES))
CUDA_TESTS := $(filter %_cuda_test.cc %_cuda_mpi_test.cc,$(SOURCES))
TESTS      := $(filter-out $(CUDA_TESTS),$(filter %_test.cc,$(SOURCES)))
CUDA_CODE  := %.cu %_cuda.cc %_cudnn.cc %_nccl.cc %_on_mpi.cc
CPU_CHECK  := base/processor.cc
EMULATOR   := $(filter tools/emulator/%.cc,$(FILES))
PARTS      := $(filter-out %_main.cc %_test.cc $(CUDA_CODE) $(CPU_CHECK),$(SOURCES) $(EMULATOR))

# Most code spends its time in the kernels and in the exchange, and compiles much faster with less optimisation.
THIN_CODE := %_main.cc %_test.cc %_versions.cc %_absent.cc $(CUDA_CODE) bench/kernels/% \
  tools/emulator/translator/% tools/emulator/runtime/%
COLD_CODE := bench/train/% bench/throughput/% bench/harness/% comm/topology/% partitions/%
# These lie in such folders, but have long loops of their own.
HOT_CODE  := bench/kernels/peaks.cc bench/throughput/fma_peak.cc comm/topology/spectrum.cc partitions/datasets/sha1.cc \
  $(addprefix bench/train/tasks/,collaboration.cc pca.cc quadratics.cc) $(addprefix partitions/,feature_skew.cc similarity.cc)

# Precompiled headers, by level. GCC 14 accepts those of -Og with -O1, but not those of -O3.
HEADERS_compute := $(BUILD)/obj/compute.h.gch
HEADERS_thin    := $(BUILD)/obj/thin.h.gch
HEADERS_cold    := $(HEADERS_thin)
HEADERS_TESTS   := $(BUILD)/obj/tests.h.gch

object     = $(patsubst %.cu,$(BUILD)/obj/%.cu.o,$(patsubst %.cc,$(BUILD)/obj/%.o,$(1)))
library    = $(patsubst %,$(BUILD)/lib/lib%.a,$(filter-out -l%,$(1)))
library_of = $(firstword $(foreach name,$(LIBRARIES),$(if $(filter $(addsuffix /%,$(FOLDERS_$(name))),$(1)),$(name))))
uses       = $(USES_$(call library_of,$(1)))
# $(call library_sources,NAMES,SOURCES): the sources that belong to these libraries.
library_sources = $(foreach source,$(2),$(if $(filter $(1),$(call library_of,$(source))),$(source)))

# The command that compiles a source.
compiler = $(if $(filter comm/% bench/%,$(1)),$(MPICXX),$(CXX))
level    = $(strip $(if $(filter %_ref.cc,$(1)),reference, \
  $(if $(filter $(HOT_CODE),$(1)),compute, \
  $(if $(filter $(THIN_CODE),$(1)),thin, \
  $(if $(filter $(COLD_CODE),$(1)),cold,compute)))))
headers  = $(if $(filter %_test.cc,$(1)),$(HEADERS_TESTS),$(HEADERS_$(call level,$(1))))
compile  = $(call compiler,$(1)) $(COMMON) $(WARNINGS) $(FLAGS_$(call level,$(1))) $(if $(filter $(NEEDS_TOOLKIT),$(1)),$(CUDA_INCLUDE))

# $(eval $(call stamp,NAME,VARIABLE)): $(BUILD)/stamps/NAME changes whenever the variable's value does.
.PHONY: always
define stamp
ifneq ($$(shell cat $(BUILD)/stamps/$(1) 2>/dev/null),$$(strip $$($(2))))
$(BUILD)/stamps/$(1): always
endif
$(BUILD)/stamps/$(1):
	mkdir -p $$(@D)
	printf '%s\n' $$(call quote,$$(strip $$($(2)))) >$$@
endef

# --- Units ---

# The sources of a unit are compiled together, so that their headers and templates are compiled once. File-local names must differ
# within a unit. A library has one unit for each level, except that compute kernels stay apart, and that the algorithms have their own.
# UNITY=0 compiles every source alone. The HDF5 wrappers always are, so that a program that writes no results needs no HDF5.
UNITED     := base/% bench/% comm/% partitions/% kernels/base/% kernels/device/% tools/emulator/% %_ref.cc %_versions.cc
UNIT_PARTS := $(if $(call is_on,$(UNITY)),$(filter $(UNITED),$(filter-out %_absent.cc %/hdf5_handles.cc $(HOT_CODE),$(PARTS))))
ALONE      := $(filter-out $(UNIT_PARTS),$(PARTS))
part_unit   = $(if $(filter bench/train/algorithms/%,$(1)),algorithms,$(call library_of,$(1))_$(call level,$(1)))

# The tests of a library are one unit and one program for each kind: with or without MPI, and with or without CUDA.
# A file with a line "// own program: REASON" stays apart.
ALL_TESTS   := $(filter %_test.cc,$(FILES))
TESTS_APART := $(if $(call is_on,$(UNITY)),$(shell grep -l '^// own program:' $(ALL_TESTS) </dev/null),$(ALL_TESTS))
test_kind = $(if $(filter %_cuda_test.cc %_cuda_mpi_test.cc,$(1)),_cuda)$(if $(filter %_mpi_test.cc,$(1)),_mpi)
test_unit = $(if $(filter $(TESTS_APART),$(1)),$(subst /,_,$(1:%_test.cc=%)),$(call library_of,$(1))$(call test_kind,$(1)))_tests

unit_of  = $(if $(filter %_test.cc,$(1)),$(call test_unit,$(1)),$(call part_unit,$(1)))
units_of = $(sort $(foreach source,$(1),$(call unit_of,$(source))))
$(foreach source,$(UNIT_PARTS) $(ALL_TESTS),$(eval UNIT_$(call unit_of,$(source)) += $(source)))

# --- How programs are declared ---

main_object = $(if $(filter %_test.cc,$(1)),$(BUILD)/units/$(call unit_of,$(1)).o,$(call object,$(1)))
# $(eval $(call program,PATH,SOURCE[,cuda])): the prerequisites of a program. Algorithms register themselves by static objects, so their
# library is linked whole.
define program
$(1): $(call main_object,$(2)) $(call object,$(CPU_CHECK)) $(call library,$(call uses,$(2))) $(BUILD)/stamps/link
$(1): $(if $(3),$(call object,$(call library_sources,$(call uses,$(2)),$(CUDA_PARTS))) $(BUILD)/stamps/cuda)
$(1): $(if $(filter %_main.cc,$(2)),$(BUILD)/stamps/sources)
$(1): private MAIN := $(2)
endef
whole = $(patsubst %/libtrain.a,-Wl$(comma)--whole-archive %/libtrain.a -Wl$(comma)--no-whole-archive,$(1))
# $(call link,LAST): the recipe of a program. LAST are libraries to link after the suite's own.
# Beside a main program, .NAME.sources and .NAME.cuda record its sources and its CUDA libraries (python/skewbench/paths.py).
define link
$(say) LINK $@
mkdir -p $(@D)
$(call compiler,$(MAIN)) $(filter %.o,$^) $(call whole,$(call library,$(call uses,$(MAIN)))) $(1) \
  $(filter -l%,$(call uses,$(MAIN))) $(if $(filter %_test.cc,$(MAIN)),-lgtest) $(LIBS) -o $@
$(if $(filter %/stamps/sources,$^),cp $(BUILD)/stamps/sources $(@D)/.$(@F).sources)
$(if $(and $(filter %/stamps/sources,$^),$(filter %/stamps/cuda,$^)),cp $(BUILD)/stamps/cuda $(@D)/.$(@F).cuda)
endef

# $(call test_programs,FOLDER,TESTS[,cuda]): declares the programs of these test files, and returns them. Each file gets a link to its
# program, which runs that file's tests (kernels/testing/test_selection.h).
test_programs = $(foreach test,$(2),$(eval $(call test_link,$(1)/$(test:.cc=),$(1)/$(call unit_of,$(test))))) \
  $(foreach unit,$(call units_of,$(2)),$(1)/$(unit) $(eval $(call program,$(1)/$(unit),$(firstword $(UNIT_$(unit))),$(3))))
define test_link
$(1): $(2) $(if $(filter $(realpath $(1)),$(realpath $(2))),,always)
	mkdir -p $$(@D)
	ln -sfr $$< $$@
endef

include kernels/cuda.mk

# --- Objects ---

# The checksum covers what `native` and $(MPICXX) stand for, which differs between machines and between modules.
# Cray's wrapper has no -show, but the path of mpi.h names its MPI.
DESCRIBE_MPI  := $(WRAPPER_ENVIRONMENT) $(MPICXX) -show || $(MPICXX) -M -include mpi.h -x c++ /dev/null
COMPILE_STAMP := $(CXX) $(MPICXX) $(COMMON) $(FLAGS_compute) $(FLAGS_cold) $(FLAGS_thin) $(FLAGS_reference) $(DEPS_STAMP) \
  $(shell $(SET_PATH) { $(CXX) -march=$(MARCH) -dM -E -x c++ /dev/null; $(DESCRIBE_MPI); } 2>/dev/null | cksum)
$(eval $(call stamp,compile,COMPILE_STAMP))
SOURCES_STAMP := $(shell tools/setup/checksum_sources.sh)
$(eval $(call stamp,sources,SOURCES_STAMP))
$(eval $(call stamp,link,LIBS))
$(eval $(call stamp,cuda,CUDA_LIBS))

precompiled = $(addprefix -include ,$(basename $(filter %.gch,$^)))
# All objects wait for both headers. Otherwise make may postpone the largest units, which then finish last on one core.
FIRST_HEADERS := $(HEADERS_compute) $(HEADERS_thin)
$(BUILD)/obj/%.o: %.cc $(BUILD)/stamps/compile | $(FIRST_HEADERS)
	$(say) CXX $<
	mkdir -p $(@D)
	$(call compile,$<) $(precompiled) -MMD -MP -c $< -o $@
$(call object,$(CPU_CHECK)): private COMMON += -DBUILT_FOR='"$(MARCH)"'

# Precompiled headers. A compiler that cannot use one reads the header beside it.
define header_rules
$(1): $(2) $(BUILD)/stamps/compile
	$$(say) HEADERS '$(2) ($(3))'
	mkdir -p $$(@D)
	echo '#include "$(2)"' >$(basename $(1))
	$$(CXX) $$(COMMON) $$(FLAGS_$(3)) -MMD -MP -x c++-header -c $(basename $(1)) -o $$@
endef
$(eval $(call header_rules,$(HEADERS_compute),base/precompiled.h,compute))
$(eval $(call header_rules,$(HEADERS_thin),base/precompiled.h,thin))
$(eval $(call header_rules,$(HEADERS_TESTS),kernels/testing/precompiled.h,thin))
$(foreach source,$(filter-out $(CPU_CHECK),$(filter %.cc,$(FILES))),$(eval $(call object,$(source)): $(call headers,$(source))))

define unit_rules
$(call stamp,$(1),UNIT_$(1))
$(BUILD)/units/$(1).o: $(UNIT_$(1)) $(call headers,$(UNIT_$(1))) $(if $(filter $(NEEDS_TOOLKIT),$(UNIT_$(1))),$(BUILD)/stamps/toolkit)
endef
$(foreach unit,$(call units_of,$(UNIT_PARTS) $(ALL_TESTS)),$(eval $(call unit_rules,$(unit))))
# After a precompiled header, GCC 12 warns falsely within <regex>.
$(BUILD)/units/bench_kernels_thin.o $(call object,bench/kernels/runner.cc): private WARNINGS += $(if $(IS_CLANG),,-Wno-maybe-uninitialized)
# Tests with MPI include a main() of their own.
test_main = $(if $(filter-out %_mpi_test.cc,$(filter %_test.cc,$(1))),kernels/testing/test_main.h)
$(BUILD)/units/%.o: $(BUILD)/stamps/% $(BUILD)/stamps/compile | $(FIRST_HEADERS)
	$(say) CXX '$(if $(word 2,$(UNIT_$*)),$* ($(words $(UNIT_$*)) files),$(UNIT_$*))'
	mkdir -p $(@D)
	printf '#include "%s"\n' $(UNIT_$*) $(call test_main,$(UNIT_$*)) >$(@:.o=.cc)
	$(call compile,$(UNIT_$*)) $(if $(IS_CLANG),,-Wno-subobject-linkage) $(precompiled) -MMD -MP -c $(@:.o=.cc) -o $@

# The checksums of the driver's sources, which identify the program behind a result (bench/train/io/build_hash.h).
TEST_CODE      := %_test.cc %_cases.h $(foreach path,$(FILES),$(if $(findstring /testing/,$(path)),$(path)))
PRODUCT_CODE   := $(filter-out $(TEST_CODE) %_main.cc tools/emulator/%,$(filter %.cc %.cu %.h %.cuh,$(FILES)))
DRIVER_SOURCES := bench/train/train_main.cc $(call library_sources,$(USES_train),$(filter-out %/version.h,$(PRODUCT_CODE)))
DRIVER_SOURCES += $(filter python/%,$(shell tools/setup/checksum_sources.sh --list))
$(BUILD)/obj/driver_sources.o: $(DRIVER_SOURCES)
	mkdir -p $(@D)
	{ echo 'extern const char driver_sources[]; const char driver_sources[] ='; sha256sum $^ | sed 's/.*/"&\\n"/'; echo ';'; } | \
	  $(CXX) -x c++ -c - -o $@
$(call library,train): $(BUILD)/obj/driver_sources.o

-include $(shell find $(addprefix $(BUILD)/,obj units cuda_on_cpu/obj) -name '*.d' -type f 2>/dev/null)

# --- Libraries and programs ---

PART_UNITS := $(call units_of,$(UNIT_PARTS))
MEMBERS    := $(PART_UNITS) $(ALONE)
$(eval $(call stamp,members,MEMBERS))
$(foreach unit,$(PART_UNITS),$(eval $(call library,$(call library_of,$(UNIT_$(unit)))): $(BUILD)/units/$(unit).o))
$(foreach source,$(ALONE),$(eval $(call library,$(call library_of,$(source))): $(call object,$(source))))
$(BUILD)/lib/%.a: $(BUILD)/stamps/members
	mkdir -p $(@D)
	rm -f $@
	ar rcs $@ $(filter %.o,$^)

program_of     = $(patsubst %_main.cc,$(BUILD)/bin/%,$(notdir $(1)))
PROGRAMS      := $(call program_of,$(MAINS))
TEST_PROGRAMS := $(call test_programs,$(BUILD)/tests,$(TESTS))
TEST_LINKS    := $(TESTS:%.cc=$(BUILD)/tests/%)
$(foreach main,$(MAINS),$(eval $(call program,$(call program_of,$(main)),$(main),$(filter bench/%,$(main)))))
# The example has only the libraries that docs/comm_cpp.md promises.
$(BUILD)/bin/comm_example: private LIBS := $(SANITIZERS) $(DEPS_LIB) -lfmt -fopenmp -pthread
$(PROGRAMS) $(TEST_PROGRAMS) $(GPU_TEST_PROGRAMS):
	$(call link,$(if $(filter %/stamps/cuda,$^),$(CUDA_LIBS)))

include $(SIMGRID)/simgrid.mk

# --- The compilation database ---

json = "$(subst ",\",$(subst \,\\,$(1)))"
define database_entry
printf '{"directory": %s, "file": "%s", "command": %s},\n' $(call quote,$(call json,$(CURDIR))) $(1) \
  $(call quote,$(call json,$(patsubst $(MPICXX),$(CXX) $(2),$(call compile,$(1))) -c $(1))) >>$@

endef
database = $(foreach source,$(filter %.cc,$(FILES)) $(wildcard tools/network/*.cc),$(call database_entry,$(source),$(1)))
compile_commands.json: always
	echo '[' >$@
	$(call database,$(filter -I%,$(shell $(SET_PATH) $(MPICXX) -show 2>/dev/null)))
	sed -i '$$s/,$$/\n]/' $@
	$(say) WROTE $@
