/* member_check.c - entries that a peer sends, before they are in our log. */
#include "core/replica/cluster_private.h"

#include <inttypes.h>

/* Without it: what a peer has garbled is in our log once it is committed, nobody can apply it, and
 * this node ends, now and whenever it starts again. */
int member_check(struct group *group, const struct peer *peer,
                 const struct adapter_message *message, struct error *error)
{
    struct members_command command;
    struct error why = {0};
    int rc = 0;

    if (message->kind != ADAPTER_APPEND) return 0;
    for (uint32_t i = 0; i < message->append.n; i++) {
        const struct adapter_entry *entry = &message->append.entries[i];

        if (entry->type != ADAPTER_COMMAND) continue;
        rc = group->member->metadata ? members_command_decode(entry->payload, &command, &why)
                                     : applier_check(group->member->applier, entry->payload, &why);
        if (rc == LOOM_E_NOMEM) return error_set(error, rc, "%s", why.text);
        if (rc != 0)
            return error_set(error, LOOM_E_INVALID,
                             "group %u: '%s' sends entry %" PRIu64 ", which nobody can apply: %s",
                             group->index, peer->name, entry->index, why.text);
    }
    return 0;
}
