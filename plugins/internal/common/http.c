/* This file parses HTTP requests and writes response headers (see http.h). */
#include "plugins/internal/common/http.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/error.h"

static struct loom_slice http_skip(struct loom_slice s, size_t n)
{
    return slice_of(s.data + n, s.len - n);
}

/* http_span_until() returns the number of bytes before the first occurrence of any character in
 * stops. */
static size_t http_span_until(struct loom_slice s, const char *stops)
{
    size_t n = 0;

    while (n < s.len && strchr(stops, s.data[n]) == NULL) n++;
    return n;
}

/* http_take_token() removes a method or header name (RFC 9110, 5.6.2) and the delimiter `mark` from
 * the start of *line. It returns the token, or an empty slice if there is no valid token. */
static struct loom_slice http_take_token(struct loom_slice *line, char mark)
{
    struct loom_slice token = slice_of(line->data, http_span_until(*line, " \"(),/:;<=>?@[\\]{}"));

    if (token.len == line->len || line->data[token.len] != mark) return slice_of("", 0);
    for (size_t i = 0; i < token.len; i++)
        if (!isgraph((unsigned char)token.data[i])) return slice_of("", 0);
    *line = http_skip(*line, token.len + 1);
    return token;
}

/* http_parse_target() extracts the path and the query from a request target, which is
 * "/path?query", "http://host/path?query" or "*". */
static int http_parse_target(struct loom_slice target, struct http_request *ret)
{
    size_t n = http_span_until(target, ":") + strlen("://");
    struct loom_slice scheme = slice_of(target.data, n <= target.len ? n : 0);

    for (size_t i = 0; i < target.len; i++)
        if (iscntrl((unsigned char)target.data[i])) return 400;
    if (slice_is(scheme, "http://") || slice_is(scheme, "https://"))
        target = http_skip(target, n + http_span_until(http_skip(target, n), "/?"));
    else if (target.len == 0 || (*target.data != '/' && !slice_is(target, "*"))) return 400;
    n = http_span_until(target, "?");
    /* The target "http://host" has the path "/". */
    ret->path = n > 0 ? slice_of(target.data, n) : slice_of_text("/");
    ret->query = http_skip(target, n + (n < target.len));
    return HTTP_OK;
}

static int http_parse_request_line(struct loom_slice line, bool takes_post,
                                   struct http_request *ret)
{
    struct loom_slice method = http_take_token(&line, ' ');
    struct loom_slice target = slice_of(line.data, http_span_until(line, " "));
    const unsigned char *version = (const unsigned char *)line.data + target.len;

    if (method.len == 0 || line.len - target.len != strlen(" HTTP/1.1")) return 400;
    if (memcmp(version, " HTTP/", 6) != 0) return 400;
    if (!isdigit(version[6]) || version[7] != '.' || !isdigit(version[8])) return 400;
    if (version[6] != '1') return 505;
    /* Methods are case-sensitive (RFC 9110, 9.1). */
    ret->head = slice_equal(method, slice_of_text("HEAD"));
    ret->post = takes_post && slice_equal(method, slice_of_text("POST"));
    if (!ret->head && !ret->post && !slice_equal(method, slice_of_text("GET"))) return 405;
    return http_parse_target(target, ret);
}

static struct loom_slice http_trim(struct loom_slice s)
{
    while (s.len > 0 && isspace((unsigned char)*s.data)) s = http_skip(s, 1);
    while (s.len > 0 && isspace((unsigned char)s.data[s.len - 1])) s.len--;
    return s;
}

static int http_check_header(struct loom_slice line, struct http_request *request)
{
    struct loom_slice value = line, name = http_take_token(&value, ':');
    uint64_t body_bytes = 0;

    /* Whitespace before the colon and folded lines are rejected, because both have been used for
     * request smuggling. */
    if (name.len == 0) return 400;
    for (size_t i = 0; i < value.len; i++)
        if (iscntrl((unsigned char)value.data[i]) && value.data[i] != '\t') return 400;
    if (slice_is(name, "transfer-encoding")) return 413;
    if (!slice_is(name, "content-length")) return HTTP_OK;
    if (!bytes_to_u64(http_trim(value), &body_bytes) || request->body.len > 0) return 400;
    request->body.len = body_bytes;
    return body_bytes > (request->post ? HTTP_REQUEST_BYTES : 0) ? 413 : HTTP_OK;
}

