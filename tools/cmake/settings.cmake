# The settings of a build, and the choice of the compiler, which must precede project().

if(CMAKE_CURRENT_SOURCE_DIR STREQUAL CMAKE_CURRENT_BINARY_DIR)
  message(FATAL_ERROR "A build in this folder would replace its Makefile. Delete CMakeCache.txt and CMakeFiles, and run `cmake -B build`.")
endif()

# Declares a setting that the environment may give, as it does for pip.
function(setting name default help)
  if(DEFINED ENV{${name}})
    set(default "$ENV{${name}}")
  endif()
  set(${name} "${default}" CACHE STRING "${help}")
endfunction()

setting(MARCH native "The target processor")
setting(MPICXX "" "MPI's compiler wrapper; by default a Cray's CC, or mpicxx")
setting(NVCC nvcc "The CUDA compiler; an empty value disables CUDA")
setting(CUDAHOSTCXX "${CMAKE_CUDA_HOST_COMPILER}" "The compiler that nvcc calls; by default the first that it accepts")
setting(CUDA_ARCH "${CMAKE_CUDA_ARCHITECTURES}" "GPUs to compile for, beside 80 and 90; by default those of this machine")
setting(CUDNN_ROOT "" "The location of cuDNN")
setting(NCCL_ROOT "" "The location of NCCL")
file(GLOB own_environment LIST_DIRECTORIES true ${CMAKE_CURRENT_SOURCE_DIR}/.deps)
set(DEPS "${own_environment}" CACHE PATH "A folder with the dependencies, such as a conda environment")
option(BUILD_TESTING "Build the tests, if GoogleTest is installed" ON)
option(SANITIZE "Use the address and undefined-behaviour sanitizers" OFF)
option(UNITY "Compile the sources of a library together" ON)
option(WERROR "Treat warnings as errors" OFF)

file(STRINGS base/version.h version_line REGEX kVersion)
string(REGEX MATCH "[0-9.]+" SKEWBENCH_VERSION "${version_line}")

if(DEPS)
  set(ENV{PATH} "${DEPS}/bin:$ENV{PATH}")
  list(PREPEND CMAKE_PREFIX_PATH ${DEPS})
  set(CMAKE_BUILD_RPATH ${DEPS}/lib)
  set(CMAKE_INSTALL_RPATH ${DEPS}/lib)
endif()

# On a Cray, the compiler CC links the site's MPI. It is preferred to any mpicxx but that of DEPS.
if(NOT MPICXX)
  execute_process(COMMAND echo "int main() { MPI_Finalize(); }" COMMAND CC -include mpi.h -x c++ - -o /dev/null
    RESULT_VARIABLE cray_error OUTPUT_QUIET ERROR_QUIET)
  set(MPICXX mpicxx)
  if(NOT cray_error AND NOT (DEPS AND EXISTS ${DEPS}/bin/mpicxx))
    set(MPICXX CC)
  endif()
endif()
separate_arguments(wrapper_options UNIX_COMMAND "${MPICXX}")
list(POP_FRONT wrapper_options wrapper)
find_program(MPI_CXX_COMPILER ${wrapper} NO_CMAKE_SYSTEM_PATH)
list(JOIN wrapper_options " " MPI_COMPILER_FLAGS)

# Sets `result` to whether this command is a recent enough compiler.
function(is_recent result)
  execute_process(COMMAND ${ARGN} -E ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/compiler_probe.cc RESULT_VARIABLE failed OUTPUT_QUIET ERROR_QUIET)
  string(COMPARE EQUAL "${failed}" 0 ${result})
  return(PROPAGATE ${result})
endfunction()

# One compiler builds all C++. By default it is g++, unless MPI's wrapper calls another that is recent enough.
# Distributions install a later compiler than their default under its version's name.
if(NOT CMAKE_CXX_COMPILER AND NOT DEFINED ENV{CXX})
  execute_process(COMMAND g++ -dumpversion OUTPUT_VARIABLE of_gcc ERROR_QUIET)
  execute_process(COMMAND ${MPI_CXX_COMPILER} ${wrapper_options} -dumpversion OUTPUT_VARIABLE of_wrapper ERROR_QUIET)
  is_recent(wrapper_is_recent ${MPI_CXX_COMPILER} ${wrapper_options})
  is_recent(gcc_is_recent g++)
  is_recent(has_gcc_16 g++-16)
  if(wrapper_is_recent AND NOT of_wrapper STREQUAL of_gcc)
    set(CMAKE_CXX_COMPILER ${MPI_CXX_COMPILER} ${wrapper_options})
  elseif(has_gcc_16 AND NOT gcc_is_recent)
    set(CMAKE_CXX_COMPILER g++-16)
  elseif(of_gcc)
    set(CMAKE_CXX_COMPILER g++)
  endif()
endif()
