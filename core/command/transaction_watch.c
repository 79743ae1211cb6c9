/* This file implements WATCH and UNWATCH, and the set of keys that must not change before EXEC. */
#include "core/base/mem.h"
#include "core/command/transaction.h"
#include "core/store/extension.h"

#define SLOTS_MIN 8u

/* ---- the set -------------------------------------------------------------------------------- */

/* watched_slot() returns the slot that holds this watch, or the free slot in which it would be
 * inserted. */
static struct watched *watched_slot(const struct watched_set *set, const struct watch *watch)
{
    uint32_t i = (uint32_t)watch_hash(watch) & (set->capacity - 1);

    while (set->slots[i].watch != NULL && set->slots[i].watch != watch)
        i = (i + 1) & (set->capacity - 1);
    return &set->slots[i];
}

static bool watched_reserve(struct watched_set *set)
{
    struct watched_set to = *set;

    if (2 * (set->n + 1) <= set->capacity) return true;
    to.capacity = set->capacity != 0 ? set->capacity * 2 : SLOTS_MIN;
    to.slots = mem_zalloc(MEM_CONN, to.capacity * sizeof *to.slots);
    if (to.slots == NULL) return false;
    for (uint32_t i = 0; i < set->capacity; i++)
        if (set->slots[i].watch != NULL) *watched_slot(&to, set->slots[i].watch) = set->slots[i];
    mem_free(MEM_CONN, set->slots);
    *set = to;
    return true;
}

/* watched_add() adds a key to the set. The caller holds the lock of its partition. `as` supplies
 * the kind, the database and the expiry. The function returns 0, LOOM_E_NOMEM or LOOM_E_LIMIT. */
static int watched_add(struct watched_set *set, const struct store_key *key, struct watched as)
{
    struct watched *slot;
    struct watch *watch;

    if (!watched_reserve(set)) return LOOM_E_NOMEM;
    watch = partition_watch(key);
    if (watch == NULL) return LOOM_E_NOMEM;
    slot = watched_slot(set, watch);
    /* The key is already watched, and its state at the first WATCH applies. */
    if (slot->watch != NULL) {
        if (slot->kind == WATCHED_LOGGED && slot->db != as.db)
            slot->version = VERSIONS_NEVER; /* A SWAPDB ran between the two WATCH commands. */
        partition_unwatch(key->partition, watch);
        return 0;
    }
    if (set->n >= TRANSACTION_WATCHED_MAX ||
        set->name_bytes + key->key.bytes > TRANSACTION_WATCHED_BYTES_MAX) {
        partition_unwatch(key->partition, watch);
        return LOOM_E_LIMIT;
    }
    as.watch = watch;
    as.partition = key->partition;
    as.version = as.kind == WATCHED_LOCAL ? watch_version(watch) : VERSIONS_NEVER;
    *slot = as;
    set->n++;
    set->name_bytes += key->key.bytes;
    return 0;
}

bool watched_changed(const struct watched_set *set, uint64_t now_ms)
{
    for (uint32_t i = 0; i < set->capacity; i++) {
        const struct watched *w = &set->slots[i];

        if (w->watch == NULL) continue;
        if (w->kind == WATCHED_LOCAL ? w->version != watch_version(w->watch)
                                     : w->version == VERSIONS_NEVER)
            return true;
        if (w->expires_ms != 0 && w->expires_ms <= now_ms) return true;
    }
    return false;
}

void watched_partitions(const struct watched_set *set, struct partition_set *ret)
{
    for (uint32_t i = 0; i < set->capacity; i++)
        if (set->slots[i].watch != NULL) partition_set_add(ret, set->slots[i].partition->index);
}

bool watched_changed_now(const struct watched_set *set, struct store *store, uint64_t now_ms)
{
    struct partition_set partitions = {{0}};

    watched_partitions(set, &partitions);
    partition_set_lock(&partitions, store, now_ms);
    bool changed = watched_changed(set, now_ms);

    partition_set_unlock(&partitions, store);
    return changed;
}

