/* This file parses HTTP requests and writes response headers (see http.h). */
#include "plugins/internal/common/http.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/error.h"

static struct slice http_skip(struct slice s, size_t n) { return slice_of(s.at + n, s.bytes - n); }

/* http_span_until() returns the number of bytes before the first occurrence of any character in
 * stops. */
static size_t http_span_until(struct slice s, const char *stops)
{
    size_t n = 0;

    while (n < s.bytes && strchr(stops, s.at[n]) == NULL) n++;
    return n;
}

/* http_take_token() removes a method or header name (RFC 9110, 5.6.2) and the delimiter `mark` from
 * the start of *line. It returns the token, or an empty slice if there is no valid token. */
static struct slice http_take_token(struct slice *line, char mark)
{
    struct slice token = slice_of(line->at, http_span_until(*line, " \"(),/:;<=>?@[\\]{}"));

    if (token.bytes == line->bytes || line->at[token.bytes] != mark) return slice_of("", 0);
    for (size_t i = 0; i < token.bytes; i++)
        if (!isgraph((unsigned char)token.at[i])) return slice_of("", 0);
    *line = http_skip(*line, token.bytes + 1);
    return token;
}

/* http_parse_target() extracts the path and the query from a request target, which is
 * "/path?query", "http://host/path?query" or "*". */
static int http_parse_target(struct slice target, struct http_request *ret)
{
    size_t n = http_span_until(target, ":") + strlen("://");
    struct slice scheme = slice_of(target.at, n <= target.bytes ? n : 0);

    for (size_t i = 0; i < target.bytes; i++)
        if (iscntrl((unsigned char)target.at[i])) return 400;
    if (slice_is(scheme, "http://") || slice_is(scheme, "https://"))
        target = http_skip(target, n + http_span_until(http_skip(target, n), "/?"));
    else if (target.bytes == 0 || (*target.at != '/' && !slice_is(target, "*"))) return 400;
    n = http_span_until(target, "?");
    /* The target "http://host" has the path "/". */
    ret->path = n > 0 ? slice_of(target.at, n) : slice_of_text("/");
    ret->query = http_skip(target, n + (n < target.bytes));
    return HTTP_OK;
}

static int http_parse_request_line(struct slice line, bool takes_post, struct http_request *ret)
{
    struct slice method = http_take_token(&line, ' ');
    struct slice target = slice_of(line.at, http_span_until(line, " "));
    const unsigned char *version = (const unsigned char *)line.at + target.bytes;

    if (method.bytes == 0 || line.bytes - target.bytes != strlen(" HTTP/1.1")) return 400;
    if (memcmp(version, " HTTP/", 6) != 0) return 400;
    if (!isdigit(version[6]) || version[7] != '.' || !isdigit(version[8])) return 400;
    if (version[6] != '1') return 505;
    /* Methods are case-sensitive (RFC 9110, 9.1). */
    ret->head = slice_equal(method, slice_of_text("HEAD"));
    ret->post = takes_post && slice_equal(method, slice_of_text("POST"));
    if (!ret->head && !ret->post && !slice_equal(method, slice_of_text("GET"))) return 405;
    return http_parse_target(target, ret);
}

static struct slice http_trim(struct slice s)
{
    while (s.bytes > 0 && isspace((unsigned char)*s.at)) s = http_skip(s, 1);
    while (s.bytes > 0 && isspace((unsigned char)s.at[s.bytes - 1])) s.bytes--;
    return s;
}

static int http_check_header(struct slice line, struct http_request *request)
{
    struct slice value = line, name = http_take_token(&value, ':');
    uint64_t body_bytes = 0;

    /* Whitespace before the colon and folded lines are rejected, because both have been used for
     * request smuggling. */
    if (name.bytes == 0) return 400;
    for (size_t i = 0; i < value.bytes; i++)
        if (iscntrl((unsigned char)value.at[i]) && value.at[i] != '\t') return 400;
    if (slice_is(name, "transfer-encoding")) return 413;
    if (!slice_is(name, "content-length")) return HTTP_OK;
    if (!bytes_to_u64(http_trim(value), &body_bytes) || request->body.bytes > 0) return 400;
    request->body.bytes = body_bytes;
    return body_bytes > (request->post ? HTTP_REQUEST_BYTES : 0) ? 413 : HTTP_OK;
}

static int http_parse_request(struct slice bytes, bool takes_post, struct http_request *ret)
{
    struct http_request request = {0};

    for (size_t at = 0, n; at < bytes.bytes; at += n) {
        struct slice line = http_skip(bytes, at);
        const char *newline = memchr(line.at, '\n', line.bytes);
        bool first = request.path.bytes == 0;

        /* The limit that is exceeded first determines the status, regardless of how much input has
         * arrived. */
        n = newline ? (size_t)(newline + 1 - line.at) : line.bytes;
        if (first && n > HTTP_LINE_BYTES && at + HTTP_LINE_BYTES <= HTTP_REQUEST_BYTES) return 414;
        if (at + n > HTTP_REQUEST_BYTES) return 431;
        if (newline == NULL) break;
        /* RFC 9112, 2.2 allows LF without CR, and blank lines before the request. */
        line.bytes = n - 1 - (n > 1 && newline[-1] == '\r');
        if (line.bytes > 0) {
            int status = first ? http_parse_request_line(line, takes_post, &request)
                               : http_check_header(line, &request);
            if (status != HTTP_OK) return status;
            if (first) request.headers.at = newline + 1;
            else request.headers.bytes += n;
        } else if (!first) {
            if (at + n + request.body.bytes > HTTP_REQUEST_BYTES) return 413;
            if (at + n + request.body.bytes > bytes.bytes) break;
            request.body.at = newline + 1;
            *ret = request;
            return HTTP_OK;
        }
    }
    return HTTP_MORE;
}

int http_parse(struct slice bytes, struct http_request *ret)
{
    return http_parse_request(bytes, false, ret);
}

int http_parse_with_post(struct slice bytes, struct http_request *ret)
{
    return http_parse_request(bytes, true, ret);
}

unsigned http_header(const struct http_request *request, const char *name, struct slice *ret)
{
    unsigned n = 0;

    for (struct slice rest = request->headers; rest.bytes > 0;) {
        struct slice line = slice_of(rest.at, http_span_until(rest, "\n"));

        rest = http_skip(rest, line.bytes + 1);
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

    LOOM_ASSERT(strlen(content_type) <= 128);
    n = snprintf(at, HTTP_HEAD_BYTES,
                 "HTTP/1.1 %d %s\r\nContent-Type: %s\r\nContent-Length: %" PRIu64 "\r\n%s"
                 "Cache-Control: no-store\r\nConnection: close\r\n\r\n",
                 status, http_reason(status), content_type, body_bytes,
                 status == 405 ? "Allow: GET, HEAD\r\n" : "");
    LOOM_ASSERT(n > 0 && n < HTTP_HEAD_BYTES);
    return (size_t)n;
}
