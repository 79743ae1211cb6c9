# This file builds LoomCache: the core as one executable, every feature as a shared object, and the
# tools. New .c files and new directories in plugins/ are found automatically.
cmake_minimum_required(VERSION 4.4)

# The defaults give the optimized server. Stack traces need only -g1, which compiles faster than -g.
set(CMAKE_BUILD_TYPE Release CACHE STRING "the build type")
set(CMAKE_C_FLAGS_RELEASE "-O3 -g1 -fno-plt" CACHE STRING "the compiler options of a release")
file(STRINGS VERSION LOOM_VERSION)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS VERSION)
if(NOT LOOM_VERSION MATCHES "^([0-9]+[.][0-9]+[.][0-9]+)(-rc[.][0-9]+)?$")
    message(FATAL_ERROR "the file VERSION has '${LOOM_VERSION}': expected 1.2.3 or 1.2.3-rc.4")
endif()
project(LoomCache VERSION ${CMAKE_MATCH_1} LANGUAGES C
        DESCRIPTION "A cache that speaks the Redis protocol and is made of plugins")

include(CheckSymbolExists)
check_symbol_exists(__GLIBC__ features.h LOOM_HAVE_GLIBC)
if(NOT CMAKE_SYSTEM_NAME STREQUAL Linux OR NOT LOOM_HAVE_GLIBC)
    message(FATAL_ERROR "LoomCache needs Linux with glibc. On other systems, use the Dockerfile")
endif()

set(least_GNU 16)
set(least_Clang 22)
if(NOT CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL "${least_${CMAKE_C_COMPILER_ID}}")
    message(FATAL_ERROR "${CMAKE_C_COMPILER} has the version ${CMAKE_C_COMPILER_VERSION}: expected "
                        "GCC 16 or Clang 22. Remove ${PROJECT_BINARY_DIR}, and run make or set CC")
endif()

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

option(BUILD_TESTING "build the tests (needs Criterion), and add checks to the server" OFF)
option(LOOM_UNITY "compile the files of each directory as one unit" ON)
option(LOOM_JEMALLOC "allocate with jemalloc (off under the sanitizers)" ON)
option(LOOM_WERROR "treat warnings as errors (the default comes from the environment)"
       $ENV{LOOM_WERROR})
option(LOOM_LTO "use link-time optimization in a release without tests" ON)
option(LOOM_COVERAGE "count the executed lines for scripts/coverage (needs gcc)" OFF)
option(LOOM_FUZZ "build the libFuzzer programs (needs clang)" OFF)
set(LOOM_PGO "" CACHE STRING "the stage of scripts/build-pgo: generate or use")
set(LOOM_SANITIZE "" CACHE STRING "sanitizers for all targets, e.g. address,undefined")

include(GNUInstallDirs)
if(BUILD_TESTING)
    enable_testing()
    add_compile_definitions(LOOM_PAUSE_POINTS=1)
endif()
list(APPEND CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/cmake)
include(LoomFlags)
include(LoomDependencies)
include(LoomCachePlugin)
include(LoomBundled)

