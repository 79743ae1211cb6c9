# This plugin starts early, so that its certificates outlive all their users.
loom_internal_plugin(ORDER 101 ABOUT "TLS for clients, cluster peers and HTTP."
    SETTINGS tls LIBS PkgConfig::SSL PkgConfig::CRYPTO)
