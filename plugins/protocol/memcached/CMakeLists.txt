loomcache_add_plugin(protocol_memcached plugin.c binary.c follow_ups.c keys.c meta.c
    reply.c request.c stats.c text.c)
