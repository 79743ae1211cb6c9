/* This file encodes and decodes Raft messages. */
#include "plugins/internal/cluster/transport/message.h"

#include <string.h>

#include "core/base/mem.h"
#include "plugins/common/pack.h"

#define FIELD(name, bytes) {offsetof(struct message_in, name), bytes}

/* For each kind of message, these are the fields that follow the kind and the term. */
static const struct pack_field layouts[][6] = {
    [RAFT_APPEND] = {FIELD(message.append.prev_index, 8), FIELD(message.append.prev_term, 8),
                     FIELD(message.append.commit, 8), FIELD(sent_ms, 8),
                     FIELD(message.append.n, 4)},
    [RAFT_APPEND_RESULT] = {FIELD(message.append_result.rejected, 8),
                            FIELD(message.append_result.last_index, 8), FIELD(echo_term, 8),
                            FIELD(echo_ms, 8)},
    [RAFT_VOTE] = {FIELD(message.vote.last_index, 8), FIELD(message.vote.last_term, 8),
                   FIELD(message.vote.disrupt, 1), FIELD(message.vote.pre_vote, 1)},
    [RAFT_VOTE_RESULT] = {FIELD(message.vote_result.granted, 1),
                          FIELD(message.vote_result.pre_vote, 1)},
    [RAFT_INSTALL] = {FIELD(message.install.last_index, 8), FIELD(message.install.last_term, 8),
                      FIELD(message.install.config_index, 8), FIELD(message.install.config.len, 4)},
    [RAFT_TIMEOUT_NOW] = {FIELD(message.timeout_now.last_index, 8),
                          FIELD(message.timeout_now.last_term, 8), FIELD(sent_ms, 8)},
};

size_t message_head(const struct raft_message *message, uint64_t sent_ms, uint64_t echo_term,
                    uint64_t echo_ms, char *at)
{
    const struct message_in whole = {*message, sent_ms, echo_term, echo_ms, NULL, 0};
    struct pack p = pack_into(at, MESSAGE_HEAD_MAX);

    pack_u8(&p, (uint8_t)message->kind);
    pack_u64(&p, message->term);
    pack_fields(&p, layouts[message->kind], &whole);
    return packed(&p).len;
}

void message_entry_head(uint64_t term, uint8_t type, size_t bytes, char *at)
{
    le_put(le_put(le_put(at, term, 8), type, 1), bytes, 4);
}

static int unpack_entries(struct unpack *u, struct message_in *in, struct error *error)
{
    struct raft_append *append = &in->message.append;

    if (append->n > RAFT_ENTRIES_MAX)
        return error_set(error, LOOM_E_INVALID, "invalid Raft message: too many entries (%u)",
                         append->n);
    if (append->n > in->capacity) {
        void *at = mem_realloc(MEM_LOG, in->entries, append->n * sizeof *in->entries);

        if (at == NULL)
            return error_set(error, LOOM_E_NOMEM, "cannot parse a Raft message: out of memory");
        in->entries = at;
        in->capacity = append->n;
    }
    for (uint32_t i = 0; i < append->n && !u->bad; i++) {
        struct raft_entry *entry = &in->entries[i];

        entry->index = append->prev_index + 1 + i;
        entry->term = unpack_u64(u);
        entry->type = (enum raft_entry_type)unpack_u8(u);
        entry->payload = unpack_slice(u, unpack_u32(u));
    }
    append->entries = in->entries;
    return 0;
}

void message_in_free(struct message_in *in)
{
    mem_free(MEM_LOG, in->entries);
    *in = (struct message_in){0};
}

int message_parse(struct loom_slice payload, struct message_in *in, struct error *error)
{
    struct unpack u = unpack_of(payload);
    struct raft_message *m = &in->message;
    int kind = unpack_u8(&u), rc = 0;

    if (kind < RAFT_APPEND || kind > RAFT_TIMEOUT_NOW)
        return error_set(error, LOOM_E_INVALID, "invalid Raft message: unknown kind %d", kind);
    memset(m, 0, sizeof *m);
    in->sent_ms = in->echo_term = in->echo_ms = 0;
    m->kind = (enum raft_message_kind)kind;
    m->term = unpack_u64(&u);
    unpack_fields(&u, layouts[kind], in);
    if (kind == RAFT_INSTALL) m->install.config = unpack_slice(&u, m->install.config.len);
    if (kind == RAFT_APPEND) rc = unpack_entries(&u, in, error);
    if (rc != 0) return rc;
    if (u.bad)
        return error_set(error, LOOM_E_INVALID,
                         "invalid Raft message: kind %d is truncated at %zu bytes", kind,
                         payload.len);
    if (unpack_left(&u) == 0) return 0;
    return error_set(error, LOOM_E_INVALID, "invalid Raft message: kind %d has %zu trailing bytes",
                     kind, unpack_left(&u));
}
