# The compiler's flags, and the level of optimisation that each source gets.

# Contraction is off: production code writes std::fma where it wants one, so a reference can match it bit for bit.
# -Wno-psabi: functions that take vectors wider than a register are always inlined (kernels/base/lanes.h).
string(APPEND CMAKE_CXX_FLAGS " -pthread -ffp-contract=off -fno-semantic-interposition"
  " -Wall -Wextra -Wshadow -Wno-array-bounds -Wno-psabi")
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  string(APPEND CMAKE_CXX_FLAGS " -Wno-stringop-overflow -Wno-stringop-overread -Wno-subobject-linkage")
else()
  string(APPEND CMAKE_CXX_FLAGS " -Wno-pass-failed -Wno-unknown-pragmas -Wno-unused-private-field")
endif()
if(WERROR)
  string(APPEND CMAKE_CXX_FLAGS " -Werror")
endif()
set(CMAKE_POSITION_INDEPENDENT_CODE ON)  # users link comm into shared objects
add_compile_options("$<$<COMPILE_LANGUAGE:CXX>:-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=>")
include_directories(${PROJECT_SOURCE_DIR})
link_libraries(fmt::fmt OpenMP::OpenMP_CXX)

set(OPTIMIZE_compute -O3 CACHE STRING "For kernels and the exchange")
set(OPTIMIZE_cold -O1 CACHE STRING "For code without long loops")
set(OPTIMIZE_thin -Og CACHE STRING "For tests, and code that only calls other code")
set(OPTIMIZE_reference -O2 CACHE STRING "For the references in plain loops")
set(OPTIMIZE_translated -O2 CACHE STRING "For the emulator's translation of CUDA kernels")

# A finding ends the program. Open MPI leaks at start-up, so run with ASAN_OPTIONS=detect_leaks=0.
if(SANITIZE)
  string(APPEND CMAKE_CXX_FLAGS " -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -g1")
  add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:-Wno-maybe-uninitialized>)
  set(OPTIMIZE_compute -O1)
endif()

set(PROCESSOR -march=${MARCH} -fno-math-errno -fno-trapping-math -fopenmp-simd)
set(FLAGS_compute ${OPTIMIZE_compute} -g1 ${PROCESSOR})
set(FLAGS_cold ${OPTIMIZE_cold} ${PROCESSOR})
set(FLAGS_thin ${OPTIMIZE_thin} ${PROCESSOR})
set(FLAGS_tests ${FLAGS_thin})
set(FLAGS_reference ${OPTIMIZE_reference})
set(FLAGS_translated ${OPTIMIZE_translated} ${PROCESSOR} -fno-strict-aliasing -fno-sanitize=all -w)

# Most code spends its time in the kernels and in the exchange, and compiles much faster with less optimisation.
set(THIN_CODE "_(versions|absent)\\.cc$|^(bench/kernels|tools/emulator/(translator|runtime))/")
set(COLD_CODE "^(bench/(train|throughput|harness)|comm/topology|partitions)/")
# These lie in such folders, but have long loops of their own.
set(HOT_CODE "/(peaks|fma_peak|spectrum|sha1|collaboration|pca|quadratics|feature_skew|similarity)\\.cc$")

function(level_of source result)
  set(level compute)
  if(source MATCHES "_ref\\.cc$")
    set(level reference)
  elseif(source MATCHES "${HOT_CODE}")
    set(level compute)
  elseif(source MATCHES "${THIN_CODE}")
    set(level thin)
  elseif(source MATCHES "${COLD_CODE}")
    set(level cold)
  endif()
  set(${result} ${level} PARENT_SCOPE)
endfunction()

# The sources of a library and level are compiled as one unit, so file-local names must differ among them.
# Compute kernels stay apart, and so do the fallbacks, which the linker must be able to leave out.
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
set(UNITED "^(base|bench|comm|partitions|tools|kernels/(base|device))/|_(ref|versions)\\.cc$")
set(APART "_absent\\.cc$|${HOT_CODE}")

# Precompiled headers, by level. GCC accepts those of -Og with -O1, but not those of -O3.
function(precompile level header)
  file(CONFIGURE OUTPUT CMakeFiles/empty.cc CONTENT "\n")
  add_library(${level}_headers OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/CMakeFiles/empty.cc)
  add_dependencies(${level}_headers checksums)
  target_compile_options(${level}_headers PRIVATE ${FLAGS_${level}})
  target_precompile_headers(${level}_headers PRIVATE ${header})
  set(HEADERS_${level} ${level}_headers PARENT_SCOPE)
endfunction()
precompile(compute base/precompiled.h)
precompile(thin base/precompiled.h)
set(HEADERS_cold thin_headers)
