# This plugin precedes the plugins that load data, so that each key is loaded into its pool.
loom_internal_plugin(ORDER 105 ABOUT "A memory limit and an eviction policy for each database."
    SETTINGS database)
