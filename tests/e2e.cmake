# The target e2e builds everything that the end-to-end tests need. It exists in every preset, and needs no Criterion.
add_custom_target(e2e)
add_dependencies(e2e server loomctl loomcache-check loomcache-launcher lincheck ringplace damage_state_file preload)

file(GLOB lin CONFIGURE_DEPENDS kit/lin*.c)
add_library(loom_lin STATIC ${lin})
target_link_libraries(loom_lin PUBLIC loom_core)
add_executable(lincheck tools/lincheck.c)
target_link_libraries(lincheck PRIVATE loom_lin)
add_executable(ringplace tools/ringplace.c)
target_link_libraries(ringplace PRIVATE
    $<LINK_GROUP:RESCAN,loom_cluster,loom_wal,loom_acl,loom_disk,loom_manifest,loom_core>)
add_executable(damage_state_file tools/damage_state_file.c)
target_link_libraries(damage_state_file PRIVATE loom_internal_common loom_core)
set_target_properties(lincheck ringplace damage_state_file PROPERTIES
    INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})

# This library is loaded before the runtime of a sanitizer, so it replaces the inherited options.
add_library(preload MODULE e2e/native/preload.c)
target_link_libraries(preload PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(preload PROPERTIES PREFIX "" COMPILE_OPTIONS "-Wall;-Wextra;-O1" LINK_OPTIONS "")

file(GLOB fixtures CONFIGURE_DEPENDS abi/fixtures/*.c)
foreach(source IN LISTS fixtures)
    cmake_path(GET source STEM name)
    add_library(fixture_${name} MODULE ${source})
    set_target_properties(fixture_${name} PROPERTIES
        PREFIX "" OUTPUT_NAME ${name} C_VISIBILITY_PRESET hidden
        LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests/fixtures)
    target_link_libraries(fixture_${name} PRIVATE LoomCache::headers)
    add_dependencies(e2e fixture_${name})
endforeach()

pkg_check_modules(CURL IMPORTED_TARGET libcurl>=7.87)
if(CURL_FOUND)
    add_library(fixture_discovery_etcd MODULE ../examples/discovery_etcd/etcd.c ../plugins/common/http_client.c)
    set_target_properties(fixture_discovery_etcd PROPERTIES
        PREFIX "" OUTPUT_NAME etcd C_VISIBILITY_PRESET hidden
        LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests/fixtures)
    target_include_directories(fixture_discovery_etcd PRIVATE ../plugins/common)
    target_link_libraries(fixture_discovery_etcd PRIVATE
        LoomCache::headers PkgConfig::CURL PkgConfig::JANSSON PkgConfig::CRYPTO)
    add_dependencies(e2e fixture_discovery_etcd)
endif()

# This is the strings plugin as a third-party plugin, with "x." before the name of each command.
set(strings_table ${PROJECT_SOURCE_DIR}/plugins/command/strings/table.c)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${strings_table})
file(READ ${strings_table} text)
string(REPLACE "{.name = \"" "{.name = \"x." text "${text}")
string(REPLACE strings_commands renamed_commands text "${text}")
file(CONFIGURE OUTPUT renamed.c @ONLY CONTENT "${text}
LOOM_PLUGIN(\"Tests\", \"1.0\", \"Apache-2.0\", LOOM_PROVIDES_COMMANDS(\"renamed\", \"A copy.\", &renamed_commands))
")
add_library(fixture_renamed MODULE ${CMAKE_CURRENT_BINARY_DIR}/renamed.c)
set_target_properties(fixture_renamed PROPERTIES
    PREFIX "" OUTPUT_NAME renamed_command_strings C_VISIBILITY_PRESET hidden
    INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED} LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests/fixtures)
target_link_libraries(fixture_renamed PRIVATE loom_command_strings loom_common loom_common_base)
add_dependencies(e2e fixture_renamed)

# The plugins of the baseline are built against its headers, and against a copy with larger structs that simulates a
# later release.
file(GLOB frozen_headers CONFIGURE_DEPENDS abi/v1.0/loomcache/*.h)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${frozen_headers})
foreach(header IN LISTS frozen_headers)
    cmake_path(GET header FILENAME name)
    file(READ ${header} text)
    string(REPLACE "/* --- 1.0 --- */" "uint64_t later[3];" text "${text}")
    file(CONFIGURE OUTPUT grown/loomcache/${name} CONTENT "${text}" @ONLY)
endforeach()
file(GLOB frozen_plugins CONFIGURE_DEPENDS abi/v1.0/*.c)
foreach(source IN LISTS frozen_plugins)
    cmake_path(GET source STEM name)
    foreach(target v1.0_${name} v1.0_grown_${name})
        add_library(${target} MODULE ${source})
        set_target_properties(${target} PROPERTIES
            PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests/fixtures)
        add_dependencies(e2e ${target})
    endforeach()
    target_include_directories(v1.0_${name} PRIVATE abi/v1.0)
    target_include_directories(v1.0_grown_${name} PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/grown)
endforeach()
