# Tests are discovered automatically, so adding one needs no change here. The last column is the ctest name.
#   unit/core/<name>/*.c        One Criterion program per directory.                        unit_<name>
#   unit/plugins/<kind>/        The same, and also for unit/tools/<name>/.                  unit_<kind>
#   unit/plugins/command/<x>/   The same.                                                   unit_command_<x>
#   unit/plugins/protocol/<x>/  The same.                                                   unit_protocol_<x>
#   unit/plugins/internal/<x>/  The same.                                                   unit_<x>
#   abi/*.c                     One Criterion program.                                      abi
#   abi/fixtures/<name>.c       Test plugins, built as <build>/tests/fixtures/<name>.so.
#   abi/v1.x/<name>.c           Built as <build>/tests/fixtures/v1.x{,_grown}_<name>.so.
#   sim/*.c                     The cluster simulator. `sim FROM TO` runs a range of seeds. sim
#   sim_cache/*.c               The simulator of cache mode, with the same arguments.       sim_cache
#   kit/*.c                     Helpers that are linked into the test programs above.
#   fuzz/fuzz_<x>.c             A libFuzzer program in the fuzz preset. Other presets replay
#                               fuzz/corpus/<x>/. The kit, the simulator and fuzz/<x>/*.c are linked in.
#   ../examples/check           Builds the examples against an installed prefix.            examples
#
# Every entry has the label of its stage: quick, slow or long. Criterion tests whose names begin with SLOW_ or LONG_
# form the entries <program>.slow and <program>.long. Criterion entries also have the label `unit`, and write
# <build>/reports/<entry>.xml. The label `static` marks the entries in which a sanitizer would find nothing new.
# Every test has LOOM_BUILD_DIR (the programs and plugins/) and LOOM_SOURCE_DIR in its environment.
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)

file(CREATE_LINK ../plugins ${PROJECT_BINARY_DIR}/tests/plugins SYMBOLIC)
add_compile_options($<$<CONFIG:Release>:-O1>)
if(LOOM_COVERAGE)
    add_compile_options(-fno-profile-arcs -fno-test-coverage)
    target_sources(loomcache-check PRIVATE tools/coverage_exit.c)
    target_link_options(loomcache-check PRIVATE LINKER:--wrap=_exit)
endif()
if(LOOM_SANITIZE MATCHES thread)
    target_sources(loomcache PRIVATE tools/tsan_close.c)
endif()

include(e2e.cmake)
if(NOT BUILD_TESTING AND NOT LOOM_FUZZ)
    return()
endif()

include(CheckLinkerFlag)
set(linkers lld)
# On arm64, gold's workaround for erratum 843419 aborts on some layouts of the code.
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    list(APPEND linkers gold)
endif()
foreach(linker ${linkers})
    check_linker_flag(C -fuse-ld=${linker} LOOM_HAVE_${linker})
    if(LOOM_HAVE_${linker})
        add_link_options(-fuse-ld=${linker})
        break()
    endif()
endforeach()

# Test programs contain the core and the internal plugins, whose functions they call by name.  They
# load the command plugins from the shared objects, so a change to one relinks its own tests only.
set(internal_plugins ${bundled_plugins})
list(FILTER internal_plugins EXCLUDE REGEX ^command_)
set(command_plugins ${bundled_plugins})
list(FILTER command_plugins INCLUDE REGEX ^command_)
loom_manifest(loom_test_manifest LINKED ${internal_plugins})
# The true commit would relink every test after each commit.
file(CONFIGURE OUTPUT test_commit.c CONTENT "const char version_commit[] = \"unknown\";\n")
target_sources(loom_test_manifest PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/test_commit.c)
list(TRANSFORM internal_plugins PREPEND loom_ OUTPUT_VARIABLE libraries)
list(JOIN libraries , libraries)
add_library(loom_node INTERFACE)
target_link_libraries(loom_node INTERFACE
    $<LINK_GROUP:RESCAN,loom_ctl,loom_test_manifest,${libraries},loom_internal_common,loom_common,loom_core>)
add_dependencies(loom_node ${command_plugins})

