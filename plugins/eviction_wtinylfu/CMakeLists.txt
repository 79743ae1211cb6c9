loomcache_add_plugin(eviction_wtinylfu wtinylfu.c sketch.c)
