# Build rules for running CUDA on the CPU. They provide:
#   $(call translated,FILE.cu ...)   translated objects, to link together with nvcc's objects for the same files
#   $(CUDA_ON_CPU)                   the emulator library, to link last in place of NVIDIA's runtime
# They need nvcc's object for each .cu file, with the PTX kept in $(BUILD)/cuda/FILE.
TOOL := tools/emulator
CUDA_ON_CPU := $(call library,emulator)
PTX_TO_CPP  := $(BUILD)/bin/ptx_to_cpp
translated   = $(patsubst %.cu,$(ON_CPU)/obj/%.ptx.o,$(1))
PTX_LEVEL   := -O2
PTX_FLAGS   := -std=c++20 $(PTX_LEVEL) -march=$(MARCH) -ffp-contract=off -fno-math-errno -fno-trapping-math -fno-strict-aliasing -w -I.

$(ON_CPU)/obj/%.ptx.cc: $(BUILD)/obj/%.cu.o $(PTX_TO_CPP)
	mkdir -p $(@D)
	$(PTX_TO_CPP) $(BUILD)/cuda/$*/$(notdir $*).ptx -o $@

$(ON_CPU)/obj/%.ptx.o: $(ON_CPU)/obj/%.ptx.cc $(BUILD)/stamps/compile
	$(say) PTX $*.cu
	$(CXX) $(PTX_FLAGS) -MMD -MP -c $< -o $@
.SECONDARY:

# The tool itself. The translator is linked without the kernels, because building them needs it.
$(PTX_TO_CPP): $(call object,$(TOOL)/translator/ptx_to_cpp_main.cc) $(call library,translator)
	$(say) LINK $@
	mkdir -p $(@D)
	$(CXX) $^ $(SANITIZERS) $(DEPS_LIB) -lfmt -o $@

# The tool's tests. Their kernels never run on a GPU, so only PTX is generated.
TOOL_KERNELS := $(filter $(TOOL)/tests/%.cu,$(FILES))
$(call object,$(TOOL_KERNELS)): private ARCHITECTURES = -gencode 'arch=compute_80,code=[compute_80]'
TOOL_CUDA_TESTS    := $(filter %_cuda_test.cc,$(EMULATOR))
TOOL_TESTS         := $(filter-out $(TOOL_CUDA_TESTS),$(filter %_test.cc,$(EMULATOR)))
TOOL_CUDA_PROGRAMS := $(call test_programs,$(ON_CPU)/tests,$(TOOL_CUDA_TESTS))
TOOL_PROGRAMS      := $(call test_programs,$(BUILD)/tests,$(TOOL_TESTS))
$(TOOL_CUDA_PROGRAMS): $(call object,$(TOOL_KERNELS)) $(call translated,$(TOOL_KERNELS))
$(TOOL_PROGRAMS) $(TOOL_CUDA_PROGRAMS): $(call object,kernels/device/device_cuda.cc)
	$(call link)
tests: $(TOOL_TESTS:%.cc=$(BUILD)/tests/%) $(TOOL_CUDA_TESTS:%.cc=$(ON_CPU)/tests/%)
