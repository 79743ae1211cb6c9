/* This file serializes the membership table (members.h). Commands are encoded for the Raft log. The
 * whole table is encoded for snapshots and for nodes outside the membership group.
 *
 * The numbers below are field sizes in bytes. Integers are little-endian. A string is a two-byte
 * length followed by its bytes.
 *
 *   command   1 format, 1 kind, then the fields of that kind in this order:
 *     ADD       8 id, 16 uuid, name, client, peer, labels
 *     REPLACE   8 old, 8 id, 16 uuid, client, peer, labels
 *     DETACH    16 cluster, 4 groups, 4 replicas, 8 epoch, as ADD without labels, as AUDIT, record
 *     ADDRESS   8 id, client, peer                      AUDIT     8 Unix time in ms, text
 *     SET       4 setting, 4 value                      LABELS    8 id, labels
 *     CONFIGURE record                                  ACTIVATE, LEAVE, REMOVE   8 id
 *
 *   labels    zone, machine, 1 is a reader
 *   record    4 bytes, then the settings record (settings_record.h)
 *
 *   table     1 format, 16 cluster, 4 groups, 4 replicas, 8 epoch, 8 nodes that ever joined
 *             4 n, n times: 8 id, 8 joined, 1 state, 16 uuid, name, client, peer, labels
 *             4 n, n times: 8 id that was removed
 *             8 audit lines ever added, then the last 64 of them: 8 time, text
 *             16 times 4 setting, record
 *
 * The encoding is canonical and allows no trailing bytes, so equal tables have equal bytes. Each
 * layout is described by one function, which both encodes and decodes. */
#include "core/base/mem.h"
#include "plugins/common/pack.h"
#include "plugins/internal/cluster/placement/members.h"

#define MEMBERS_FORMAT 4
#define EPOCH_MAX (UINT64_MAX / 2) /* This limit ensures that the epoch can still increase. */

struct coder {
    /* Output buffer. If it is zeroed, the coder decodes `in` into a zeroed struct. */
    struct pack out;
    struct unpack in;
    const char *why; /* Description of the first problem found, or NULL. */
};

static void require(struct coder *c, bool holds, const char *why)
{
    if (!holds && c->why == NULL) c->why = why;
}

static void code_bytes(struct coder *c, void *at, size_t n)
{
    if (c->out.start != NULL) pack_bytes(&c->out, at, n);
    else unpack_bytes(&c->in, at, n);
    require(c, !c->in.bad, "the data is truncated");
}
#define CODE(c, field) code_bytes(c, &(field), sizeof(field))

/* ---- common fields --------------------------------------------------------------------------- */

enum text_kind { TEXT_NAME, TEXT_ADDRESS, TEXT_ADDRESS_OR_NONE, TEXT_LINE, TEXT_LABEL };

static void code_text(struct coder *c, char *text, enum text_kind kind)
{
    static const struct {
        size_t bytes_max; /* Maximum size, including the NUL. */
        const char *why;
    } rules[] = {
        [TEXT_NAME] = {MEMBERS_NAME_BYTES, "a node name is malformed"},
        [TEXT_ADDRESS] = {MEMBERS_ADDRESS_BYTES, "a peer address is malformed"},
        [TEXT_ADDRESS_OR_NONE] = {MEMBERS_ADDRESS_BYTES, "a client address is malformed"},
        [TEXT_LINE] = {MEMBERS_TEXT_BYTES,
                       "an audit line is empty, too long or contains control bytes"},
        [TEXT_LABEL] = {MEMBERS_LABEL_BYTES, "the name of a zone or machine is malformed"},
    };
    uint16_t n = (uint16_t)strnlen(text, rules[kind].bytes_max);

    CODE(c, n);
    bool valid =
        n < rules[kind].bytes_max && (n > 0 || kind == TEXT_ADDRESS_OR_NONE || kind == TEXT_LABEL);

    if (valid) code_bytes(c, text, n);
    for (size_t i = 0; valid && i < n; i++) {
        unsigned char byte = (unsigned char)text[i];

        valid = kind == TEXT_LINE ? byte >= ' ' && byte != 0x7f : byte > ' ' && byte < 0x7f;
    }
    require(c, valid, rules[kind].why);
}

static void code_format(struct coder *c)
{
    uint8_t format = MEMBERS_FORMAT;

    CODE(c, format);
    require(c, format == MEMBERS_FORMAT, "it has an unsupported version");
}

static void code_labels(struct coder *c, struct node_labels *labels)
{
    uint8_t is_reader = labels->is_reader;

    code_text(c, labels->zone, TEXT_LABEL);
    code_text(c, labels->machine, TEXT_LABEL);
    CODE(c, is_reader);
    require(c, is_reader <= 1, "the role of a node is unknown");
    if (c->out.start == NULL) labels->is_reader = is_reader == 1;
}

