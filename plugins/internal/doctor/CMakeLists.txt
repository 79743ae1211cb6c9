loom_internal_plugin(ORDER 222 ABOUT "Runs the health checks of all plugins: LOOM.DOCTOR.")
