# Tests are discovered automatically, so adding one needs no change here. The last column is the ctest name.
#   unit/core/<name>/*.c        One Criterion program per directory.                        unit_<name>
#   unit/plugins/<name>/*.c     The same, and also for unit/tools/<name>/*.c.               unit_<name>
#   abi/*.c                     One Criterion program.                                      abi
#   abi/fixtures/<name>.c[c]    Test plugins, built as <build>/tests/fixtures/<name>.so.
#   abi/v1.x/<name>.c           Built as <build>/tests/fixtures/v1.x{,_grown}_<name>.so.
#   sim/*.c                     The cluster simulator. `sim FROM TO` runs a range of seeds. sim
#   sim_cache/*.c               The simulator of cache mode, with the same arguments.       sim_cache
#   kit/*.c                     Helpers that are linked into the test programs above.
#   tools/<name>.c              A helper program, built with the kit as <build>/tests/<name>.
#   fuzz/fuzz_<x>.c             A libFuzzer program in the fuzz preset. Other presets replay
#                               fuzz/corpus/<x>/. The kit and the simulator are linked in.
#   ../examples/check           Builds the examples against an installed prefix.            examples
#   e2e/suites/<suite>.py       Real clients and servers, run by e2e/run.                   e2e_<suite>
# Every test has LOOM_BUILD_DIR (the programs and plugins/) and LOOM_SOURCE_DIR in its environment.
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)

file(CREATE_LINK ../plugins ${PROJECT_BINARY_DIR}/tests/plugins SYMBOLIC)

# Test programs contain the core and the internal plugins, whose functions they call by name.  They
# load the command plugins from the shared objects, so a change to one relinks its own tests only.
set(internal_plugins ${bundled_plugins})
list(FILTER internal_plugins EXCLUDE REGEX ^command_)
set(command_plugins ${bundled_plugins})
list(FILTER command_plugins INCLUDE REGEX ^command_)
loom_manifest(loom_test_manifest LINKED ${internal_plugins})
list(TRANSFORM internal_plugins PREPEND loom_ OUTPUT_VARIABLE libraries)
list(JOIN libraries , libraries)
add_library(loom_node INTERFACE)
target_link_libraries(loom_node INTERFACE
    $<LINK_GROUP:RESCAN,loom_ctl,loom_test_manifest,${libraries},loom_common,loom_core>)
add_dependencies(loom_node ${command_plugins})

