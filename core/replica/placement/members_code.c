/* members_code.c - members.h as bytes: commands for the log, states for snapshots and for nodes
 * that are not in the metadata group.  Numbers are little endian, a text is its length in two bytes
 * and then its bytes.
 *
 *   command   1 format, 1 kind, then what the kind lists, in that order
 *     FOUND     16 cluster, 4 groups, 4 replicas        ACTIVATE, LEAVE, REMOVE   8 id
 *     ADD       8 id, 16 uuid, name, client, peer       ADDRESS   8 id, client, peer
 *     REPLACE   8 old, 8 id, 16 uuid, client, peer      AUDIT     8 Unix time in ms, text
 *     DETACH    16 cluster, 4 groups, 4 replicas, 8 epoch, then as ADD, then as AUDIT
 *
 *   state     1 format, 16 cluster, 4 groups, 4 replicas, 8 epoch, 8 joined ever
 *             4 n, n times: 8 id, 8 joined, 1 state, 16 uuid, name, client, peer
 *             4 n, n times: 8 id that was removed
 *             8 audit lines ever, the last 64 of them: 8 time, text
 *
 * There is one way to write anything, and nothing follows it: equal states are equal bytes.
 */
#include <string.h>

#include "core/base/mem.h"
#include "core/replica/cluster_private.h"

#define FORMAT 1
#define EPOCH_MAX (UINT64_MAX / 2) /* it must be able to rise */

static void put_text(struct pack *w, const char *text)
{
    size_t n = strlen(text);

    pack_number(w, n, 2);
    pack_bytes(w, text, n);
}

/* ---- reading: the first thing that is wrong is remembered, the rest reads zeros -------------- */

struct reader {
    const char *at, *end;
    const char *why;
};

static void get_bytes(struct reader *r, void *ret, size_t n)
{
    if (r->why == NULL && (size_t)(r->end - r->at) < n) r->why = "ends too early";
    if (r->why != NULL) {
        memset(ret, 0, n);
        return;
    }
    memcpy(ret, r->at, n);
    r->at += n;
}

static uint64_t get_number(struct reader *r, size_t n)
{
    char bytes[8];

    get_bytes(r, bytes, n);
    return le_get(bytes, n);
}

static void reader_fail(struct reader *r, const char *why)
{
    if (r->why == NULL) r->why = why;
}

/* ---- texts ----------------------------------------------------------------------------------- */

enum text_kind { TEXT_NAME, TEXT_ADDRESS, TEXT_ADDRESS_OR_NONE, TEXT_LINE };
static const struct {
    size_t bytes_max; /* with NUL */
    unsigned char lowest;
    bool may_be_empty;
    const char *why;
} text_rules[] = {
    [TEXT_NAME] = {MEMBERS_NAME_BYTES, '!', false, "has a name that cannot be one"},
    [TEXT_ADDRESS] = {MEMBERS_ADDRESS_BYTES, '!', false, "has an address that cannot be one"},
    [TEXT_ADDRESS_OR_NONE] = {MEMBERS_ADDRESS_BYTES, '!', true,
                              "has a client address that cannot be one"},
    [TEXT_LINE] = {MEMBERS_TEXT_BYTES, ' ', false, "has a line with control bytes, or none"},
};

static bool text_is_fine(const char *text, size_t n, enum text_kind kind)
{
    if (n >= text_rules[kind].bytes_max || (n == 0 && !text_rules[kind].may_be_empty)) return false;
    for (size_t i = 0; i < n; i++) {
        unsigned char c = (unsigned char)text[i];
        if (c < text_rules[kind].lowest || c == 0x7f) return false;
        if (c > 0x7f && kind != TEXT_LINE) return false;
    }
    return true;
}

