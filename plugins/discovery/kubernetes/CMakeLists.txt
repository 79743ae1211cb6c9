pkg_check_modules(CURL IMPORTED_TARGET libcurl>=7.87)
if(NOT CURL_FOUND)
    message(WARNING "discovery_kubernetes is skipped: it needs libcurl (scripts/setup)")
    return()
endif()
loomcache_add_plugin(discovery_kubernetes
    kubernetes.c api.c endpoints.c slice_watch.c statefulset.c ../../common/http_client.c
    LIBS PkgConfig::CURL PkgConfig::JANSSON Threads::Threads)
