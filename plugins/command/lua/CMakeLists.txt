pkg_search_module(LUAJIT REQUIRED IMPORTED_TARGET GLOBAL luajit>=2.1)
loom_command_plugin(ORDER 90 NEEDS scripting LIBS PkgConfig::LUAJIT PkgConfig::CRYPTO)
