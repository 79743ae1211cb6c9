loomcache_add_plugin(exporter_statsd
    statsd.c lines.c ../common/gauges.c ../common/series.c ../../common/resolver.c
    LIBS cares m)
