# The driver on SimGrid's simulated MPI (bridge.cc). Only `make test-full` asks for it, and only if CAN_SIMULATE.
ON_SIMGRID    := $(BUILD)/simgrid/train
SIMGRID_PARTS := $(call object,$(SIMGRID)/bridge.cc $(SIMGRID)/driver.cc) $(call library,$(USES_train))
HAS_SIMGRID    = $(shell $(SET_PATH) $(CXX) -E -include smpi/smpi.h -x c++ /dev/null >/dev/null 2>&1 && echo yes)
CAN_SIMULATE   = $(if $(SANITIZE),,$(and $(IS_OPEN_MPI),$(HAS_SIMGRID)))

# Every name of Open MPI that the driver uses gets a weak definition, which the bridge may replace.
$(BUILD)/simgrid/missing.cc: $(SIMGRID_PARTS)
	mkdir -p $(@D)
	{ echo '#include "$(SIMGRID)/bridge.h"'; nm -u $(filter-out %/bridge.o,$^) | sort -u | sed -En \
	  -e 's/.* U (MPIX?_\w+)$$/extern "C" [[gnu::weak]] void __wrap_\1() { refuse("\1"); }/p' \
	  -e 's/.* U (ompi_\w+)$$/[[gnu::weak]] char \1;/p'; } >$@

$(ON_SIMGRID): $(BUILD)/simgrid/missing.cc $(SIMGRID_PARTS) $(BUILD)/stamps/link
	$(say) LINK $@
	$(CXX) -I. $< $(filter %.o,$^) $(call whole,$(filter %.a,$^)) $(filter -l%,$(USES_train)) $(LIBS) -lsimgrid \
	  $$(sed -En 's/.*__wrap_(\w+).*/-Wl,--wrap=\1/p' $<) -Wl,--wrap=pthread_kill -o $@
