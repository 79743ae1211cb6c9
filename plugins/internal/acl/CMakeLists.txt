loom_internal_plugin(ORDER 118 ABOUT "Users, passwords and permissions (ACL)."
    REQUIRED NEEDS disk LIBS PkgConfig::CRYPTO)
