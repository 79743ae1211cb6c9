/* This file implements the key browser: a page of keys, and a page of one key's value. */
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/console/console.h"

#define COUNT_PRESET 50
#define COUNT_MAX 200
/* A request calls SCAN repeatedly while its page is not full, with a growing COUNT while nothing
 * is found. */
#define SCAN_ROUNDS_MAX 16
#define SCAN_COUNT_MAX 400
#define STRING_PAGE_BYTES 16384
/* JSON.GET cannot return a part of the text, so each page of a document reads all of it. */
#define DOCUMENT_BYTES_MAX (2 << 20)
#define STREAM_FIELDS_MAX 64 /* The maximum number of fields shown for one entry of a stream. */
/* HSCAN and SSCAN may exceed their COUNT. This limit bounds the memory for the response. */
#define PAGE_ITEMS_MAX (COUNT_MAX * STREAM_FIELDS_MAX)
#define NUMBER_BYTES 24

/* ---- both endpoints -------------------------------------------------------------------------- */

static struct loom_slice number_word(char digits[NUMBER_BYTES], uint64_t value)
{
    return slice_of(digits, bytes_from_u64(digits, value));
}

static void keep_cursor(struct console_request *request, struct loom_slice cursor)
{
    snprintf(request->browser.cursor, sizeof request->browser.cursor, "%.*s", (int)cursor.len,
             cursor.data);
}

static bool read_cursor(struct console_request *request)
{
    struct loom_slice cursor = form_get(&request->form, "cursor", "0");

    keep_cursor(request, cursor);
    if (cursor.len > 0 && strspn(request->browser.cursor, "0123456789-") == cursor.len) return true;
    console_fail(request, 400, "bad_request",
                 "invalid parameter cursor: expected 0, or the cursor of the previous page");
    return false;
}

/* begin_browsing() reads the common parameters, and selects the database. */
static bool begin_browsing(struct console_request *request)
{
    uint64_t db = 0, count = COUNT_PRESET;
    char digits[NUMBER_BYTES];

    if (!console_number(request, "db", 0, STORE_DBS - 1, &db) ||
        !console_number(request, "count", 1, COUNT_MAX, &count) || !read_cursor(request))
        return false;
    request->browser.db = (uint8_t)db;
    request->browser.count = request->browser.scan_count = (uint32_t)count;
    if (db != 0) ASK(request, WORD("SELECT"), number_word(digits, db));
    return true;
}

static bool take_selection(struct console_request *request)
{
    return request->browser.db == 0 || console_take_reply(request, &(struct reply_token){0});
}

/* The details are the optional properties of a key. */
enum { DETAIL_TYPE, DETAIL_TTL, DETAIL_BYTES, DETAILS };

/* detail_command() returns the number of words, or 0 if the user may not run the command. */
static uint32_t detail_command(const struct console_request *request, int detail,
                               struct loom_slice key, struct loom_slice argv[3])
{
    static const char *const names[DETAILS] = {"TYPE", "PTTL", "MEMORY"};
    uint32_t argc = 0;

    argv[argc++] = WORD(names[detail]);
    if (detail == DETAIL_BYTES) argv[argc++] = WORD("USAGE");
    argv[argc++] = key;
    return console_may_run(request, argc, argv) ? argc : 0;
}

static void ask_for_details(struct console_request *request, int first, struct loom_slice key)
{
    struct loom_slice argv[3];

    for (int detail = first; detail < DETAILS; detail++) {
        uint32_t argc = detail_command(request, detail, key, argv);

        if (argc > 0) console_ask(request, argc, argv);
    }
}

/* take_optional_reply() fails the request only if the node cannot serve the command now. Null in
 * the response then always means that the command was not allowed or does not apply. */
static struct reply_token take_optional_reply(struct console_request *request)
{
    struct reply_token token = reply_read(&request->replies);
    struct loom_slice text = token.text;
    bool is_refusal = slice_take(&text, "ERR ") || slice_take(&text, "NOPERM ") ||
                      slice_take(&text, "WRONGTYPE ");

    if (token.type == '-' && !is_refusal)
        console_fail(request, 503, "unavailable", "%.*s", (int)text.len, text.data);
    return token;
}

/* emit_details() reads the replies of ask_for_details(). The user must not have been refreshed
 * between the two calls. */
static void emit_details(struct console_request *request, json_t **object, int first,
                         struct loom_slice key)
{
    static const char *const names[DETAILS] = {"type", "ttl_ms", "bytes"};
    struct loom_slice argv[3];

