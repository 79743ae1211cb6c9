loomcache_add_plugin(protocol_memcached plugin.c binary.c meta.c reply.c request.c stats.c text.c)
