# This plugin precedes every plugin that writes files.
loom_internal_plugin(ORDER 100 ABOUT "Writes small files without waiting long for a stalled disk."
    REQUIRED)
