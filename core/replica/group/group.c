/* group.c - one Raft group: entries proposed, made durable, committed, applied; in that order.
 *
 *   queue:  [applied and gone] head -> ... -> committed -> ... -> durable -> ... -> proposed (tail)
 *
 * Reads that follow a write of their own connection are entries of index 0: they take their place
 * in the queue and nothing else.  A command over several groups has an entry in each; whoever makes
 * the last of them next in its queue runs it (multi_group.c draws it).
 */
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/command/transaction_log.h"
#include "core/replica/cluster_private.h"
#include "core/replica/group/admission.h"
#include "core/replica/stream/upload.h"

/* ---- the queue ------------------------------------------------------------------------------- */

struct entry *entry_new(void)
{
    struct entry *entry = mem_zalloc(MEM_CONN, sizeof *entry);

    return entry;
}

void entry_free(struct entry *entry)
{
    record_free(&entry->keys);
    mem_free(MEM_CONN, entry);
}

void group_push(struct group *group, struct entry *entry)
{
    entry->next = NULL;
    *group->tail = entry;
    group->tail = &entry->next;
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
}

static void pop(struct group *group)
{
    struct entry *entry = group->head;

    group->head = entry->next;
    if (group->head == NULL) {
        group->tail = &group->head;
        __atomic_store_n(&group->waiting, 0, __ATOMIC_RELEASE);
    }
    entry_free(entry);
}

/* ---- into the log ---------------------------------------------------------------------------- */

uint64_t group_now_ms(void) { return clock_boot_ms(); }

uint64_t group_stamp(struct group *group, uint64_t now_ms)
{
    if (now_ms > group->stamp_ms) METRIC_SET(group->stamp_ms, now_ms);
    return group->stamp_ms;
}

static bool immediate(const struct replica *r)
{
    return __atomic_load_n(&r->sync, __ATOMIC_RELAXED) != LOG_SYNC_ALWAYS;
}

void group_commit(struct group *group, uint64_t index)
{
    struct adapter_update update;
    struct error error;

    if (adapter_persisted(group->adapter, index, group_now_ms(), &update, &error) != 0)
        replica_broken(group->replica, &error);
    else group->commit = update.commit;
}

void group_commit_at_once(struct group *group, uint64_t index)
{
    if (immediate(group->replica)) group_commit(group, index);
}

int group_submit(struct group *group, struct slice payload, struct log_frame *ret)
{
    const struct adapter_entry proposed = {.type = ADAPTER_COMMAND, .payload = payload};
    struct adapter_update update;
    struct error error;
    int rc = adapter_submit(group->adapter, &proposed, 1, group_now_ms(), &update, &error);

    if (rc != 0) {
        replica_broken(group->replica, &error);
        return rc;
    }
    *ret = (struct log_frame){.kind = LOG_ENTRY,
                              .type = ADAPTER_COMMAND,
                              .group = group->index,
                              .index = update.entries[0].index,
                              .term = update.entries[0].term,
                              .payload = payload};
    group->last_index = ret->index;
    return 0;
}

/* append - the entry into the log, and the queue.  LOOM_E_BUSY, LOOM_E_STATE: not now, or not here;
 * in a cluster only. */
static int append(struct submit_queue *queue, struct group *group, struct entry *entry)
{
    struct replica *r = group->replica;
    struct log_frame frame;

    if (r->cluster != NULL) return member_submit(queue, group, entry);
    if (group_submit(group, slice_of(group->buffer.at, group->buffer.bytes), &frame) != 0)
        return LOOM_E_IO;
    entry->index = frame.index;
    entry->before = log_position(r->log);
    entry->position = log_gather(r->log, &frame, 1);
    if (entry->position == 0) return LOOM_E_IO;
    group_push(group, entry);
    group_commit_at_once(group, entry->index);
    return 0;
}

/* ---- the limit ------------------------------------------------------------------------------- */

void group_name_key(void *arg, const struct loom_key *key)
{
    struct leaving *leaving = arg;

    record_key(&leaving->group->buffer, leaving->kind, key->db, slice_of(key->at, key->bytes));
    leaving->entry->n_keys++;
}

