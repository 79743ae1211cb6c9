pkg_check_modules(CURL IMPORTED_TARGET libcurl>=7.87)
if(NOT CURL_FOUND)
    message(WARNING "exporter_otlp is skipped: it needs libcurl (scripts/setup)")
    return()
endif()
loomcache_add_plugin(exporter_otlp
    otlp.c encode.c ../common/gauges.c ../common/series.c
    ../../common/pairs.c ../../common/http_client.c
    LIBS PkgConfig::CURL PkgConfig::JANSSON Threads::Threads m)
