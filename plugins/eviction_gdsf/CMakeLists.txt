loomcache_add_plugin(eviction_gdsf gdsf.c ../common/heap.c)