static void code_record(struct coder *c, struct loom_slice *record)
{
    uint32_t bytes = (uint32_t)record->len;

    CODE(c, bytes);
    if (c->out.start == NULL) *record = unpack_slice(&c->in, bytes);
    require(c, !c->in.bad, "the data is truncated");
    require(c, settings_record_is_valid(*record), "the settings record is malformed");
    if (c->out.start != NULL && c->why == NULL && bytes > 0)
        pack_bytes(&c->out, record->data, bytes);
}

static void require_geometry(struct coder *c, uint32_t n_groups, uint32_t replicas)
{
    require(c, n_groups > 0 && n_groups <= RING_GROUPS_MAX && (n_groups & (n_groups - 1)) == 0,
            "the number of groups is not a power of two from 1 to 256");
    require(c, replicas > 0 && replicas <= RING_REPLICAS_MAX,
            "the number of replicas is not between 1 and 7");
}

/* ---- commands -------------------------------------------------------------------------------- */

/* These bits name the fields that a command can contain, in their encoded order. */
enum { CLUSTER = 1, EPOCH = 2, OLD = 4, ID = 8, UUID = 16, NAME = 32, ADDRESSES = 64, LINE = 128 };
enum { SETTING = 256, VALUE = 512, LABELS = 1024, RECORD = 2048 };
static const uint16_t parts_of[] = {
    [MEMBERS_ADD] = ID | UUID | NAME | ADDRESSES | LABELS,
    [MEMBERS_ACTIVATE] = ID,
    [MEMBERS_LEAVE] = ID,
    [MEMBERS_REMOVE] = ID,
    [MEMBERS_ADDRESS] = ID | ADDRESSES,
    [MEMBERS_REPLACE] = OLD | ID | UUID | ADDRESSES | LABELS,
    [MEMBERS_AUDIT] = LINE,
    [MEMBERS_DETACH] = CLUSTER | EPOCH | ID | UUID | NAME | ADDRESSES | LINE | RECORD,
    [MEMBERS_SET] = SETTING | VALUE,
    [MEMBERS_LABELS] = ID | LABELS,
    [MEMBERS_CONFIGURE] = RECORD,
};

static void code_command(struct coder *c, struct members_command *command)
{
    code_format(c);
    code_bytes(c, &command->kind, 1);
    unsigned parts =
        command->kind < sizeof parts_of / sizeof *parts_of ? parts_of[command->kind] : 0;

    require(c, parts != 0, "the command kind is unknown");
    if (parts & CLUSTER) {
        CODE(c, command->cluster);
        CODE(c, command->n_groups);
        CODE(c, command->replicas);
        require_geometry(c, command->n_groups, command->replicas);
    }
    if (parts & EPOCH) CODE(c, command->epoch);
    if (parts & OLD) CODE(c, command->old);
    if (parts & ID) CODE(c, command->id);
    require(c, !(parts & EPOCH) || command->epoch <= EPOCH_MAX, "the epoch is out of range");
    require(c, !(parts & OLD) || command->old != 0, "the id of the replaced node is 0");
    require(c, !(parts & ID) || command->id != 0, "the node id is 0");
    if (parts & UUID) CODE(c, command->uuid);
    if (parts & NAME) code_text(c, command->name, TEXT_NAME);
    if (parts & ADDRESSES) {
        code_text(c, command->client, TEXT_ADDRESS_OR_NONE);
        code_text(c, command->peer, TEXT_ADDRESS);
    }
    if (parts & LINE) {
        CODE(c, command->at_ms);
        code_text(c, command->text, TEXT_LINE);
    }
    if (parts & SETTING) CODE(c, command->setting);
    if (parts & VALUE) CODE(c, command->value);
    if (parts & LABELS) code_labels(c, &command->labels);
    if (parts & RECORD) code_record(c, &command->record);
    require(c, !(parts & SETTING) || command->setting < MEMBERS_SETTINGS, "the setting is unknown");
    require(c, unpack_left(&c->in) == 0, "the data has trailing bytes");
}

int members_command_encode(const struct members_command *command, void *at, struct error *error)
{
    struct coder c = {.out = pack_into(at, MEMBERS_COMMAND_BYTES)};

    code_command(&c, (void *)(uintptr_t)command); /* Encoding does not modify the command. */
    if (c.why != NULL)
        return error_set(error, LOOM_E_INVALID, "invalid membership command: %s", c.why);
    ASSERT(!c.out.full);
    return (int)packed(&c.out).len;
}

int members_command_decode(struct loom_slice payload, struct members_command *ret,
                           struct error *error)
{
    struct coder c = {.in = unpack_of(payload)};

