# The driver on SimGrid's simulated MPI, BUILD/simgrid/train (bench/train/testing/simgrid/bridge.cc).

include(CheckCXXSymbolExists)
set(CMAKE_REQUIRED_LIBRARIES MPI::MPI_CXX)
check_cxx_symbol_exists(OPEN_MPI mpi.h IS_OPEN_MPI)
find_plain_library(SimGrid smpi/smpi.h simgrid)
if(SANITIZE OR NOT IS_OPEN_MPI OR NOT TARGET SimGrid)
  return()
endif()
set(WITH_SIMGRID ON)

set(folder ${PROJECT_SOURCE_DIR}/bench/train/testing/simgrid)
objects(simgrid_bridge cold "training;SimGrid" ${folder}/bridge.cc)
objects(simgrid_driver cold "training;CLI11::CLI11" ${folder}/driver.cc)
set(callers $<TARGET_OBJECTS:simgrid_driver>)
foreach(library training harness comm partitions)
  list(APPEND callers $<TARGET_FILE:${library}>)
endforeach()
add_custom_command(OUTPUT simgrid/missing.cc simgrid/wrapped VERBATIM
  COMMAND sh ${folder}/wrap_mpi.sh simgrid ${callers} DEPENDS ${folder}/wrap_mpi.sh simgrid_driver ${callers})
objects(simgrid_missing reference "" ${PROJECT_BINARY_DIR}/simgrid/missing.cc)

executable(train_on_simgrid simgrid/train simgrid_missing simgrid_bridge simgrid_driver training SimGrid)
target_link_options(train_on_simgrid PRIVATE LINKER:@simgrid/wrapped LINKER:--wrap=pthread_kill LINKER:--as-needed)
