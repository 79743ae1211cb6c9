/* This fuzz target tests the HTTP parser. It must not crash, its result must be within the limits, and every
 * sufficiently long prefix must give the same result. Byte 0 seeds the prefix lengths. The target also passes each
 * request to the parsers of the console, and the whole input to its reader of replies. */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/random.h"
#include "core/protocol/inline.h"
#include "core/protocol/reply_reader.h"
#include "plugins/internal/common/http.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/console/emit.h"
#include "plugins/internal/console/form.h"
#include "plugins/internal/console/origin.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void must(bool holds)
{
    if (!holds) abort();
}

static bool inside(struct loom_slice part, const char *at, size_t bytes)
{
    return part.len == 0 || (part.data >= at && part.data + part.len <= at + bytes);
}

static void look_at(const struct http_request *request, const char *at, size_t bytes)
{
    must(request->path.len > 0 && request->path.len < HTTP_LINE_BYTES);
    must(inside(request->path, at, bytes) || slice_is(request->path, "/"));
    must(memchr(request->path.data, '?', request->path.len) == NULL);
    must(memchr(request->path.data, ' ', request->path.len) == NULL);
}

/* check_round_trip() checks that bytes are the same after the console has sent them and received them again. */
static void check_round_trip(struct loom_slice bytes)
{
    static struct form form;
    struct text json = {0}, query = {0};

    json_write(json_of_bytes(bytes), &json);
    text_add(&query, "key=");
    for (size_t i = 1; i + 1 < json.used; i++) {
        must(json.at[i] >= ' ' && json.at[i] <= '~' && json.at[i] != '"');
        i += json.at[i] == '\\';
        text_add(&query, "%%%02X", json.at[i]);
    }
    must(form_parse(text_bytes(&query), &form) == (query.used <= sizeof form.decoded));
    form_unescape(&form, "key");
    if (form.n > 0) must(slice_equal(form_get(&form, "key", NULL), bytes));
    text_free(&json);
    text_free(&query);
}

static void check_as_console(const struct http_request *request, const char *at, size_t bytes)
{
    static struct form form;
    struct loom_slice value;

    must(inside(request->query, at, bytes) && inside(request->headers, at, bytes) && inside(request->body, at, bytes));
    must(request->post || request->body.len == 0);
    if (http_header(request, "authorization", &value) > 0) must(inside(value, at, bytes));
    if (origin_check_host(request, "cache.example, other") != ORIGIN_HOST_UNKNOWN)
        must(http_header(request, "host", &value) == 1);
    if (origin_is_same_site(request) && request->post) must(http_header(request, ORIGIN_HEADER, &value) > 0);
    must(!origin_is_loopback(request, &(struct sockaddr_storage){.ss_family = AF_INET}));
    if (!form_parse(request->post ? request->body : request->query, &form)) return;
    form_unescape(&form, "key");
    for (uint32_t i = 0; i < form.n; i++) must(inside(form.fields[i].value, form.decoded, sizeof form.decoded));
    check_round_trip(form_get(&form, "key", ""));
}

static void check_as_reply(struct loom_slice input)
{
    struct loom_slice skipped = input;
    struct text json = {0};

    if (reply_skip(&skipped, 1) != 0) return;
    json_write(emit_reply(&input), &json);
    must(input.data == skipped.data && json.used > 0);
    text_free(&json);
}

static void check_parser(int (*parse)(struct loom_slice bytes, struct http_request *ret), const uint8_t *data,
                         size_t size)
{
    struct random random;
    struct http_request whole = {0}, part = {0};
    const char *at = (const char *)data + 1;
    char head[HTTP_HEAD_BYTES];
    size_t n = 0;
    int status, early = HTTP_MORE;

    size--;
    random_seed(&random, data[0]);
    status = parse(slice_of(at, size), &whole);
    if (status == HTTP_OK) look_at(&whole, at, size);
    if (status == HTTP_OK) check_as_console(&whole, at, size);
    if (status != HTTP_MORE) must(http_head(head, status, "text/plain", size) < sizeof head);
    else must(size <= HTTP_REQUEST_BYTES);
    inline_is_http(slice_of(at, size));

    /* As bytes arrive, in blocks of exactly their size. */
    while (early == HTTP_MORE && n < size) {
        char *block;
        n += 1 + random_below(&random, 1 + size / 4);
        if (n > size) n = size;
        block = malloc(n);
        must(block != NULL);
        memcpy(block, at, n);
        early = parse(slice_of(block, n), &part);
        if (early == HTTP_OK) look_at(&part, block, n);
        free(block);
    }
    must(early == status);
    if (status == HTTP_OK) must(part.path.len == whole.path.len && part.head == whole.head);
    if (status == HTTP_OK) must(part.body.len == whole.body.len && part.headers.len == whole.headers.len);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    check_parser(http_parse, data, size);
    check_parser(http_parse_with_post, data, size);
    check_as_reply(slice_of(data + 1, size - 1));
    return 0;
}
