loom_internal_plugin(ORDER 215 ABOUT "Hot keys, big keys and key prefixes: HOTKEYS and LOOM.TOP."
    NEEDS acl SETTINGS hotkeys LIBS PkgConfig::JANSSON m)
