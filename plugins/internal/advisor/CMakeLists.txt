loom_internal_plugin(ORDER 225 ABOUT "Estimates the miss ratios of other policies and limits."
    SETTINGS advisor LIBS PkgConfig::JANSSON m)
