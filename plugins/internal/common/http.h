/* This header declares a minimal HTTP/1.1 request parser and response writer.
 *
 * They serve /health and related paths on port 8080, /metrics on port 9090, and GET /health on the
 * client port. No library is used, because the client port must distinguish HTTP from RESP and
 * needs a parser anyway. This leaves one parser to bound and to fuzz, needs no second event loop or
 * extra thread, and is smaller than the glue code for a library.
 *
 * The functions use no sockets, state or allocation. The caller buffers up to HTTP_REQUEST_BYTES of
 * input and parses it again when more arrives. The result does not depend on how the input was
 * split. The parser follows RFC 9110 and RFC 9112 (2022), but accepts a missing Host header so that
 * it can be used with netcat. */
#ifndef PLUGINS_INTERNAL_COMMON_HTTP_H
#define PLUGINS_INTERNAL_COMMON_HTTP_H

#include "core/base/bytes.h"

#define HTTP_REQUEST_BYTES 8192 /* Maximum size of the request line and the headers. */
#define HTTP_LINE_BYTES 4096    /* Maximum size of the request line. */
#define HTTP_HEAD_BYTES 512     /* Buffer size that http_head() needs. */

struct http_request {
    /* The path, such as "/metrics", without host and query. Percent escapes are not decoded. */
    struct loom_slice path;
    /* The text after the "?", the header lines, and the body. Each may be empty. */
    struct loom_slice query, headers, body;
    bool head; /* True for HEAD, where the response has a length but no body. */
    bool post;
};

/* The request is incomplete. Keep reading, and respond with 408 after a timeout. */
#define HTTP_MORE 0
#define HTTP_OK 200

/* http_parse() parses a request. On HTTP_OK it fills *ret, which points into `bytes`.
 * Returns: HTTP_MORE, HTTP_OK, or the error status to send before closing the connection. That is
 * 400 for a malformed request, 405 for a method other than GET and HEAD, 413 for a request with a
 * body, 414 or 431 for an oversized request, and 505 for a version other than HTTP/1. */
int http_parse(struct loom_slice bytes, struct http_request *ret);
/* http_parse_with_post() also accepts POST. Its body needs a Content-Length, and counts toward
 * HTTP_REQUEST_BYTES. */
int http_parse_with_post(struct loom_slice bytes, struct http_request *ret);
/* http_header() returns the number of headers with this name, and stores the last value in *ret. */
unsigned http_header(const struct http_request *request, const char *name, struct loom_slice *ret);

/* http_head() writes the status line, the headers and the blank line of a response, and returns
 * their length. The caller sends the body afterwards. `at` must have space for HTTP_HEAD_BYTES, and
 * content_type must be at most 128 bytes long. A 405 response has an Allow header. Every response
 * has "Connection: close". */
size_t http_head(char *at, int status, const char *content_type, uint64_t body_bytes);

/* http_reason() returns the reason phrase of a status, such as "Not Found" for 404. It returns
 * "Unknown" for a status that this server does not use. */
const char *http_reason(int status);

#endif
