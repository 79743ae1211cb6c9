# Each internal plugin and each tool links its own copy of the helpers that it uses.
file(GLOB sources CONFIGURE_DEPENDS *.c)
loom_plugin_library(loom_internal_common ${sources} ../../common/glob.c)
target_link_libraries(loom_internal_common PUBLIC loom_common loom_libraries PkgConfig::JANSSON)
set_target_properties(loom_internal_common PROPERTIES UNITY_BUILD OFF C_VISIBILITY_PRESET hidden)