static int http_parse_request(struct loom_slice bytes, bool takes_post, struct http_request *ret)
{
    struct http_request request = {0};

    for (size_t at = 0, n; at < bytes.len; at += n) {
        struct loom_slice line = http_skip(bytes, at);
        const char *newline = memchr(line.data, '\n', line.len);
        bool first = request.path.len == 0;

        /* The limit that is exceeded first determines the status, regardless of how much input has
         * arrived. */
        n = newline ? (size_t)(newline + 1 - line.data) : line.len;
        if (first && n > HTTP_LINE_BYTES && at + HTTP_LINE_BYTES <= HTTP_REQUEST_BYTES) return 414;
        if (at + n > HTTP_REQUEST_BYTES) return 431;
        if (newline == NULL) break;
        /* RFC 9112, 2.2 allows LF without CR, and blank lines before the request. */
        line.len = n - 1 - (n > 1 && newline[-1] == '\r');
        if (line.len > 0) {
            int status = first ? http_parse_request_line(line, takes_post, &request)
                               : http_check_header(line, &request);
            if (status != HTTP_OK) return status;
            if (first) request.headers.data = newline + 1;
            else request.headers.len += n;
        } else if (!first) {
            if (at + n + request.body.len > HTTP_REQUEST_BYTES) return 413;
            if (at + n + request.body.len > bytes.len) break;
            request.body.data = newline + 1;
            *ret = request;
            return HTTP_OK;
        }
    }
    return HTTP_MORE;
}

int http_parse(struct loom_slice bytes, struct http_request *ret)
{
    return http_parse_request(bytes, false, ret);
}

int http_parse_with_post(struct loom_slice bytes, struct http_request *ret)
{
    return http_parse_request(bytes, true, ret);
}

unsigned http_header(const struct http_request *request, const char *name, struct loom_slice *ret)
{
    unsigned n = 0;

    for (struct loom_slice rest = request->headers; rest.len > 0;) {
        struct loom_slice line = slice_of(rest.data, http_span_until(rest, "\n"));

        rest = http_skip(rest, line.len + 1);
        if (!slice_is(http_take_token(&line, ':'), name)) continue;
        *ret = http_trim(line);
        n++;
    }
    return n;
}

const char *http_reason(int status)
{
    switch (status) {
    case 200: return "OK";
    case 307: return "Temporary Redirect";
    case 308: return "Permanent Redirect";
    case 400: return "Bad Request";
    case 401: return "Unauthorized";
    case 403: return "Forbidden";
    case 404: return "Not Found";
    case 405: return "Method Not Allowed";
    case 408: return "Request Timeout";
    case 413: return "Content Too Large";
    case 414: return "URI Too Long";
    case 429: return "Too Many Requests";
    case 431: return "Request Header Fields Too Large";
    case 500: return "Internal Server Error";
    case 502: return "Bad Gateway";
    case 503: return "Service Unavailable";
    case 505: return "HTTP Version Not Supported";
    default: return "Unknown";
    }
}

size_t http_head(char *at, int status, const char *content_type, uint64_t body_bytes)
{
    int n;

    ASSERT(strlen(content_type) <= 128);
    n = snprintf(at, HTTP_HEAD_BYTES,
                 "HTTP/1.1 %d %s\r\nContent-Type: %s\r\nContent-Length: %" PRIu64 "\r\n%s"
                 "Cache-Control: no-store\r\nConnection: close\r\n\r\n",
                 status, http_reason(status), content_type, body_bytes,
                 status == 405 ? "Allow: GET, HEAD\r\n" : "");
    ASSERT(n > 0 && n < HTTP_HEAD_BYTES);
    return (size_t)n;
}
