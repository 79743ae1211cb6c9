/* These functions ask a node about the state database of its sources (docs/guides/sources.md).
 * While that database is reserved, the node refuses ordinary commands in it. */
#ifndef TOOLS_LOOMCTL_TRANSFER_SOURCE_STATE_H
#define TOOLS_LOOMCTL_TRANSFER_SOURCE_STATE_H

#include "tools/loomctl/cli/args.h"

#define SOURCE_STATE_LETTERS "loom:dead-letter"
#define SOURCE_STATE_NONE UINT64_MAX

/* source_state_database() sets *ret to SOURCE_STATE_NONE for a server that has no such setting. */
int source_state_database(struct link *link, uint64_t *ret, struct error *error);

/* A member knows only its own Raft groups, so each number is the highest of any member. */
struct source_state {
    uint64_t n_pending, n_stranded;
    bool has_letters;
};
/* source_state_ask() connects to every member, and prints a warning if one does not answer. */
struct source_state source_state_ask(struct link *link, const struct ctl_args *args);
/* source_state_find() sets *ret_db like source_state_database(), and *ret_is_reserved to true if
 * any member has reserved it. Unless the node is a target, whose sources are off, it warns that
 * any pending writes and dead letters are left out. It selects database 0. */
int source_state_find(struct link *link, const struct ctl_args *args, bool is_target,
                      uint64_t *ret_db, bool *ret_is_reserved, struct error *error);

#endif
