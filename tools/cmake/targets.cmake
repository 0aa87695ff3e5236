# Declares libraries and programs. Sources are found, not listed, and the end of a file's name decides its role:
#   *_main.cc     a program
#   *_test.cc     tests (tests.cmake)
#   *_ref.cc      a reference in plain loops, built without -march
#   *.cu, *_cuda.cc, *_cudnn.cc, *_nccl.cc   CUDA code (cuda.cmake), linked ahead of the libraries
#   *_absent.cc   a fallback, which the linker takes from its library only where that CUDA code is not linked
# CUDA is thus a choice at link time: all other objects are the same with and without it.

set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_OPTIMIZE_DEPENDENCIES ON)
set(CMAKE_INSTALL_RPATH_USE_LINK_PATH ON)
set(CMAKE_ARCHIVE_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)

foreach(folder base bench comm kernels partitions tools/emulator)
  file(GLOB_RECURSE found RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS ${folder}/*.cc ${folder}/*.cu)
  list(APPEND UNCLAIMED ${found})
endforeach()
list(FILTER UNCLAIMED EXCLUDE REGEX "_main\\.cc$|_on_mpi\\.cc$|/\\.|/simgrid/|^base/processor\\.cc$")

# Compiles sources at a level of flags.cmake. `uses` are the targets whose headers they include.
function(objects name level uses)
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${ARGN})
  target_link_libraries(${name} PRIVATE ${uses})
  target_compile_options(${name} PRIVATE ${FLAGS_${level}} ${FLAGS_${name}})
  if(HEADERS_${level})
    target_precompile_headers(${name} REUSE_FROM ${HEADERS_${level}})
  endif()
endfunction()

# library(NAME SOURCES files and folders... USES our libraries... LINKS other libraries...)
function(library name)
  cmake_parse_arguments(PARSE_ARGV 1 the "" "" "SOURCES;USES;LINKS")
  add_library(${name} STATIC EXCLUDE_FROM_ALL)
  target_link_libraries(${name} PUBLIC ${the_USES} ${the_LINKS})
  list(JOIN the_SOURCES "|" own)
  foreach(source IN LISTS UNCLAIMED)
    if(NOT source MATCHES "^(${own})(/|$)")
      continue()
    endif()
    list(REMOVE_ITEM UNCLAIMED ${source})
    if(source MATCHES "_test\\.cc$")
      set_property(TARGET ${name} APPEND PROPERTY TEST_SOURCES ${source})
    elseif(source MATCHES "\\.cu$|_(cuda|cudnn|nccl)\\.cc$")
      list(APPEND cuda_code ${source})
    else()
      level_of(${source} level)
      string(REGEX MATCH algorithms group ${source})  # they are edited most, and so have their own unit
      set(unit ${name}_${level}${group})
      if(NOT TARGET ${unit})
        objects(${unit} ${level} "${the_USES};${the_LINKS}")
        set_target_properties(${unit} PROPERTIES UNITY_BUILD ${UNITY})
        target_sources(${name} PRIVATE $<TARGET_OBJECTS:${unit}>)
      endif()
      target_sources(${unit} PRIVATE ${source})
      if(source MATCHES "${APART}" OR NOT source MATCHES "${UNITED}")
        set_source_files_properties(${source} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
      endif()
    endif()
  endforeach()
  if(WITH_CUDA)
    cuda_code(${name} "${the_USES}" "${the_LINKS}" ${cuda_code})
  endif()
  set(UNCLAIMED ${UNCLAIMED} PARENT_SCOPE)
  set(LIBRARIES ${LIBRARIES} ${name} PARENT_SCOPE)
endfunction()

objects(processor_check compute "" base/processor.cc)
target_compile_definitions(processor_check PRIVATE BUILT_FOR="${MARCH}")
set_source_files_properties(base/processor.cc PROPERTIES SKIP_PRECOMPILE_HEADERS ON)

# Links objects and libraries into the file BUILD/`path`.
function(executable target path objects)
  add_executable(${target} EXCLUDE_FROM_ALL $<TARGET_OBJECTS:${objects}> $<TARGET_OBJECTS:processor_check>)
  target_link_libraries(${target} PRIVATE ${ARGN})
  cmake_path(GET path PARENT_PATH folder)
  cmake_path(GET path FILENAME file)
  set_target_properties(${target} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/${folder} OUTPUT_NAME ${file}
    LINK_LIBRARY_OVERRIDE_training WHOLE_ARCHIVE)  # algorithms and models register themselves by static objects
endfunction()

# Declares BUILD/bin/NAME. With CUDA it gets the CUDA kernels, and a twin in BUILD/cuda_on_cpu/bin that emulates them.
add_custom_target(programs ALL)
function(program name source library)
  objects(${name}_main thin "${library};CLI11::CLI11" ${source})
  executable(${name} bin/${name} ${name}_main ${library})
  add_dependencies(programs ${name})
  list(APPEND PROGRAMS ${name})
  if(WITH_CUDA AND ARGN STREQUAL "CUDA")
    target_link_libraries(${name} PRIVATE ${library}_on_gpu nvidia_runtime)
    executable(${name}_on_cpu cuda_on_cpu/bin/${name} ${name}_main ${library} ${library}_on_cpu emulated_runtime)
    list(APPEND PROGRAMS_ON_CPU ${name}_on_cpu)
  endif()
  return(PROPAGATE PROGRAMS PROGRAMS_ON_CPU)
endfunction()