file(GLOB kit CONFIGURE_DEPENDS kit/*.c)
list(REMOVE_ITEM kit ${lin})
add_library(loom_kit STATIC ${kit})
set_source_files_properties(kit/command_examples.c PROPERTIES
    COMPILE_DEFINITIONS SOURCE_DIRECTORY="${PROJECT_SOURCE_DIR}" SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(loom_kit PUBLIC loom_lin loom_node)
file(GLOB sim CONFIGURE_DEPENDS sim/*.c)
list(FILTER sim EXCLUDE REGEX "/(main|worker_hooks)[.]c$")
add_library(loom_sim STATIC EXCLUDE_FROM_ALL ${sim})
target_link_libraries(loom_sim PUBLIC loom_kit)

if(LOOM_FUZZ)
    add_custom_target(fuzzers)
    add_dependencies(fuzzers server)
    file(GLOB fuzzers CONFIGURE_DEPENDS fuzz/fuzz_*.c)
    foreach(source IN LISTS fuzzers)
        cmake_path(GET source STEM name)
        string(REPLACE fuzz_ "" subject ${name})
        file(GLOB parts CONFIGURE_DEPENDS fuzz/${subject}/*.c)
        add_executable(${name} ${source} ${parts})
        target_link_libraries(${name} PRIVATE loom_sim)
        target_link_options(${name} PRIVATE -fsanitize=fuzzer -rdynamic) # Plugins need the fuzzer's hooks.
        add_dependencies(fuzzers ${name})
    endforeach()
    target_compile_options(loom_core PUBLIC -fsanitize=fuzzer-no-link)
    target_compile_options(loom_ctl PRIVATE -fsanitize=fuzzer-no-link)
    return()
endif()

set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS sanitizers.env)
file(STRINGS sanitizers.env test_environment REGEX "^[A-Z]")
list(APPEND test_environment LOOM_BUILD_DIR=${PROJECT_BINARY_DIR} LOOM_SOURCE_DIR=${PROJECT_SOURCE_DIR})

# TSan needs address ranges that are unavailable under strong address space randomization, so it is turned off.
set(launcher)
if(LOOM_SANITIZE MATCHES thread)
    execute_process(COMMAND setarch -R true RESULT_VARIABLE refused OUTPUT_QUIET ERROR_QUIET)
    if(NOT refused)
        set(launcher setarch -R)
    endif()
endif()

function(loom_test name labels timeout_s command)
    if(LOOM_SANITIZE MATCHES thread) # TSan makes a program five to fifteen times slower.
        math(EXPR timeout_s "${timeout_s} * 3")
    elseif(CMAKE_CROSSCOMPILING) # So does qemu-user.
        math(EXPR timeout_s "${timeout_s} * 4")
    endif()
    if(TARGET ${command})
        set(command $<TARGET_FILE:${command}>)
    endif()
    add_test(NAME ${name} COMMAND ${launcher} ${command} ${ARGN})
    set_tests_properties(${name} PROPERTIES
        LABELS "${labels}" TIMEOUT ${timeout_s} SKIP_RETURN_CODE 77 ENVIRONMENT "${test_environment}")
endfunction()

pkg_check_modules(CRITERION REQUIRED IMPORTED_TARGET criterion)

# Single-threaded tests cannot have data races, so TSan builds leave out the slowest of them.
set(suites *)
set(single_threaded)
if(LOOM_SANITIZE MATCHES thread)
    set(suites "!(*damage|*power|store_faults|store|logged_model|checkpoint_load|raft_sim|full_member|eviction_traces)")
    set(single_threaded unit/kit)
endif()

# Only an indirect dependency calls the function in no_certificates.c, so lld and gold would not export it.
add_library(loom_unit OBJECT unit/no_certificates.c unit/runner.c)
target_link_libraries(loom_unit PRIVATE loom_flags PkgConfig::CRITERION)
target_link_options(loom_unit INTERFACE LINKER:--export-dynamic-symbol=mbedtls_x509_crt_parse_file)
if(LOOM_SANITIZE MATCHES thread)
    target_sources(loom_unit PRIVATE unit/tsan_arena.c tools/tsan_close.c)
endif()

# loom_criterion(NAME DIRECTORY) builds one test program from the .c files in and below DIRECTORY.
function(loom_criterion name directory)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${directory}/*.c)
    list(FILTER sources EXCLUDE REGEX "/${directory}/files/")
    list(FILTER sources EXCLUDE REGEX "/abi/(fixtures|v1[.][0-9]+)/")
    list(REMOVE_ITEM sources ${server_kit})
    add_executable(${name} ${sources})
    string(REPLACE unit_ "" subject ${name})
    if(subject IN_LIST command_plugins)
        target_link_libraries(${name} PRIVATE loom_${subject})
    endif()
    target_link_libraries(${name} PRIVATE loom_unit loom_server_kit)
    # Assertions expand to a lot of code that runs only once, so optimizing it takes more time than it saves.
    target_compile_options(${name} PRIVATE -O0 $<$<C_COMPILER_ID:GNU>:-Wno-format-truncation>)

    set(run ${CMAKE_CURRENT_SOURCE_DIR}/unit/run $<TARGET_FILE:${name}>)
    loom_test(${name} "unit;quick" 900 ${run} ${name} "${suites}/!(SLOW_*|LONG_*)")
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${sources})
    foreach(stage slow long)
        string(TOUPPER ${stage}_ prefix)
        execute_process(COMMAND grep -q "\\<${prefix}[A-Z0-9_]*[a-z]" ${sources} RESULT_VARIABLE absent)
        if(NOT absent EQUAL 1)
            loom_test(${name}.${stage} "unit;${stage}" 1800 ${run} ${name}.${stage} "${suites}/${prefix}*")
        endif()
    endforeach()
endfunction()

file(GLOB server_kit CONFIGURE_DEPENDS unit/core/server/*_kit.c unit/core/command/*_kit.c
     unit/core/command/fixture.c unit/plugins/internal/wal/wal_node_kit.c
     unit/plugins/internal/wal/records/checkpoint_kit.c)
add_library(loom_server_kit STATIC ${server_kit})
target_link_libraries(loom_server_kit PUBLIC loom_kit PkgConfig::CRITERION)
target_compile_options(loom_server_kit PRIVATE -O0 $<$<C_COMPILER_ID:GNU>:-Wno-format-truncation>)

file(GLOB directories CONFIGURE_DEPENDS LIST_DIRECTORIES true RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
     unit/kit unit/examples unit/core/* unit/plugins/* unit/plugins/command/* unit/plugins/internal/*
     unit/plugins/protocol/* unit/tools/*)
list(REMOVE_ITEM directories unit/plugins/command unit/plugins/internal unit/plugins/protocol)
list(APPEND directories unit/plugins/internal/wal/files) # It is large enough for a program of its own.
list(REMOVE_ITEM directories ${single_threaded})
foreach(directory IN LISTS directories)
    string(REGEX REPLACE "^unit/(core|plugins/internal|plugins|tools)/" "unit/" name ${directory})
    string(REPLACE / _ name ${name})
    loom_criterion(${name} ${directory})
endforeach()

loom_criterion(abi abi)

# The largest entries start first, so that none of them runs alone at the end. Only make test-long runs them under ASan.
set(large unit_cluster unit_store unit_tiering unit_wal_files unit_wal)
set_tests_properties(${large} PROPERTIES COST 1000 LABELS "unit;quick;large")

if(LOOM_SANITIZE MATCHES thread) # The remaining programs have one thread, or are static checks.
    return()
endif()

file(GLOB fuzzers CONFIGURE_DEPENDS fuzz/fuzz_*.c)
foreach(source IN LISTS fuzzers)
    cmake_path(GET source STEM name)
    string(REPLACE fuzz_ "" subject ${name})
    file(GLOB parts CONFIGURE_DEPENDS fuzz/${subject}/*.c)
    add_executable(replay_${subject} ${source} ${parts} fuzz/replay.c)
    target_link_libraries(replay_${subject} PRIVATE loom_sim)
    loom_test(fuzz_corpus_${subject} quick 120
              replay_${subject} ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/corpus/${subject})
endforeach()

add_executable(sim sim/main.c sim/worker_hooks.c)
target_link_libraries(sim PRIVATE loom_sim)
add_dependencies(sim eviction_fifo eviction_lru)
# The simulator intercepts the functions that sim/worker_hooks.c declares with WRAPPED().
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS sim/worker_hooks.c)
file(STRINGS sim/worker_hooks.c wrapped REGEX "^WRAPPED")
string(REGEX MATCHALL "[a-z_]+" wrapped "${wrapped}")
# --wrap affects only the calls between object files, so the files that define these functions are compiled separately.
if(LOOM_UNITY)
    foreach(function IN LISTS wrapped)
        execute_process(COMMAND grep -rlE --include=*.c "^([a-z].*[ *])?${function}[(]" core plugins
            WORKING_DIRECTORY ${PROJECT_SOURCE_DIR} OUTPUT_VARIABLE source OUTPUT_STRIP_TRAILING_WHITESPACE)
        if(NOT source MATCHES "^(plugins/internal/)?([a-z_]+)/[^\n]*$")
            message(FATAL_ERROR "cannot find the one file that defines ${function}(), which the simulator wraps")
        endif()
        set_source_files_properties(${PROJECT_SOURCE_DIR}/${source} TARGET_DIRECTORY loom_${CMAKE_MATCH_2}
                                    PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${source})
    endforeach()
endif()
list(TRANSFORM wrapped PREPEND LINKER:--wrap=)
# lld also wraps the calls within an object file. A seed must give the same run on every machine.
target_link_options(sim PRIVATE ${wrapped} -fuse-ld=bfd)

add_executable(sim_engine tools/sim_engine.c)
target_link_libraries(sim_engine PRIVATE loom_kit)

file(GLOB sim_cache CONFIGURE_DEPENDS sim_cache/*.c)
add_executable(sim_cache ${sim_cache})
target_link_libraries(sim_cache PRIVATE loom_kit)
add_dependencies(sim_cache eviction_fifo)

set(here ${CMAKE_CURRENT_SOURCE_DIR})
foreach(simulator sim sim_cache sim_engine)
    loom_test(${simulator} quick 600 ${here}/sim/seeds $<TARGET_FILE:${simulator}> 1 3)
endforeach()
foreach(simulator sim sim_cache) # Five seeds cover every type of run.
    loom_test(${simulator}.slow slow 600 ${here}/sim/seeds $<TARGET_FILE:${simulator}> 4 5)
endforeach()
if(NOT LOOM_SANITIZE) # These runs bound the packets of a large idle cluster.
    loom_test(sim_cache.idle quick 600 sim_cache -n 21 1 -1)
    loom_test(sim.idle slow 600 sim -n 21 1 -1)
endif()

if(NOT LOOM_UNITY AND NOT LOOM_SANITIZE) # These checks read the symbols of each source file's object.
    loom_test(arch_calls "static;quick" 60 ${here}/arch/calls.py ${PROJECT_BINARY_DIR})
    loom_test(arch_dependencies "static;quick" 600 ${here}/arch/dependencies.py ${PROJECT_BINARY_DIR})
endif()
loom_test(arch_command_names "static;quick" 60 ${here}/arch/command_names.py ${PROJECT_BINARY_DIR})
loom_test(bench_chart "static;quick" 60 ${here}/bench/chart --check)
loom_test(bench_selftest "static;quick" 60 ${here}/bench/selftest)
loom_test(mutation_table "static;quick" 60 ${here}/mutation/raft --table)
loom_test(mutation_table_cache "static;quick" 60 ${here}/mutation/cache --table)
loom_test(mutation_table_effects "static;quick" 60 ${here}/mutation/effects --table)
loom_test(mutation_table_random "static;quick" 60 ${here}/mutation/randomized --table)
loom_test(docs quick 60 ${here}/arch/docs ${PROJECT_BINARY_DIR})
loom_test(examples slow 300 ${PROJECT_SOURCE_DIR}/examples/check ${PROJECT_BINARY_DIR})

# This target builds what the entries without the label `large` need.
get_directory_property(targets BUILDSYSTEM_TARGETS)
list(REMOVE_ITEM targets ${large})
add_custom_target(without_large)
add_dependencies(without_large ${targets})
