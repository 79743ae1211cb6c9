pkg_check_modules(CURL IMPORTED_TARGET libcurl>=7.87)
pkg_check_modules(JANSSON IMPORTED_TARGET jansson>=2.10)
if(NOT CURL_FOUND OR NOT JANSSON_FOUND)
    message(WARNING "exporter_otlp is skipped: it needs libcurl and Jansson (scripts/setup)")
    return()
endif()
loomcache_add_plugin(exporter_otlp
    otlp.c encode.c ../../common/pairs.c ../../common/http_client.c
    LIBS PkgConfig::CURL PkgConfig::JANSSON Threads::Threads m)
