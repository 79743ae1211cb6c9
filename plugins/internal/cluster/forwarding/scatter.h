/* In a cluster, a command that spans several groups is split into one part for each group.
 *
 *   MGET a b c d            MGET a c -> group 3   values of a, c --+
 *     the client's      --< MGET b   -> group 7   value of b     --+-> values of a, b, c, d
 *     request               MGET d   -> group 9   value of d     --+
 *
 * Each part is handled like any other command: it is batched for its group and then proposed, read
 * or forwarded. Each part is atomic, but the whole command is not. Other clients may see one part
 * applied before another, and if one part fails, others may have been applied. The reply is then
 * the error of the first part that failed.
 *
 * The following commands are split. For any other command, all keys must be in one group, or it is
 * refused with -CROSSSLOT as in Redis.
 * - DEL, UNLINK, EXISTS, TOUCH and commands with LOOM_CMD_SPLITS, such as MGET and MSET, are split
 *   by their keys. Each part repeats the arguments before and after the keys.
 * - DBSIZE, KEYS, RANDOMKEY, FLUSHALL, FLUSHDB, SCRIPT EXISTS and the commands that change scripts
 *   or functions get one part for each group.
 * - SCAN gets one part for the group that its cursor is in, and then a part for the next group
 *   while the page is not full.
 * - EXEC is divided as divide.h describes, and BLPOP and similar commands as pop_in_order.h does.
 *
 * Cluster-aware clients (the parameter `strict`) send each command to the responsible node. Their
 * keys must be in one group, and a read without keys covers only the groups that this node
 * leads. A node that leads no group appears to them as a replica and replies for the whole
 * cluster. A write without keys covers all groups at every node, because a leadership may move
 * to a node that the client has already visited. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_SCATTER_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_SCATTER_H

#include "plugins/internal/cluster/forwarding/gather.h"
#include "plugins/internal/wal/state/delivery.h"

/* These constants describe the SCAN cursor of a cluster. See plugins/internal/keyspace/scan.c. */
#define CURSOR_RANGE_SHIFT 40
#define CURSOR_BITS 53
#define CURSOR_RANGES 256u

enum scatter_where {
    /* The command touches no data or is malformed. It runs locally, which produces the right
     * reply. */
    SCATTER_NOWHERE,
    SCATTER_ONE,     /* All data that the command touches is in group *ret_group. */
    SCATTER_SEVERAL, /* The command must be split with scatter_propose(). */
    SCATTER_REFUSED  /* The command is refused with the error in *ret_error. */
};
/* scatter_classify() determines which groups a command touches. For EXEC, see divide.h. */
enum scatter_where scatter_classify(const struct submit_queue *queue, const struct call *call,
                                    bool strict, uint32_t *ret_group, const char **ret_error);
/* scatter_propose() splits a SCATTER_SEVERAL command and batches its parts. It returns
 * EXECUTE_HOLD after scatter_awaits_leader(), and otherwise EXECUTE_TAKEN. *ret is then the parent
 * request, which completes when all parts do and may be complete already. If *ret is NULL, the
 * reply has been written directly. */
enum execute_action scatter_propose(struct submit_queue *queue, struct call *call, bool strict,
                                    struct request **ret);
/* scatter_again() submits a request that was routed before a split, and is not counted as in
 * flight. If it now spans groups, it becomes the parent of new parts, or fails as a new command
 * would. A command without keys keeps the slots that it was routed to. */
void scatter_again(struct submit_queue *queue, struct request *request);
/* scatter_classify_again() is scatter_classify() within the slots of such a request. *ret_group and
 * *ret_error keep their values unless the command determines them. */
enum scatter_where scatter_classify_again(const struct request *request, const struct call *call,
                                          uint32_t *ret_group, const char **ret_error);
/* scatter_scope_of() returns the groups that now have the slots of such a request.
 * scatter_send_again() submits it to one group, or fails it if error is not NULL. */
struct group_set scatter_scope_of(const struct request *request);
void scatter_send_again(struct submit_queue *queue, struct request *request, uint32_t group,
                        const char *error);
/* scatter_done() takes ownership of a finished part. After the last part it returns the parent
 * request with the combined reply, and otherwise NULL. It runs on the submit queue's thread. */
struct request *scatter_done(struct submit_queue *queue, struct request *request);
/* scatter_forget() is called when a part is freed unfinished because its submit queue is closed. */
void scatter_forget(struct request *request);

/* ---- for the commands of a transaction (divide.h) -------------------------------------------- */

#define SCATTER_CROSSSLOT "CROSSSLOT Keys in request don't hash to the same slot"
#define SCATTER_NO_LEADER                                                                          \
    "CLUSTERDOWN a group has no reachable leader, so the result would be incomplete. Try again"

/* scatter_split_of() returns NULL if the command cannot be split. */
const struct command_split *scatter_split_of(const struct command *command);
/* scatter_accepts() lets a write with LOOM_CMD_SPLITS check its arguments before it is split. If
 * they are invalid, it stores the error and returns false. It accepts any other command. */
#define SCATTER_ERROR_BYTES 512
bool scatter_accepts(const struct call *call, char ret_error[SCATTER_ERROR_BYTES]);
/* scatter_scope() returns the groups that a command without keys covers. */
struct group_set scatter_scope(const struct submit_queue *queue, bool strict);
/* scatter_misses_group() returns true if no reachable peer leads some group outside of `scope`.
 * A client that asks every node would miss that group, so it gets SCATTER_NO_LEADER. */
bool scatter_misses_group(const struct submit_queue *queue, const struct group_set *scope);
/* scatter_awaits_leader() postpones the call and returns true if it misses a group and has not yet
 * waited for cluster.wait. Each transfer of leadership leaves a group without a leader briefly. */
bool scatter_awaits_leader(const struct submit_queue *queue, struct call *call,
                           const struct group_set *scope);
/* scatter_stays_in_db() is for a command without keys. It returns true if db is unsharded and the
 * command needs only the group of that database. */
bool scatter_stays_in_db(const struct wal_node *w, const struct command *command, uint8_t db);
/* scatter_cursor_slot() finds the slot of a SCAN cursor, or returns false if it is invalid. */
bool scatter_cursor_slot(struct loom_slice text, uint16_t *ret);
/* scatter_has_whole_steps() returns false if a key lacks its value. The call reports that. */
static inline bool scatter_has_whole_steps(const struct command *c, uint32_t argc,
                                           const struct key_positions *keys)
{
    uint32_t first = c->first_key > 0 ? (uint32_t)c->first_key : 0;

    return c->key_groups != NULL || c->last_key >= 0 || (argc - first) % keys->step == 0;
}

#endif