void watched_clear(struct watched_set *set, uint64_t now_ms, bool locked)
{
    for (uint32_t i = 0; i < set->capacity; i++) {
        struct watched *w = &set->slots[i];

        if (w->watch == NULL) continue;
        if (!locked) partition_lock(w->partition, now_ms);
        partition_unwatch(w->partition, w->watch);
        if (!locked) partition_unlock(w->partition);
    }
    mem_free(MEM_CONN, set->slots);
    *set = (struct watched_set){0};
}

/* ---- the commands --------------------------------------------------------------------------- */

/* watch_keys() adds the call's keys to the watched keys of its session. On failure, it writes an
 * error reply and returns false. Keys before the failed one stay watched, which at worst aborts the
 * next EXEC. */
static bool watch_keys(struct call *call, enum watched_kind kind)
{
    struct transaction *t = transaction_get(call->session);
    struct watched as = {.kind = (uint8_t)kind, .db = call->session->db};
    int rc = t != NULL ? 0 : LOOM_E_NOMEM;

    for (uint32_t i = 1; rc == 0 && i < call->argc; i++) {
        if (kind == WATCHED_LOCAL) { /* The executor has already hashed and locked the keys. */
            const loom_entry *e = partition_find(&call->keys[i - 1], STORE_PEEK);

            as.expires_ms = e != NULL ? entry_deadline_ms(e) : 0;
            rc = watched_add(&t->watched, &call->keys[i - 1], as);
        } else {
            struct store_key key;

            store_key_make(call->store, call->argv[i], as.db, &key);
            partition_lock(key.partition, call->now_ms);
            rc = watched_add(&t->watched, &key, as);
            partition_unlock(key.partition);
        }
    }
    if (rc == LOOM_E_LIMIT)
        call_error(call, "too many watched keys (the limits are %u keys and %u bytes of names)",
                   TRANSACTION_WATCHED_MAX, TRANSACTION_WATCHED_BYTES_MAX);
    else if (rc != 0) call_failed(call, rc);
    transaction_trim(call->session);
    return rc == 0;
}

bool transaction_watch_begin(struct call *call) { return watch_keys(call, WATCHED_PENDING); }

void transaction_watch_complete(struct session *session, uint64_t version)
{
    const struct transaction *t = session->transaction;

    for (uint32_t i = 0; t != NULL && i < t->watched.capacity; i++) {
        struct watched *w = &t->watched.slots[i];

        if (w->watch == NULL || w->kind != WATCHED_PENDING) continue;
        w->kind = WATCHED_LOGGED;
        w->version = version;
    }
}

/* watch_apply() executes a WATCH at the leader of the Raft group to which all its keys belong.
 * It replies with their version, which the client's node uses internally. */
static void watch_apply(struct call *call)
{
    struct watch_table *table = call->keys[0].partition->watch_table;
    int rc = table != NULL ? 0 : LOOM_E_UNSUPPORTED;

    for (uint32_t i = 0; rc == 0 && i < call->n_keys; i++)
        rc = table->add(table, call->argv[i + 1], call->session->db,
                        partition_find(&call->keys[i], STORE_PEEK) != NULL);
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, (int64_t)table->clock);
}

void transaction_run_watch(struct call *call)
{
    if (call->detached) watch_apply(call);
    else if (session_in_multi(call->session)) transaction_refuse(call);
    else if (watch_keys(call, WATCHED_LOCAL)) reply_ok(call->reply);
}

/* Inside EXEC, UNWATCH has nothing to do, because EXEC has already checked and released the
 * watches. */
void transaction_run_unwatch(struct call *call)
{
    struct transaction *t = call->session->transaction;

    if (t != NULL) watched_clear(&t->watched, call->now_ms, call->locked);
    transaction_trim(call->session);
    reply_ok(call->reply);
}
