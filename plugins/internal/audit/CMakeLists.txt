# This plugin starts early and stops late, so that it records the events of the other plugins. It
# follows admin, so that it does not record a command as accepted that admin then refuses.
loom_internal_plugin(ORDER 125 ABOUT "The audit log of logins and administrative commands."
    NEEDS disk SETTINGS audit LIBS PkgConfig::CRYPTO)
