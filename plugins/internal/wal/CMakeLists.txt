loom_internal_plugin(ORDER 140 ABOUT "Persistence: the write-ahead log, snapshots and backups."
    HOT NEEDS disk acl
    SETTINGS server.persistence_enabled=false persistence snapshot cluster.groups)
