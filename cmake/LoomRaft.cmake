# The earlier consensus engine, libraft, into loom_dependencies: exactly the version that
# core/replica/raft/libraft/ was proven with.  Its core calls only the C library.
#
# Always the packaged static archive (the shared one hides raft_version_number(), and its successors
# changed who owns memory under the same names), unless LOOM_RAFT_SOURCE names its unpacked sources.
# The package is built without assertions; what is built here has them, and this build's sanitizers:
#
#     cmake --preset asan -B build/asan-engine -DLOOM_RAFT_SOURCE="$(scripts/get-engine-source)"
set(LOOM_RAFT_VERSION 0.22.1)
set(LOOM_RAFT_SOURCE "" CACHE PATH
    "sources of libraft ${LOOM_RAFT_VERSION}, to be built with assertions; empty: the package")

function(loom_raft_from_source folder)
    set(header ${folder}/include/raft.h.in)
    if(NOT EXISTS ${header})
        message(FATAL_ERROR "LOOM_RAFT_SOURCE=${folder}: there is no include/raft.h.in; it must be "
                "the top folder of the sources of libraft ${LOOM_RAFT_VERSION}")
    endif()
    file(STRINGS ${header} numbers REGEX "^#define RAFT_VERSION_(MAJOR|MINOR|RELEASE) [0-9]+$")
    string(REGEX REPLACE "[^0-9;]*([0-9]+)" "\\1" version "${numbers}")
    list(JOIN version . version)
    if(NOT version STREQUAL LOOM_RAFT_VERSION)
        message(FATAL_ERROR "LOOM_RAFT_SOURCE=${folder}: this is libraft ${version}, and the "
                "adapter is written for ${LOOM_RAFT_VERSION} and no other")
    endif()

    # Its sources include "../include/raft.h": seen from engine/src, this is the one.
    set(out ${PROJECT_BINARY_DIR}/engine)
    set(enable_v0 "") # as Debian builds it; struct raft depends on it
    configure_file(${header} ${out}/include/raft.h @ONLY)
    file(MAKE_DIRECTORY ${out}/src)

    file(GLOB sources ${folder}/src/*.c)
    list(FILTER sources EXCLUDE REGEX "/(uv[^/]*|fixture)[.]c$")
    add_library(raft_source STATIC ${sources})
    target_include_directories(raft_source PRIVATE ${out}/src)
    target_compile_definitions(raft_source PRIVATE _GNU_SOURCE V0_ENABLED)
    target_compile_options(raft_source PRIVATE -w -UNDEBUG -fno-omit-frame-pointer)
    set_target_properties(raft_source PROPERTIES POSITION_INDEPENDENT_CODE ON)
    target_include_directories(loom_dependencies BEFORE INTERFACE ${out}/include)
    target_link_libraries(loom_dependencies INTERFACE raft_source)
endfunction()

if(LOOM_RAFT_SOURCE)
    loom_raft_from_source(${LOOM_RAFT_SOURCE})
else()
    pkg_check_modules(RAFT REQUIRED raft=${LOOM_RAFT_VERSION})
    pkg_get_variable(raft_libdir raft libdir)
    find_library(LOOM_RAFT_ARCHIVE NAMES libraft.a HINTS ${raft_libdir} REQUIRED)
    target_include_directories(loom_dependencies SYSTEM INTERFACE ${RAFT_INCLUDE_DIRS})
    target_link_libraries(loom_dependencies INTERFACE ${LOOM_RAFT_ARCHIVE})
endif()
