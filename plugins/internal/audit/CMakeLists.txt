# This plugin starts early and stops late, so that it records the events of the other plugins.
loom_internal_plugin(ORDER 110 ABOUT "The audit log of logins and administrative commands."
    SETTINGS audit LIBS PkgConfig::CRYPTO)
