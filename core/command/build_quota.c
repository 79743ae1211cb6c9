/* This file implements the memory quota of a log entry. */
#include "core/command/build_quota.h"

#include "core/command/execute.h"
#include "core/store/object.h"

/* This writer counts the bytes that a type's encode() produces, and discards them. */
struct counting_writer {
    struct loom_writer writer;
    uint64_t bytes;
};

static void count_written_bytes(struct loom_writer *to, const void *at, size_t bytes)
{
    (void)at;
    ((struct counting_writer *)(void *)to)->bytes += bytes;
}

uint64_t build_quota_value_bytes(const struct store_key *key, uint64_t max_bytes)
{
    loom_entry *entry = partition_find(key, STORE_PEEK);
    struct counting_writer counter = {{sizeof counter.writer, count_written_bytes}, 0};
    uint64_t cursor = 0;

    if (entry == NULL) return 0;
    if (loom_entry_type(entry) != LOOM_TYPE_OBJECT) return value_bytes(entry);
    const struct object *object = object_of(entry);

    do object->type->encode(object->data, &cursor, &counter.writer);
    while (cursor != 0 && counter.bytes < max_bytes);
    return counter.bytes;
}

/* quota_of() returns the quota that applies to the call, or NULL if none does. */
static struct build_quota *quota_of(const struct call *call)
{
    if (!call->applying || call->ordinal != 0 || call->executor == NULL) return NULL;
    return call->executor->quota.max_bytes != 0 ? &call->executor->quota : NULL;
}

bool build_quota_is_spent(const struct call *call)
{
    const struct build_quota *a = quota_of(call);

    return a != NULL && a->spent_bytes >= a->max_bytes;
}

bool build_quota_check(struct call *call)
{
    if (!build_quota_is_spent(call)) return true;
    reply_error(call->reply, BUILD_QUOTA_EXCEEDED_ERROR);
    return false;
}

void build_quota_spend(const struct call *call, uint64_t bytes)
{
    struct build_quota *a = quota_of(call);

    if (a != NULL) a->spent_bytes += bytes;
}

void build_quota_spend_key(const struct call *call, const struct store_key *key)
{
    struct build_quota *a = quota_of(call);

    if (a != NULL) a->spent_bytes += build_quota_value_bytes(key, a->max_bytes);
}
