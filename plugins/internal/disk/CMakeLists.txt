loom_internal_plugin(ORDER 110 ABOUT "Writes small files without waiting long for a stalled disk."
    REQUIRED)
