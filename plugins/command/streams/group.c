/* This file maintains the records of consumer groups, consumers and pending entries, and keeps
 * their lists consistent. See group.h. */
#include "plugins/command/streams/group.h"

/* ---- lists ---------------------------------------------------------------------------------- */

uint64_t stream_list_seek(struct stream *s, unsigned sequence, uint64_t list, struct cursor *ret)
{
    collection_find(&s->data, sequence, list + 1, loom_slice_of("", 0), ret);
    uint64_t end = ret->rank;
    collection_find(&s->data, sequence, list, loom_slice_of("", 0), ret);
    return end > ret->rank ? end - ret->rank : 0;
}

uint64_t stream_list_count(struct stream *s, unsigned sequence, uint64_t list)
{
    struct cursor at;
    return stream_list_seek(s, sequence, list, &at);
}

static int list_create(struct stream *s, uint64_t *ret)
{
    *ret = GROUPS_LIST + ++s->header.n_lists;
    return stream_save(s);
}

static int list_clear(struct stream *s, unsigned sequence, uint64_t list)
{
    struct cursor at;
    uint64_t n = stream_list_seek(s, sequence, list, &at);
    return n ? cursor_remove(&at, n) : 0;
}

static int list_remove(struct stream *s, unsigned sequence, uint64_t list, struct loom_slice name)
{
    struct cursor at;
    return collection_find(&s->data, sequence, list, name, &at) ? cursor_remove(&at, 1) : 0;
}

/* ---- groups --------------------------------------------------------------------------------- */

struct group stream_group_at(const struct cursor *at)
{
    struct group group = {.name = at->element.name};
    stream_record_read(at->element.value, &group.state, sizeof group.state);
    return group;
}

bool stream_group_find(struct stream *s, struct loom_slice name, struct group *ret)
{
    struct cursor at;
    if (!collection_find(&s->data, STREAM_RECORDS, GROUPS_LIST, name, &at)) return false;
    *ret = (struct group){name, stream_group_at(&at).state};
    return true;
}

int stream_group_open(struct stream *s, struct loom_call *call, struct group *ret)
{
    int rc = stream_open(s, call, 0);
    if (rc || stream_group_find(s, call->argv[2], ret)) return rc;
    return loom_reply_error(call, "NOGROUP No such key '%.*s' or consumer group '%.*s'",
                            QUOTED(call->argv[1]), QUOTED(call->argv[2]));
}

int stream_group_of_subcommand(struct stream *s, struct group *ret)
{
    const struct loom_slice *argv = s->call->argv;
    if (stream_group_find(s, argv[3], ret)) return 0;
    return loom_reply_error(s->call, "NOGROUP No such consumer group '%.*s' for key name '%.*s'",
                            QUOTED(argv[3]), QUOTED(argv[2]));
}

int stream_subcommand_error(struct loom_call *call, const char *command)
{
    return loom_reply_error(
        call, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
        QUOTED(call->argv[1]), command);
}

int stream_group_save(struct stream *s, const struct group *group)
{
    return stream_record_write(s, STREAM_RECORDS,
                               (struct element){GROUPS_LIST, group->name,
                                                loom_slice_of(&group->state, sizeof group->state)});
}

int stream_group_create(struct stream *s, struct group *group)
{
    int rc = list_create(s, &group->state.list);
    return rc ? rc : stream_group_save(s, group);
}

/* The group's own record is removed first. If memory runs out after that, the remaining records are
 * unreachable, because list numbers are never reused. */
int stream_group_destroy(struct stream *s, const struct group *group)
{
    struct cursor at;
    int rc = list_remove(s, STREAM_RECORDS, GROUPS_LIST, group->name);
    while (!rc && stream_list_seek(s, STREAM_RECORDS, group->state.list, &at)) {
        uint64_t list = consumer_at(&at).state.list;
        if (!(rc = cursor_remove(&at, 1)) && !(rc = list_clear(s, STREAM_PENDING, list)))
            rc = list_clear(s, STREAM_RECORDS, list);
    }
    return rc ? rc : list_clear(s, STREAM_PENDING, group->state.list);
}

