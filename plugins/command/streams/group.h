/* These functions manage the consumer groups of a stream, their consumers, and their pending
 * (delivered but not acknowledged) entries.
 *
 * Each group and each consumer has a unique list number. The collection elements that have this
 * number as their order form its list.
 *
 *                    order               name              value
 *   STREAM_RECORDS   GROUPS_LIST         group name        struct group_state
 *                    a group's list      consumer name     struct consumer_state
 *                    a consumer's list   consumer name     none (maps a list number to its name)
 *   STREAM_PENDING   a group's list      raw entry ID      struct delivery
 *                    a consumer's list   raw entry ID      none
 *
 * Every record is therefore found in O(log n), and the length of a list is a difference of two
 * ranks. The structures below are copies of the records. A name in them either belongs to the
 * caller, or points into the stream and is valid until the stream is modified. */
#ifndef PLUGINS_COMMAND_STREAMS_GROUP_H
#define PLUGINS_COMMAND_STREAMS_GROUP_H

#include "plugins/command/streams/stream.h"

#define GROUPS_LIST 1
#define READ_UNKNOWN (-1)
#define NEVER_ACTIVE (-1)

struct group {
    struct loom_slice name;
    struct group_state {
        uint64_t list;
        struct stream_id last; /* ID of the last delivered entry. */
        /* Number of entries ever added up to and including `last`, or READ_UNKNOWN. */
        int64_t read;
    } state;
};

struct consumer {
    struct loom_slice name;
    struct consumer_state {
        uint64_t list;
        /* Times of the consumer's last read attempt and of its last delivery (or NEVER_ACTIVE). */
        int64_t seen_ms, active_ms;
    } state;
};

struct delivery {
    uint64_t owner; /* List number of the consumer that owns the entry. */
    int64_t time_ms;
    uint64_t count;
};

/* elapsed_ms() returns the time since since_ms, which is negative for a future time. Clients can
 * supply any time, so the subtraction may wrap around. */
static inline int64_t elapsed_ms(const struct loom_call *call, int64_t since_ms)
{
    return (int64_t)(call->now_ms - (uint64_t)since_ms);
}

/* stream_list_seek() positions *ret at the first element of a list, and returns the list's
 * length. */
uint64_t stream_list_seek(struct stream *s, unsigned sequence, uint64_t list, struct cursor *ret);
uint64_t stream_list_count(struct stream *s, unsigned sequence, uint64_t list);
static inline bool stream_list_holds(const struct cursor *at, uint64_t list)
{
    return at->valid && at->element.order == list;
}

struct group stream_group_at(const struct cursor *at);
bool stream_group_find(struct stream *s, struct loom_slice name, struct group *ret);
/* stream_group_open() opens the stream under the command's first key, and finds the group that
 * argument 2 names. It replies with -NOGROUP if either is missing. */
int stream_group_open(struct stream *s, struct loom_call *call, struct group *ret);
/* These two functions serve XGROUP and XINFO. stream_group_of_subcommand() finds the group that
 * argument 3 names, or replies with -NOGROUP. stream_subcommand_error() replies with the error for
 * invalid subcommand options. `command` is "XGROUP" or "XINFO". */
int stream_group_of_subcommand(struct stream *s, struct group *ret);
int stream_subcommand_error(struct loom_call *call, const char *command);
/* stream_group_create() stores a group that must not exist yet, and assigns its list number. */
int stream_group_create(struct stream *s, struct group *group);
int stream_group_save(struct stream *s, const struct group *group);
int stream_group_destroy(struct stream *s, const struct group *group);
/* stream_group_advance() updates *group after the entry with this ID has been delivered. `first` is
 * the ID of the stream's first entry (see stream_edge()). */
void stream_group_advance(const struct stream *s, struct stream_id first, struct group *group,
                          struct stream_id id);
/* stream_group_lag() computes the number of entries that the group has not read yet. It returns
 * false if deletions make that number unknown. */
bool stream_group_lag(struct stream *s, const struct group *group, int64_t *ret);
/* stream_group_estimate_read() derives group_state.read from the stream's header, for a group that
 * has read up to `id`. It returns READ_UNKNOWN if the header is not sufficient. */
int64_t stream_group_estimate_read(const struct stream *s, struct stream_id first,
                                   struct stream_id id);

struct consumer consumer_at(const struct cursor *at);
bool consumer_find(struct stream *s, const struct group *group, struct loom_slice name,
                   struct consumer *ret);
/* consumer_enter() works like consumer_obtain(). For a new consumer it also publishes a keyspace
 * event on the command's key number `key`. */
int consumer_enter(struct stream *s, uint32_t key, const struct group *group,
                   struct loom_slice name, struct consumer *ret);
/* consumer_obtain() finds a consumer, or creates it with the current time as its seen-time. It
 * returns 0 if the consumer existed, 1 if it is new, or a negative LOOM_E_* code. */
int consumer_obtain(struct stream *s, const struct group *group, struct loom_slice name,
                    struct consumer *ret);
int consumer_save(struct stream *s, const struct group *group, const struct consumer *consumer);
int consumer_destroy(struct stream *s, const struct group *group, const struct consumer *consumer);
struct loom_slice consumer_name(struct stream *s, uint64_t list);

/* pending_next() advances *id to the first ID in a list that is not less than *id. It returns false
 * if there is none. */
bool pending_next(struct stream *s, uint64_t list, struct stream_id *id, struct cursor *ret);
/* pending_find() copies the delivery record of a pending entry to *ret. If the entry is not
 * pending, it zeroes *ret and returns false. */
bool pending_find(struct stream *s, const struct group *group, struct stream_id id,
                  struct delivery *ret);
/* pending_put() makes an entry pending for delivery.owner, replacing any earlier delivery to any
 * consumer. It and pending_remove() update either all affected lists or none. */
int pending_put(struct stream *s, const struct group *group, struct stream_id id,
                struct delivery delivery);
/* pending_remove() returns 1 if it removed the pending entry, 0 if the entry was not pending, or a
 * negative LOOM_E_* code. */
int pending_remove(struct stream *s, const struct group *group, struct stream_id id);

#endif
