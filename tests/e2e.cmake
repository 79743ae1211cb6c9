# The target e2e builds everything that the end-to-end tests need. It exists in every preset, and needs no Criterion.
add_custom_target(e2e)
add_dependencies(e2e server loomctl loomcache-check lincheck ringplace preload)

file(GLOB lin CONFIGURE_DEPENDS kit/lin*.c)
add_library(loom_lin STATIC ${lin})
target_link_libraries(loom_lin PUBLIC loom_core)
add_executable(lincheck tools/lincheck.c)
target_link_libraries(lincheck PRIVATE loom_lin)
add_executable(ringplace tools/ringplace.c)
target_link_libraries(ringplace PRIVATE $<LINK_GROUP:RESCAN,loom_cluster,loom_wal,loom_acl,loom_manifest,loom_core>)
set_target_properties(lincheck ringplace PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})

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
            add_dependencies(e2e ${target})
        endforeach()
    endforeach()
endforeach()
