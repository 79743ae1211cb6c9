/* These are the functions load(), store() and close() of the source. `self` is a struct
 * http_source, and `worker` is a struct http_source_worker.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_HTTP_REQUESTS_H
#define PLUGINS_SOURCE_HTTP_REQUESTS_H

#include <loomcache/source.h>

#include "../../common/http_client.h"
#include "../../common/pairs.h"

#define HTTP_SOURCE_CONCURRENCY_MAX 128

struct http_source {
    /* These fields are set from the options. */
    const char *url, *headers, *content_type, *ca_file;
    uint32_t concurrency;

    struct pairs header_pairs;
    uint64_t value_max_bytes;
};

struct http_source_request {
    CURL *easy; /* This is NULL if the slot is free. */
    struct http_call *call;
    struct curl_slist *headers;
    uint32_t row_index;
    uint32_t n_sends; /* How often libcurl has begun to send the request. */
    enum { HTTP_SOURCE_GET, HTTP_SOURCE_PUT, HTTP_SOURCE_DELETE } method;
    bool is_too_large, is_paused, lacks_memory;
    char *value;
    size_t body_bytes, value_capacity, value_max_bytes;
    char error[CURL_ERROR_SIZE];
};

struct http_source_worker {
    CURLM *multi; /* This keeps the connections between batches. */
    struct http_source_request requests[HTTP_SOURCE_CONCURRENCY_MAX];
};

void http_source_load(void *self, void *worker, struct loom_source_batch *batch);
void http_source_store(void *self, void *worker, struct loom_source_batch *batch);
void http_source_close(void *self, void *worker);

#endif