    *ret = (struct members_command){0};
    code_command(&c, ret);
    if (c.why == NULL) return 0;
    return error_set(error, LOOM_E_CORRUPT, "corrupt membership command (%zu bytes): %s",
                     payload.len, c.why);
}

/* ---- the whole state ------------------------------------------------------------------------- */

static void code_state(struct coder *c, struct members *m)
{
    code_format(c);
    CODE(c, m->cluster);
    CODE(c, m->n_groups);
    CODE(c, m->replicas);
    CODE(c, m->epoch);
    CODE(c, m->n_joined);
    CODE(c, m->n);
    require(c, m->n <= MEMBERS_MAX, "it has too many members");
    for (uint32_t i = 0; i < m->n && c->why == NULL; i++) {
        CODE(c, m->all[i].id);
        CODE(c, m->all[i].joined);
        code_bytes(c, &m->all[i].state, 1);
        CODE(c, m->all[i].uuid);
        code_text(c, m->all[i].name, TEXT_NAME);
        code_text(c, m->all[i].client, TEXT_ADDRESS_OR_NONE);
        code_text(c, m->all[i].peer, TEXT_ADDRESS);
        code_labels(c, &m->all[i].labels);
    }
    CODE(c, m->n_removed);
    require(c, m->n_removed <= MEMBERS_REMOVED_MAX, "it has too many removed ids");
    if (c->why == NULL) code_bytes(c, m->removed, m->n_removed * sizeof *m->removed);
    CODE(c, m->n_audits);
    for (uint64_t i = m->n_audits < MEMBERS_AUDITS_MAX ? 0 : m->n_audits - MEMBERS_AUDITS_MAX;
         i < m->n_audits; i++) {
        CODE(c, m->audits[i % MEMBERS_AUDITS_MAX].at_ms);
        code_text(c, m->audits[i % MEMBERS_AUDITS_MAX].text, TEXT_LINE);
    }
    CODE(c, m->settings);
    struct loom_slice record = settings_record_bytes(&m->record);

    code_record(c, &record);
    if (c->out.start == NULL && c->why == NULL) settings_record_store(&m->record, record);
    require(c, unpack_left(&c->in) == 0, "the data has trailing bytes");
}

/* require_state() checks that some sequence of commands could have produced the table. */
static void require_state(struct coder *c, const struct members *m)
{
    if (m->epoch > 0) require_geometry(c, m->n_groups, m->replicas);
    else
        require(c, m->n_groups == 0 && m->replicas == 0 && m->n_joined == 0,
                "it has cluster parameters although its epoch is 0");
    for (const struct members_node *at = m->all; at < m->all + m->n; at++) {
        require(c, at->id != 0 && members_find(m, at->id) == at, "a node id is 0 or duplicated");
        require(c, at->state >= MEMBER_JOINING && at->state <= MEMBER_LEAVING,
                "a member has an unknown state");
        require(c, at->joined > (at > m->all ? at[-1].joined : 0) && at->joined <= m->n_joined,
                "the members are not in the order of joining");
        for (const struct members_node *before = m->all; before < at; before++)
            require(c,
                    at->state == MEMBER_LEAVING || before->state == MEMBER_LEAVING ||
                        strcmp(at->name, before->name) != 0,
                    "a node name is duplicated");
    }
    for (uint32_t i = 0; i < m->n_removed; i++) {
        bool valid = m->removed[i] != 0 && members_find(m, m->removed[i]) == NULL;

        for (uint32_t k = 0; k < i; k++) valid &= m->removed[k] != m->removed[i];
        require(c, valid, "a removed id is 0, duplicated or still a member");
    }
    require(c, m->epoch > 0 || (m->n_removed == 0 && m->n_audits == 0),
            "it has removed ids or audit lines although its epoch is 0");
}

size_t members_encode(const struct members *members, void *at, size_t capacity)
{
    struct coder c = {.out = pack_into(at, capacity)};

    code_state(&c, (void *)(uintptr_t)members); /* Encoding does not modify the table. */
    return packed(&c.out).len;
}

int members_decode(struct loom_slice bytes, struct members *ret, struct error *error)
{
    struct coder c = {.in = unpack_of(bytes)};
    struct members *m = mem_zalloc(MEM_OTHER, sizeof *m);

    if (m == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot decode the membership table: out of memory");
    code_state(&c, m);
    if (c.why == NULL) require_state(&c, m);
    if (c.why == NULL) *ret = *m;
    mem_free(MEM_OTHER, m);
    if (c.why == NULL) return 0;
    return error_set(error, LOOM_E_CORRUPT, "corrupt membership table (%zu bytes): %s", bytes.len,
                     c.why);
}
