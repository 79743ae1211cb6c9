# This plugin precedes pools, so that the policy of a database is substituted before it starts.
loom_internal_plugin(ORDER 101 ABOUT "Pre-flight checks of plugins, and crash reports." REQUIRED)