    for (int detail = first; detail < DETAILS; detail++) {
        struct reply_token token = {0};

        if (detail_command(request, detail, key, argv) > 0) token = take_optional_reply(request);
        if (request->status != 0) return;
        if (token.type == '+') json_put(object, names[detail], json_of_text(token.text));
        else if (token.type == ':') json_put(object, names[detail], json_integer(token.n));
        else json_put(object, names[detail], json_null());
    }
}

/* ---- a page of keys -------------------------------------------------------------------------- */

/* The loops over keys yield, because checking a long key against many patterns is slow. */

/* is_exact() returns true if the pattern is the name of the key, with or without backslashes. */
static bool is_exact(const struct console_request *request, struct loom_slice key)
{
    return key.len > 0 && (slice_equal(key, form_get(&request->form, "match", "")) ||
                           (request->browser.is_literal &&
                            slice_equal(key, text_bytes(&request->browser.literal))));
}

static void emit_unread_keys(struct console_request *request)
{
    /* SCAN has checked the type of its keys, but an exact name can have any type. */
    struct loom_slice wanted = form_get(&request->form, "type", "");

    while (request->browser.unread.len > 0) {
        struct loom_slice key = reply_read(&request->browser.unread).text;
        json_t *entry = json_object();

        if (is_exact(request, key))
            entry = JSON_WITH(entry, {"key", json_of_bytes(key)}, {"exact", json_true()});
        else emit_element(&entry, "key", key);
        emit_details(request, &entry, DETAIL_TYPE, key);
        const char *type = json_string_value(json_object_get(entry, "type"));

        if (wanted.len == 0 || type == NULL || slice_is(wanted, type))
            json_push(&request->browser.keys, entry);
        else json_decref(entry);
        if (request->status != 0 || console_yield(request, emit_unread_keys)) return;
    }
    request->body = JSON_OF({"cursor", json_of_string(request->browser.cursor)},
                            {"keys", json_incref(request->browser.keys)});
}

static void emit_keys(struct console_request *request)
{
    bool has_failed = request->browser.found.failed || request->browser.shown.failed;

    request->browser.keys = has_failed ? NULL : json_array();
    request->browser.unread = text_bytes(&request->browser.shown);
    emit_unread_keys(request);
}

/* ask_about_found_keys() filters the keys once more, because the permissions may have changed
 * between two rounds. */
static void ask_about_found_keys(struct console_request *request)
{
    struct loom_slice *unread = &request->browser.unread;

    while (unread->len > 0) {
        const char *start = unread->data;
        struct loom_slice key = reply_read(unread).text;

        if (console_may_read(request, key)) {
            text_add_bytes(&request->browser.shown, start, (size_t)(unread->data - start));
            ask_for_details(request, DETAIL_TYPE, key);
        }
        if (console_yield(request, ask_about_found_keys)) return;
    }
    if (request->n_commands > 0) console_then(request, emit_keys);
    else emit_keys(request);
}

/* may_look_up() returns true if the first page looks for this name directly. */
static bool may_look_up(const struct console_request *request, struct loom_slice name)
{
    return name.len > 0 && console_may_read(request, name) &&
           MAY_RUN(request, WORD("PTTL"), name) && MAY_RUN(request, WORD("TYPE"), name);
}

static console_step on_scanned;

static void ask_for_scan(struct console_request *request)
{
    struct loom_slice match = form_get(&request->form, "match", "");
    struct loom_slice type = form_get(&request->form, "type", "");
    char digits[NUMBER_BYTES];
    const struct loom_slice argv[] = {
        WORD("SCAN"),  WORD(request->browser.cursor),
        WORD("COUNT"), number_word(digits, request->browser.scan_count),
        WORD("MATCH"), match.len > 0 ? match : WORD("*"),
        WORD("TYPE"),  type};

    console_ask(request, type.len > 0 ? 8 : 6, argv);
    console_then(request, on_scanned);
}

