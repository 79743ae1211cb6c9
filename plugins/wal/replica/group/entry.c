/* This file manages an entry from its proposal until it is applied. */
#include <string.h>

#include "core/base/mem.h"
#include "plugins/wal/replica/group/group.h"

#define PREFETCH_REQUESTS 32

struct entry *entry_new(void) { return mem_zalloc(MEM_CONN, sizeof(struct entry)); }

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

void group_record_removal(void *arg, const struct loom_key *key)
{
    struct key_removal *removal = arg;
    struct group *group = removal->group;
    const struct partition *p = store_partition(group->replica->store, group->first_partition);
    const struct slice name = slice_of(key->at, key->bytes);

    /* An entry that is not yet applied may remove the victim's TTL, so the eviction is
     * conditional. */
    if (removal->kind == RECORD_EVICT && METRIC_READ(p->evicts) == EVICTS_EXPIRING)
        record_expiring_victim(&group->buffer, key->db, name);
    else record_key(&group->buffer, removal->kind, key->db, name);
    removal->entry->n_keys++;
}

bool group_keep_keys(struct group *group, struct entry *entry)
{
    const struct record_buffer *all = &group->buffer;

    if (entry->n_keys == 0) return true;
    entry->keys.at = mem_alloc(MEM_BUFFER, all->bytes);
    if (entry->keys.at == NULL) return false;
    memcpy(entry->keys.at, all->at, all->bytes);
    entry->keys.bytes = entry->keys.capacity = all->bytes;
    return true;
}

void group_restore_keys(struct group *group, const struct entry *entry)
{
    const struct record_buffer *from = entry->keys.at != NULL ? &entry->keys : &group->buffer;
    struct replica *r = group->replica;
    struct record_reader reader = {0};
    struct record record;

    if (entry->n_keys == 0 || record_read_begin(&reader, slice_of(from->at, from->bytes), NULL))
        return;
    while (record_read(&reader, &record, NULL) == 1) {
        struct store_key key;

        if (record.kind != RECORD_EVICT) continue;
        store_key_make(r->store, record.key, record.db, &key);
        logged_restore(&key, entry->timestamp_ms);
    }
    record_reader_free(&reader);
}

void group_release(struct group *group, struct entry *entry)
{
    logged_settled(group->replica->store, &entry->reservation);
    group->share.reserved_bytes -= entry->share_bytes;
    group->share.reserved_items -= entry->share_items;
    entry->share_bytes = entry->share_items = 0;
    if (entry->n_swaps > 0)
        __atomic_fetch_sub(&group->replica->swaps_in_flight, entry->n_swaps, __ATOMIC_RELAXED);
    entry->n_swaps = 0;
}

struct request *group_put_back(struct group *group, struct entry *entry)
{
    struct request *requests = entry->requests;

    group_restore_keys(group, entry);
    group_release(group, entry);
    entry_free(entry);
    return requests;
}

/* keep_for_resend() records the request in the group's kept replies, as the other members do. A
 * local client gets its reply immediately, so that reply is not kept. */
static void keep_for_resend(struct group *group, struct request *request)
{
    const struct record_number numbered = {.session_id = request->session_id,
                                           .number = request->number};
    const struct reply reply = request_peek_reply(request);

    replies_add(&group->replies, &numbered, request->origin == REQUEST_OF_PEER ? &reply : NULL);
}

static void prefetch_keys(const struct request *from)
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

    stage_expire(&group->stage, entry->timestamp_ms);
    queue->session.one_db = entry->requests != NULL && entry->epochs.of[EPOCH_OWN_SET] == 0;
    queue->executor->epochs = &entry->epochs;
    queue->executor->quota = (struct build_quota){entry->quota_bytes, 0};
    if (entry->n_keys > 0) apply_keys(queue->executor, &entry->keys, entry->timestamp_ms);
    for (struct request *request = entry->requests, *next; request != NULL; request = next, n++) {
        if (n % PREFETCH_REQUESTS == 0 && request->next != NULL) prefetch_keys(request);
        apply_request(queue, request, &group->dedup, entry->timestamp_ms);
        if (request_is_numbered(request)) keep_for_resend(group, request);
        next = request->next;
        request_deliver(queue, request);
    }
    queue->executor->epochs = &r->epochs;
    queue->executor->quota.max_bytes = 0;
    group_release(group, entry);
    if (n == 0) return;
    __atomic_fetch_add(&r->applied, n, __ATOMIC_RELAXED);
}
