loomcache_add_plugin(eviction_slru slru.c)
