/* This file submits the second command of a request whose first reply calls for one:
 *
 * - If a read-only mg finds a stale item without a lease, it is repeated as a write that takes it.
 * - If a refused item has left its old value, that value is deleted. MC.SET does so itself when the
 *   data are at their limit, so a plain set expects no follow-up, and makes nothing wait. If it
 *   needs one after all, and a read has overtaken it, the connection ends before that response.
 *
 * Such a follow-up runs after the requests that have been parsed meanwhile, whose replies are kept
 * until then. So only a limited number of them is parsed, and a request with the same key waits if
 * it could notice the changed order. */
#include "memcached.h"

#define OVERTAKING_MAX 256u
/* Redis' error for data at their limit. Other errors with the code OOM concern the process. */
#define DATA_LIMIT_ERROR "OOM command not allowed "

static inline uint32_t mc_key_bit(struct loom_slice key)
{
    uint64_t hash = key.len, word = 0;
    size_t i = 0;

    for (; i + sizeof word < key.len; i += sizeof word) {
        memcpy(&word, key.data + i, sizeof word);
        hash = (hash ^ word ^ hash >> 32) * 0x9e3779b97f4a7c15u;
    }
    for (; i < key.len; i++) word = word << 8 | (uint8_t)key.data[i];
    hash = (hash ^ word ^ hash >> 32) * 0x9e3779b97f4a7c15u;
    return (uint32_t)(hash >> 48) / (65536 / (64 * MC_KEY_SET_WORDS));
}

void mc_key_set_add(struct mc_key_set *set, struct loom_slice key)
{
    uint32_t bit = mc_key_bit(key);

    set->words[bit / 64] |= 1ull << bit % 64;
    set->is_used = true;
}

static inline bool mc_key_set_has(const struct mc_key_set *set, struct loom_slice key)
{
    if (!set->is_used || key.data == NULL) return set->is_used;
    uint32_t bit = mc_key_bit(key);

    return set->words[bit / 64] >> bit % 64 & 1;
}

bool mc_follow_ups_allow_parsing(struct mc_request *r)
{
    struct mc_connection *c = r->connection;

    if (!c->awaited.is_used) return true;
    if (r->host->has_unrendered) return !(r->host->waits = c->n_overtaking >= OVERTAKING_MAX);
    c->awaited = (struct mc_key_set){};
    c->n_overtaking = 0;
    c->awaits_write = c->removes_late = false;
    return true;
}

void mc_follow_ups_stop_parsing(struct mc_request *r)
{
    r->connection->awaited.is_used = true;
    r->connection->n_overtaking = OVERTAKING_MAX;
}

bool mc_must_wait(struct mc_request *r, bool writes, struct loom_slice key)
{
    const struct mc_connection *c = r->connection;

    return r->host->waits = (writes || c->awaits_write) && mc_key_set_has(&c->awaited, key);
}

void mc_follow_ups_note_store(struct mc_request *r, struct loom_slice key)
{
    if (MC_IS(r->argv[0], "MC.SET")) {
        r->note.status = MC_PLAIN_SET;
        return;
    }
    mc_key_set_add(&r->connection->awaited, key);
    r->connection->awaits_write = true;
}

bool mc_has_removed(const struct mc_note *note, const struct mc_reply *reply)
{
    if (note->action == MC_DO_REFUSE)
        return (note->bits & MC_REMOVES) && reply->outcome == note->status;
    return (note->bits & MC_REMOVES) && note->status == MC_PLAIN_SET &&
           reply->outcome == MC_NO_MEMORY && MC_BEGINS(reply->data, DATA_LIMIT_ERROR);
}

bool mc_may_be_outdated(const struct mc_connection *connection, const struct mc_note *note,
                        const struct mc_reply *reply)
{
    bool has_key = note->key_len > 0 && !(note->bits & MC_BASE64);

    return reply->outcome == MC_DONE &&
           (note->action == MC_DO_GET || note->action == MC_DO_TOUCH ||
            note->action == MC_DO_INCR || note->action == MC_DO_DECR) &&
           mc_key_set_has(&connection->awaited,
                          loom_slice_of(has_key ? note->text : NULL, note->key_len));
}

/* mc_follow_up_refusal() reads the reply to the deletion. If that has failed, its error stands. */
static void mc_follow_up_refusal(const struct mc_note *note, struct mc_reply *reply)
{
    if (reply->outcome == MC_NO_MEMORY) reply->outcome = MC_FAILED;
    if (reply->outcome != MC_DONE) return;
    reply->outcome = note->status;
    reply->data = MC_WORD("object too large for cache");
}

/* mc_follow_up_removal() builds the deletion after an item was refused for memory. */
static void mc_follow_up_removal(struct mc_request *r, const struct loom_response *response,
                                 struct loom_slice key, const struct mc_reply *reply)
{
    if (reply->outcome != MC_NO_MEMORY || mc_has_removed((const void *)response->note.data, reply))
        return;
    memcpy(&r->note, response->note.data, response->note.len);
    if (r->note.status == MC_PLAIN_SET) {
        mc_key_set_add(&r->connection->awaited, key);
        r->connection->removes_late = true;
    }
    r->note.action = MC_DO_REFUSE;
    r->note.status = MC_NO_MEMORY;
    mc_command(r, MC_WORD("MC.DELETE"), key);
}

/* mc_follow_up_lease() builds the next attempt of an mg, whose note counts the attempts. If the
 * user may not take the lease, a third attempt reads the stale item without it. */
static void mc_follow_up_lease(struct mc_request *r, const struct loom_response *response,
                               struct loom_slice key, const struct mc_reply *reply)
{
    const struct mc_note *note = (const void *)response->note.data;

    if (note->status == 0 && reply->outcome == MC_DONE && MC_IS(reply->state, "X")) {
        mc_command(r, MC_WORD("MC.TOUCH"), key);
        mc_arg(r, MC_WORD("LEASE"));
    } else if (note->status == 1 && reply->outcome == MC_FAILED &&
               MC_BEGINS(reply->data, "NOPERM ")) {
        mc_command(r, MC_WORD("MC.GET"), key);
    } else {
        return;
    }
    memcpy(&r->note, note, response->note.len);
    r->note.status++;
    if (!(note->bits & MC_WITH_VALUE)) mc_arg(r, MC_WORD("NOVALUE"));
    mc_arg(r, MC_WORD("NOTOUCH")); /* The first attempt has counted the access. */
    mc_arg(r, MC_WORD("USAGE"));
}

bool mc_follow_up(struct mc_request *r, const struct loom_response *response,
                  struct mc_reply *reply)
{
    const struct mc_note *note = (const void *)response->note.data;
    struct loom_slice key = loom_slice_of(note->text, note->key_len);
    char buffer[MC_KEY_MAX_BYTES];

    if (note->bits & MC_BASE64) mc_base64_decode(&key, buffer);
    if (note->action == MC_DO_REFUSE) mc_follow_up_refusal(note, reply);
    else if (note->bits & MC_REMOVES) mc_follow_up_removal(r, response, key, reply);
    else mc_follow_up_lease(r, response, key, reply);
    if (r->argc == 0) return false;
    mc_submit(r);
    return true;
}
