# This plugin precedes those that load data, so that it counts a start before a policy sees a key.
loom_internal_plugin(ORDER 102 ABOUT "Pre-flight checks of plugins, and crash reports."
    REQUIRED NEEDS disk)
