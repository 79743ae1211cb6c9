/* This file implements the walk over all keys that walk.h describes. */
#include "tools/loomctl/transfer/walk.h"

#include "plugins/common/rdb.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/transfer/source_state.h"

#define BATCH_KEYS 512u
/* Total size of the values requested in one batch. A node limits a client's output buffer. */
#define BATCH_BYTES (4u << 20)

static const char *expiry_command(const struct walk *w)
{
    return w->absolute ? "PEXPIRETIME" : "PTTL";
}

static int unexpected_source_reply(const struct walk *w, const char *command)
{
    return error_set(w->error, LOOM_E_INVALID, "unexpected reply from %s to %s", w->from->where,
                     command);
}

static int send_about(struct walk *w, const char *command, const redisReply *key)
{
    const struct loom_slice words[] = {slice_of_text(command), bulk_of(key)};

    return link_send(w->from, 2, words, w->error);
}

/* receive_number() reads an integer reply. A nil reply leaves *ret unchanged. */
static int receive_number(struct walk *w, const char *command, int64_t *ret)
{
    redisReply *reply = NULL;
    int rc = link_receive(w->from, &reply, w->error);

    if (rc != 0) return rc;
    if (reply->type == REDIS_REPLY_INTEGER) *ret = reply->integer;
    else if (reply->type != REDIS_REPLY_NIL) rc = unexpected_source_reply(w, command);
    freeReplyObject(reply);
    return rc;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* visit_key() reads the key's expiry and DUMP replies, and visits the key unless it has been
 * deleted. */
static int visit_key(struct walk *w, const redisReply *key)
{
    redisReply *dump = NULL;
    int64_t expiry_ms = 0;
    int rc = receive_number(w, expiry_command(w), &expiry_ms);

    if (rc == 0) rc = link_receive_any(w->from, &dump, w->error);
    if (rc != 0) return rc;
    if (dump->type == REDIS_REPLY_ERROR) {
        if (w->undumpable != NULL && (refusal_of(dump) & REFUSAL_CANNOT_DUMP))
            rc = w->undumpable(w->arg, &(struct walk_key){.db = w->db, .name = bulk_of(key)},
                               strchr(dump->str, ' ') + 1);
        else rc = link_refused(w->from, dump, w->error);
    } else if (dump->type == REDIS_REPLY_STRING && (expiry_ms > 0 || expiry_ms == -1)) {
        rc = w->visit(w->arg, &(struct walk_key){w->db, bulk_of(key), bulk_of(dump),
                                                 expiry_ms > 0 ? expiry_ms : 0});
        w->n_visited++;
    }
    freeReplyObject(dump);
    return rc;
}

static int walk_batch(struct walk *w, redisReply *const *keys, size_t n)
{
    int rc = interrupt_check(w->error);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        rc = send_about(w, expiry_command(w), keys[i]);
        if (rc == 0) rc = send_about(w, "DUMP", keys[i]);
    }
    for (size_t i = 0; rc == 0 && i < n; i++) rc = visit_key(w, keys[i]);
    if (w->n_visited < w->n_expected)
        progress_bar_percent(&w->progress, (unsigned)(w->n_visited * 100 / w->n_expected));
    return rc;
}

/* walk_keys() visits at most BATCH_KEYS keys, split into batches by the sizes of their values. */
static int walk_keys(struct walk *w, redisReply *const *keys, size_t n)
{
    int64_t lengths[BATCH_KEYS] = {0};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < n; i++) {
        const struct loom_slice words[] = {slice_of_text("MEMORY"), slice_of_text("USAGE"),
                                           bulk_of(keys[i])};

        if (keys[i]->type != REDIS_REPLY_STRING) return unexpected_source_reply(w, "SCAN");
        rc = link_send(w->from, 3, words, w->error);
    }
    for (size_t i = 0; rc == 0 && i < n; i++) rc = receive_number(w, "MEMORY USAGE", &lengths[i]);
    for (size_t first = 0, end; rc == 0 && first < n; first = end) {
        uint64_t bytes = (uint64_t)lengths[first];

        for (end = first + 1; end < n && bytes + (uint64_t)lengths[end] <= BATCH_BYTES; end++)
            bytes += (uint64_t)lengths[end];
        rc = walk_batch(w, keys + first, end - first);
    }
    return rc;
}

