pkg_search_module(LUA REQUIRED IMPORTED_TARGET GLOBAL lua5.1>=5.1.5 lua-5.1>=5.1.5)
include(${PROJECT_SOURCE_DIR}/cmake/LoomLua.cmake)
loom_command_plugin(ORDER 90 NEEDS scripting LIBS loom_system_lua PkgConfig::CRYPTO m)
