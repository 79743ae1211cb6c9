loomcache_add_plugin(eviction_ttl ttl.c ../common/heap.c)
