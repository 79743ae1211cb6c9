loom_command_plugin(ORDER 85 TYPE bloom)

# The sources are also the example of an object type, so they must not use plugins/common.
file(GLOB example CONFIGURE_DEPENDS *.c *.h)
install(FILES ${example} DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache/examples/command_bloom)
