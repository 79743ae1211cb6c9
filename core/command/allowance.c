/* This file implements the memory quota of a log entry. */
#include "core/command/allowance.h"

#include "core/command/execute.h"
#include "core/store/object.h"

/* This writer counts the bytes that a type's encode() produces, and discards them. */
struct scale {
    struct loom_writer writer;
    uint64_t bytes;
};

static void count_written_bytes(struct loom_writer *to, const void *at, size_t bytes)
{
    (void)at;
    ((struct scale *)(void *)to)->bytes += bytes;
}

uint64_t allowance_weigh(const struct store_key *key, uint64_t max_bytes)
{
    loom_entry *entry = partition_find(key, STORE_PEEK);
    struct scale counter = {{sizeof counter.writer, count_written_bytes}, 0};
    uint64_t cursor = 0;

    if (entry == NULL) return 0;
    if (loom_entry_type(entry) != LOOM_TYPE_OBJECT) return value_bytes(entry);
    const struct object *object = object_of(entry);

    do object->type->encode(object->data, &cursor, &counter.writer);
    while (cursor != 0 && counter.bytes < max_bytes);
    return counter.bytes;
}

/* quota_of() returns the quota that applies to the call, or NULL if none does. */
static struct allowance *quota_of(const struct call *call)
{
    if (!call->applying || call->ordinal != 0 || call->executor == NULL) return NULL;
    return call->executor->allowance.max_bytes != 0 ? &call->executor->allowance : NULL;
}

bool allowance_is_spent(const struct call *call)
{
    const struct allowance *a = quota_of(call);

    return a != NULL && a->spent_bytes >= a->max_bytes;
}

bool allowance_admits(struct call *call)
{
    if (!allowance_is_spent(call)) return true;
    reply_error(call->reply, ALLOWANCE_SPENT);
    return false;
}

void allowance_spend(const struct call *call, uint64_t bytes)
{
    struct allowance *a = quota_of(call);

    if (a != NULL) a->spent_bytes += bytes;
}

void allowance_spend_on(const struct call *call, const struct store_key *key)
{
    struct allowance *a = quota_of(call);

    if (a != NULL) a->spent_bytes += allowance_weigh(key, a->max_bytes);
}
