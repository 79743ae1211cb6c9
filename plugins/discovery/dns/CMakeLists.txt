loomcache_add_plugin(discovery_dns
    dns.c answer.c ../common/peers.c ../../common/resolver.c LIBS cares)
