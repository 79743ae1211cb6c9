loomcache_add_plugin(eviction_twoq twoq.c ../common/ghost.c)
