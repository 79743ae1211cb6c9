loomcache_add_plugin(eviction_s3fifo s3fifo.c ../common/ghost.c)
