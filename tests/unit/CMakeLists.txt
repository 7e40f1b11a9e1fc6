# The unit tests, in one program: unit_tests runs all of them, and unit_tests 'store_*' those with such names.
# KV_SEED gives the seed of random tests, KV_ROUNDS_PERCENT the share of their rounds.
pkg_check_modules(CMOCKA REQUIRED IMPORTED_TARGET cmocka)

file(GLOB sources CONFIGURE_DEPENDS *.c)
add_executable(unit_tests ${sources})
target_link_libraries(unit_tests PRIVATE export_check kv_server memory_disk PkgConfig::CMOCKA)
# Optimizing the tests themselves takes longer than it saves. Their helpers run more often, and stay optimized.
list(FILTER sources INCLUDE REGEX "/test_[^/]*$")
set_source_files_properties(${sources} PROPERTIES COMPILE_OPTIONS -O0)
add_test(NAME unit COMMAND unit_tests)

find_program(PYTEST NAMES pytest-3 pytest)
if(PYTEST)
    add_test(NAME layering COMMAND ${PYTEST} -q -p no:cacheprovider
                                   ${CMAKE_CURRENT_SOURCE_DIR}/test_layering.py)
endif()
