# LoomCache: one static library of core/ and modules/, a few programs, and plugins that know only
# include/loomcache. New .c files and new plugin folders are found by themselves.
cmake_minimum_required(VERSION 3.25)
project(LoomCache VERSION 1.0.0 LANGUAGES C
        DESCRIPTION "A cache that speaks the Redis protocol and is made of plugins")

set(CMAKE_C_STANDARD 11)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

option(LOOM_JEMALLOC "allocate with jemalloc (off under the sanitizers)" ON)
option(LOOM_WERROR "warnings are errors; the environment may say so for a new build"
       $ENV{LOOM_WERROR})
option(LOOM_LTO "link-time optimisation, where the compiler can" OFF)
option(LOOM_FUZZ "build the libFuzzer programs (needs clang)" OFF)
set(LOOM_SANITIZE "" CACHE STRING "sanitizers for everything, e.g. address,undefined")

include(GNUInstallDirs)
include(CTest)
list(APPEND CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/cmake)
include(LoomFlags)
include(LoomDependencies)
include(LoomCachePlugin)

# --- the rooms: everything that is not a main() -------------------------------------------------
file(GLOB_RECURSE core_sources CONFIGURE_DEPENDS core/*.c)
list(REMOVE_ITEM core_sources ${PROJECT_SOURCE_DIR}/core/server/main.c)
# A directory of plugins/ without a CMakeLists.txt is still linked into the programs.
file(GLOB_RECURSE module_sources CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR} plugins/*.c)
foreach(source IN LISTS module_sources)
    string(REGEX MATCH "^plugins/[^/]+" directory ${source})
    if(NOT EXISTS ${PROJECT_SOURCE_DIR}/${directory}/CMakeLists.txt
       AND (NOT source MATCHES "^plugins/common/[^/]+$" OR source MATCHES "/rdb[^/]*$"))
        list(APPEND core_sources ${source})
    endif()
endforeach()
list(FILTER core_sources EXCLUDE REGEX "^plugins/command_[^/]+/plugin\\.c$")
add_library(loom_core STATIC ${core_sources})
if(BUILD_TESTING OR LOOM_FUZZ)
    set_source_files_properties(core/base/loan.c PROPERTIES COMPILE_DEFINITIONS LOOM_POISON_LOANS=1)
endif()
target_link_libraries(loom_core PUBLIC loom_flags loom_dependencies PRIVATE loom_hardening)
set_target_properties(loom_core PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})

# --- the programs: one folder, or one file, each ------------------------------------------------
function(loom_program name)
    file(GLOB sources CONFIGURE_DEPENDS ${ARGN})
    if(sources)
        add_executable(${name} ${sources})
        target_link_libraries(${name} PRIVATE loom_core loom_hardening)
        set_target_properties(${name} PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})
        install(TARGETS ${name} RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
    endif()
endfunction()
loom_program(loomcache core/server/main.c)
# loomctl, as a library too: its tests want everything but main().
file(GLOB ctl_sources CONFIGURE_DEPENDS tools/loomctl/*.c)
list(REMOVE_ITEM ctl_sources ${PROJECT_SOURCE_DIR}/tools/loomctl/main.c)
add_library(loom_ctl STATIC ${ctl_sources})
target_link_libraries(loom_ctl PUBLIC loom_core PkgConfig::HIREDIS PRIVATE loom_hardening)
set_target_properties(loom_ctl PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})
loom_program(loomctl tools/loomctl/main.c)
# loom_core brings what a node needs (libuv, ...); a tool that does not use it stays without.
target_link_options(loomctl PRIVATE -Wl,--as-needed)
target_link_libraries(loomctl PRIVATE loom_ctl)
loom_program(loomcache-check tools/check/*.c)
target_link_options(loomcache-check PRIVATE -Wl,--as-needed)

# --- what is measured in process, built when asked for: --target policy_cost ---------------------
foreach(name policy_cost policy_misses)
    if(EXISTS ${PROJECT_SOURCE_DIR}/tests/bench/${name}.c)
        add_executable(${name} EXCLUDE_FROM_ALL
            tests/bench/${name}.c tests/kit/policy_kit.c tests/kit/policy_kit_host.c)
        target_link_libraries(${name} PRIVATE loom_flags ${CMAKE_DL_LIBS})
    endif()
endforeach()

# --- the plugins: each folder says what it is in one line ---------------------------------------
file(GLOB plugin_lists CONFIGURE_DEPENDS plugins/*/CMakeLists.txt)
foreach(list IN LISTS plugin_lists)
    cmake_path(GET list PARENT_PATH folder)
    cmake_path(GET folder FILENAME name)
    add_subdirectory(${folder} ${PROJECT_BINARY_DIR}/obj/${name})
endforeach()

if(BUILD_TESTING OR LOOM_FUZZ)
    add_subdirectory(tests)
endif()
include(LoomInstall)
