# The interface target loom_flags holds the compiler options of every target in this tree. Only GCC
# and Clang are supported. No -march is set, so that a binary runs on any x86-64 machine.
add_library(loom_flags INTERFACE)
target_include_directories(loom_flags INTERFACE ${PROJECT_SOURCE_DIR} ${PROJECT_SOURCE_DIR}/include)
target_compile_definitions(loom_flags INTERFACE _GNU_SOURCE)
target_compile_options(loom_flags INTERFACE
    -Wall -Wextra -Wvla -fno-common -fno-omit-frame-pointer
    $<$<NOT:$<BOOL:$<TARGET_PROPERTY:UNITY_BUILD>>>:-Wshadow> # A unit has the names of many files.
    -fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=  # __FILE__ is relative to the source root.
    $<$<COMPILE_LANGUAGE:C>:-Wstrict-prototypes -Wmissing-prototypes>)
if(LOOM_UNITY AND CMAKE_C_COMPILER_ID STREQUAL Clang) # Clang takes an included file for a header.
    target_compile_options(loom_flags INTERFACE -Wno-static-in-inline)
endif()
# Sanitizer builds do not use -Werror, because gcc loses track of value ranges there and gives false
# warnings. The other builds compile the same code.
if(LOOM_WERROR AND NOT LOOM_SANITIZE)
    target_compile_options(loom_flags INTERFACE -Werror)
endif()

# Nodes must compute the same results on every processor. On arm64, char is unsigned by default, and
# a fused multiply-add rounds differently.
if(NOT CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
    add_compile_options(-fsigned-char -ffp-contract=off)
endif()

# Executables are position independent. -fPIE, unlike -fPIC, lets calls inside the core be inlined.
include(CheckPIESupported)
check_pie_supported(LANGUAGES C)
if(CMAKE_C_LINK_PIE_SUPPORTED)
    target_compile_options(loom_flags INTERFACE
        $<$<NOT:$<BOOL:$<TARGET_PROPERTY:POSITION_INDEPENDENT_CODE>>>:-fPIE>)
    target_link_options(loom_flags INTERFACE
        $<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie>)
endif()
target_link_options(loom_flags INTERFACE -Wl,-z,relro,-z,now)

# These hardening options apply to every installed binary, and scripts/check-hardening verifies
# them. Sanitizer builds use their own checks instead.
add_library(loom_hardening INTERFACE)
target_link_options(loom_hardening INTERFACE -Wl,-z,relro,-z,now,-z,noexecstack)
if(NOT LOOM_SANITIZE)
    set(protections -fstack-protector-strong -fstack-clash-protection)
    if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
        list(APPEND protections -fcf-protection=full)
    elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
        list(APPEND protections -mbranch-protection=standard)
    endif()
    target_link_options(loom_hardening INTERFACE ${protections}) # LTO compiles at link time.
    # _FORTIFY_SOURCE needs optimization. A level that a distribution has set is kept.
    string(TOUPPER "${CMAKE_BUILD_TYPE}" type)
    set(given "${CMAKE_C_FLAGS} ${CMAKE_C_FLAGS_${type}}")
    if(given MATCHES "-O[1-3s]" AND NOT given MATCHES "_FORTIFY_SOURCE")
        list(APPEND protections -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
        # Without this, each word that xxHash reads becomes a call to memcpy at -O1.
        list(APPEND protections -DXXH_FORCE_MEMORY_ACCESS=1)
    endif()
    target_compile_options(loom_hardening INTERFACE ${protections})
endif()

if(LOOM_SANITIZE)
    add_compile_options(-fsanitize=${LOOM_SANITIZE} -fno-sanitize-recover=all)
    add_link_options(-fsanitize=${LOOM_SANITIZE})
endif()

# GCC keeps the profile of each object file beside it. With partial training, a function that the
# workload has not called is still optimized for speed.
if(LOOM_PGO AND CMAKE_C_COMPILER_ID STREQUAL Clang)
    add_compile_options(-DLOOM_PGO -fprofile-${LOOM_PGO}=${PROJECT_BINARY_DIR}/profile
                        -fprofile-update=atomic -Wno-backend-plugin -Wno-profile-instr-unprofiled)
    add_link_options(-fprofile-${LOOM_PGO}=${PROJECT_BINARY_DIR}/profile)
elseif(LOOM_PGO STREQUAL generate)
    add_compile_options(-DLOOM_PGO -fprofile-generate -fprofile-update=atomic)
    add_link_options(-fprofile-generate)
elseif(LOOM_PGO STREQUAL use)
    add_compile_options(-DLOOM_PGO -fprofile-use -fprofile-partial-training -fprofile-correction
                        -Wno-missing-profile)
    # GCC warns about impossible paths that it has created by specializing for frequent sizes.
    add_link_options(-Wno-stringop-overread)
endif()

# Without atomic updates, threads lose counts, and gcov derives wrong ones from the rest.
if(LOOM_COVERAGE)
    add_compile_options(-fprofile-arcs -ftest-coverage -fprofile-update=atomic)
    add_link_options(--coverage)
endif()

# loom_unity(TARGET) compiles the target's files as one unit per directory, so that the headers are
# parsed once. tests/arch/unity.py checks that this does not change the meaning of a file.
function(loom_unity target)
    get_target_property(sources ${target} SOURCES)
    list(LENGTH sources n_sources)
    if(NOT LOOM_UNITY OR n_sources EQUAL 1)
        return()
    endif()
    foreach(source IN LISTS sources)
        cmake_path(ABSOLUTE_PATH source NORMALIZE)
        cmake_path(GET source PARENT_PATH group)
        cmake_path(RELATIVE_PATH group BASE_DIRECTORY ${PROJECT_SOURCE_DIR})
        string(MAKE_C_IDENTIFIER ${group} group)
        set_source_files_properties(${source} PROPERTIES UNITY_GROUP ${group})
    endforeach()
    set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
endfunction()

# Tests inspect and intercept the calls between object files, which LTO would remove.
set(LOOM_LTO_USED OFF)
if(LOOM_LTO AND CMAKE_BUILD_TYPE STREQUAL Release AND NOT BUILD_TESTING)
    include(CheckIPOSupported)
    check_ipo_supported(RESULT LOOM_LTO_USED OUTPUT why LANGUAGES C)
    if(NOT LOOM_LTO_USED)
        message(WARNING "cannot use link-time optimization, building without it: ${why}")
    endif()
endif()

# This target exposes only the public headers to a plugin. It is exported for plugin authors.
add_library(loomcache_headers INTERFACE)
add_library(LoomCache::headers ALIAS loomcache_headers)
set_target_properties(loomcache_headers PROPERTIES EXPORT_NAME headers)
target_include_directories(loomcache_headers INTERFACE
    $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
