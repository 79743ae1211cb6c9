loom_internal_plugin(ORDER 222 ABOUT "Health checks and events: LOOM.DOCTOR and LOOM.HISTORY.")
