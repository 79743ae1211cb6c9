/* This file copies audit events and formats them as JSON. */
#include "plugins/internal/audit/entry.h"

#include <inttypes.h>
#include <string.h>

#include "core/base/json.h"

/* Maximum length of a node id. Its characters never need JSON escapes. */
#define NODE_ID_BYTES 64u

static_assert(JSON_ESCAPE_BYTES * sizeof(struct entry) + NODE_ID_BYTES + 160 <= CHAIN_BODY_BYTES,
              "a fully escaped entry must fit in CHAIN_BODY_BYTES");

void entry_fill(struct entry *entry, const struct audit_event *event)
{
    size_t n = event->user.len < sizeof entry->user ? event->user.len : sizeof entry->user;

    entry->unix_ms = clock_unix_ms();
    entry->client_id = event->session != NULL ? event->session->id : 0;
    entry->kind = event->kind;
    entry->outcome = event->outcome;
    entry->user_bytes = (uint32_t)n;
    if (n > 0) memcpy(entry->user, event->user.data, n);
    snprintf(entry->from, sizeof entry->from, "%s", event->from);
    snprintf(entry->description, sizeof entry->description, "%s", event->message);
}

static void add_unless_empty(struct json *json, const char *name, struct loom_slice text)
{
    if (text.len > 0) json_member(json, name, text);
}

size_t entry_format(const struct entry *entry, const char *node_id, char ret[CHAIN_BODY_BYTES])
{
    struct json json = json_to_buffer(ret, CHAIN_BODY_BYTES, JSON_ASCII);

    json_raw(&json, "\"node\":\"%.*s\",\"kind\":\"%s\",\"outcome\":\"%s\"", (int)NODE_ID_BYTES,
             node_id, audit_kind_name(entry->kind), audit_outcome_name(entry->outcome));
    add_unless_empty(&json, "user", slice_of(entry->user, entry->user_bytes));
    if (entry->client_id != 0) json_raw(&json, ",\"client\":%" PRIu64, entry->client_id);
    add_unless_empty(&json, "from", slice_of_text(entry->from));
    add_unless_empty(&json, "what", slice_of_text(entry->description));
    return json.used_bytes;
}
