/* entry.h - an event that owns its bytes, and its form in a line.  [any-thread] */
#ifndef PLUGINS_AUDIT_ENTRY_H
#define PLUGINS_AUDIT_ENTRY_H

#include "core/server/audit.h"
#include "plugins/audit/chain.h"

struct entry {
    uint64_t unix_ms, client_id; /* 0: no client */
    enum audit_kind kind;
    enum audit_outcome outcome;
    uint32_t user_bytes;
    char user[64], from[64], what[AUDIT_WHAT_BYTES];
};

/* entry_fill - of an event as a module is told it; what is too long is cut. */
void entry_fill(struct entry *entry, const struct audit_event *event);
/* entry_format - members of a JSON object, all ASCII: any other byte is written as \u00XX.  Returns
 * the length. */
size_t entry_format(const struct entry *entry, const char *node_id, char ret[CHAIN_BODY_BYTES]);

#endif