# --- the core, as a static library that the tools and tests link too ----------------------------
file(GLOB_RECURSE core_sources CONFIGURE_DEPENDS core/*.c)
list(REMOVE_ITEM core_sources ${PROJECT_SOURCE_DIR}/core/server/main.c)
add_library(loom_core STATIC ${core_sources})
loom_unity(loom_core)
if(BUILD_TESTING OR LOOM_FUZZ)
    set_source_files_properties(core/base/buffer_poison.c
        PROPERTIES COMPILE_DEFINITIONS LOOM_POISON_BUFFERS=1)
    set_source_files_properties(core/store/lock_rule.c
        PROPERTIES COMPILE_DEFINITIONS LOOM_CHECK_LOCKS=1)
endif()
target_link_libraries(loom_core PUBLIC loom_flags loom_libraries loom_allocator
                      PRIVATE loom_hardening)
set_target_properties(loom_core PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})

add_custom_target(loom_find_commit BYPRODUCTS ${generated}/commit.c
    COMMAND ${CMAKE_COMMAND} -D output=${generated}/commit.c -P cmake/LoomCommit.cmake
    WORKING_DIRECTORY ${PROJECT_SOURCE_DIR} COMMENT "Finding the commit")
add_library(loom_commit OBJECT ${generated}/commit.c)
add_dependencies(loom_commit loom_find_commit)
target_link_libraries(loom_commit PRIVATE loom_flags loom_hardening)

# loom_program(NAME SOURCE... LIBS STATIC_LIBRARY...) builds and installs a program that links the
# core.
function(loom_program name)
    cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "LIBS")
    list(JOIN arg_LIBS , libraries)
    add_executable(${name} ${arg_UNPARSED_ARGUMENTS})
    loom_unity(${name})
    target_link_libraries(${name} PRIVATE
        $<LINK_GROUP:RESCAN,${libraries},loom_core> loom_commit loom_hardening)
    target_link_options(${name} PRIVATE LINKER:--as-needed)
    set_target_properties(${name} PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})
    install(TARGETS ${name} RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
endfunction()
file(GLOB own_plugins RELATIVE ${PROJECT_SOURCE_DIR}/plugins CONFIGURE_DEPENDS plugins/*/*)
list(FILTER own_plugins EXCLUDE REGEX "^internal/|common|README|CMakeLists")
list(TRANSFORM own_plugins REPLACE "^(.*)/([^.]*).*" "\\1_\\2.so")
list(JOIN own_plugins , own_plugins)
set_property(SOURCE core/plugin/plugin_file.c APPEND PROPERTY
             COMPILE_DEFINITIONS LOOM_OWN_PLUGINS="${own_plugins}")
loom_program(loomcache core/server/main.c LIBS loom_manifest)
loom_link_with_options_file(loomcache ${generated}/core.exports)
add_subdirectory(tools obj/tools)

# --- in-process benchmarks, built only on request: --target policy_cost --------------------------
foreach(name policy_cost policy_misses)
    if(EXISTS ${PROJECT_SOURCE_DIR}/tests/bench/${name}.c)
        add_executable(${name} EXCLUDE_FROM_ALL
            tests/bench/${name}.c tests/kit/policy_kit.c tests/kit/policy_kit_host.c)
        target_link_libraries(${name} PRIVATE loom_flags ${CMAKE_DL_LIBS})
    endif()
endforeach()

# --- the plugins, each declared by its own CMakeLists.txt ---------------------------------------
file(GLOB plugin_lists CONFIGURE_DEPENDS plugins/*/CMakeLists.txt plugins/*/*/CMakeLists.txt)
add_custom_target(server) # This target builds the server and all plugins, but not the tools.
foreach(list IN LISTS plugin_lists)
    cmake_path(GET list PARENT_PATH directory)
    cmake_path(RELATIVE_PATH directory OUTPUT_VARIABLE name)
    add_subdirectory(${directory} ${PROJECT_BINARY_DIR}/obj/${name})
    get_directory_property(targets DIRECTORY ${directory} BUILDSYSTEM_TARGETS)
    add_dependencies(server loomcache ${targets})
endforeach()
loom_manifest(loom_manifest)
loom_bundled_plugins(bundled_plugins)
if(NOT LOOM_LTO_USED) # With LTO, this link is the longest step, so it must not wait for the others.
    add_dependencies(loomcache ${bundled_plugins})
endif()

# These benchmarks are also built only on request.
foreach(name advisor_replay checkpoint)
    if(EXISTS ${PROJECT_SOURCE_DIR}/tests/bench/${name}.c)
        add_executable(${name} EXCLUDE_FROM_ALL tests/bench/${name}.c)
        set(libraries loom_advisor,loom_wal,loom_acl,loom_disk,loom_internal_common)
        target_link_libraries(${name} PRIVATE
            $<LINK_GROUP:RESCAN,${libraries},loom_manifest,loom_core>)
    endif()
endforeach()

if(BUILD_TESTING OR LOOM_FUZZ)
    add_subdirectory(tests)
elseif(EXISTS ${PROJECT_SOURCE_DIR}/tests/CMakeLists.txt)
    add_subdirectory(tests EXCLUDE_FROM_ALL) # It defines only the target e2e.
endif()
include(LoomInstall)
