loom_internal_plugin(ORDER 190 ABOUT "EVAL, SCRIPT, FCALL and FUNCTION, for any script language."
    NEEDS acl SETTINGS server.script_busy_after LIBS PkgConfig::CRYPTO)
