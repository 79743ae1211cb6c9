/* copy.c - see copy.h. */
#include "core/ctl/copy.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "core/ctl/interrupt.h"
#include "core/ctl/link.h"
#include "core/ctl/meter.h"
#include "core/ctl/print.h"

#define DATABASES 16u
#define BATCH_KEYS 512u
#define BATCH_BYTES (4u << 20) /* of values asked for at once: a node bounds a client's replies */

struct copy {
    struct link *from, to;
    struct meter meter;
    uint64_t n_expected, n_copied, bytes;
    struct error *error;
};

static struct slice word_of(const char *text) { return slice_of(text, strlen(text)); }
static struct slice bulk_of(const redisReply *reply) { return slice_of(reply->str, reply->len); }

static int unexpected_source_reply(const struct copy *c, const char *command)
{
    return error_set(c->error, LOOM_E_INVALID, "%s: what it says is no answer to %s",
                     c->from->where, command);
}

static int send_about(struct copy *c, const char *command, const redisReply *key)
{
    const struct slice words[] = {word_of(command), bulk_of(key)};

    return link_send(c->from, 2, words, c->error);
}

/* receive_number - null leaves *ret as it is. */
static int receive_number(struct copy *c, const char *command, int64_t *ret)
{
    redisReply *reply = NULL;
    int rc = link_receive(c->from, &reply, c->error);

    if (rc != 0) return rc;
    if (reply->type == REDIS_REPLY_INTEGER) *ret = reply->integer;
    else if (reply->type != REDIS_REPLY_NIL) rc = unexpected_source_reply(c, command);
    freeReplyObject(reply);
    return rc;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* pass_on - the key's PTTL and DUMP become a RESTORE, counted in *n_sent, unless it has gone. */
static int pass_on(struct copy *c, const redisReply *key, size_t *n_sent)
{
    redisReply *dump = NULL;
    int64_t ttl_ms = 0;
    int rc = receive_number(c, "PTTL", &ttl_ms);

    if (rc == 0) rc = link_receive(c->from, &dump, c->error);
    if (rc != 0) return rc;
    if (dump->type == REDIS_REPLY_STRING && (ttl_ms > 0 || ttl_ms == -1)) {
        char ttl[24];

        snprintf(ttl, sizeof ttl, "%" PRId64, ttl_ms > 0 ? ttl_ms : 0);
        const struct slice words[] = {word_of("RESTORE"), bulk_of(key), word_of(ttl), bulk_of(dump),
                                      word_of("REPLACE")};

        rc = link_send(&c->to, 5, words, c->error);
        c->bytes += key->len + dump->len;
        ++*n_sent;
    }
    freeReplyObject(dump);
    return rc;
}

static int copy_batch(struct copy *c, redisReply *const *keys, size_t n)
{
    size_t n_sent = 0;
    int rc = interrupt_check(c->error);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        rc = send_about(c, "PTTL", keys[i]);
        if (rc == 0) rc = send_about(c, "DUMP", keys[i]);
    }
    for (size_t i = 0; rc == 0 && i < n; i++) rc = pass_on(c, keys[i], &n_sent);
    for (size_t i = 0; rc == 0 && i < n_sent; i++) {
        redisReply *reply = NULL;

        rc = link_receive(&c->to, &reply, c->error);
        freeReplyObject(reply);
        c->n_copied += rc == 0;
    }
    if (c->n_copied < c->n_expected)
        meter_percent(&c->meter, (unsigned)(c->n_copied * 100 / c->n_expected));
    return rc;
}

/* copy_keys - at most BATCH_KEYS, in batches by the sizes of their values. */
static int copy_keys(struct copy *c, redisReply *const *keys, size_t n)
{
    int64_t lengths[BATCH_KEYS] = {0};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < n; i++) {
        const struct slice words[] = {word_of("MEMORY"), word_of("USAGE"), bulk_of(keys[i])};

        if (keys[i]->type != REDIS_REPLY_STRING) return unexpected_source_reply(c, "SCAN");
        rc = link_send(c->from, 3, words, c->error);
    }
    for (size_t i = 0; rc == 0 && i < n; i++) rc = receive_number(c, "MEMORY USAGE", &lengths[i]);
    for (size_t first = 0, end; rc == 0 && first < n; first = end) {
        uint64_t bytes = (uint64_t)lengths[first];

        for (end = first + 1; end < n && bytes + (uint64_t)lengths[end] <= BATCH_BYTES; end++)
            bytes += (uint64_t)lengths[end];
        rc = copy_batch(c, keys + first, end - first);
    }
    return rc;
}

