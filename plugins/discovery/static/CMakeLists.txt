loomcache_add_plugin(discovery_static static.c ../common/peers.c)
