/* This file implements the hold on expiry times that hold.h describes. */
#include "tools/loomctl/import/hold.h"

#include <inttypes.h>

#include "core/store/store.h"
#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"
#include "tools/loomctl/cli/progress_bar.h"

#define RELEASE_KEYS "500"
#define RELEASE_FIELDS "100"
#define RELEASE_PASSES_MAX 10

/* plugins/command/hashes/type.c describes these formats. */
enum { HASH_OF_VALKEY = 22, HASH_WITH_DISTANCES = 24, HASH_IN_LISTPACK = 25 };
enum { LISTPACK_HEADER_BYTES = 6, LISTPACK_INT_64 = 0xf4, LISTPACK_END = 0xff };

static bool is_held(int64_t unix_ms) { return unix_ms >= HOLD_MS && unix_ms < 2 * HOLD_MS; }

int hold_time(struct hold *hold, bool is_field, int64_t *unix_ms, struct error *error)
{
    if (is_held(*unix_ms))
        return error_set(error, LOOM_E_UNSUPPORTED,
                         "cannot import the expiry time %" PRId64 ", because loomctl reserves the "
                         "times from 2e16 to 4e16 ms. Change it on the source",
                         *unix_ms);
    if (*unix_ms < HOLD_MS) *unix_ms = HOLD_MS + (*unix_ms > 0 ? *unix_ms : 1);
    *(is_field ? &hold->has_fields : &hold->has_keys) = true;
    return 0;
}

/* ---- payloads -------------------------------------------------------------------------------- */

/* hold_next_time() holds the next eight bytes, which must be in hold->payload. */
static int hold_next_time(struct hold *hold, struct unpack *rest, struct error *error)
{
    char *at = hold->payload.at + (rest->at - hold->payload.at);
    int64_t unix_ms = (int64_t)unpack_u64(rest);

    if (rest->bad || unix_ms < 0) return 0; /* Valkey stores -1 for no expiry. */
    int rc = hold_time(hold, true, &unix_ms, error);

    le_put(at, (uint64_t)unix_ms, 8);
    return rc;
}

static void skip_rdb_string(struct unpack *rest)
{
    struct loom_slice after = unpack_rest(rest);
    struct rdb_string string;

    if (rdb_take(&after, STORE_VALUE_MAX, &string) != 0) rest->bad = true;
    else rest->at = after.data;
}

static int hold_valkey_fields(struct hold *hold, struct unpack rest, struct error *error)
{
    unsigned first = unpack_u8(&rest);
    int rc = 0;

    unpack_slice(&rest, first < 0x40 ? 0 : first < 0x80 ? 1 : first == 0x80 ? 4 : 8);
    while (rc == 0 && !rest.bad && unpack_left(&rest) > 0) {
        skip_rdb_string(&rest);
        skip_rdb_string(&rest);
        rc = hold_next_time(hold, &rest, error);
    }
    return rc;
}

/* listpack_data_bytes() reads the rest of an entry's header, and returns the size of its data. */
static uint64_t listpack_data_bytes(struct unpack *rest, unsigned first)
{
    if (first < 0x80) return 0;
    if (first < 0xc0) return first & 0x3f;
    if (first < 0xe0) return 1;
    if (first < 0xf0) return (first & 0xf) << 8 | unpack_u8(rest);
    if (first == 0xf0) return unpack_u32(rest);
    return first == LISTPACK_INT_64 ? 8 : first - 0xf0 + 1;
}

/* Every third entry is a time, which needs 64 bits unless it is 0 for none. */
static int hold_listpack_fields(struct hold *hold, struct unpack rest, struct error *error)
{
    int rc = 0;

    unpack_slice(&rest, LISTPACK_HEADER_BYTES);
    for (uint64_t i = 0; rc == 0; i++) {
        const char *entry = rest.at;
        unsigned first = unpack_u8(&rest);

        if (rest.bad || first == LISTPACK_END) break;
        if (i % 3 == 2 && first == LISTPACK_INT_64) rc = hold_next_time(hold, &rest, error);
        else unpack_slice(&rest, listpack_data_bytes(&rest, first));
        /* An entry ends with its own size, in groups of seven bits. */
        for (uint64_t bytes = (uint64_t)(rest.at - entry), n = 0; n < bytes && !rest.bad;)
            n = n << 7 | (unpack_u8(&rest) & 0x7f);
    }
    return rc;
}

