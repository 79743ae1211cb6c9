loom_internal_plugin(ORDER 205 ABOUT "Opens ports for other protocols than RESP." HOT
    SETTINGS protocol)
