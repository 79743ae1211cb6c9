# What every target of this tree is compiled with: the interface target loom_flags.
# GCC and Clang only. x86-64 baseline: no -march, so a binary runs where it was not built.
add_library(loom_flags INTERFACE)
target_include_directories(loom_flags INTERFACE ${PROJECT_SOURCE_DIR} ${PROJECT_SOURCE_DIR}/include)
target_compile_definitions(loom_flags INTERFACE _GNU_SOURCE)
target_compile_options(loom_flags INTERFACE
    -Wall -Wextra -Wshadow -Wvla -fno-common -fno-omit-frame-pointer
    -fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=  # __FILE__ names core/..., wherever it was built
    $<$<COMPILE_LANGUAGE:C>:-Wstrict-prototypes -Wmissing-prototypes>)
# Not among the code of sanitizers: there gcc forgets how large numbers can be, and warns of what
# cannot happen.  The other builds compile the same.
if(LOOM_WERROR AND NOT LOOM_SANITIZE)
    target_compile_options(loom_flags INTERFACE -Werror)
endif()

# Position independent executables; -fPIE and not -fPIC, so that calls inside core can be inlined.
include(CheckPIESupported)
check_pie_supported(LANGUAGES C)
if(CMAKE_C_LINK_PIE_SUPPORTED)
    target_compile_options(loom_flags INTERFACE
        $<$<NOT:$<BOOL:$<TARGET_PROPERTY:POSITION_INDEPENDENT_CODE>>>:-fPIE>)
    target_link_options(loom_flags INTERFACE
        $<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie>)
endif()
target_link_options(loom_flags INTERFACE -Wl,-z,relro,-z,now)

# The compiler's protections, for all that is installed; scripts/check-hardening looks for them in
# the files. Sanitizers have checks of their own in their place.
add_library(loom_hardening INTERFACE)
target_link_options(loom_hardening INTERFACE -Wl,-z,relro,-z,now,-z,noexecstack)
if(NOT LOOM_SANITIZE)
    set(protections -fstack-protector-strong -fstack-clash-protection)
    if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
        list(APPEND protections -fcf-protection=full)
    elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
        list(APPEND protections -mbranch-protection=standard)
    endif()
    target_link_options(loom_hardening INTERFACE ${protections}) # link-time optimisation compiles
    # It needs the optimiser; a distribution's own level stays.
    string(TOUPPER "${CMAKE_BUILD_TYPE}" type)
    set(given "${CMAKE_C_FLAGS} ${CMAKE_C_FLAGS_${type}}")
    if(given MATCHES "-O[1-3s]" AND NOT given MATCHES "_FORTIFY_SOURCE")
        list(APPEND protections -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
        # Else at -O1 each word that xxHash reads becomes a call of memcpy.
        list(APPEND protections -DXXH_FORCE_MEMORY_ACCESS=1)
    endif()
    target_compile_options(loom_hardening INTERFACE ${protections})
endif()

if(LOOM_SANITIZE)
    add_compile_options(-fsanitize=${LOOM_SANITIZE} -fno-sanitize-recover=all)
    add_link_options(-fsanitize=${LOOM_SANITIZE})
endif()

set(LOOM_LTO_USED OFF)
if(LOOM_LTO)
    include(CheckIPOSupported)
    check_ipo_supported(RESULT LOOM_LTO_USED OUTPUT why LANGUAGES C)
    if(NOT LOOM_LTO_USED)
        message(WARNING "this compiler cannot optimise at link time, building without: ${why}")
    endif()
endif()

# What a plugin sees of us: the public headers and nothing else. Exported for plugin authors.
add_library(loomcache_headers INTERFACE)
add_library(LoomCache::headers ALIAS loomcache_headers)
set_target_properties(loomcache_headers PROPERTIES EXPORT_NAME headers)
target_include_directories(loomcache_headers INTERFACE
    $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
