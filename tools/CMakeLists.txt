# This file builds the command-line tools. They statically link the code that they share with the
# server, and load no internal plugin.
add_compile_options($<$<CONFIG:Release>:-O2>)

file(GLOB_RECURSE sources CONFIGURE_DEPENDS loomctl/*.c)
list(FILTER sources EXCLUDE REGEX /main.c$)
add_library(loom_ctl STATIC ${sources}) # The unit tests link this library too.
loom_unity(loom_ctl)
target_link_libraries(loom_ctl PUBLIC loom_flags PkgConfig::JANSSON loom_libraries
                      PRIVATE PkgConfig::HIREDIS loom_hardening)
set_target_properties(loom_ctl PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${LOOM_LTO_USED})

# In a unity build, one function brings in its whole directory and the dependencies of that
# directory. LTO removes the unused code again.
set(shared loom_advisor loom_acl loom_wal loom_disk loom_internal_common loom_common
    loom_manifest)
loom_program(loomctl loomctl/main.c LIBS loom_ctl loom_audit loom_tls ${shared})

file(GLOB sources CONFIGURE_DEPENDS check/*.c)
loom_program(loomcache-check ${sources} LIBS loom_keyspace loom_scripting ${shared})
foreach(function clock_gettime gettimeofday time) # Plugins must find these in clock_shift.c.
    target_link_options(loomcache-check PRIVATE LINKER:--export-dynamic-symbol=${function})
endforeach()
set_property(SOURCE check/clock_shift.c PROPERTY COMPILE_OPTIONS -fno-lto)

# The names of other servers are installed in a private directory, where they hide no real server.
file(GLOB sources CONFIGURE_DEPENDS launcher/*.c)
loom_program(loomcache-launcher ${sources} LIBS ${shared})
target_link_libraries(loomcache-launcher PRIVATE PkgConfig::CRYPTO)
set(links ${CMAKE_INSTALL_LIBDIR}/loomcache/launcher)
file(RELATIVE_PATH installed /${links} /${CMAKE_INSTALL_BINDIR}/loomcache-launcher)
file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/launcher)
foreach(name redis-server valkey-server memcached)
    file(CREATE_LINK ../loomcache-launcher ${PROJECT_BINARY_DIR}/launcher/${name} SYMBOLIC)
    file(CREATE_LINK ${installed} ${CMAKE_CURRENT_BINARY_DIR}/${name} SYMBOLIC)
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${name} DESTINATION ${links})
endforeach()

# The build itself runs loomcache-stamp, so it is built without sanitizers. Some sanitizers need a
# special launcher.
set(sources plugin/elf.c base/crc32c.c base/error.c)
list(TRANSFORM sources PREPEND ${PROJECT_SOURCE_DIR}/core/)
add_executable(loomcache-stamp stamp/main.c ${sources})
target_link_libraries(loomcache-stamp PRIVATE loom_flags Threads::Threads)
target_compile_options(loomcache-stamp PRIVATE -fno-sanitize=all)
target_link_options(loomcache-stamp PRIVATE -fno-sanitize=all)
