/* entry.c - see entry.h. */
#include "plugins/audit/entry.h"

#include <inttypes.h>
#include <string.h>

#define NODE_ID_BYTES 64u /* none of which needs an escape */

_Static_assert(6 * sizeof(struct entry) + NODE_ID_BYTES + 160 <= CHAIN_BODY_BYTES, "all fits");

void entry_fill(struct entry *entry, const struct audit_event *event)
{
    size_t n = event->user.bytes < sizeof entry->user ? event->user.bytes : sizeof entry->user;

    entry->unix_ms = clock_unix_ms();
    entry->client_id = event->session != NULL ? event->session->id : 0;
    entry->kind = event->kind;
    entry->outcome = event->outcome;
    entry->user_bytes = (uint32_t)n;
    if (n > 0) memcpy(entry->user, event->user.at, n);
    snprintf(entry->from, sizeof entry->from, "%s", event->from);
    snprintf(entry->what, sizeof entry->what, "%s", event->what);
}

static char *put_member(char *at, const char *name, const char *text, size_t bytes)
{
    if (bytes == 0) return at;
    at += sprintf(at, ",\"%s\":\"", name);
    for (size_t i = 0; i < bytes; i++) {
        uint8_t c = (uint8_t)text[i];

        if (c == '"' || c == '\\') *at++ = '\\';
        if (c >= ' ' && c <= '~') *at++ = (char)c;
        else at += sprintf(at, "\\u%04x", c);
    }
    *at++ = '"';
    return at;
}

size_t entry_format(const struct entry *entry, const char *node_id, char ret[CHAIN_BODY_BYTES])
{
    char *at = ret + sprintf(ret, "\"node\":\"%.*s\",\"kind\":\"%s\",\"outcome\":\"%s\"",
                             (int)NODE_ID_BYTES, node_id, audit_kind_name(entry->kind),
                             audit_outcome_name(entry->outcome));

    at = put_member(at, "user", entry->user, entry->user_bytes);
    if (entry->client_id != 0) at += sprintf(at, ",\"client\":%" PRIu64, entry->client_id);
    at = put_member(at, "from", entry->from, strlen(entry->from));
    at = put_member(at, "what", entry->what, strlen(entry->what));
    return (size_t)(at - ret);
}
