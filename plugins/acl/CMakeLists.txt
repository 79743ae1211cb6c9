loom_internal_plugin(ORDER 130 ABOUT "Users, passwords and permissions (ACL)."
    REQUIRED LOGGED LIBS PkgConfig::CRYPTO)
