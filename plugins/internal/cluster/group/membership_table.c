/* This file applies, loads and saves the membership table of the membership group. */
#include "plugins/internal/cluster/group/membership_table.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/records/checkpoint_record.h"

void membership_table_changed(struct cluster *c)
{
    __atomic_store_n(&c->groups->removed,
                     members_state(c->members, c->wal_node->self) == MEMBER_REMOVED,
                     __ATOMIC_RELEASE);
    __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake_settings(c);
}

bool cluster_is_removed(const struct cluster *c)
{
    return __atomic_load_n(&c->groups->removed, __ATOMIC_ACQUIRE) &&
           bootstrap_state(c) == BOOTSTRAP_FORMED;
}

/* membership_table_adopt() makes the applied table the newest known table, unless a peer has sent a
 * newer table. The caller holds c->lock. */
static void membership_table_adopt(struct cluster *c)
{
    if (c->groups->applied_members->epoch < c->members->epoch ||
        c->groups->applied_members->epoch == 0)
        return;
    *c->members = *c->groups->applied_members;
    membership_table_changed(c);
}

static void membership_table_log_change(const struct members_command *command)
{
    switch (command->kind) {
    case MEMBERS_ADD:
        LOG_INFO("cluster", "node joining: '%s' (id %016" PRIx64 ")", command->name, command->id);
        break;
    case MEMBERS_REPLACE:
        LOG_INFO("cluster", "node replaced: id %016" PRIx64 " replaces id %016" PRIx64, command->id,
                 command->old);
        break;
    case MEMBERS_ACTIVATE: LOG_INFO("cluster", "node active: id %016" PRIx64, command->id); break;
    case MEMBERS_LEAVE: LOG_INFO("cluster", "node leaving: id %016" PRIx64, command->id); break;
    case MEMBERS_REMOVE: LOG_INFO("cluster", "node removed: id %016" PRIx64, command->id); break;
    default: break;
    }
}

int membership_table_apply(struct cluster *c, uint64_t index, struct loom_slice payload,
                           struct error *error)
{
    struct members_command command;
    struct error why;
    uint64_t epoch;
    bool changed;
    int rc;

    pthread_mutex_lock(&c->lock);
    epoch = c->groups->applied_members->epoch;
    rc = members_apply(c->groups->applied_members, payload, &why);
    changed = epoch != c->groups->applied_members->epoch;
    /* A refused command changes nothing. */
    ASSERT(rc == 0 || !changed);
    if (rc == 0) membership_table_adopt(c);
    pthread_mutex_unlock(&c->lock);
    if (rc == LOOM_E_CORRUPT || rc == LOOM_E_NOMEM)
        return error_set(error, rc,
                         "cannot apply Raft log entry: membership group, entry %" PRIu64 ": %s",
                         index, why.text);
    if (rc != 0) LOG_INFO("cluster", "membership change refused: %s", why.text);
    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return 0;
    if (changed && members_command_decode(payload, &command, &why) == 0)
        membership_table_log_change(&command);
    cluster_wake(c);
    return 0;
}

int membership_table_load(struct cluster *c, struct loom_slice records, struct error *error)
{
    struct members *m = mem_zalloc(MEM_OTHER, sizeof *m);
    int rc = m != NULL ? 0
                       : error_set(error, LOOM_E_NOMEM,
                                   "cannot load the membership table: out of memory");

    if (rc == 0 && records.len > 0) rc = members_decode(records, m, error);
    if (rc == 0) {
        pthread_mutex_lock(&c->lock);
        *c->groups->applied_members = *m;
        membership_table_adopt(c);
        pthread_mutex_unlock(&c->lock);
    }
    mem_free(MEM_OTHER, m);
    return rc;
}

int membership_table_capture(struct cluster *c, struct checkpoint_records *records,
                             struct error *error)
{
    size_t bytes;

    if (checkpoint_records_reserve(records, MEMBERS_BYTES_MAX) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot save the membership table: out of memory");
    pthread_mutex_lock(&c->lock);
    bytes =
        members_encode(c->groups->applied_members, records->at + records->bytes, MEMBERS_BYTES_MAX);
    pthread_mutex_unlock(&c->lock);
    ASSERT(bytes > 0);
    records->bytes += bytes;
    records->n++;
    return 0;
}

uint64_t membership_table_epoch(struct cluster *c)
{
    uint64_t epoch;

    pthread_mutex_lock(&c->lock);
    epoch = c->members->epoch;
    pthread_mutex_unlock(&c->lock);
    return epoch;
}

enum member_state membership_table_state(struct cluster *c, uint64_t id)
{
    pthread_mutex_lock(&c->lock);
    enum member_state state = members_state(c->members, id);
    pthread_mutex_unlock(&c->lock);
    return state;
}