void group_refuse(struct submit_queue *queue, struct request *request, int rc)
{
    reply_begin(&queue->reply, request->proto, 0);
    reply_error(&queue->reply, "%s",
                rc == LOOM_E_NOSPACE ? "OOM command not allowed when used memory > 'maxmemory'."
                                     : "OOM no memory to write this change to the log");
    request_keep_reply(request, &queue->reply);
    submit_queue_deliver(queue, request);
}

/* reserve_all - victims come first in the payload; requests that find no room leave the list. */
static void reserve_all(struct submit_queue *queue, struct group *group, struct entry *entry,
                        struct request *requests, uint64_t now_ms)
{
    struct request **last = &entry->requests;

    for (struct request *request = requests, *next; request != NULL; request = next) {
        struct admission admission;

        next = request->next;
        request->next = NULL;
        if (admission_measure(queue, request, now_ms, &admission) != 0 ||
            admission_reserve(&admission, group, entry, &entry->reservation) != 0) {
            struct request *refused = request;

            request = upload_abort(queue, refused);
            group_refuse(queue, refused, LOOM_E_NOSPACE);
            if (request == NULL) continue;
        }
        *last = request;
        last = &request->next;
    }
}

bool group_keep_keys(struct group *group, struct entry *entry)
{
    const struct record_buffer *all = &group->buffer;

    if (entry->n_keys == 0) return true;
    entry->keys.at = mem_alloc(MEM_BUFFER, all->bytes);
    if (entry->keys.at == NULL) return false;
    memcpy(entry->keys.at, all->at, all->bytes);
    entry->keys.bytes = entry->keys.room = all->bytes;
    return true;
}

static void restore(struct group *group, const struct entry *entry,
                    const struct record_buffer *from)
{
    struct replica *r = group->replica;
    struct record_reader reader = {0};
    struct record record;

    if (entry->n_keys == 0 || record_read_begin(&reader, slice_of(from->at, from->bytes), NULL))
        return;
    while (record_read(&reader, &record, NULL) == 1) {
        struct store_key key;

        if (record.kind != RECORD_EVICT) continue;
        store_key_make(r->store, record.key, record.db, &key);
        logged_restore(&key, entry->stamp_ms);
    }
    record_reader_free(&reader);
}

void group_restore_keys(struct group *group, const struct entry *entry)
{
    restore(group, entry, &group->buffer);
}

/* restore_keys - of an entry that has kept them, else of the one in the buffer. */
static void restore_keys(struct group *group, const struct entry *entry)
{
    restore(group, entry, entry->keys.at != NULL ? &entry->keys : &group->buffer);
}

/* ---- proposing ------------------------------------------------------------------------------- */

static bool encode(struct group *group, struct entry *entry)
{
    struct replica *r = group->replica;
    struct record_buffer *b = &group->buffer;
    bool any = false;

    entry->one_db = r->cluster != NULL && !protocol_in_force(r->cluster, PROTOCOL_2);
    if (r->cluster != NULL && !entry->one_db) record_set_version(b, RECORD_VERSION_DBS);
    for (const struct request *t = entry->requests; t != NULL; t = t->next) {
        if (!t->logged) continue;
        any = true;
        if (upload_encode(t, b)) continue;
        if (t->transaction != NULL) transaction_encode(t->transaction, b);
        else record_command(b, t->db, t->argc, t->argv);
        entry->n_swaps += t->swaps;
    }
    if (entry->n_swaps > 0)
        __atomic_fetch_add(&r->swaps_under_way, entry->n_swaps, __ATOMIC_RELAXED);
    return any;
}

void group_release(struct group *group, struct entry *entry)
{
    logged_settled(group->replica->store, &entry->reservation);
    if (entry->n_swaps > 0)
        __atomic_fetch_sub(&group->replica->swaps_under_way, entry->n_swaps, __ATOMIC_RELAXED);
    entry->n_swaps = 0;
}

void group_void(struct group *group, struct entry *entry)
{
    if (entry->voided) return;
    restore_keys(group, entry);
    group_release(group, entry);
    entry->voided = true;
}

