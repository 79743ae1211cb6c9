# loomcache_add_plugin(<name> <source>... [LIBS <library>...])
#
# This function builds the LoomCache plugin <name>.so, with hidden visibility and no lib prefix. The
# include path contains only <loomcache/...> and the headers of LIBS. The function is used both in
# the LoomCache source tree and, through find_package(LoomCache), by third-party plugins.
#
# In the source tree, the file is written to <build>/plugins/ and installed with the other plugins.
# Elsewhere, it is written to the current binary directory. Copy it to a directory that is listed in
# [plugins] path.
function(loomcache_add_plugin name)
    cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "LIBS")
    if(NOT arg_UNPARSED_ARGUMENTS)
        message(FATAL_ERROR "loomcache_add_plugin(${name}): at least one source file is required")
    endif()
    add_library(${name} MODULE ${arg_UNPARSED_ARGUMENTS})
    set_target_properties(${name} PROPERTIES
        PREFIX ""
        C_VISIBILITY_PRESET hidden
        CXX_VISIBILITY_PRESET hidden
        VISIBILITY_INLINES_HIDDEN ON)
    target_link_libraries(${name} PRIVATE LoomCache::headers ${arg_LIBS})
    if(NOT LOOM_SANITIZE)
        # A missing symbol then fails at link time, not in dlopen().
        target_link_options(${name} PRIVATE -Wl,-z,defs)
    endif()
    if(TARGET loom_core)
        loom_unity(${name})
        target_compile_definitions(${name} PRIVATE LOOM_VERSION="${LOOM_VERSION}")
        target_link_libraries(${name} PRIVATE loom_hardening)
        set_target_properties(${name} PROPERTIES
            C_STANDARD 23 C_EXTENSIONS ON
            LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/plugins)
        target_compile_options(${name} PRIVATE
            -Wall -Wextra -Wvla $<$<NOT:$<BOOL:${LOOM_UNITY}>>:-Wshadow>
            $<$<COMPILE_LANGUAGE:C>:-Wstrict-prototypes -Wmissing-prototypes>
            $<$<BOOL:${LOOM_WERROR}>:-Werror>)
        # With a checksum, a damaged file is refused instead of crashing the node.
        target_sources(${name} PRIVATE $<TARGET_OBJECTS:loom_stamp>)
        add_custom_command(TARGET ${name} POST_BUILD COMMAND loomcache-stamp $<TARGET_FILE:${name}>)
        install(TARGETS ${name} LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/loomcache/plugins)
    endif()
endfunction()
