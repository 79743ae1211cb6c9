# loom_libraries has the libraries that the core and the bundled plugins may use without naming
# them.  A plugin names any other in its LIBS, so that a node maps only those of its own plugins.
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(LIBUV REQUIRED IMPORTED_TARGET libuv>=1.44)
pkg_check_modules(INIH REQUIRED IMPORTED_TARGET inih)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4>=1.9)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash>=0.8)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto>=3.0)
pkg_check_modules(SSL REQUIRED IMPORTED_TARGET libssl>=3.0)
pkg_check_modules(HIREDIS REQUIRED IMPORTED_TARGET hiredis>=0.14)  # only loomctl's

add_library(loom_libraries INTERFACE)
target_link_libraries(loom_libraries INTERFACE
    PkgConfig::LIBUV PkgConfig::INIH PkgConfig::LZ4 PkgConfig::XXHASH
    Threads::Threads ${CMAKE_DL_LIBS} m)

add_library(loom_allocator INTERFACE) # for programs; a plugin uses that of its process
if(LOOM_JEMALLOC)
    pkg_check_modules(JEMALLOC REQUIRED IMPORTED_TARGET jemalloc>=5.2)
    # Also into programs that never name malloc themselves: their libraries allocate too.
    target_link_libraries(loom_allocator INTERFACE
        -Wl,--push-state,--no-as-needed PkgConfig::JEMALLOC -Wl,--pop-state)
    target_compile_definitions(loom_allocator INTERFACE LOOM_JEMALLOC=1)
endif()

# Where an installed loomcache finds its plugins, seen from the folder of the program itself: the
# installed tree may be moved or unpacked anywhere.
file(RELATIVE_PATH LOOM_PLUGINS_FROM_BIN
     ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR}/loomcache/plugins)
target_compile_definitions(loom_libraries INTERFACE
    LOOM_VERSION="${PROJECT_VERSION}" LOOM_PLUGINS_FROM_BIN="${LOOM_PLUGINS_FROM_BIN}")
