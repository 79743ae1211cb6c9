# This library contains the shared helpers. Each bundled plugin links its own copy of the helpers
# that it uses. Other plugins list the files that they need among their own sources.
file(GLOB sources CONFIGURE_DEPENDS ../command/common/*.c rdb*.c)
loom_plugin_library(loom_common ${sources})
target_link_libraries(loom_common PUBLIC loom_libraries)
# LTO would compile the collections again for each data type.
set_target_properties(loom_common PROPERTIES INTERPROCEDURAL_OPTIMIZATION OFF)
# Only this file needs loom_common_base, which internal plugins do not link.
set_source_files_properties(../command/common/scan.c PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# Plugins on the public ABI cannot call the core, so they get a copy of bytes.c. Internal plugins
# get glob.c from loom_internal_common.
loom_plugin_library(loom_common_base ${PROJECT_SOURCE_DIR}/core/base/bytes.c glob.c)
set_target_properties(loom_common loom_common_base PROPERTIES C_VISIBILITY_PRESET hidden)
