loomcache_add_plugin(eviction_arc arc.c ../common/ghost.c)