/* copy_page - a reply of SCAN; cursor becomes its own. */
static int copy_page(struct copy *c, const redisReply *page, char *cursor, size_t room)
{
    int rc = 0;

    if (page->type != REDIS_REPLY_ARRAY || page->elements != 2 ||
        page->element[0]->type != REDIS_REPLY_STRING || page->element[0]->len >= room ||
        page->element[1]->type != REDIS_REPLY_ARRAY)
        return unexpected_source_reply(c, "SCAN");
    const redisReply *keys = page->element[1];

    snprintf(cursor, room, "%s", page->element[0]->str);
    for (size_t i = 0; rc == 0 && i < keys->elements; i += BATCH_KEYS)
        rc = copy_keys(c, keys->element + i,
                       keys->elements - i < BATCH_KEYS ? keys->elements - i : BATCH_KEYS);
    return rc;
}

/* ---- databases ------------------------------------------------------------------------------- */

static int select_database(struct link *link, unsigned db, struct error *error)
{
    char digits[12];
    const char *words[] = {"SELECT", digits};

    snprintf(digits, sizeof digits, "%u", db);
    return link_tell(link, 2, words, error);
}

static int copy_database(struct copy *c, unsigned db)
{
    char cursor[24] = "0";
    const char *words[] = {"SCAN", cursor, "COUNT", "480"}; /* a page may have a few more */
    int rc = select_database(c->from, db, c->error);

    if (rc == 0) rc = select_database(&c->to, db, c->error);
    while (rc == 0) {
        redisReply *page = NULL;

        rc = link_ask(c->from, 4, words, &page, c->error);
        if (rc == 0) rc = copy_page(c, page, cursor, sizeof cursor);
        freeReplyObject(page);
        if (strcmp(cursor, "0") == 0) break;
    }
    return rc;
}

static int count_keys(struct copy *c, int64_t ret[DATABASES])
{
    const struct slice dbsize = word_of("DBSIZE");

    for (unsigned db = 0; db < DATABASES; db++) {
        int rc = select_database(c->from, db, c->error);

        if (rc == LOOM_E_INVALID && db == 1) break; /* a cluster of an older release has one */
        if (rc == 0) rc = link_send(c->from, 1, &dbsize, c->error);
        if (rc == 0) rc = receive_number(c, "DBSIZE", &ret[db]);
        if (rc != 0) return rc;
        c->n_expected += (uint64_t)ret[db];
    }
    return 0;
}

/* ---- the command ----------------------------------------------------------------------------- */

/* check_routing - a node that redirects shows only the keys that it leads, and takes no others. */
static int check_routing(struct link *link, struct error *error)
{
    const char *words[] = {"CONFIG", "GET", "cluster.routing"};
    redisReply *reply = NULL;
    int rc = link_ask(link, 3, words, &reply, error);

    if (rc != 0) return rc;
    if (reply->elements == 2 && slice_is(bulk_of(reply->element[1]), "redirect"))
        rc = error_set(error, LOOM_E_INVALID,
                       "%s: it redirects clients; a copy needs a node with cluster.routing = "
                       "forward",
                       link->where);
    freeReplyObject(reply);
    return rc;
}

static int copy_all(struct copy *c)
{
    int64_t n_keys[DATABASES] = {0};
    int rc = check_routing(c->from, c->error);

    if (rc == 0) rc = check_routing(&c->to, c->error);
    if (rc == 0) rc = count_keys(c, n_keys);
    if (rc != 0) return rc;
    interrupt_watch();
    meter_begin(&c->meter, "copying");
    for (unsigned db = 0; rc == 0 && db < DATABASES; db++)
        if (n_keys[db] > 0) rc = copy_database(c, db);
    meter_clear(&c->meter);
    if (rc == 0) return 0;
    return error_wrap(c->error, "the copy ended after %" PRIu64 " of %" PRIu64 " keys", c->n_copied,
                      c->n_expected);
}

int copy_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *password = getenv("LOOMCTL_TARGET_PASSWORD");
    struct copy c = {.from = link, .error = error};
    char size[32];
    uint64_t port;
    int rc;

    if (!bytes_to_u64(word_of(args->words[1]), &port) || port == 0 || port > UINT16_MAX)
        return error_set(error, LOOM_E_CONFIG, "expected a port from 1 to 65535, not %.40s",
                         args->words[1]);
    if (password == NULL) password = args->password;
    if (link_open(&c.to, args->words[0], (uint16_t)port, password, error) != 0)
        return error->code = LOOM_E_IO; /* a refused password is no wrong usage */
    rc = copy_all(&c);
    link_close(&c.to);
    if (rc != 0) return rc;
    if (args->json) printf("{\"keys\":%" PRIu64 ",\"bytes\":%" PRIu64 "}\n", c.n_copied, c.bytes);
    else
        printf("%" PRIu64 " keys, %s, copied to %s\n", c.n_copied,
               print_bytes(size, sizeof size, c.bytes), c.to.where);
    return 0;
}