/* copy_listpack() copies the payload with its listpack uncompressed. It returns the offset of the
 * listpack, or 0 if the payload is damaged. */
static size_t copy_listpack(struct text *to, struct loom_slice body)
{
    const size_t head_bytes = 1 + 8;
    struct rdb_string string;
    char length[RDB_HEAD_MAX];

    if (body.len < head_bytes) return 0;
    struct loom_slice rest = slice_of(body.data + head_bytes, body.len - head_bytes);

    if (rdb_take(&rest, STORE_VALUE_MAX, &string) != 0 || rest.len > 0) return 0;
    text_add_bytes(to, body.data, head_bytes);
    text_add_bytes(to, length, rdb_put_length(length, string.bytes));
    size_t offset = to->used;
    char *at = text_extend(to, string.bytes);

    if (at == NULL) return offset;
    if (string.packed) return lzf_unpack(string.stored, at, string.bytes) == 0 ? offset : 0;
    memcpy(at, string.stored.data, string.bytes);
    return offset;
}

int hold_payload(struct hold *hold, struct loom_slice *payload, struct error *error)
{
    const uint8_t type = payload->len > RDB_TAIL_BYTES ? (uint8_t)payload->data[0] : 0;
    struct text *copy = &hold->payload;
    size_t offset = 1;

    if (type != HASH_OF_VALKEY && type != HASH_WITH_DISTANCES && type != HASH_IN_LISTPACK) return 0;
    if (!rdb_verify(*payload) && !rdb_is_newer(*payload)) return 0;
    const struct loom_slice body = slice_of(payload->data, payload->len - RDB_TAIL_BYTES);

    copy->used = 0;
    if (type != HASH_IN_LISTPACK) text_add_bytes(copy, body.data, body.len);
    else if ((offset = copy_listpack(copy, body)) == 0) return 0;
    const size_t bytes = copy->used;

    if (text_extend(copy, RDB_TAIL_BYTES) == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    struct unpack rest = unpack_of(slice_of(copy->at + offset, bytes - offset));
    int rc = type == HASH_OF_VALKEY     ? hold_valkey_fields(hold, rest, error)
             : type == HASH_IN_LISTPACK ? hold_listpack_fields(hold, rest, error)
                                        : hold_next_time(hold, &rest, error);

    *payload =
        slice_of(copy->at, rdb_seal(copy->at, bytes, (uint16_t)le_get(body.data + body.len, 2)));
    return rc;
}

/* ---- the last pass --------------------------------------------------------------------------- */

struct release {
    struct target *target;
    struct error *error;
    uint64_t db, n_keys;
    struct progress_bar progress;
};

/* The reply to the first command after this SELECT has the index 1. */
static struct pipeline pipeline_in(uint64_t db)
{
    struct pipeline pipeline = {0};

    PIPELINE_ADD(&pipeline, WORD("SELECT"), DIGITS(db));
    return pipeline;
}

static int release_keys(struct release *r, const redisReply *keys)
{
    struct pipeline times = pipeline_in(r->db), writes = pipeline_in(r->db);

    for (size_t i = 0; i < keys->elements; i++)
        PIPELINE_ADD(&times, WORD("PEXPIRETIME"), bulk_of(keys->element[i]));
    int rc = target_ask(r->target, &times);

    for (size_t i = 0; rc == 0 && i < keys->elements; i++) {
        int64_t unix_ms = pipeline_reply(&times, 1 + i)->integer;

        if (is_held(unix_ms))
            PIPELINE_ADD(&writes, WORD("PEXPIREAT"), bulk_of(keys->element[i]),
                         DIGITS((uint64_t)(unix_ms - HOLD_MS)));
    }
    if (rc == 0) rc = target_ask(r->target, &writes);
    pipeline_clear(&times);
    pipeline_clear(&writes);
    return rc;
}

/* release_page() releases one page of each hash that is not done, and advances the cursors. */
static int release_page(struct release *r, redisReply *const *keys, uint64_t *cursors, size_t n)
{
    struct pipeline pages = pipeline_in(r->db), times = pipeline_in(r->db);
    struct pipeline writes = pipeline_in(r->db);

    for (size_t i = 0; i < n; i++)
        PIPELINE_ADD(&pages, WORD("HSCAN"), bulk_of(keys[i]), DIGITS(cursors[i]), WORD("COUNT"),
                     WORD(RELEASE_FIELDS), WORD("NOVALUES"));
    int rc = target_ask(r->target, &pages);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        const redisReply *page = pipeline_reply(&pages, 1 + i);

        if (!resp_is_scan_page(page, &cursors[i]))
            rc = link_unexpected(r->target->link, "HSCAN", r->error);
        else if (page->element[1]->elements == 0) PIPELINE_ADD(&times, WORD("PING"));
        else
            pipeline_add_fields(&times, 4,
                                (struct loom_slice[]){WORD("HPEXPIRETIME"), bulk_of(keys[i]),
                                                      WORD("FIELDS"),
                                                      DIGITS(page->element[1]->elements)},
                                page->element[1], 1);
    }
    if (rc == 0) rc = target_ask(r->target, &times);
    for (size_t i = 0; rc == 0 && i < n; i++) {
        const redisReply *fields = pipeline_reply(&pages, 1 + i)->element[1];
        const redisReply *ends = pipeline_reply(&times, 1 + i);

        for (size_t k = 0; k < fields->elements && k < ends->elements; k++)
            if (is_held(ends->element[k]->integer))
                PIPELINE_ADD(&writes, WORD("HPEXPIREAT"), bulk_of(keys[i]),
                             DIGITS((uint64_t)(ends->element[k]->integer - HOLD_MS)),
                             WORD("FIELDS"), WORD("1"), bulk_of(fields->element[k]));
    }
    if (rc == 0) rc = target_ask(r->target, &writes);
    pipeline_clear(&pages);
    pipeline_clear(&times);
    pipeline_clear(&writes);
    return rc;
}