/* filter_scanned_keys() reads the keys of SCAN, which are the rest of the replies. */
static void filter_scanned_keys(struct console_request *request)
{
    struct loom_slice *replies = &request->replies;

    while (replies->len > 0) {
        const char *start = replies->data;
        struct loom_slice key = reply_read(replies).text;

        if (console_may_read(request, key) &&
            !(is_exact(request, key) && may_look_up(request, key))) {
            text_add_bytes(&request->browser.found, start, (size_t)(replies->data - start));
            request->browser.n_keys++;
        }
        if (console_yield(request, filter_scanned_keys)) return;
    }
    if (request->browser.n_keys == request->browser.n_before_round &&
        request->browser.scan_count * 2 <= SCAN_COUNT_MAX)
        request->browser.scan_count *= 2;
    request->browser.unread = text_bytes(&request->browser.found);
    bool is_last_round =
        strcmp(request->browser.cursor, "0") == 0 || request->browser.n_rounds == SCAN_ROUNDS_MAX;
    bool is_page_full = request->browser.n_keys >= request->browser.count ||
                        request->browser.found.used >= COUNT_MAX * EMIT_ELEMENT_BYTES;

    if (is_last_round || is_page_full) ask_about_found_keys(request);
    else ask_for_scan(request);
}

static void on_scanned(struct console_request *request)
{
    request->browser.n_rounds++;
    if (!console_take_reply(request, &(struct reply_token){0}) || !console_refresh_user(request))
        return;
    keep_cursor(request, reply_read(&request->replies).text);
    reply_read(&request->replies);
    request->browser.n_before_round = request->browser.n_keys;
    filter_scanned_keys(request);
}

/* exact_names() returns the names that the first page looks for directly: the pattern as it is, and
 * the only name that it matches if it has no wildcard. */
static uint32_t exact_names(const struct console_request *request, struct loom_slice ret[2])
{
    struct loom_slice match = form_get(&request->form, "match", "");
    struct loom_slice literal = text_bytes(&request->browser.literal);
    uint32_t n = 0;

    if (strcmp(request->browser.cursor, "0") != 0) return 0;
    if (may_look_up(request, match)) ret[n++] = match;
    if (request->browser.is_literal && literal.len < match.len && may_look_up(request, literal))
        ret[n++] = literal;
    return n;
}

static void on_looked_up(struct console_request *request)
{
    struct loom_slice names[2];
    uint32_t n = exact_names(request, names);
    bool is_complete =
        request->browser.is_literal && n > 0 && names[n - 1].len == request->browser.literal.used;

    if (!take_selection(request)) return;
    for (uint32_t i = 0; i < n; i++) {
        struct reply_token ttl;

        if (!console_take_reply(request, &ttl)) return;
        if (ttl.n == -2) continue;
        text_add(&request->browser.found, "$%zu\r\n", names[i].len);
        text_add_bytes(&request->browser.found, names[i].data, names[i].len);
        text_add_bytes(&request->browser.found, "\r\n", 2);
    }
    request->browser.unread = text_bytes(&request->browser.found);
    if (!is_complete) ask_for_scan(request);
    else if (console_refresh_user(request)) ask_about_found_keys(request);
}

static void read_literal(struct console_request *request)
{
    struct loom_slice match = form_get(&request->form, "match", "");

    for (size_t i = 0; i < match.len; i++) {
        if (memchr("*?[", match.data[i], 3) != NULL) return;
        i += match.data[i] == '\\' && i + 1 < match.len;
        text_add_bytes(&request->browser.literal, &match.data[i], 1);
    }
    request->browser.is_literal = !request->browser.literal.failed;
}

void console_get_keys(struct console_request *request)
{
    struct loom_slice names[2];

    form_unescape(&request->form, "match");
    if (!begin_browsing(request)) return;
    read_literal(request);
    /* Unlike EXISTS, PTTL does not load a missing key from a source. */
    for (uint32_t i = 0, n = exact_names(request, names); i < n; i++)
        ASK(request, WORD("PTTL"), names[i]);
    if (request->n_commands > 0) console_then(request, on_looked_up);
    else ask_for_scan(request);
}

/* ---- the items of each type ------------------------------------------------------------------ */

/* An item function removes one item from the replies and adds its members to *item. */

static void emit_value_item(struct console_request *request, json_t **item)
{
    emit_element(item, "value", reply_read(&request->replies).text);
}

static void emit_list_item(struct console_request *request, json_t **item)
{
    json_put(item, "index", json_of_u64(request->browser.offset));
    emit_value_item(request, item);
}

static void emit_field_item(struct console_request *request, json_t **item)
{
    emit_element(item, "field", reply_read(&request->replies).text);
    emit_value_item(request, item);
}

static void emit_scored_item(struct console_request *request, json_t **item)
{
    reply_read(&request->replies);
    emit_value_item(request, item);
    json_put(item, "score", json_of_text(reply_read(&request->replies).text));
}

