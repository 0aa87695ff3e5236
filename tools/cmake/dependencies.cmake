# Finds the libraries. Set-up prints BUILD/stamps/found, and installs the parts that BUILD/stamps/missing lists.

file(WRITE ${PROJECT_BINARY_DIR}/stamps/found "")
function(report label text)
  message(STATUS "${label}: ${text}")
  file(APPEND ${PROJECT_BINARY_DIR}/stamps/found "${label}\t${text}\n")
endfunction()

# Sets `result` to the values of these macros in a header, joined by dots.
function(header_version result header)
  foreach(macro IN LISTS ARGN)
    file(STRINGS ${header} line REGEX "^#define[ \t]+${macro}[ \t]" LIMIT_COUNT 1)
    string(REGEX MATCH "${macro}[ \t]+([0-9]+)" line "${line}")
    list(APPEND numbers ${CMAKE_MATCH_1})
  endforeach()
  list(JOIN numbers . numbers)
  set(${result} "${numbers}" PARENT_SCOPE)
endfunction()

# Declares the target `name` for a library without a usable package file, if its header and its file are found.
# CMake's own module for HDF5 would need a C compiler, and Debian's package file of oneDNN needs OpenCL.
function(find_plain_library name header library)
  find_path(${name}_INCLUDE_DIR ${header} HINTS ${ARGN} PATH_SUFFIXES include hdf5/serial NO_SYSTEM_ENVIRONMENT_PATH)
  find_library(${name}_LIBRARY ${library} HINTS ${ARGN} PATH_SUFFIXES lib64 lib hdf5/serial NO_SYSTEM_ENVIRONMENT_PATH)
  if(${name}_INCLUDE_DIR AND ${name}_LIBRARY)
    add_library(${name} UNKNOWN IMPORTED)
    set_target_properties(${name} PROPERTIES
      IMPORTED_LOCATION ${${name}_LIBRARY} INTERFACE_INCLUDE_DIRECTORIES ${${name}_INCLUDE_DIR})
  endif()
endfunction()

# A site's modules may announce a library only to the compiler or to pkg-config. The PATH is not searched, because an
# active conda environment would then replace the system's libraries, and with them its MPI.
string(REPLACE ":" ";" announced "$ENV{CPATH}:$ENV{CPLUS_INCLUDE_PATH}:$ENV{LIBRARY_PATH}:$ENV{PKG_CONFIG_PATH}")
list(FILTER announced INCLUDE REGEX .)
list(TRANSFORM announced REPLACE "/(include|lib|lib64|share)(/pkgconfig)?/?$" "")
list(APPEND CMAKE_PREFIX_PATH ${announced})
string(FIND "${CMAKE_CXX_COMPILER};${DEPS}/" "$ENV{CONDA_PREFIX}/" compiler_in_conda)
if(compiler_in_conda EQUAL -1)
  list(APPEND CMAKE_IGNORE_PREFIX_PATH $ENV{CONDA_PREFIX})
endif()

separate_arguments(compiler_options UNIX_COMMAND "${CMAKE_CXX_COMPILER_ARG1} ${CMAKE_CXX_FLAGS}")
is_recent(compiler_is_recent ${CMAKE_CXX_COMPILER} ${compiler_options})
if(NOT compiler_is_recent)
  file(WRITE ${PROJECT_BINARY_DIR}/stamps/missing "compiler\n")
  message(FATAL_ERROR "skewbench needs g++ 16, or clang++ 22 with the libstdc++ of g++ 16, but ${CMAKE_CXX_COMPILER} is "
    "${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}. Name another compiler with CXX, and repeat cmake with --fresh. "
    "See 'Compilers' in docs/install.md.")
endif()

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(MPI_CXX_SKIP_MPICXX ON CACHE BOOL "")
if(MPI_CXX_COMPILER)
  find_package(MPI COMPONENTS CXX)
endif()
find_package(OpenMP COMPONENTS CXX)
find_package(ZLIB)
find_package(fmt 8 QUIET NO_SYSTEM_ENVIRONMENT_PATH)
find_package(CLI11 QUIET NO_SYSTEM_ENVIRONMENT_PATH)
find_package(GTest QUIET NO_SYSTEM_ENVIRONMENT_PATH)
find_package(benchmark QUIET NO_SYSTEM_ENVIRONMENT_PATH)
find_plain_library(HDF5 hdf5.h hdf5 ${HDF5_ROOT} $ENV{HDF5_ROOT} ${CMAKE_CXX_IMPLICIT_INCLUDE_DIRECTORIES} ${CMAKE_CXX_IMPLICIT_LINK_DIRECTORIES})
find_plain_library(oneDNN oneapi/dnnl/dnnl.hpp dnnl)

# Each part is a row of tools/setup/packages.debian.
set(mpi_part mpi)
if(MPICXX MATCHES mpich)
  set(mpi_part mpich)
endif()
set(parts ${mpi_part} openmp hdf5 onednn cli11 fmt zlib gtest benchmark)
set(targets MPI::MPI_CXX OpenMP::OpenMP_CXX HDF5 oneDNN CLI11::CLI11 fmt::fmt ZLIB::ZLIB GTest::gtest benchmark::benchmark)
set(missing "")
foreach(part target IN ZIP_LISTS parts targets)
  if(NOT TARGET ${target})
    list(APPEND missing ${part})
  endif()
endforeach()
list(JOIN missing " " words)
file(WRITE ${PROJECT_BINARY_DIR}/stamps/missing "${words}\n")

list(REMOVE_ITEM missing gtest benchmark)
if(missing)
  list(JOIN missing "|" pattern)
  file(STRINGS tools/setup/packages.debian rows REGEX "^(${pattern}) ")
  list(TRANSFORM rows REPLACE "^[^ ]+ +([^#]*[^ #]) +# (.*)" "  \\2: sudo apt-get install \\1\n")
  message(FATAL_ERROR "skewbench needs the following. The commands are for Debian or Ubuntu; "
    "otherwise see 'Without root' in docs/install.md.\n" ${rows})
endif()

report(C++ "${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}, ${CMAKE_CXX_COMPILER}")
report(MPI ${MPI_CXX_COMPILER})
header_version(hdf5_version ${HDF5_INCLUDE_DIR}/H5public.h H5_VERS_MAJOR H5_VERS_MINOR H5_VERS_RELEASE)
header_version(dnnl_version ${oneDNN_INCLUDE_DIR}/oneapi/dnnl/dnnl_version.h DNNL_VERSION_MAJOR DNNL_VERSION_MINOR)
report(libraries "HDF5 ${hdf5_version}, oneDNN ${dnnl_version}, fmt ${fmt_VERSION}")
if(NOT benchmark_FOUND)
  message(STATUS "Google Benchmark is missing, so `skewbench bench kernels` is left out")
endif()
