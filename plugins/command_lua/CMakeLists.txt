pkg_search_module(LUA REQUIRED IMPORTED_TARGET GLOBAL lua5.1 lua-5.1 lua51)
loom_command_plugin(ORDER 90 NEEDS scripting LIBS PkgConfig::LUA PkgConfig::CRYPTO)