static void emit_stream_item(struct console_request *request, json_t **item)
{
    reply_read(&request->replies);
    struct loom_slice id = reply_read(&request->replies).text;
    uint64_t n = reply_read(&request->replies).n_elements / 2;
    uint64_t n_shown = n < STREAM_FIELDS_MAX ? n : STREAM_FIELDS_MAX;
    json_t *fields = json_array();

    keep_cursor(request, id);
    json_put(item, "id", json_of_text(id));
    if (n > n_shown) json_put(item, "length", json_of_u64(n));
    for (uint64_t i = 0; i < n_shown; i++) {
        json_t *field = json_object();

        emit_field_item(request, &field);
        json_push(&fields, field);
    }
    json_put(item, "fields", fields);
    reply_skip(&request->replies, 2 * (n - n_shown));
}

enum browser_paging { PAGING_DOCUMENT, PAGING_BYTES, PAGING_RANK, PAGING_SCAN, PAGING_ID };

static const struct browser_type {
    const char *name, *length_command, *page_command;
    enum browser_paging paging;
    void (*emit_item)(struct console_request *request, json_t **item);
    uint32_t n_values; /* The number of RESP values per item. */
    const char *option;
} browser_types[] = {
    {"string", "STRLEN", "GETRANGE", PAGING_BYTES, NULL, 1, NULL},
    {"list", "LLEN", "LRANGE", PAGING_RANK, emit_list_item, 1, NULL},
    {"zset", "ZCARD", "ZRANGE", PAGING_RANK, emit_scored_item, 1, "WITHSCORES"},
    {"set", "SCARD", "SSCAN", PAGING_SCAN, emit_value_item, 1, NULL},
    {"hash", "HLEN", "HSCAN", PAGING_SCAN, emit_field_item, 2, NULL},
    {"stream", "XLEN", "XRANGE", PAGING_ID, emit_stream_item, 1, NULL},
    {"ReJSON-RL", NULL, "JSON.GET", PAGING_DOCUMENT, NULL, 1, NULL},
    {0},
};

/* ---- a page of one value --------------------------------------------------------------------- */

/* A page that is addressed by position requests one more item or byte than it shows. That reveals
 * whether another page follows. */
static void ask_for_page(struct console_request *request, struct loom_slice key)
{
    const struct browser_type *type = request->browser.type;
    const char *cursor = request->browser.cursor;
    uint64_t count = type->paging == PAGING_BYTES ? STRING_PAGE_BYTES : request->browser.count;
    char first[sizeof request->browser.cursor + 1] = "-", last[NUMBER_BYTES];

    if (type->paging == PAGING_SCAN) {
        ASK(request, WORD(type->page_command), key, WORD(cursor), WORD("COUNT"),
            number_word(last, count));
    } else if (type->paging == PAGING_ID) {
        if (strcmp(cursor, "0") != 0) snprintf(first, sizeof first, "(%s", cursor);
        ASK(request, WORD(type->page_command), key, WORD(first), WORD("+"), WORD("COUNT"),
            number_word(last, count + 1));
    } else if (console_number(request, "cursor", 0, INT64_MAX / 2, &request->browser.offset)) {
        const struct loom_slice argv[] = {WORD(type->page_command), key, WORD(cursor),
                                          number_word(last, request->browser.offset + count),
                                          WORD(type->option != NULL ? type->option : "")};

        if (type->paging == PAGING_DOCUMENT) console_ask(request, 2, argv);
        else console_ask(request, type->option != NULL ? 5 : 4, argv);
    }
}

/* emit_page_items() returns true if another page follows. */
static bool emit_page_items(struct console_request *request, struct reply_token page,
                            json_t **items)
{
    const struct browser_type *type = request->browser.type;

    if (type->paging == PAGING_DOCUMENT) {
        size_t n =
            request->browser.offset < page.text.len ? request->browser.offset : page.text.len;

        if (n > 0) page.text = slice_of(page.text.data + n, page.text.len - n);
    }
    if (type->paging <= PAGING_BYTES) {
        size_t bytes = page.text.len < STRING_PAGE_BYTES ? page.text.len : STRING_PAGE_BYTES;

        json_push(items, JSON_OF({"value", json_of_bytes(slice_of(page.text.data, bytes))}));
        request->browser.offset += bytes;
        return bytes < page.text.len;
    }
    if (type->paging == PAGING_SCAN) {
        keep_cursor(request, reply_read(&request->replies).text);
        page = reply_read(&request->replies);
    }
    uint64_t n = page.n_elements / type->n_values;
    uint64_t n_shown =
        type->paging == PAGING_SCAN || n < request->browser.count ? n : request->browser.count;

    if (n_shown > PAGE_ITEMS_MAX) {
        console_fail(request, 502, "too_large",
                     "page too large: the limit is %d items. Use a client", PAGE_ITEMS_MAX);
        return false;
    }
    for (uint64_t i = 0; i < n_shown; i++) {
        json_t *item = json_object();

        type->emit_item(request, &item);
        json_push(items, item);
        request->browser.offset++;
    }
    return type->paging == PAGING_SCAN || n > n_shown;
}