struct request *group_put_back(struct group *group, struct entry *entry)
{
    struct request *requests = entry->requests;

    group_void(group, entry);
    entry_free(entry);
    return requests;
}

static void give_up(struct submit_queue *queue, struct group *group, struct entry *entry)
{
    for (struct request *request = group_put_back(group, entry), *next; request != NULL;
         request = next) {
        next = request->next;
        group_refuse(queue, request, LOOM_E_NOMEM);
    }
}

/* propose - group locked.  Returns requests for which this is not the time, or the place. */
static struct request *propose(struct submit_queue *queue, struct group *group,
                               struct request *requests, uint64_t now_ms)
{
    struct entry *entry = entry_new();

    if (entry == NULL) {
        for (struct request *t = requests, *next; t != NULL; t = next) {
            next = t->next;
            group_refuse(queue, t, LOOM_E_NOMEM);
        }
        return NULL;
    }
    entry->stamp_ms = group_stamp(group, now_ms);
    record_begin(&group->buffer, entry->stamp_ms);
    reserve_all(queue, group, entry, requests, entry->stamp_ms);
    bool kept = group_keep_keys(group, entry), any = encode(group, entry);

    if (!kept || group->buffer.failed) {
        give_up(queue, group, entry);
    } else if (any || entry->n_keys > 0) {
        int rc = append(queue, group, entry);

        if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return group_put_back(group, entry);
        if (rc != 0) give_up(queue, group, entry);
    } else if (entry->requests != NULL && group->member == NULL) {
        group_push(group, entry);
    } else { /* in a cluster: reads are left where every change was refused */
        if (entry->requests != NULL) reads_add(queue, group, entry->requests, true);
        entry_free(entry);
    }
    return NULL;
}

struct request *group_propose_locked(struct submit_queue *queue, struct group *group,
                                     struct request *requests, uint64_t now_ms)
{
    return propose(queue, group, requests, now_ms);
}

static void advance(struct submit_queue *queue, struct group *group, struct group_set *more);

void group_propose(struct submit_queue *queue, struct group *group, struct request *requests,
                   uint64_t now_ms)
{
    struct group_set more = {{0}};

    pthread_mutex_lock(&group->lock);
    requests = propose(queue, group, requests, now_ms);
    LOOM_ASSERT(requests == NULL); /* in a cluster they come by route() */
    advance(queue, group, &more);
    pthread_mutex_unlock(&group->lock);
    if (group_set_next(&more, 0) != REPLICA_GROUPS_MAX) group_advance(queue, more);
}

void group_leave(struct submit_queue *queue, struct group *group,
                 uint32_t (*fill)(void *arg, struct group *, struct entry *, uint64_t now_ms),
                 void *arg, uint64_t now_ms)
{
    struct group_set more = {{0}};
    struct entry *entry = entry_new();

    if (entry == NULL) return;
    pthread_mutex_lock(&group->lock);
    entry->stamp_ms = now_ms = group_stamp_peek(group, now_ms);
    record_begin(&group->buffer, entry->stamp_ms);
    if ((group->member != NULL && !member_leads(group)) ||
        __atomic_load_n(&group->replica->swaps_under_way, __ATOMIC_RELAXED) > 0 ||
        fill(arg, group, entry, entry->stamp_ms) == 0) {
        entry_free(entry);
    } else if (!group_keep_keys(group, entry) || group->buffer.failed ||
               append(queue, group, entry) != 0) {
        give_up(queue, group, entry);
    } else {
        group_stamp(group, now_ms); /* only a stamp that is in the log binds this node's clock */
    }
    advance(queue, group, &more);
    pthread_mutex_unlock(&group->lock);
    if (group_set_next(&more, 0) != REPLICA_GROUPS_MAX) group_advance(queue, more);
}

/* ---- applying -------------------------------------------------------------------------------- */

#define PREFETCH_REQUESTS 32

static void prefetch(const struct request *from)
{
    for (int stage = 0; stage <= 2; stage++) {
        uint32_t n = 0;

        for (const struct request *t = from; t != NULL && n < PREFETCH_REQUESTS; t = t->next, n++)
            if (t->hashed) store_prefetch(&t->key, stage);
    }
}

