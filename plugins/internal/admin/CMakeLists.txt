loom_internal_plugin(ORDER 120 ABOUT "Connection and server commands: PING, CLIENT, CONFIG, PLUGIN."
    REQUIRED NEEDS plugin_safety disk keyspace acl LIBS PkgConfig::JANSSON)