/* Most hashes have one page, so the first pages of many hashes share their round trips. */
static int release_hashes(struct release *r, const redisReply *keys)
{
    enum { AT_ONCE = 128 };
    int rc = 0;

    for (size_t first = 0; rc == 0 && first < keys->elements; first += AT_ONCE) {
        size_t n = keys->elements - first < AT_ONCE ? keys->elements - first : AT_ONCE;
        uint64_t cursors[AT_ONCE] = {0};

        rc = release_page(r, keys->element + first, cursors, n);
        for (size_t i = 0; i < n; i++)
            while (rc == 0 && cursors[i] != 0)
                rc = release_page(r, keys->element + first + i, &cursors[i], 1);
    }
    return rc;
}

static int release_database(struct release *r, bool of_fields)
{
    uint64_t cursor = 0;
    int rc;

    do {
        struct pipeline scan = pipeline_in(r->db);
        const struct loom_slice words[] = {WORD("SCAN"),       DIGITS(cursor), WORD("COUNT"),
                                           WORD(RELEASE_KEYS), WORD("TYPE"),   WORD("hash")};
        char line[80];

        pipeline_add(&scan, of_fields ? 6 : 4, words);
        rc = target_ask(r->target, &scan);
        if (rc == 0 && !resp_is_scan_page(pipeline_reply(&scan, 1), &cursor))
            rc = link_unexpected(r->target->link, "SCAN", r->error);
        const redisReply *keys = rc == 0 ? pipeline_reply(&scan, 1)->element[1] : NULL;

        if (keys != NULL && keys->elements > 0) {
            rc = of_fields ? release_hashes(r, keys) : release_keys(r, keys);
            r->n_keys += keys->elements;
        }
        pipeline_clear(&scan);
        snprintf(line, sizeof line, "setting the expiry times: %" PRIu64 " keys", r->n_keys);
        progress_bar_show_line(&r->progress, line);
    } while (rc == 0 && cursor != 0);
    return rc;
}

int hold_release(const struct hold *hold, struct target *target, struct error *error)
{
    /* A node that has restarted may have lost the last writes, so the pass is then repeated. */
    for (int n_passes = 0; n_passes < RELEASE_PASSES_MAX; n_passes++) {
        struct release r = {.target = target, .error = error};
        const uint64_t n_reconnects = target->n_reconnects;
        int rc = 0;

        progress_bar_begin(&r.progress, "setting the expiry times");
        for (; rc == 0 && r.db < TARGET_DATABASES; r.db++) {
            if (hold->has_keys) rc = release_database(&r, false);
            if (rc == 0 && hold->has_fields) rc = release_database(&r, true);
            if (rc != 0 && (target->link->refusal & REFUSAL_RESERVED_DATABASE)) rc = 0;
        }
        progress_bar_clear(&r.progress);
        if (rc != 0 || target->n_reconnects == n_reconnects) return rc;
    }
    return error_set(error, LOOM_E_IO, "the connection to the target keeps breaking");
}
