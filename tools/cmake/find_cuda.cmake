# Sets WITH_CUDA if nvcc works, and declares the targets cuDNN and NCCL if they are installed.

set(WITH_CUDA OFF)
file(WRITE ${PROJECT_BINARY_DIR}/stamps/cuda "")
if(NOT NVCC)
  return()
endif()
if(DEPS)
  list(PREPEND CMAKE_PREFIX_PATH ${DEPS}/envs/cuda)  # `make deps` keeps CUDA apart, because it brings an older g++
endif()
find_program(CMAKE_CUDA_COMPILER ${NVCC} PATHS /usr/local/cuda/bin)  # NVIDIA's installers leave the PATH alone
if(NOT CMAKE_CUDA_COMPILER)
  report(CUDA "left out: there is no ${NVCC}. 'make deps CUDA=12.8' installs one")
  return()
endif()

# enable_language() would end the build if nvcc fails, and check_language() would not say why.
if(NOT NVCC_HOST)
  execute_process(COMMAND ${CMAKE_CUDA_COMPILER} --version OUTPUT_VARIABLE banner)
  if(banner MATCHES "release ([0-9.]+)" AND CMAKE_MATCH_1 VERSION_LESS 12)
    report(CUDA "left out: ${NVCC} is CUDA ${CMAKE_MATCH_1}, and 12.0 or later is needed")
    return()
  endif()
  set(probe ${PROJECT_BINARY_DIR}/CMakeFiles/probe)
  file(WRITE ${probe}.cu "#include <span>\n__global__ void kernel() {}\nint main() { kernel<<<1, 1>>>(); }\n")

  # Each nvcc rejects later compilers than its own, so the host code of .cu files may need an older one.
  cmake_path(GET CMAKE_CUDA_COMPILER PARENT_PATH nvcc_folder)
  file(GLOB of_conda ${nvcc_folder}/*-conda-*-g++)
  set(hosts ${CMAKE_CXX_COMPILER} ${of_conda} g++-15 g++-14 g++-13 g++-12 g++-11 /usr/bin/g++)
  if(CUDAHOSTCXX)
    set(hosts ${CUDAHOSTCXX})
  endif()
  foreach(host IN LISTS hosts)
    execute_process(COMMAND ${CMAKE_CUDA_COMPILER} -std=c++20 -ccbin ${host} --no-device-link ${probe}.cu -o ${probe}
      RESULT_VARIABLE failed OUTPUT_VARIABLE output ERROR_VARIABLE output)
    if(NOT failed)
      find_program(NVCC_HOST ${host} NO_CMAKE_PATH REQUIRED)
      break()
    elseif(NOT complaint)
      string(REGEX MATCH "(error|fatal|cannot|undefined)[^\n]*" reason "${output}")
      set(complaint "${NVCC} fails with ${host}: ${reason}")
    endif()
  endforeach()
  if(failed)
    report(CUDA "left out: ${complaint} Name a compiler that it supports with CUDAHOSTCXX=PATH")
    return()
  endif()
endif()

set(WITH_CUDA ON)
set(CMAKE_CUDA_HOST_COMPILER ${NVCC_HOST})
set(CMAKE_CUDA_ARCHITECTURES OFF)  # cuda.cmake names them
set(CMAKE_CUDA_RUNTIME_LIBRARY None)  # each program chooses NVIDIA's runtime or the emulator
enable_language(CUDA)
set(CMAKE_CUDA_STANDARD 20)  # nvcc knows C++23 only from CUDA 13.3
set(CMAKE_CUDA_EXTENSIONS OFF)
find_package(CUDAToolkit REQUIRED)
report(CUDA "${CUDAToolkit_VERSION_MAJOR}.${CUDAToolkit_VERSION_MINOR}, ${CMAKE_CUDA_COMPILER} with ${NVCC_HOST}")
file(WRITE ${PROJECT_BINARY_DIR}/stamps/cuda "${CMAKE_CUDA_COMPILER}\n")
add_library(cuda_headers INTERFACE)
target_include_directories(cuda_headers SYSTEM INTERFACE ${CUDAToolkit_INCLUDE_DIRS})

# NAME_ROOT takes precedence over a copy in DEPS or in the toolkit.
function(find_nvidia_library name version_header oldest)
  string(TOUPPER ${name} upper)
  string(TOLOWER ${name} lower)
  list(PREPEND CMAKE_PREFIX_PATH ${${upper}_ROOT})
  unset(${name}_INCLUDE_DIR CACHE)
  unset(${name}_LIBRARY CACHE)
  find_plain_library(${name} ${version_header} ${lower} ${CUDAToolkit_INCLUDE_DIRS} ${CUDAToolkit_LIBRARY_DIR})
  if(NOT TARGET ${name})
    report(${name} "left out: version ${oldest} or later was not found. Set ${upper}_ROOT=DIR")
    return()
  endif()
  header_version(version ${${name}_INCLUDE_DIR}/${version_header} ${upper}_MAJOR ${upper}_MINOR)
  report(${name} ${version})
  target_include_directories(cuda_headers SYSTEM BEFORE INTERFACE ${${name}_INCLUDE_DIR})
endfunction()
find_nvidia_library(cuDNN cudnn_version.h 8)  # version 7 has no such header
find_nvidia_library(NCCL nccl.h 2)
