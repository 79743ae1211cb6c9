# This file builds the bundled plugins, which are the shared objects that are built with the
# executable and loaded by default. docs/development/internal-plugins.md is the guide. A plugin's
# CMakeLists.txt calls one of these two functions. Its sources are all .c files in and below its
# directory.
#
#   loom_command_plugin(ORDER n [TYPE name] [NEEDS ...] [LIBS ...])
#       plugins/command/<name> uses only the public ABI. Its plugin.c has the entry function.
#   loom_internal_plugin(ORDER n ABOUT "description" [REQUIRED] [CLUSTER_REQUIRED] [HOT]
#                        [NEEDS ...] [SETTINGS ...] [LIBS ...])
#       plugins/internal/<name> defines `const struct module <name>_module`. It may use the symbols
#       in core/exports.txt and in the exports.txt of each plugin that it NEEDS.
#
#   ORDER     Plugins load and start in ascending order, and stop in reverse.
#   TYPE      The plugin defines the data type of this name.
#   NEEDS     The listed plugins cannot be disabled while this plugin is enabled.
#   REQUIRED  The plugin cannot be disabled.
#   CLUSTER_REQUIRED
#             A cluster member cannot disable the plugin, because it notifies the clients of
#             other nodes, who would not notice that the leader lacks it.
#   HOT       A release compiles the plugin with -O3, like the core and the command plugins.
#             Other internal plugins use -O2, which compiles faster.
#   SETTINGS  These settings are refused while the plugin is disabled: "section", "section.key",
#             or "section.key=value" for a key of the core that must then have this value.
#
# Each plugin is also a static library, loom_<plugin>, for the tools and the unit tests.
set(generated ${PROJECT_BINARY_DIR}/generated)

# loom_read_exports(FILE VARIABLE) sets VARIABLE to the symbols in an export list. The file need not
# exist.
function(loom_read_exports file variable)
    set(symbols)
    if(EXISTS ${file})
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
        file(STRINGS ${file} symbols REGEX "^[a-z]")
    endif()
    set(${variable} ${symbols} PARENT_SCOPE)
endfunction()

# loom_write_each(FILE PREFIX TEMPLATE SUFFIX WORD...) writes TEMPLATE once per word, with the word
# in place of \1.
function(loom_write_each file prefix template suffix)
    list(TRANSFORM ARGN REPLACE "^(.+)$" "${template}" OUTPUT_VARIABLE lines)
    list(JOIN lines "" text)
    string(REPLACE "<semicolon>" ";" text "${prefix}${text}${suffix}")
    file(CONFIGURE OUTPUT ${file} CONTENT "${text}" @ONLY)
endfunction()

# --- the executable's exports --------------------------------------------------------------------
# An exported name such as index_find would replace a function of the same name in a third-party
# plugin or its libraries.  So the executable exports each symbol only as __wrap_<symbol>, and the
# linker's --wrap option gives the references of internal plugins that prefix.
loom_read_exports(${PROJECT_SOURCE_DIR}/core/exports.txt core_exports)
loom_write_each(${generated}/core.exports "" "--defsym=__wrap_\\1=\\1\n"
                "--export-dynamic-symbol=__wrap_*\n" ${core_exports})
loom_write_each(${generated}/core.imports ""
                "--wrap=\\1 --ignore-unresolved-symbol=__wrap_\\1\n" "" ${core_exports})

function(loom_link_with_options_file target file)
    # The LINKER: prefix would pass @file as a separate argument, which Clang's driver expands
    # itself.
    target_link_options(${target} PRIVATE -Wl,@${file})
    set_property(TARGET ${target} APPEND PROPERTY LINK_DEPENDS ${file})
endfunction()

