loomcache_add_plugin(exporter_prometheus prometheus.c ../common/series.c LIBS m)
