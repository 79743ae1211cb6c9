# This file defines loom_system_lua, the Lua 5.1 library of the plugin lua. It is Debian's static
# library with plugins/command/lua/string_hash.c if that combination passes the test in
# lua_layout.c. Otherwise it is the shared library.
option(LOOM_LUA_STATIC "Link Lua statically, so that it hashes whole strings as in Redis" ON)
set(original ${LUA_LIBDIR}/liblua5.1.a)
set(licence ${LUA_PREFIX}/share/doc/liblua5.1-0-dev/copyright)
set(archive ${CMAKE_CURRENT_BINARY_DIR}/liblua.a)
set(sources ${PROJECT_SOURCE_DIR}/cmake/lua_layout.c ${CMAKE_CURRENT_SOURCE_DIR}/string_hash.c)
set(wrap -Wl,--wrap=luaS_newlstr,--undefined=__wrap_luaS_newlstr)

# loom_lua_check() prepares the archive, and sets LOOM_LUA_IS_SOUND.
function(loom_lua_check)
    # Debian compiles the archive for executables, so a shared object must itself define every
    # variable that the archive uses.
    execute_process(COMMAND ${CMAKE_OBJCOPY} --redefine-sym stdin=string_hash_stdin
                            --redefine-sym stdout=string_hash_stdout
                            --redefine-sym stderr=string_hash_stderr ${original} ${archive})
    list(TRANSFORM LUA_INCLUDE_DIRS PREPEND -I OUTPUT_VARIABLE includes)
    set(program SOURCES ${sources} COMPILE_DEFINITIONS -DLOOM_LUA_STATIC -fPIC ${includes}
                LINK_LIBRARIES ${archive} m LINK_OPTIONS ${wrap})
    try_compile(links ${program} -shared -Wl,-Bsymbolic NO_CACHE)
    try_run(exit_code compiles ${program} NO_CACHE)
    set(is_sound OFF)
    if(links AND compiles AND exit_code EQUAL 0)
        set(is_sound ON)
    endif()
    set(LOOM_LUA_IS_SOUND ${is_sound} CACHE INTERNAL "")
endfunction()

set(is_static OFF)
if(LOOM_LUA_STATIC AND EXISTS ${original} AND EXISTS ${licence}
   AND (NOT CMAKE_CROSSCOMPILING OR CMAKE_CROSSCOMPILING_EMULATOR))
    set(inputs)
    foreach(input ${original} ${sources})
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${input})
        file(SHA1 ${input} hash)
        string(APPEND inputs ${hash})
    endforeach()
    if(NOT inputs STREQUAL LOOM_LUA_CHECKED OR NOT EXISTS ${archive})
        loom_lua_check()
        set(LOOM_LUA_CHECKED ${inputs} CACHE INTERNAL "")
    endif()
    set(is_static ${LOOM_LUA_IS_SOUND})
endif()

add_library(loom_system_lua INTERFACE)
if(is_static)
    target_include_directories(loom_system_lua SYSTEM INTERFACE ${LUA_INCLUDE_DIRS})
    target_compile_definitions(loom_system_lua INTERFACE LOOM_LUA_STATIC)
    target_link_libraries(loom_system_lua INTERFACE ${archive} m)
    target_link_options(loom_system_lua INTERFACE ${wrap})
    install(FILES ${licence} DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/loomcache
            RENAME copyright.lua)
else()
    message(WARNING "Lua is linked as a shared library, because Debian's static library is missing "
                    "or cannot be used. Scripts are slow with many similar long strings, and table "
                    "keys of 32 bytes or more have another order than in Redis.")
    target_link_libraries(loom_system_lua INTERFACE PkgConfig::LUA)
endif()
