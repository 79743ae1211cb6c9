# The target loom_libraries contains the libraries that the core and the bundled plugins may use
# without listing them. A plugin lists any other library in its LIBS, so that a node maps only the
# libraries of the plugins that it loads.
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(LIBUV REQUIRED IMPORTED_TARGET libuv>=1.44)
pkg_check_modules(INIH REQUIRED IMPORTED_TARGET inih)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4>=1.9)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash>=0.8)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto>=3.0)
pkg_check_modules(SSL REQUIRED IMPORTED_TARGET libssl>=3.0)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson>=2.14)
pkg_check_modules(HIREDIS REQUIRED IMPORTED_TARGET hiredis>=0.14)  # Only loomctl uses it.

add_library(loom_libraries INTERFACE)
target_link_libraries(loom_libraries INTERFACE
    PkgConfig::LIBUV PkgConfig::INIH PkgConfig::LZ4 PkgConfig::XXHASH
    Threads::Threads ${CMAKE_DL_LIBS} m)

add_library(loom_allocator INTERFACE) # Programs link this. A plugin uses its process's allocator.
if(LOOM_JEMALLOC)
    pkg_check_modules(JEMALLOC REQUIRED IMPORTED_TARGET jemalloc>=5.3)
    # jemalloc is linked even into programs that never call malloc, because their libraries do.
    # These are link options, because CMake may move a library away from the flags around it.
    list(JOIN JEMALLOC_LINK_LIBRARIES , files)
    target_link_options(loom_allocator INTERFACE
        -Wl,--push-state,--no-as-needed,${files},--pop-state)
    target_include_directories(loom_allocator SYSTEM INTERFACE ${JEMALLOC_INCLUDE_DIRS})
    target_compile_definitions(loom_allocator INTERFACE LOOM_JEMALLOC=1)
endif()

# The plugin directory is stored relative to the program's directory, so that the installed tree can
# be moved or unpacked anywhere.
file(RELATIVE_PATH LOOM_PLUGINS_FROM_BIN
     ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR}/loomcache/plugins)
target_compile_definitions(loom_libraries INTERFACE
    LOOM_VERSION="${LOOM_VERSION}" LOOM_PLUGINS_FROM_BIN="${LOOM_PLUGINS_FROM_BIN}")