int64_t stream_group_estimate_read(const struct stream *s, struct stream_id first,
                                   struct stream_id id)
{
    const struct stream_header *h = &s->header;
    int to_last = stream_id_compare(id, h->last), to_first = stream_id_compare(id, first);
    if (!h->added) return 0;
    if (to_last == 0 || (to_last < 0 && !h->length)) return (int64_t)h->added;
    if (to_last > 0 || to_first > 0) return READ_UNKNOWN;
    if (!stream_id_is_zero(id) && stream_id_compare(id, h->max_deleted) < 0) return READ_UNKNOWN;
    if (!stream_id_is_zero(h->max_deleted) && stream_id_compare(h->max_deleted, first) >= 0)
        return READ_UNKNOWN;
    return (int64_t)(h->added - h->length + (to_first == 0));
}

/* read_count_is_valid() returns true if the group's entries-read counter is known, and no entry at
 * or after its last delivered ID has been deleted. */
static bool read_count_is_valid(const struct stream *s, const struct group *group)
{
    const struct stream_header *h = &s->header;
    return group->state.read != READ_UNKNOWN &&
           (!h->length || stream_id_is_zero(h->max_deleted) ||
            stream_id_compare(group->state.last, h->max_deleted) > 0);
}

void stream_group_advance(const struct stream *s, struct stream_id first, struct group *group,
                          struct stream_id id)
{
    if (read_count_is_valid(s, group) && stream_id_compare(group->state.last, first) >= 0)
        group->state.read = (int64_t)((uint64_t)group->state.read + 1);
    else if (s->header.added) group->state.read = stream_group_estimate_read(s, first, id);
    group->state.last = id;
}

bool stream_group_lag(struct stream *s, const struct group *group, int64_t *ret)
{
    int64_t read = s->header.added && read_count_is_valid(s, group)
                       ? group->state.read
                       : stream_group_estimate_read(s, stream_edge(s, false), group->state.last);
    *ret = (int64_t)(s->header.added - (uint64_t)read);
    return read != READ_UNKNOWN;
}

/* ---- consumers ------------------------------------------------------------------------------ */

struct consumer consumer_at(const struct cursor *at)
{
    struct consumer consumer = {.name = at->element.name};
    stream_record_read(at->element.value, &consumer.state, sizeof consumer.state);
    return consumer;
}

bool consumer_find(struct stream *s, const struct group *group, struct loom_slice name,
                   struct consumer *ret)
{
    struct cursor at;
    if (!collection_find(&s->data, STREAM_RECORDS, group->state.list, name, &at)) return false;
    *ret = (struct consumer){name, consumer_at(&at).state};
    return true;
}

int consumer_save(struct stream *s, const struct group *group, const struct consumer *consumer)
{
    return stream_record_write(
        s, STREAM_RECORDS,
        (struct element){group->state.list, consumer->name,
                         loom_slice_of(&consumer->state, sizeof consumer->state)});
}

int consumer_obtain(struct stream *s, const struct group *group, struct loom_slice name,
                    struct consumer *ret)
{
    if (consumer_find(s, group, name, ret)) return 0;
    *ret = (struct consumer){name, {0, (int64_t)s->call->now_ms, NEVER_ACTIVE}};
    int rc = list_create(s, &ret->state.list);
    if (!rc)
        rc = stream_record_write(s, STREAM_RECORDS, (struct element){ret->state.list, name, {0}});
    if (!rc) rc = consumer_save(s, group, ret);
    return rc ? rc : 1;
}

int consumer_enter(struct stream *s, uint32_t key, const struct group *group,
                   struct loom_slice name, struct consumer *ret)
{
    int rc = consumer_obtain(s, group, name, ret);
    if (rc > 0) loom_key_notify(s->call, key, LOOM_EVENT_STREAM, "xgroup-createconsumer");
    return rc;
}

/* remove_pair() removes the pending entry at the cursor and its counterpart in another list, or
 * neither. It leaves the cursor at the following element. */
