loom_internal_plugin(ORDER 115 ABOUT "Commands on keys of any type: DEL, EXPIRE, SCAN, DUMP."
    REQUIRED)
