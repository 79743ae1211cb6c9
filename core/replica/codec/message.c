/* message.c - see message.h. */
#include "core/replica/codec/message.h"

#include <string.h>

#include "core/base/mem.h"

/* ---- writing --------------------------------------------------------------------------------- */

static char *put(char *at, uint64_t value, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) at[i] = (char)(value >> (8 * i));
    return at + bytes;
}

static char *put_append(const struct adapter_append *append, uint64_t sent_ms, char *at)
{
    at = put(at, append->prev_index, 8);
    at = put(at, append->prev_term, 8);
    at = put(at, append->commit, 8);
    at = put(at, sent_ms, 8);
    return put(at, append->n, 4);
}

size_t message_head(const struct adapter_message *message, uint64_t sent_ms, uint64_t echo_term,
                    uint64_t echo_ms, char *to)
{
    char *at = put(put(to, message->kind, 1), message->term, 8);

    switch (message->kind) {
    case ADAPTER_APPEND: at = put_append(&message->append, sent_ms, at); break;
    case ADAPTER_APPEND_RESULT:
        at = put(at, message->append_result.rejected, 8);
        at = put(at, message->append_result.last_index, 8);
        at = put(at, echo_term, 8);
        at = put(at, echo_ms, 8);
        break;
    case ADAPTER_VOTE:
        at = put(at, message->vote.last_index, 8);
        at = put(at, message->vote.last_term, 8);
        at = put(at, message->vote.disrupt, 1);
        at = put(at, message->vote.pre_vote, 1);
        break;
    case ADAPTER_VOTE_RESULT:
        at = put(at, message->vote_result.granted, 1);
        at = put(at, message->vote_result.pre_vote, 1);
        break;
    case ADAPTER_INSTALL:
        at = put(at, message->install.last_index, 8);
        at = put(at, message->install.last_term, 8);
        at = put(at, message->install.config_index, 8);
        at = put(at, message->install.config.bytes, 4);
        break;
    case ADAPTER_TIMEOUT_NOW:
        at = put(at, message->timeout_now.last_index, 8);
        at = put(at, message->timeout_now.last_term, 8);
        break;
    }
    return (size_t)(at - to);
}

void message_entry_head(uint64_t term, uint8_t type, size_t bytes, char *at)
{
    put(put(put(at, term, 8), type, 1), bytes, 4);
}

/* ---- reading --------------------------------------------------------------------------------- */

struct reader {
    const uint8_t *at, *end;
    bool short_of;
};

static uint64_t get(struct reader *r, size_t bytes)
{
    uint64_t value = 0;

    if ((size_t)(r->end - r->at) < bytes) {
        r->short_of = true;
        r->at = r->end;
        return 0;
    }
    for (size_t i = 0; i < bytes; i++) value |= (uint64_t)r->at[i] << (8 * i);
    r->at += bytes;
    return value;
}

static struct slice get_bytes(struct reader *r, size_t bytes)
{
    struct slice slice = slice_of(r->at, bytes);

    if ((size_t)(r->end - r->at) < bytes) {
        r->short_of = true;
        r->at = r->end;
        return slice_of(NULL, 0);
    }
    r->at += bytes;
    return slice;
}

static int get_entries(struct reader *r, struct message_in *in, struct error *error)
{
    struct adapter_append *append = &in->message.append;

    if (append->n > ADAPTER_ENTRIES_MAX)
        return error_set(error, LOOM_E_INVALID, "a message with %u entries", append->n);
    if (append->n > in->room) {
        void *at = mem_realloc(MEM_OTHER, in->entries, append->n * sizeof *in->entries);

        if (at == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for a message");
        in->entries = at;
        in->room = append->n;
    }
    for (uint32_t i = 0; i < append->n && !r->short_of; i++) {
        struct adapter_entry *entry = &in->entries[i];

        entry->index = append->prev_index + 1 + i;
        entry->term = get(r, 8);
        entry->type = (enum adapter_type)get(r, 1);
        entry->payload = get_bytes(r, (size_t)get(r, 4));
    }
    append->entries = in->entries;
    return 0;
}

static int get_append(struct reader *r, struct message_in *in, struct error *error)
{
    struct adapter_append *append = &in->message.append;

    append->prev_index = get(r, 8);
    append->prev_term = get(r, 8);
    append->commit = get(r, 8);
    in->sent_ms = get(r, 8);
    append->n = (uint32_t)get(r, 4);
    return get_entries(r, in, error);
}

static void get_install(struct reader *r, struct adapter_snapshot *install)
{
    install->last_index = get(r, 8);
    install->last_term = get(r, 8);
    install->config_index = get(r, 8);
    install->config = get_bytes(r, (size_t)get(r, 4));
}

void message_in_free(struct message_in *in)
{
    mem_free(MEM_OTHER, in->entries);
    *in = (struct message_in){0};
}

int message_parse(struct slice payload, struct message_in *in, struct error *error)
{
    const uint8_t *begin = (const uint8_t *)payload.at;
    struct reader r = {begin, begin + payload.bytes, false};
    struct adapter_message *m = &in->message;
    int rc = 0;

    memset(m, 0, sizeof *m);
    in->sent_ms = in->echo_term = in->echo_ms = 0;
    m->kind = (enum adapter_kind)get(&r, 1);
    m->term = get(&r, 8);
    switch ((int)m->kind) {
    case ADAPTER_APPEND: rc = get_append(&r, in, error); break;
    case ADAPTER_APPEND_RESULT:
        m->append_result.rejected = get(&r, 8);
        m->append_result.last_index = get(&r, 8);
        in->echo_term = get(&r, 8);
        in->echo_ms = get(&r, 8);
        break;
    case ADAPTER_VOTE:
        m->vote.last_index = get(&r, 8);
        m->vote.last_term = get(&r, 8);
        m->vote.disrupt = (uint8_t)get(&r, 1);
        m->vote.pre_vote = (uint8_t)get(&r, 1);
        break;
    case ADAPTER_VOTE_RESULT:
        m->vote_result.granted = (uint8_t)get(&r, 1);
        m->vote_result.pre_vote = (uint8_t)get(&r, 1);
        break;
    case ADAPTER_INSTALL: get_install(&r, &m->install); break;
    case ADAPTER_TIMEOUT_NOW:
        m->timeout_now.last_index = get(&r, 8);
        m->timeout_now.last_term = get(&r, 8);
        break;
    default: return error_set(error, LOOM_E_INVALID, "a message of unknown kind %d", (int)m->kind);
    }
    if (rc != 0) return rc;
    if (r.short_of)
        return error_set(error, LOOM_E_INVALID, "a message of kind %d ends too soon, at %zu bytes",
                         (int)m->kind, payload.bytes);
    if (r.at != r.end)
        return error_set(error, LOOM_E_INVALID, "a message of kind %d has %zu bytes too many",
                         (int)m->kind, (size_t)(r.end - r.at));
    return 0;
}
