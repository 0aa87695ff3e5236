# Sets WITH_CUDA if nvcc works, and declares the targets cuDNN and NCCL if they are installed.

set(WITH_CUDA OFF)
file(WRITE ${PROJECT_BINARY_DIR}/stamps/cuda "")
if(NOT NVCC)
  return()
endif()
find_program(CMAKE_CUDA_COMPILER ${NVCC} PATHS /usr/local/cuda/bin)  # NVIDIA's installers leave the PATH alone
if(NOT CMAKE_CUDA_COMPILER)
  report(CUDA "left out: there is no ${NVCC}. 'make deps CUDA=12.8' installs one")
  return()
endif()

# enable_language() would end the build if nvcc fails, and check_language() would not say why.
if(NOT NVCC_WORKS)
  execute_process(COMMAND ${CMAKE_CUDA_COMPILER} --version OUTPUT_VARIABLE banner)
  if(banner MATCHES "release ([0-9.]+)" AND CMAKE_MATCH_1 VERSION_LESS 12)
    report(CUDA "left out: ${NVCC} is CUDA ${CMAKE_MATCH_1}, and 12.0 or later is needed")
    return()
  endif()
  set(probe ${PROJECT_BINARY_DIR}/CMakeFiles/probe)
  file(WRITE ${probe}.cu "#include <span>\n__global__ void kernel() {}\nint main() { kernel<<<1, 1>>>(); }\n")
  execute_process(COMMAND ${CMAKE_CUDA_COMPILER} -std=c++20 -ccbin ${CMAKE_CXX_COMPILER} --no-device-link ${probe}.cu -o ${probe}
    RESULT_VARIABLE failed OUTPUT_VARIABLE output ERROR_VARIABLE output)
  if(failed)
    string(REGEX MATCH "(error|fatal|cannot|undefined)[^\n]*" reason "${output}")
    report(CUDA "left out: ${NVCC} fails with ${CMAKE_CXX_COMPILER}: ${reason}")
    return()
  endif()
  set(NVCC_WORKS ON CACHE INTERNAL "")
endif()

set(WITH_CUDA ON)
set(CMAKE_CUDA_HOST_COMPILER ${CMAKE_CXX_COMPILER})
set(CMAKE_CUDA_ARCHITECTURES OFF)  # cuda.cmake names them
set(CMAKE_CUDA_RUNTIME_LIBRARY None)  # each program chooses NVIDIA's runtime or the emulator
enable_language(CUDA)
set(CMAKE_CUDA20_STANDARD_COMPILE_OPTION -std=c++20)  # CMake knows it from 3.25.2
set(CMAKE_CUDA_STANDARD 20)
set(CMAKE_CUDA_EXTENSIONS OFF)
find_package(CUDAToolkit REQUIRED)
report(CUDA "${CUDAToolkit_VERSION_MAJOR}.${CUDAToolkit_VERSION_MINOR}, ${CMAKE_CUDA_COMPILER}")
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
