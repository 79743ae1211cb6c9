loomcache_add_plugin(eviction_lirs lirs.c)