file(GLOB kit CONFIGURE_DEPENDS kit/*.c)
add_library(loom_kit STATIC ${kit})
target_link_libraries(loom_kit PUBLIC loom_node)
file(GLOB sim CONFIGURE_DEPENDS sim/*.c)
list(FILTER sim EXCLUDE REGEX "/(main|worker_hooks)[.]c$")
add_library(loom_sim STATIC ${sim})
target_link_libraries(loom_sim PUBLIC loom_kit)

if(LOOM_FUZZ)
    file(GLOB fuzzers CONFIGURE_DEPENDS fuzz/fuzz_*.c)
    foreach(source IN LISTS fuzzers)
        cmake_path(GET source STEM name)
        add_executable(${name} ${source})
        target_link_libraries(${name} PRIVATE loom_sim)
        target_link_options(${name} PRIVATE -fsanitize=fuzzer -rdynamic) # Plugins need the fuzzer's hooks.
    endforeach()
    target_compile_options(loom_core PUBLIC -fsanitize=fuzzer-no-link)
    target_compile_options(loom_ctl PRIVATE -fsanitize=fuzzer-no-link)
    return()
endif()

# abort_on_error is set because Criterion detects a signal in a test's process, but not the exit code of a leak.
set(suppressions suppressions=${CMAKE_CURRENT_SOURCE_DIR}/tsan.supp)
# max_uar_stack_size_log is lowered because tests start thousands of threads, and each would map 11 MiB of fake stack.
set(stack_checks detect_stack_use_after_return=1:max_uar_stack_size_log=16)
set(test_environment
    LOOM_BUILD_DIR=${PROJECT_BINARY_DIR}
    LOOM_SOURCE_DIR=${PROJECT_SOURCE_DIR}
    ASAN_OPTIONS=abort_on_error=1:${stack_checks}:strict_string_checks=1
    LSAN_OPTIONS=print_suppressions=0:suppressions=${CMAKE_CURRENT_SOURCE_DIR}/lsan.supp
    UBSAN_OPTIONS=print_stacktrace=1
    "TSAN_OPTIONS=halt_on_error=1:abort_on_error=1:second_deadlock_stack=1:${suppressions}")

# TSan needs address ranges that are unavailable under strong address space randomization, so it is turned off.
set(launcher)
if(LOOM_SANITIZE MATCHES thread)
    execute_process(COMMAND setarch -R true RESULT_VARIABLE refused OUTPUT_QUIET ERROR_QUIET)
    if(NOT refused)
        set(launcher setarch -R)
    endif()
endif()

function(loom_test name timeout_s command)
    if(LOOM_SANITIZE MATCHES thread) # TSan makes a program five to fifteen times slower.
        math(EXPR timeout_s "${timeout_s} * 3")
    endif()
    if(TARGET ${command})
        set(command $<TARGET_FILE:${command}>)
    endif()
    add_test(NAME ${name} COMMAND ${launcher} ${command} ${ARGN})
    set_tests_properties(${name} PROPERTIES
        TIMEOUT ${timeout_s} SKIP_RETURN_CODE 77 ENVIRONMENT "${test_environment}")
endfunction()

pkg_check_modules(CRITERION REQUIRED IMPORTED_TARGET criterion)

file(GLOB tools CONFIGURE_DEPENDS tools/*.c)
foreach(source IN LISTS tools)
    cmake_path(GET source STEM name)
    add_executable(${name} ${source})
    target_link_libraries(${name} PRIVATE loom_kit)
endforeach()

# loom_criterion(NAME DIRECTORY) builds one test program from the .c files in and below DIRECTORY.
function(loom_criterion name directory)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${directory}/*.c)
    list(FILTER sources EXCLUDE REGEX "/abi/(fixtures|v1[.][0-9]+)/")
    list(REMOVE_ITEM sources ${server_kit})
    if(LOOM_SANITIZE MATCHES thread)
        list(APPEND sources unit/tsan_arena.c)
    endif()
    add_executable(${name} ${sources} unit/no_certificates.c)
    cmake_path(GET directory FILENAME subject)
    if(subject IN_LIST command_plugins)
        target_link_libraries(${name} PRIVATE loom_${subject})
    endif()
    target_link_libraries(${name} PRIVATE loom_server_kit)
    # Assertions expand to a lot of code that runs only once, so optimizing it takes more time than it saves.
    target_compile_options(${name} PRIVATE -O0 $<$<C_COMPILER_ID:GNU>:-Wno-format-truncation>)
    loom_test(${name} 900 ${name} --short-filename -j2)
endfunction()

file(GLOB server_kit CONFIGURE_DEPENDS unit/core/server/*_kit.c unit/core/command/*_kit.c
     unit/core/command/fixture.c unit/plugins/wal/replica/replica_kit.c)
add_library(loom_server_kit STATIC ${server_kit})
target_link_libraries(loom_server_kit PUBLIC loom_kit PkgConfig::CRITERION)

file(GLOB directories CONFIGURE_DEPENDS LIST_DIRECTORIES true RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
     unit/kit unit/core/* unit/plugins/* unit/plugins/wal/* unit/tools/*)
list(REMOVE_ITEM directories unit/plugins/wal) # Each of its two large subdirectories is a separate program.
foreach(directory IN LISTS directories)
    string(REGEX REPLACE "^unit/(core|plugins|tools)/" "unit/" name ${directory})
    string(REPLACE / _ name ${name})
    loom_criterion(${name} ${directory})
endforeach()

loom_criterion(abi abi)
file(GLOB fixtures CONFIGURE_DEPENDS abi/fixtures/*.c abi/fixtures/*.cc)
if(fixtures MATCHES "[.]cc(;|$)")
    enable_language(CXX)
endif()
foreach(source IN LISTS fixtures)
    cmake_path(GET source STEM name)
    add_library(fixture_${name} MODULE ${source})
    set_target_properties(fixture_${name} PROPERTIES
        PREFIX "" OUTPUT_NAME ${name} C_VISIBILITY_PRESET hidden
        LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests/fixtures)
    target_link_libraries(fixture_${name} PRIVATE LoomCache::headers)
endforeach()

# A plugin of each kind is built against the frozen headers, and against a copy with larger structs that simulates a
# later release. A minor release contains only the headers that it changed, and precedes the earlier releases in the
# include path.
set(frozen_folders)
set(grown_folders)
foreach(minor 1.0 1.1 1.2 1.3 1.4 1.5 1.6 1.7)
    file(GLOB frozen_headers abi/v${minor}/loomcache/*.h)
    foreach(header IN LISTS frozen_headers)
        cmake_path(GET header FILENAME name)
        file(READ ${header} text)
        string(REPLACE "/* --- ${minor} --- */" "uint64_t later[3];" text "${text}")
        file(CONFIGURE OUTPUT grown/${minor}/loomcache/${name} CONTENT "${text}" @ONLY)
    endforeach()
    list(PREPEND frozen_folders ${CMAKE_CURRENT_SOURCE_DIR}/abi/v${minor})
    list(PREPEND grown_folders ${CMAKE_CURRENT_BINARY_DIR}/grown/${minor})
    file(GLOB frozen_plugins abi/v${minor}/*.c)
    foreach(source IN LISTS frozen_plugins)
        cmake_path(GET source STEM name)
        foreach(how frozen grown)
            string(REPLACE _frozen "" target v${minor}_${how}_${name})
            add_library(${target} MODULE ${source})
            set_target_properties(${target} PROPERTIES
                PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests/fixtures)
            target_include_directories(${target} PRIVATE ${${how}_folders})
        endforeach()
    endforeach()
endforeach()

file(GLOB fuzzers CONFIGURE_DEPENDS fuzz/fuzz_*.c)
foreach(source IN LISTS fuzzers)
    cmake_path(GET source STEM name)
    string(REPLACE fuzz_ "" subject ${name})
    add_executable(replay_${subject} ${source} fuzz/replay.c)
    target_link_libraries(replay_${subject} PRIVATE loom_sim)
    loom_test(fuzz_corpus_${subject} 120
              replay_${subject} ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/corpus/${subject})
endforeach()

# The cluster simulator runs a few seeds here, 100 in .ci/run, and thousands in scripts/test-long.
add_executable(sim sim/main.c sim/worker_hooks.c)
target_link_libraries(sim PRIVATE loom_sim)
add_dependencies(sim eviction_fifo eviction_lru)
# The simulator intercepts the functions that sim/worker_hooks.c declares with WRAPPED().
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS sim/worker_hooks.c)
file(STRINGS sim/worker_hooks.c wrapped REGEX "^WRAPPED")
string(REGEX MATCHALL "[a-z_]+" wrapped "${wrapped}")
list(TRANSFORM wrapped PREPEND LINKER:--wrap=)
target_link_options(sim PRIVATE ${wrapped})
set(n_seeds 10)
if(LOOM_SANITIZE)
    set(n_seeds 5) # This is one seed for each type.
endif()
loom_test(sim 600 ${CMAKE_CURRENT_SOURCE_DIR}/sim/seeds $<TARGET_FILE:sim> 1 ${n_seeds})

file(GLOB sim_cache CONFIGURE_DEPENDS sim_cache/*.c)
add_executable(sim_cache ${sim_cache})
target_link_libraries(sim_cache PRIVATE loom_kit)
add_dependencies(sim_cache eviction_fifo)
loom_test(sim_cache 600 ${CMAKE_CURRENT_SOURCE_DIR}/sim/seeds $<TARGET_FILE:sim_cache> 1 ${n_seeds})

find_package(Python3 REQUIRED COMPONENTS Interpreter)
if(NOT LOOM_LTO_USED) # LTO objects have no symbol tables.
    loom_test(arch_calls 60 ${CMAKE_CURRENT_SOURCE_DIR}/arch/calls.py ${PROJECT_BINARY_DIR})
    if(NOT LOOM_SANITIZE)
        loom_test(arch_dependencies 600 ${CMAKE_CURRENT_SOURCE_DIR}/arch/dependencies.py
                  ${PROJECT_BINARY_DIR})
    endif()
endif()

loom_test(arch_command_names 60 ${CMAKE_CURRENT_SOURCE_DIR}/arch/command_names.py ${PROJECT_BINARY_DIR})

loom_test(bench_chart 60 ${CMAKE_CURRENT_SOURCE_DIR}/bench/chart --check)

loom_test(mutation_table 60 ${CMAKE_CURRENT_SOURCE_DIR}/mutation/raft --table)
loom_test(mutation_table_cache 60 ${CMAKE_CURRENT_SOURCE_DIR}/mutation/cache --table)
loom_test(mutation_table_effects 60 ${CMAKE_CURRENT_SOURCE_DIR}/mutation/effects --table)

if(TARGET loomcache)
    loom_test(docs 60 ${CMAKE_CURRENT_SOURCE_DIR}/arch/docs ${PROJECT_BINARY_DIR})
endif()

file(GLOB examples CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/examples/check)
if(examples AND TARGET loomcache)
    loom_test(examples 300 ${examples} ${PROJECT_BINARY_DIR})
endif()

file(GLOB suites CONFIGURE_DEPENDS e2e/suites/[a-z]*.py)
foreach(source IN LISTS suites)
    cmake_path(GET source STEM suite)
    loom_test(e2e_${suite} 1500 ${CMAKE_CURRENT_SOURCE_DIR}/e2e/run ${PROJECT_BINARY_DIR} ${suite})
endforeach()

# The longest tests start first, so that none of them runs alone at the end.
set_tests_properties(unit_cluster e2e_self_check e2e_memory_limit e2e_kubernetes e2e_membership e2e_scaling
                     PROPERTIES COST 1000)
set_tests_properties(e2e_guides e2e_types_limits e2e_wal_size e2e_storage e2e_reply_order e2e_users_cluster
                     PROPERTIES COST 500)