static void emit_value(struct console_request *request)
{
    const struct browser_type *type = request->browser.type;
    struct loom_slice key = form_get(&request->form, "key", ""), cursor = WORD("0");
    struct reply_token length = {.text = WORD("")}, page;
    char digits[NUMBER_BYTES], length_digits[NUMBER_BYTES];

    emit_details(request, &request->body, DETAIL_TTL, key);
    if (type->length_command != NULL && MAY_RUN(request, WORD(type->length_command), key))
        length = take_optional_reply(request);
    if (request->status != 0 || (type->name != NULL && !console_take_reply(request, &page))) return;
    json_t *items = json_array();

    if (type->name != NULL && type->paging == PAGING_DOCUMENT)
        length.text = number_word(length_digits, page.text.len);
    if (type->name != NULL && emit_page_items(request, page, &items))
        cursor = type->paging <= PAGING_RANK ? number_word(digits, request->browser.offset)
                                             : WORD(request->browser.cursor);
    request->body = JSON_WITH(request->body, {"length", emit_integer(length.text)},
                              {"items", items}, {"cursor", json_of_text(cursor)});
}

static void ask_for_value(struct console_request *request)
{
    const struct browser_type *type = request->browser.type;
    struct loom_slice key = form_get(&request->form, "key", "");

    ask_for_details(request, DETAIL_TTL, key);
    if (type->length_command != NULL && MAY_RUN(request, WORD(type->length_command), key))
        ASK(request, WORD(type->length_command), key);
    if (type->name != NULL) ask_for_page(request, key);
    if (request->n_commands > 0) console_then(request, emit_value);
    else if (request->status == 0) emit_value(request);
}

/* on_document_measured() treats a large document like a value of an unknown type. */
static void on_document_measured(struct console_request *request)
{
    static const struct browser_type unknown;
    const struct reply_token size = take_optional_reply(request);

    if (size.type == ':' && size.n > DOCUMENT_BYTES_MAX) request->browser.type = &unknown;
    if (request->status == 0) ask_for_value(request);
}

static void on_type_known(struct console_request *request)
{
    const struct browser_type *type = browser_types;
    struct loom_slice key = form_get(&request->form, "key", "");
    struct reply_token name;

    if (!take_selection(request) || !console_take_reply(request, &name) ||
        !console_refresh_user(request))
        return;
    /* TYPE is also allowed for a key that the user may only write. */
    if (!console_may_read(request, key)) {
        console_fail(request, 403, "forbidden", "NOPERM No permissions to read the key");
        return;
    }
    if (slice_equal_text(name.text, "none")) {
        console_fail(request, 404, "not_found",
                     "no such key in database %u: it may have expired or been evicted",
                     request->browser.db);
        return;
    }
    while (type->name != NULL && !slice_equal_text(name.text, type->name)) type++;
    request->browser.type = type;
    request->body = JSON_OF(
        {"key", json_of_bytes(key)}, {"type", json_of_text(name.text)},
        {"can", JSON_OF({"delete", json_boolean(MAY_RUN(request, WORD("DEL"), key))},
                        {"expire", json_boolean(MAY_RUN(request, WORD("PEXPIRE"), key, WORD("1")))},
                        {"persist", json_boolean(MAY_RUN(request, WORD("PERSIST"), key))})});
    if (type->name != NULL && type->paging == PAGING_DOCUMENT &&
        MAY_RUN(request, WORD("JSON.DEBUG"), WORD("MEMORY"), key)) {
        ASK(request, WORD("JSON.DEBUG"), WORD("MEMORY"), key);
        console_then(request, on_document_measured);
    } else {
        ask_for_value(request);
    }
}

void console_get_key(struct console_request *request)
{
    struct loom_slice key;

    form_unescape(&request->form, "key");
    if (!console_required(request, "key", &key) || !begin_browsing(request)) return;
    ASK(request, WORD("TYPE"), key);
    console_then(request, on_type_known);
}
