loomcache_add_plugin(eviction_clock clock.c)