# --- the build id --------------------------------------------------------------------------------
# The build id covers everything on which two shared objects of a build must agree. It excludes the
# plugins' own sources, so that a change to one plugin does not rebuild the others.
file(GLOB_RECURSE id_inputs CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
     core/*.c core/*.h core/exports.txt include/*.h plugins/*.h plugins/exports.txt)
list(FILTER id_inputs EXCLUDE
     REGEX "^plugins/(command|discovery|eviction|exporter|protocol|source|storage)/")
string(TOUPPER "${CMAKE_BUILD_TYPE}" build_type)
loom_write_each(${generated}/build_id.inputs "${LOOM_VERSION} ${CMAKE_C_COMPILER_ID} \
${CMAKE_C_FLAGS_${build_type}} ${LOOM_SANITIZE} ${LOOM_JEMALLOC}\n" "\\1\n" "" ${id_inputs})
add_custom_command(OUTPUT ${generated}/build_id.h
    COMMAND ${CMAKE_COMMAND} -D inputs=${generated}/build_id.inputs
            -D output=${generated}/build_id.h -P cmake/LoomBuildId.cmake
    DEPENDS ${id_inputs} ${generated}/build_id.inputs cmake/LoomBuildId.cmake
    WORKING_DIRECTORY ${PROJECT_SOURCE_DIR} COMMENT "Computing the build id")
add_custom_target(loom_build_id DEPENDS ${generated}/build_id.h)

configure_file(cmake/bundled_stamp.c.in ${generated}/stamp.c COPYONLY)
add_library(loom_stamp OBJECT ${generated}/stamp.c)
add_dependencies(loom_stamp loom_build_id)
target_link_libraries(loom_stamp PRIVATE loom_flags loom_hardening)

# --- the plugins ---------------------------------------------------------------------------------
# loom_plugin_library(TARGET SOURCE...) builds a position-independent library for shared objects.
function(loom_plugin_library target)
    add_library(${target} STATIC ${ARGN})
    loom_unity(${target})
    target_link_libraries(${target} PUBLIC loom_flags PRIVATE loom_hardening)
    target_compile_options(${target} PRIVATE -fno-semantic-interposition -ftls-model=initial-exec)
    set_target_properties(${target} PROPERTIES
        POSITION_INDEPENDENT_CODE ON INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})
    if(LOOM_FUZZ)
        target_compile_options(${target} PRIVATE -fsanitize=fuzzer-no-link)
    endif()
endfunction()

function(loom_bundled_plugin plugin entry)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c)
    list(REMOVE_ITEM sources ${entry})
    loom_plugin_library(loom_${plugin} ${sources})
    target_link_libraries(loom_${plugin} PUBLIC ${arg_LIBS} loom_libraries)

    add_library(${plugin} SHARED ${entry} $<TARGET_OBJECTS:loom_stamp>)
    target_link_libraries(${plugin} PRIVATE
        $<LINK_LIBRARY:WHOLE_ARCHIVE,loom_${plugin}> loom_common loom_hardening)
    set_target_properties(${plugin} PROPERTIES
        PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/plugins
        INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED}
        BUILD_WITH_INSTALL_RPATH ON) # A change at installation would break the checksum.

    set(map ${CMAKE_CURRENT_BINARY_DIR}/exports.map)
    loom_read_exports(${CMAKE_CURRENT_SOURCE_DIR}/exports.txt exports)
    loom_write_each(${map} "{\nglobal:\n" "\\1<semicolon>\n" "local: *<semicolon>\n}<semicolon>\n"
                    loom_plugin_entry ${exports})
    set_property(TARGET ${plugin} APPEND PROPERTY LINK_DEPENDS ${map})
    target_link_options(${plugin} PRIVATE LINKER:--version-script=${map},-Bsymbolic,--as-needed)
    # A symbol that is in no export list then fails at link time, not in dlopen().
    if(NOT LOOM_SANITIZE)
        target_link_options(${plugin} PRIVATE LINKER:-z,defs)
    endif()
    add_custom_command(TARGET ${plugin} POST_BUILD
                       COMMAND loomcache-stamp $<TARGET_FILE:${plugin}>)
    install(TARGETS ${plugin} LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/loomcache/plugins)

    string(REGEX REPLACE "^command_" "" name ${plugin})
    list(JOIN flags " | " flags)
    list(JOIN arg_NEEDS ", " needs)
    list(JOIN arg_SETTINGS ", " settings)
    set(type NULL)
    if(arg_TYPE)
        set(type "\"${arg_TYPE}\"")
    endif()
    set_target_properties(${plugin} PROPERTIES LOOM_MANIFEST_ENTRY
        "\"${name}\", \"${plugin}.so\", ${flags}, \"${needs}\", \"${settings}\", ${type}")
    set_property(GLOBAL APPEND PROPERTY LOOM_BUNDLED "${arg_ORDER} ${plugin}")
endfunction()

function(loom_command_plugin)
    cmake_parse_arguments(PARSE_ARGV 0 arg "" "ORDER;TYPE" "NEEDS;LIBS")
    cmake_path(GET CMAKE_CURRENT_SOURCE_DIR FILENAME name)
    set(plugin command_${name})
    set(flags BUNDLED_COMMANDS)
    loom_bundled_plugin(${plugin} ${CMAKE_CURRENT_SOURCE_DIR}/plugin.c)
    set_target_properties(loom_${plugin} PROPERTIES C_VISIBILITY_PRESET hidden)
    target_link_libraries(${plugin} PRIVATE loom_common_base)
endfunction()

function(loom_internal_plugin)
    cmake_parse_arguments(PARSE_ARGV 0 arg "REQUIRED;CLUSTER_REQUIRED;HOT"
                          "ORDER;ABOUT" "NEEDS;SETTINGS;LIBS")
    cmake_path(GET CMAKE_CURRENT_SOURCE_DIR FILENAME name)
    set(flags 0)
    foreach(flag REQUIRED CLUSTER_REQUIRED)
        if(arg_${flag})
            list(APPEND flags BUNDLED_${flag})
        endif()
    endforeach()
    configure_file(${PROJECT_SOURCE_DIR}/cmake/bundled_entry.c.in entry.c @ONLY)
    loom_bundled_plugin(${name} ${CMAKE_CURRENT_BINARY_DIR}/entry.c)
    target_link_libraries(${name} PRIVATE loom_internal_common)
    loom_link_with_options_file(${name} ${generated}/core.imports)
    if(NOT arg_HOT)
        target_compile_options(loom_${name} PRIVATE $<$<CONFIG:Release>:-O2>)
    endif()
    # The RPATH is for ldd and packaging tools. A node has already loaded these dependencies.
    if(arg_NEEDS)
        target_link_libraries(${name} PRIVATE ${arg_NEEDS})
        set_target_properties(${name} PROPERTIES INSTALL_RPATH $ORIGIN)
    endif()
endfunction()

# --- the manifest --------------------------------------------------------------------------------
# loom_bundled_plugins(VARIABLE) sets VARIABLE to all bundled plugins, sorted by ORDER.
function(loom_bundled_plugins variable)
    get_property(plugins GLOBAL PROPERTY LOOM_BUNDLED)
    list(SORT plugins COMPARE NATURAL)
    list(TRANSFORM plugins REPLACE "^[0-9]+ " "")
    set(${variable} ${plugins} PARENT_SCOPE)
endfunction()

# loom_manifest(TARGET [LINKED PLUGIN...]) builds a static library with bundled_manifest[]. Call
# it after all plugins have been declared. A program that links the library contains the LINKED
# internal plugins statically.
function(loom_manifest target)
    cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "LINKED")
    loom_bundled_plugins(plugins)
    set(declarations "")
    set(entries "")
    foreach(plugin IN LISTS plugins)
        get_target_property(entry ${plugin} LOOM_MANIFEST_ENTRY)
        set(linked NULL)
        if(plugin IN_LIST arg_LINKED)
            string(APPEND declarations "extern const struct module ${plugin}_module;\n")
            set(linked &${plugin}_module)
        endif()
        string(APPEND entries "    {${entry}, ${linked}},\n")
    endforeach()
    configure_file(${PROJECT_SOURCE_DIR}/cmake/bundled_manifest.c.in ${generated}/${target}.c @ONLY)
    add_library(${target} STATIC ${generated}/${target}.c)
    add_dependencies(${target} loom_build_id)
    target_link_libraries(${target} PRIVATE loom_flags loom_hardening)
endfunction()
