# `cmake --install` installs the library skewbench::comm. pip and `make install` ask for the component `package`.

include(CMakePackageConfigHelpers)
include(GNUInstallDirs)

# The names of our headers and archives are too common for the top of include/ and lib/.
set(headers ${CMAKE_INSTALL_INCLUDEDIR}/skewbench)
set(configuration ${CMAKE_INSTALL_LIBDIR}/cmake/skewbench)
target_compile_features(kernels INTERFACE cxx_std_20)  # the headers are also those of nvcc
install(TARGETS comm kernels EXPORT targets ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR}/skewbench INCLUDES DESTINATION ${headers})
install(DIRECTORY base comm kernels DESTINATION ${headers} FILES_MATCHING PATTERN "*.h"
  REGEX "/(testing|example|products|conv2d|linear)$|(_cases|hdf5_handles)\\.h$" EXCLUDE)
install(EXPORT targets NAMESPACE skewbench:: FILE skewbench-targets.cmake DESTINATION ${configuration})
configure_file(tools/cmake/skewbench-config.cmake.in stamps/skewbench-config.cmake @ONLY)
write_basic_package_version_file(stamps/skewbench-config-version.cmake COMPATIBILITY SameMajorVersion)
install(FILES ${PROJECT_BINARY_DIR}/stamps/skewbench-config.cmake ${PROJECT_BINARY_DIR}/stamps/skewbench-config-version.cmake
  DESTINATION ${configuration})

# In the Python package, data and programs keep the paths that they have in a clone (python/skewbench/paths.py).
set(share skewbench/share)
set(only_on_request COMPONENT package EXCLUDE_FROM_ALL)
install(DIRECTORY python/skewbench DESTINATION . USE_SOURCE_PERMISSIONS ${only_on_request} REGEX "/__pycache__$|\\.md$" EXCLUDE)
install(FILES LICENSE DESTINATION ${share} ${only_on_request})
install(FILES base/version.h DESTINATION ${share}/base ${only_on_request})
foreach(folder bench/kernels/shapes jobs python/examples results/published results/stored results/summaries)
  install(DIRECTORY ${folder}/ DESTINATION ${share}/${folder} USE_SOURCE_PERMISSIONS ${only_on_request}
    REGEX "/\\.[^/]*$|/__pycache__$|\\.(partial|lock)$" EXCLUDE)
endforeach()
foreach(program IN LISTS PROGRAMS)
  if(NOT program STREQUAL comm_example)
    install(TARGETS ${program} DESTINATION ${share}/build/bin ${only_on_request})
    install(FILES ${PROJECT_BINARY_DIR}/bin/.${program}.cuda DESTINATION ${share}/build/bin ${only_on_request})
  endif()
endforeach()
install(PROGRAMS tools/setup/task_python.sh DESTINATION ${share}/build/bin RENAME python ${only_on_request})

# The programs take the revision that their results name from this file, so they must have been built from it.
find_program(Python_EXECUTABLE python3)
string(CONFIGURE [[
  execute_process(COMMAND "@Python_EXECUTABLE@" -Bc
    "from skewbench.launch.repository import state; from skewbench.paths import program; program('train'); print(*state())"
    ENVIRONMENT "SKEWBENCH_BUILD=@PROJECT_BINARY_DIR@"
    WORKING_DIRECTORY "@PROJECT_SOURCE_DIR@/python" OUTPUT_FILE "@PROJECT_BINARY_DIR@/stamps/revision" COMMAND_ERROR_IS_FATAL ANY)
  ]] write_revision @ONLY)
install(CODE "${write_revision}" ${only_on_request})
install(FILES ${PROJECT_BINARY_DIR}/stamps/revision DESTINATION ${share}/build/bin ${only_on_request})
