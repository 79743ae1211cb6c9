# This plugin follows wal, which locks the data directory.
loom_internal_plugin(ORDER 145 ABOUT "RDB files for the launcher: dump.rdb and SYNC."
    NEEDS keyspace admin disk SETTINGS launcher.dbfilename)
