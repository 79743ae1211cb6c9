pkg_check_modules(CURL IMPORTED_TARGET libcurl>=7.87)
if(NOT CURL_FOUND)
    message(WARNING "source_http is skipped: it needs libcurl (scripts/setup)")
    return()
endif()
loomcache_add_plugin(source_http
    http.c requests.c url_template.c ../../common/http_client.c ../../common/pairs.c
    LIBS PkgConfig::CURL Threads::Threads)
