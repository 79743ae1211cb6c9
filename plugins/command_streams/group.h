/* group.h - consumer groups, their consumers, and what those have not acknowledged.
 *
 * Each group and each consumer has a list: a number that is the order of its elements.
 *
 *                    order               name             value
 *   STREAM_RECORDS   GROUPS_LIST         a group's        struct group_state
 *                    a group's list      a consumer's     struct consumer_state
 *                    a consumer's list   the consumer's   none: this leads from a list to a name
 *   STREAM_PENDING   a group's list      an id, raw       struct delivery
 *                    a consumer's list   an id, raw       none
 *
 * So each is found in O(log n), and a list's length is a difference of ranks.  The structures here
 * are copies; a name is the caller's, or lies in the stream and ends with its next change.
 */
#ifndef PLUGINS_COMMAND_STREAMS_GROUP_H
#define PLUGINS_COMMAND_STREAMS_GROUP_H

#include "plugins/command_streams/stream.h"

#define GROUPS_LIST 1
#define READ_UNKNOWN (-1)
#define NEVER_ACTIVE (-1)

struct group {
    struct loom_span name;
    struct group_state {
        uint64_t list;
        struct stream_id last; /* delivered */
        int64_t read;          /* how many entries were ever added up to last, or READ_UNKNOWN */
    } state;
};

struct consumer {
    struct loom_span name;
    struct consumer_state {
        uint64_t list;
        int64_t seen_ms, active_ms; /* when it last asked; last got something, or NEVER_ACTIVE */
    } state;
};

struct delivery {
    uint64_t owner; /* a consumer's list */
    int64_t time_ms;
    uint64_t count;
};

/* elapsed_ms - negative if it lies ahead.  Times come from clients, so this may wrap around. */
static inline int64_t elapsed_ms(const struct loom_call *call, int64_t since_ms)
{
    return (int64_t)(call->now_ms - (uint64_t)since_ms);
}

/* stream_list_seek - to a list's first element; returns how many it has. */
uint64_t stream_list_seek(struct stream *s, unsigned sequence, uint64_t list, struct cursor *ret);
uint64_t stream_list_count(struct stream *s, unsigned sequence, uint64_t list);
static inline bool stream_list_holds(const struct cursor *at, uint64_t list)
{
    return at->valid && at->element.order == list;
}

struct group stream_group_at(const struct cursor *at);
bool stream_group_find(struct stream *s, struct loom_span name, struct group *ret);
/* stream_group_open - the stream of key 0 and the group of argument 2, or -NOGROUP. */
int stream_group_open(struct stream *s, struct loom_call *call, struct group *ret);
/* For XGROUP and XINFO.  stream_group_of_subcommand - the group of argument 3, or -NOGROUP.
 * stream_subcommand_error - in its options; command: their name, in upper case. */
int stream_group_of_subcommand(struct stream *s, struct group *ret);
int stream_subcommand_error(struct loom_call *call, const char *command);
/* stream_group_create - one that is not there yet; sets its list. */
int stream_group_create(struct stream *s, struct group *group);
int stream_group_save(struct stream *s, const struct group *group);
int stream_group_destroy(struct stream *s, const struct group *group);
/* stream_group_advance - the entry with this id is delivered.  first: stream_edge(). */
void stream_group_advance(const struct stream *s, struct stream_id first, struct group *group,
                          struct stream_id id);
/* stream_group_lag - how many entries it has yet to read; false: deletions leave that open. */
bool stream_group_lag(struct stream *s, const struct group *group, int64_t *ret);
/* stream_group_estimate_read - group_state.read of a group at this id, from the header alone. */
int64_t stream_group_estimate_read(const struct stream *s, struct stream_id first,
                                   struct stream_id id);

struct consumer consumer_at(const struct cursor *at);
bool consumer_find(struct stream *s, const struct group *group, struct loom_span name,
                   struct consumer *ret);
/* consumer_enter - consumer_obtain() for a client, in the stream of this key: a new one is told. */
int consumer_enter(struct stream *s, uint32_t key, const struct group *group, struct loom_span name,
                   struct consumer *ret);
/* consumer_obtain - find it, or create it as seen now: 0, 1 if it is new, or an error. */
int consumer_obtain(struct stream *s, const struct group *group, struct loom_span name,
                    struct consumer *ret);
int consumer_save(struct stream *s, const struct group *group, const struct consumer *consumer);
int consumer_destroy(struct stream *s, const struct group *group, const struct consumer *consumer);
struct loom_span consumer_name(struct stream *s, uint64_t list);

/* pending_next - raises *id to the first one of a list that is not less.  false: there is none. */
bool pending_next(struct stream *s, uint64_t list, struct stream_id *id, struct cursor *ret);
/* pending_find - false, and zeros: it is not pending. */
bool pending_find(struct stream *s, const struct group *group, struct stream_id id,
                  struct delivery *ret);
/* pending_put - whether it was pending or not, and for whichever consumer.  It and
 * pending_remove() change all of the lists or none. */
int pending_put(struct stream *s, const struct group *group, struct stream_id id,
                struct delivery delivery);
/* pending_remove - 1, 0 if it was not pending, or an error. */
int pending_remove(struct stream *s, const struct group *group, struct stream_id id);

#endif
