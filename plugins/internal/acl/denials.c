/* This file implements the list of denied commands and logins that ACL LOG returns. */
#include "plugins/internal/acl/denials.h"

#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/metric.h"
#include "plugins/internal/common/mem_limit_part.h"
#include "plugins/internal/common/reply_helpers.h"

#define LIMIT_PARTS 32u /* The list may use one of this many parts of the process's memory. */
#define MERGE_WINDOW_MS 60000u
#define MERGE_SEARCH_MAX                                                                           \
    10u /* Number of newest entries that are searched for an identical denial. */

struct denial_entry {
    TAILQ_ENTRY(denial_entry) link;
    uint64_t id, count, created_ms, updated_ms;
    enum denial_reason reason;
    const char *context;
    size_t object_bytes, user_bytes;
    char object[256], user[128], client[768];
};

const char *denial_reason_name(enum denial_reason reason)
{
    static const char *const names[] = {"auth", "command", "key", "channel", "database"};

    return names[reason];
}

static size_t copy_truncated(char *to, size_t capacity, struct loom_slice from)
{
    size_t bytes = from.len < capacity ? from.len : capacity;

    if (bytes > 0) memcpy(to, from.data, bytes);
    return bytes;
}

static bool entries_can_merge(const struct denial_entry *old, const struct denial_entry *new)
{
    return old->reason == new->reason && strcmp(old->context, new->context) == 0 &&
           new->created_ms <= old->updated_ms + MERGE_WINDOW_MS &&
           slice_equal(slice_of(old->object, old->object_bytes),
                       slice_of(new->object, new->object_bytes)) &&
           slice_equal(slice_of(old->user, old->user_bytes), slice_of(new->user, new->user_bytes));
}

static void entry_remove(struct denials *denials, struct denial_entry *entry)
{
    TAILQ_REMOVE(&denials->entries, entry, link);
    denials->n--;
    mem_free(MEM_OTHER, entry);
}

static void denials_trim(struct denials *denials, uint64_t n_max)
{
    while (denials->n > n_max) entry_remove(denials, TAILQ_LAST(&denials->entries, denial_list));
}

static void denials_insert(struct denials *denials, struct denial_entry *entry)
{
    if (denials->n == 0) TAILQ_INIT(&denials->entries);
    struct denial_entry *old = TAILQ_FIRST(&denials->entries);

    for (uint32_t n = 1; old != NULL && !entries_can_merge(old, entry); n++)
        old = n < MERGE_SEARCH_MAX ? TAILQ_NEXT(old, link) : NULL;
    entry->id = old != NULL ? old->id : denials->next_id++;
    if (old != NULL) {
        entry->count += old->count;
        entry->created_ms = old->created_ms;
        entry_remove(denials, old);
    }
    TAILQ_INSERT_HEAD(&denials->entries, entry, link);
    denials->n++;
    denials_trim(denials, LOAD_RELAXED(denials->n_max));
    denials_trim(denials, mem_limit_part(LIMIT_PARTS) / mem_charge_of(sizeof *entry));
}

void denials_add(struct denials *denials, const struct denial *denial)
{
    struct denial_entry *entry = mem_alloc(MEM_OTHER, sizeof *entry);

    if (entry != NULL) {
        entry->count = 1;
        entry->created_ms = entry->updated_ms = clock_unix_ms();
        entry->reason = denial->reason;
        entry->context = denial->context;
        entry->object_bytes = copy_truncated(entry->object, sizeof entry->object, denial->object);
        entry->user_bytes = copy_truncated(entry->user, sizeof entry->user, denial->user);
        snprintf(entry->client, sizeof entry->client, "%s", denial->client);
    }
    pthread_mutex_lock(&denials->lock);
    METRIC_ADD(denials->counts[denial->reason], 1);
    if (entry != NULL) denials_insert(denials, entry);
    pthread_mutex_unlock(&denials->lock);
}

static void denial_reply(const struct denial_entry *entry, uint64_t now_ms, struct reply *reply)
{
    reply_map(reply, 10);
    reply_pair_int(reply, "count", (int64_t)entry->count);
    reply_pair_text(reply, "reason", denial_reason_name(entry->reason));
    reply_pair_text(reply, "context", entry->context);
    reply_text(reply, "object");
    reply_bulk(reply, entry->object, entry->object_bytes);
    reply_text(reply, "username");
    reply_bulk(reply, entry->user, entry->user_bytes);
    reply_text(reply, "age-seconds");
    reply_double(reply,
                 (double)(now_ms > entry->updated_ms ? now_ms - entry->updated_ms : 0) / 1000);
    reply_pair_text(reply, "client-info", entry->client);
    reply_pair_int(reply, "entry-id", (int64_t)entry->id);
    reply_pair_int(reply, "timestamp-created", (int64_t)entry->created_ms);
    reply_pair_int(reply, "timestamp-last-updated", (int64_t)entry->updated_ms);
}

void denials_reply(struct denials *denials, int64_t n_max, struct reply *reply)
{
    uint64_t now_ms = clock_unix_ms();

    pthread_mutex_lock(&denials->lock);
    uint64_t n = n_max < 0 ? 0 : n_max < denials->n ? (uint64_t)n_max : denials->n;

    reply_array(reply, n);
    for (const struct denial_entry *at = TAILQ_FIRST(&denials->entries); n-- > 0;
         at = TAILQ_NEXT(at, link))
        denial_reply(at, now_ms, reply);
    pthread_mutex_unlock(&denials->lock);
}

void denials_clear(struct denials *denials)
{
    pthread_mutex_lock(&denials->lock);
    denials_trim(denials, 0);
    pthread_mutex_unlock(&denials->lock);
}
