loom_internal_plugin(ORDER 220 ABOUT "INFO, SLOWLOG, LATENCY, MEMORY, metrics and the health port."
    NEEDS keyspace
    SETTINGS health exporter exporter.plugins=
             server.slowlog_threshold server.slowlog_len server.latency_threshold)