/* walk_page() visits the keys in a SCAN reply, and copies the reply's cursor to cursor. */
static int walk_page(struct walk *w, const redisReply *page, char *cursor, size_t capacity)
{
    int rc = 0;
    bool is_pair = page->type == REDIS_REPLY_ARRAY && page->elements == 2;
    bool has_cursor =
        is_pair && page->element[0]->type == REDIS_REPLY_STRING && page->element[0]->len < capacity;

    if (!has_cursor || page->element[1]->type != REDIS_REPLY_ARRAY)
        return unexpected_source_reply(w, "SCAN");
    const redisReply *keys = page->element[1];

    snprintf(cursor, capacity, "%s", page->element[0]->str);
    for (size_t i = 0; rc == 0 && i < keys->elements; i += BATCH_KEYS)
        rc = walk_keys(w, keys->element + i,
                       keys->elements - i < BATCH_KEYS ? keys->elements - i : BATCH_KEYS);
    return rc;
}

/* ---- databases ------------------------------------------------------------------------------- */

static int select_database(struct link *link, unsigned db, struct error *error)
{
    char digits[12];

    snprintf(digits, sizeof digits, "%u", db);
    return link_run(link, WORDS("SELECT", digits), error);
}

static int walk_database(struct walk *w, unsigned db)
{
    char cursor[24] = "0";
    const char *const *words =
        WORDS("SCAN", cursor, "COUNT", "480"); /* SCAN may return a few more keys than COUNT. */
    int rc = select_database(w->from, db, w->error);

    w->db = db;
    while (rc == 0) {
        redisReply *page = NULL;

        rc = link_ask(w->from, words, &page, w->error);
        if (rc == 0) rc = walk_page(w, page, cursor, sizeof cursor);
        freeReplyObject(page);
        if (strcmp(cursor, "0") == 0) break;
    }
    return rc;
}

int walk_count(struct walk *w)
{
    const struct loom_slice dbsize = slice_of_text("DBSIZE");

    for (unsigned db = 0; db < WALK_DATABASES; db++) {
        int rc = select_database(w->from, db, w->error);

        /* A Redis server may have only one database. */
        if (rc == LOOM_E_INVALID && db == 1) break;
        if (rc == 0) rc = link_send(w->from, 1, &dbsize, w->error);
        if (rc == 0) rc = receive_number(w, "DBSIZE", &w->n_keys[db]);
        if (rc != 0 && !(w->from->refusal & REFUSAL_RESERVED_DATABASE)) return rc;
        w->n_expected += (uint64_t)w->n_keys[db];
    }
    return select_database(w->from, 0, w->error);
}

int walk_skip_sources(struct walk *w, const struct ctl_args *args)
{
    uint64_t db;
    bool is_reserved;
    int rc = source_state_find(w->from, args, false, &db, &is_reserved, w->error);

    if (rc != 0 || !is_reserved || db >= WALK_DATABASES) return rc;
    w->n_expected -= (uint64_t)w->n_keys[db];
    w->n_keys[db] = 0;
    return 0;
}

int walk_run(struct walk *w, const char *label)
{
    int rc = 0;

    progress_bar_begin(&w->progress, label);
    for (unsigned db = 0; rc == 0 && db < WALK_DATABASES; db++)
        if (w->n_keys[db] > 0) rc = walk_database(w, db);
    progress_bar_clear(&w->progress);
    return rc;
}

int walk_libraries(struct walk *walk, redisReply **ret)
{
    const struct loom_slice words[] = {slice_of_text("FUNCTION"), slice_of_text("DUMP")};
    redisReply *reply = NULL;
    int rc = link_send(walk->from, 2, words, walk->error);

    *ret = NULL;
    if (rc == 0) rc = link_receive_any(walk->from, &reply, walk->error);
    if (rc != 0) return rc;
    if (reply->type == REDIS_REPLY_STRING && reply->len > RDB_TAIL_BYTES) *ret = reply;
    else if (reply->type == REDIS_REPLY_ERROR &&
             !(refusal_of(reply) & (REFUSAL_UNKNOWN_COMMAND | REFUSAL_NEEDS_UPGRADE)))
        rc = link_refused(walk->from, reply, walk->error);
    if (*ret == NULL) freeReplyObject(reply);
    return rc;
}
