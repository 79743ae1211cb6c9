loom_internal_plugin(ORDER 210 ABOUT "MIGRATE, which moves keys to another server.")
