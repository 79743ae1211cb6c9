loomcache_add_plugin(discovery_env env.c ../common/peers.c)
