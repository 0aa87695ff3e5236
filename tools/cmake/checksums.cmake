# Records which sources a program was built from, so that a result never names others.

# All compilation waits for this target. An edit during the build then leaves the programs out of date.
set(stamps ${PROJECT_BINARY_DIR}/stamps)
add_custom_target(checksums COMMAND sh ${CMAKE_CURRENT_LIST_DIR}/record_sources.sh ${PROJECT_BINARY_DIR} VERBATIM
  BYPRODUCTS ${stamps}/sources ${stamps}/driver_sources.cc COMMENT "Checking the sources")

objects(driver_sources reference "" ${stamps}/driver_sources.cc)
target_sources(training PRIVATE $<TARGET_OBJECTS:driver_sources>)

# Beside a program, .NAME.sources has the checksum, and .NAME.cuda is empty unless CUDA was built (python/skewbench/paths.py).
foreach(program IN LISTS PROGRAMS PROGRAMS_ON_CPU)
  set(record $<TARGET_FILE_DIR:${program}>/.$<TARGET_FILE_NAME:${program}>)
  set_target_properties(${program} PROPERTIES LINK_DEPENDS ${stamps}/sources)
  add_custom_command(TARGET ${program} POST_BUILD VERBATIM
    COMMAND ${CMAKE_COMMAND} -E copy ${stamps}/sources ${record}.sources
    COMMAND ${CMAKE_COMMAND} -E copy ${stamps}/cuda ${record}.cuda)
endforeach()
