# "nodes" and "seeds" stand for the variables LOOMCACHE_NODES and LOOMCACHE_SEEDS.
loom_internal_plugin(ORDER 150 ABOUT "The Raft cluster: peer connections, discovery, CLUSTER."
    NEEDS plugin_safety wal disk acl
    SETTINGS cluster node.zone node.machine node.role discovery discovery.plugin=static nodes seeds
    LIBS PkgConfig::CRYPTO)