void group_apply(struct submit_queue *queue, struct group *group, struct entry *entry)
{
    struct replica *r = group->replica;
    uint32_t n = 0;

    stage_expire(&group->stage, entry->stamp_ms);
    queue->session.one_db = entry->one_db;
    if (entry->n_keys > 0) apply_keys(r, &entry->keys, entry->stamp_ms);
    for (struct request *request = entry->requests, *next; request != NULL; request = next, n++) {
        if (n % PREFETCH_REQUESTS == 0 && request->next != NULL) prefetch(request);
        apply_request(queue, request, &group->dedup, entry->stamp_ms);
        next = request->next;
        submit_queue_deliver(queue, request);
    }
    group_release(group, entry);
    if (n == 0) return;
    __atomic_fetch_add(&r->applied, n, __ATOMIC_RELAXED);
}

/* commit_durable - tell the engine what the disk holds by now. */
static void commit_durable(struct group *group)
{
    uint64_t durable = log_durable_position(group->replica->log), last = 0;

    for (const struct entry *e = group->head; e != NULL; e = e->next) {
        if (e->index == 0 || e->index <= group->commit) continue;
        if (e->position > durable) break;
        last = e->index;
    }
    if (last != 0) group_commit(group, last);
}

/* advance - group locked.  more: groups that something here let go on. */
static void advance(struct submit_queue *queue, struct group *group, struct group_set *more)
{
    if (group->member != NULL) {
        member_advance(queue, group);
        return;
    }
    if (group->head == NULL) return;
    if (group->last_index > group->commit) commit_durable(group);
    while (group->head != NULL && group->head->index <= group->commit) {
        struct entry *entry = group->head;

        if (entry->multi_group != NULL) {
            if (!multi_group_apply(queue, entry, more)) return;
        } else {
            group_apply(queue, group, entry);
        }
        if (entry->index != 0) {
            METRIC_SET(group->applied, entry->index);
            group->applied_term = adapter_term(group->adapter);
            METRIC_ADD(group->n_entries, 1);
            __atomic_fetch_add(&group->replica->entries_since_snapshot, 1, __ATOMIC_RELAXED);
        }
        pop(group);
    }
}

void group_advance(struct submit_queue *queue, struct group_set set)
{
    struct replica *r = queue->replica;

    for (uint32_t i = group_set_next(&set, 0); i != REPLICA_GROUPS_MAX;
         i = group_set_next(&set, 0)) {
        struct group *group = &r->groups[i];

        set.bits[i / 64] &= ~(1ull << (i % 64));
        if (!__atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE)) continue;
        pthread_mutex_lock(&group->lock);
        advance(queue, group, &set);
        pthread_mutex_unlock(&group->lock);
    }
}

/* ---- beside the data ------------------------------------------------------------------------- */

int group_load_section(struct group *group, struct slice section, struct error *error)
{
    if (stage_is_section(section)) return stage_load(&group->stage, section, error);
    if (section.bytes > 0 && section.at[0] == VERSIONS_TAG)
        return versions_load(&group->versions, section, error);
    return dedup_load(&group->dedup, section, error);
}

void group_clear_sections(struct group *group)
{
    dedup_clear(&group->dedup);
    versions_clear(&group->versions);
    stage_clear(&group->stage);
}

/* ---- sets ------------------------------------------------------------------------------------ */

uint32_t group_set_count(const struct group_set *set)
{
    uint32_t n = 0;

    for (size_t w = 0; w < REPLICA_GROUPS_MAX / 64; w++)
        n += (uint32_t)__builtin_popcountll(set->bits[w]);
    return n;
}

uint32_t group_set_next(const struct group_set *set, uint32_t i)
{
    for (uint32_t w = i / 64; w < REPLICA_GROUPS_MAX / 64; w++) {
        uint64_t bits = set->bits[w];

        if (w == i / 64) bits &= ~0ull << (i % 64);
        if (bits != 0) return w * 64 + (uint32_t)__builtin_ctzll(bits);
    }
    return REPLICA_GROUPS_MAX;
}
