/* This header defines a self-contained copy of an audit event and its JSON form. Any thread may
 * call these functions. */
#ifndef PLUGINS_INTERNAL_AUDIT_ENTRY_H
#define PLUGINS_INTERNAL_AUDIT_ENTRY_H

#include "core/server/audit.h"
#include "plugins/internal/audit/chain.h"

struct entry {
    /* Time of the event, and the client's id, which is 0 if no client is involved. */
    uint64_t unix_ms, client_id;
    enum audit_kind kind;
    enum audit_outcome outcome;
    uint32_t user_bytes;
    char user[64], from[64], description[AUDIT_MESSAGE_BYTES];
};

/* entry_fill() copies an event, as passed to the audit service's record(), into `entry`. Strings
 * that are too long are truncated. */
void entry_fill(struct entry *entry, const struct audit_event *event);
/* entry_format() writes the entry as members of a JSON object and returns the length. The output is
 * ASCII, and any other byte is written as \u00XX. */
size_t entry_format(const struct entry *entry, const char *node_id, char ret[CHAIN_BODY_BYTES]);

#endif