static void get_text(struct reader *r, char *ret, enum text_kind kind)
{
    size_t n = get_number(r, 2);

    ret[0] = '\0';
    if (r->why == NULL && n >= text_rules[kind].bytes_max) reader_fail(r, text_rules[kind].why);
    if (r->why != NULL) return;
    get_bytes(r, ret, n);
    ret[n] = '\0';
    if (r->why == NULL && !text_is_fine(ret, n, kind)) reader_fail(r, text_rules[kind].why);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* What stands in a command, in this order. */
#define CLUSTER 1u
#define GEOMETRY 2u
#define OLD 4u
#define ID 8u
#define UUID 16u
#define NAME 32u
#define ADDRESSES 64u
#define LINE 128u
#define EPOCH 256u

static unsigned parts_of(enum members_kind kind)
{
    switch (kind) {
    case MEMBERS_FOUND: return CLUSTER | GEOMETRY;
    case MEMBERS_ADD: return ID | UUID | NAME | ADDRESSES;
    case MEMBERS_ACTIVATE:
    case MEMBERS_LEAVE:
    case MEMBERS_REMOVE: return ID;
    case MEMBERS_ADDRESS: return ID | ADDRESSES;
    case MEMBERS_REPLACE: return OLD | ID | UUID | ADDRESSES;
    case MEMBERS_AUDIT: return LINE;
    case MEMBERS_DETACH: return CLUSTER | GEOMETRY | EPOCH | ID | UUID | NAME | ADDRESSES | LINE;
    }
    return 0;
}

static const char *geometry_why(uint32_t n_groups, uint32_t replicas)
{
    if (n_groups == 0 || n_groups > RING_GROUPS_MAX || (n_groups & (n_groups - 1)) != 0)
        return "has a number of groups that is no power of two up to 256";
    if (replicas == 0 || replicas > RING_REPLICAS_MAX)
        return "has a number of replicas that is not 1 to 7";
    return NULL;
}

/* What is wrong with a text in a field of that many bytes, or NULL. */
static const char *field_why(const char *text, size_t bytes, enum text_kind kind)
{
    return text_is_fine(text, strnlen(text, bytes), kind) ? NULL : text_rules[kind].why;
}

static const char *command_why(const struct members_command *c)
{
    unsigned parts = parts_of(c->kind);
    const char *why = parts == 0 ? "is of an unknown kind" : NULL;

    if (why == NULL && parts & GEOMETRY) why = geometry_why(c->n_groups, c->replicas);
    if (why == NULL && parts & EPOCH && c->epoch > EPOCH_MAX) why = "has an epoch that cannot be";
    if (why == NULL && parts & OLD && c->old == 0) why = "replaces the id 0";
    if (why == NULL && parts & ID && c->id == 0) why = "has the id 0";
    if (why == NULL && parts & NAME) why = field_why(c->name, sizeof c->name, TEXT_NAME);
    if (why == NULL && parts & ADDRESSES) {
        why = field_why(c->client, sizeof c->client, TEXT_ADDRESS_OR_NONE);
        if (why == NULL) why = field_why(c->peer, sizeof c->peer, TEXT_ADDRESS);
    }
    if (why == NULL && parts & LINE) why = field_why(c->text, sizeof c->text, TEXT_LINE);
    return why;
}

int members_command_encode(const struct members_command *c, void *at, struct error *error)
{
    struct pack w = pack_into(at, MEMBERS_COMMAND_BYTES);
    unsigned parts = parts_of(c->kind);
    const char *why = command_why(c);

    if (why != NULL) return error_set(error, LOOM_E_INVALID, "a command of the cluster %s", why);
    pack_number(&w, FORMAT, 1);
    pack_number(&w, c->kind, 1);
    if (parts & CLUSTER) pack_bytes(&w, c->cluster, sizeof c->cluster);
    if (parts & GEOMETRY) {
        pack_number(&w, c->n_groups, 4);
        pack_number(&w, c->replicas, 4);
    }
    if (parts & EPOCH) pack_number(&w, c->epoch, 8);
    if (parts & OLD) pack_number(&w, c->old, 8);
    if (parts & ID) pack_number(&w, c->id, 8);
    if (parts & UUID) pack_bytes(&w, c->uuid, sizeof c->uuid);
    if (parts & NAME) put_text(&w, c->name);
    if (parts & ADDRESSES) {
        put_text(&w, c->client);
        put_text(&w, c->peer);
    }
    if (parts & LINE) {
        pack_number(&w, c->at_ms, 8);
        put_text(&w, c->text);
    }
    LOOM_ASSERT(!w.full);
    return (int)(w.at - (char *)at);
}

int members_command_decode(struct slice payload, struct members_command *ret, struct error *error)
{
    struct reader r = {payload.at, payload.at + payload.bytes, NULL};
    struct members_command c = {0};
    unsigned parts;

    if (get_number(&r, 1) != FORMAT) reader_fail(&r, "has an unknown format");
    c.kind = (enum members_kind)get_number(&r, 1);
    parts = parts_of(c.kind);
    if (parts & CLUSTER) get_bytes(&r, c.cluster, sizeof c.cluster);
    if (parts & GEOMETRY) {
        c.n_groups = (uint32_t)get_number(&r, 4);
        c.replicas = (uint32_t)get_number(&r, 4);
    }
    if (parts & EPOCH) c.epoch = get_number(&r, 8);
    if (parts & OLD) c.old = get_number(&r, 8);
    if (parts & ID) c.id = get_number(&r, 8);
    if (parts & UUID) get_bytes(&r, c.uuid, sizeof c.uuid);
    if (parts & NAME) get_text(&r, c.name, TEXT_NAME);
    if (parts & ADDRESSES) {
        get_text(&r, c.client, TEXT_ADDRESS_OR_NONE);
        get_text(&r, c.peer, TEXT_ADDRESS);
    }
    if (parts & LINE) {
        c.at_ms = get_number(&r, 8);
        get_text(&r, c.text, TEXT_LINE);
    }
    if (r.why == NULL) r.why = command_why(&c);
    if (r.at != r.end) reader_fail(&r, "has bytes after its end");
    if (r.why != NULL)
        return error_set(error, LOOM_E_CORRUPT, "a command of the cluster of %zu bytes %s",
                         payload.bytes, r.why);
    *ret = c;
    return 0;
}

/* ---- the whole state ------------------------------------------------------------------------- */

static uint64_t first_audit(uint64_t n_audits)
{
    return n_audits < MEMBERS_AUDITS_MAX ? 0 : n_audits - MEMBERS_AUDITS_MAX;
}

static void put_member(struct pack *w, const struct members_node *member)
{
    pack_number(w, member->id, 8);
    pack_number(w, member->joined, 8);
    pack_number(w, member->state, 1);
    pack_bytes(w, member->uuid, sizeof member->uuid);
    put_text(w, member->name);
    put_text(w, member->client);
    put_text(w, member->peer);
}

size_t members_encode(const struct members *members, void *at, size_t room)
{
    struct pack w = pack_into(at, room);

    pack_number(&w, FORMAT, 1);
    pack_bytes(&w, members->cluster, sizeof members->cluster);
    pack_number(&w, members->n_groups, 4);
    pack_number(&w, members->replicas, 4);
    pack_number(&w, members->epoch, 8);
    pack_number(&w, members->n_joined, 8);
    pack_number(&w, members->n, 4);
    for (uint32_t i = 0; i < members->n; i++) put_member(&w, &members->all[i]);
    pack_number(&w, members->n_removed, 4);
    for (uint32_t i = 0; i < members->n_removed; i++) pack_number(&w, members->removed[i], 8);
    pack_number(&w, members->n_audits, 8);
    for (uint64_t i = first_audit(members->n_audits); i < members->n_audits; i++) {
        const struct members_audit *line = &members->audits[i % MEMBERS_AUDITS_MAX];
        pack_number(&w, line->at_ms, 8);
        put_text(&w, line->text);
    }
    return packed(&w).bytes;
}

static void get_head(struct reader *r, struct members *ret)
{
    const char *why;

    if (get_number(r, 1) != FORMAT) reader_fail(r, "has an unknown format");
    get_bytes(r, ret->cluster, sizeof ret->cluster);
    ret->n_groups = (uint32_t)get_number(r, 4);
    ret->replicas = (uint32_t)get_number(r, 4);
    ret->epoch = get_number(r, 8);
    ret->n_joined = get_number(r, 8);
    if (ret->epoch == 0) { /* no cluster yet: nothing at all is known */
        if (ret->n_groups != 0 || ret->replicas != 0 || ret->n_joined != 0)
            reader_fail(r, "has a cluster before the first one");
        return;
    }
    why = geometry_why(ret->n_groups, ret->replicas);
    if (why != NULL) reader_fail(r, why);
}

static void get_member(struct reader *r, const struct members *before, struct members_node *ret)
{
    ret->id = get_number(r, 8);
    ret->joined = get_number(r, 8);
    ret->state = (enum member_state)get_number(r, 1);
    get_bytes(r, ret->uuid, sizeof ret->uuid);
    get_text(r, ret->name, TEXT_NAME);
    get_text(r, ret->client, TEXT_ADDRESS_OR_NONE);
    get_text(r, ret->peer, TEXT_ADDRESS);
    if (r->why != NULL) return;
    if (ret->id == 0 || members_find(before, ret->id) != NULL)
        reader_fail(r, "has an id 0, or one twice");
    if (ret->state < MEMBER_JOINING || ret->state > MEMBER_LEAVING)
        reader_fail(r, "has a member in an unknown state");
    if (ret->joined > before->n_joined || ret->joined == 0 ||
        (before->n > 0 && before->all[before->n - 1].joined >= ret->joined))
        reader_fail(r, "has members in a wrong order");
    for (uint32_t i = 0; i < before->n && ret->state != MEMBER_LEAVING; i++)
        if (before->all[i].state != MEMBER_LEAVING && !strcmp(before->all[i].name, ret->name))
            reader_fail(r, "has a name twice");
}

static void get_removed(struct reader *r, struct members *ret)
{
    uint32_t n = (uint32_t)get_number(r, 4);

    if (n > MEMBERS_REMOVED_MAX) reader_fail(r, "has too many removed ids");
    for (uint32_t i = 0; i < n && r->why == NULL; i++) {
        uint64_t id = get_number(r, 8);
        if (r->why == NULL && (id == 0 || members_state(ret, id) != MEMBER_UNKNOWN))
            reader_fail(r, "has a removed id that is a member, or there twice");
        ret->removed[ret->n_removed++] = id;
    }
}

static void get_audits(struct reader *r, struct members *ret)
{
    uint64_t n = get_number(r, 8);

    for (uint64_t i = first_audit(n); i < n && r->why == NULL; i++) {
        struct members_audit *line = &ret->audits[i % MEMBERS_AUDITS_MAX];
        line->at_ms = get_number(r, 8);
        get_text(r, line->text, TEXT_LINE);
    }
    ret->n_audits = n;
}

int members_decode(struct slice bytes, struct members *ret, struct error *error)
{
    struct reader r = {bytes.at, bytes.at + bytes.bytes, NULL};
    struct members *m = mem_zalloc(MEM_OTHER, sizeof *m);
    uint32_t n;

    if (m == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the cluster's members");
    get_head(&r, m);
    n = (uint32_t)get_number(&r, 4);
    if (n > MEMBERS_MAX) reader_fail(&r, "has too many members");
    for (uint32_t i = 0; i < n && r.why == NULL; i++) {
        get_member(&r, m, &m->all[i]);
        m->n++;
    }
    get_removed(&r, m);
    get_audits(&r, m);
    if (m->epoch == 0 && (m->n > 0 || m->n_removed > 0 || m->n_audits > 0))
        reader_fail(&r, "has members before the cluster");
    if (r.at != r.end) reader_fail(&r, "has bytes after its end");
    if (r.why == NULL) *ret = *m;
    mem_free(MEM_OTHER, m);
    if (r.why == NULL) return 0;
    return error_set(error, LOOM_E_CORRUPT, "a list of members of %zu bytes %s", bytes.bytes,
                     r.why);
}