static int remove_pair(struct stream *s, struct cursor *at, uint64_t other_list)
{
    struct cursor other;
    int rc = cursor_prepare_removal(at);
    if (rc) return rc;
    if (collection_find(&s->data, STREAM_PENDING, other_list, at->element.name, &other)) {
        uint64_t rank = at->rank - (other.rank < at->rank);
        if ((rc = cursor_remove(&other, 1))) return rc;
        collection_seek(&s->data, STREAM_PENDING, rank, at);
    }
    return cursor_remove(at, 1);
}

int consumer_destroy(struct stream *s, const struct group *group, const struct consumer *consumer)
{
    uint64_t list = consumer->state.list;
    struct cursor at;
    uint64_t n = stream_list_seek(s, STREAM_PENDING, list, &at);
    int rc = n ? cursor_prepare_range(&at, n) : 0;
    while (!rc && stream_list_holds(&at, list)) rc = remove_pair(s, &at, group->state.list);
    if (!rc) rc = list_remove(s, STREAM_RECORDS, group->state.list, consumer->name);
    return rc ? rc : list_clear(s, STREAM_RECORDS, list);
}

struct loom_slice consumer_name(struct stream *s, uint64_t list)
{
    struct cursor at;
    collection_find(&s->data, STREAM_RECORDS, list, loom_slice_of("", 0), &at);
    return stream_list_holds(&at, list) ? at.element.name : loom_slice_of("", 0);
}

/* ---- pending entries ------------------------------------------------------------------------ */

static bool pending_seek(struct stream *s, uint64_t list, struct stream_id id, struct cursor *ret)
{
    char raw[ID_RAW_BYTES];
    return collection_find(&s->data, STREAM_PENDING, list, stream_id_to_raw(raw, id), ret);
}

bool pending_next(struct stream *s, uint64_t list, struct stream_id *id, struct cursor *ret)
{
    pending_seek(s, list, *id, ret);
    if (!stream_list_holds(ret, list)) return false;
    struct stream_id found = stream_id_from_raw(ret->element.name);
    if (stream_id_compare(found, *id) < 0)
        return false; /* The data are corrupt, but the caller's loop must still end. */
    *id = found;
    return true;
}

bool pending_find(struct stream *s, const struct group *group, struct stream_id id,
                  struct delivery *ret)
{
    struct cursor at;
    bool found = pending_seek(s, group->state.list, id, &at);
    stream_record_read(found ? at.element.value : loom_slice_of("", 0), ret, sizeof *ret);
    return found;
}

/* prepare_removal() ensures that removing the ID from this list cannot fail later in this
 * command. */
static int prepare_removal(struct stream *s, uint64_t list, struct stream_id id)
{
    struct cursor at;
    return pending_seek(s, list, id, &at) ? cursor_prepare_removal(&at) : 0;
}

int pending_put(struct stream *s, const struct group *group, struct stream_id id,
                struct delivery delivery)
{
    char raw[ID_RAW_BYTES];
    struct element element = {group->state.list, stream_id_to_raw(raw, id),
                              loom_slice_of(&delivery, sizeof delivery)};
    struct delivery old;
    bool found = pending_find(s, group, id, &old);
    if (old.owner == delivery.owner) return stream_record_write(s, STREAM_PENDING, element);
    int rc = found ? prepare_removal(s, old.owner, id) : 0;
    if (rc || (rc = stream_record_write(s, STREAM_PENDING,
                                        (struct element){delivery.owner, element.name, {0}})))
        return rc;
    if ((rc = stream_record_write(s, STREAM_PENDING, element))) {
        list_remove(s, STREAM_PENDING, delivery.owner, element.name);
        return rc;
    }
    return found ? list_remove(s, STREAM_PENDING, old.owner, element.name) : 0;
}

int pending_remove(struct stream *s, const struct group *group, struct stream_id id)
{
    struct delivery old;
    struct cursor at;
    if (!pending_seek(s, group->state.list, id, &at)) return 0;
    stream_record_read(at.element.value, &old, sizeof old);
    int rc = remove_pair(s, &at, old.owner);
    return rc ? rc : 1;
}
