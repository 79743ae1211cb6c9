/* This file estimates and reserves the memory that a proposed write needs. */
#include "plugins/wal/replica/group/admission.h"

#include "core/command/admit.h"
#include "core/command/fetch.h"
#include "plugins/wal/replica/group/share.h"
#include "plugins/wal/transaction_log.h"

struct measuring {
    struct replica *replica;
    const struct request *request;
    const struct group *group; /* The request's first group. In a cluster it is the only one. */
    int64_t large_bytes;
    struct stage *stage;
    /* The request's large values, if they were uploaded before the command. */
    struct stage_filling values;
    struct dry_run dry;
};

/* admission_in_flight() returns true if a write to one of the call's keys may have been proposed
 * but not yet applied. If mark is set, it records this call as such a write. Keys share slots in
 * the table, so false positives are possible. */
static bool admission_in_flight(const struct measuring *m, const struct call *call, bool mark)
{
    struct replica *r = m->replica;
    struct key_positions keys;
    uint32_t n_slots = REPLICA_CHANGED_SLOTS / r->n_groups;
    bool any = false;

    command_key_positions(call->command, call->argc, call->argv, &keys);
    for (uint32_t i = 0; i < keys.n; i++) {
        struct slice name = call->argv[key_positions_at(&keys, i)];
        uint16_t slot = m->request->hashed ? m->request->key.slot : hash_slot(name.at, name.bytes);
        const struct group *group = group_of_slot(r, slot);
        uint64_t *index = &r->changed_at[group->index * n_slots +
                                         (uint32_t)hash_key(name.at, name.bytes, 0, 0) % n_slots];

        any |= *index > group->applied;
        if (mark) *index = group->last_index + 1;
    }
    return any;
}

static void admission_add(struct measuring *m, const struct call *call)
{
    struct dry_run *dry = &m->dry;

    fetch_ahead(call->store, call->command, call->argc, call->argv, call->session->db,
                call->now_ms);
    if (call->command->flags & COMMAND_GROWS) {
        uint32_t n_changes = dry->n_changes;
        int64_t items = dry->items + 1;
        int64_t bytes =
            dry->bytes + logged_growth(call->store, 0, (uint64_t)admit_argument_bytes(call));
        bool plain = m->request->hashed && !(call->command->flags & COMMAND_EXPANDS) &&
                     bytes <= m->large_bytes && logged_has_space(call->store, bytes, items) &&
                     share_has_space(m->group, bytes, items);

        /* A script cannot be executed as a dry run. SORT can, because it only locks like a
         * script. */
        plain |= (call->command->flags & (COMMAND_SCRIPT | COMMAND_EXPANDS)) == COMMAND_SCRIPT;
        if (!plain) execute_dry_run(call, dry);
        if (plain || admission_in_flight(m, call, false)) {
            if (dry->bytes < bytes) dry->bytes = bytes;
            if (dry->items < items) dry->items = items;
            dry->n_changes++;
        }
        if (dry->n_changes == n_changes) return;
    }
    admission_in_flight(m, call, true);
}

/* admission_write() measures one write in the form in which it will be applied: with its uploaded
 * values, and unwrapped from LOOM.ONCE. */
static void admission_write(void *arg, const struct call *write)
{
    struct measuring *m = arg;
    struct call call = *write, inner;
    bool borrowed = m->values.staged != NULL && stage_borrow(m->stage, &m->values, &call) == 0;
    char why[200];

    if (!dedup_is_command(call.command)) admission_add(m, &call);
    else if (dedup_inner(&call, &inner, why, sizeof why) == NULL) admission_add(m, &inner);
    if (borrowed) stage_release(m->stage);
}

/* admission_restrict_script() handles a script that arrives when memory is full and eviction is
 * disabled. The script is not refused, because scripts that remove data (draining a queue, for
 * example) must still run. Applying never checks the limit, so the entry itself must record that
 * memory was full. The function therefore replaces the command's name with its name_when_full
 * variant. It returns true if the script needs no further admission. */
static bool admission_restrict_script(const struct group *group, const struct request *request,
                                      const struct call *call)
{
    const struct replica *r = group->replica;
    const struct command *def = call->command;

    if (!(def->flags & COMMAND_SCRIPT)) return false;
    if (group->share.is_limited ? share_can_evict(group) : store_evicts(call->store)) return false;
    /* SORT and FUNCTION LOAD only lock like scripts, and a plugin's command has no
     * name_when_full. */
    if (strcmp(def->group, "scripting") != 0 || def->first_key == 0 || def->api_def != NULL)
        return false;
    int64_t bytes = logged_growth(call->store, 0, (uint64_t)admit_argument_bytes(call));

    if (share_has_space(group, bytes, 1) &&
        (store_evicts(call->store) || logged_has_space(call->store, bytes, 1)))
        return false;
    /* Normalization may have renamed the command in argv[0] without changing call->command. */
    const struct command *named = command_find_in(request->argv[0], epochs_newest());
    const char *name = named != NULL ? named->name_when_full : NULL;

    if (name != NULL && command_find_in(slice_of(name, strlen(name)), &r->epochs) != NULL)
        request->argv[0] = slice_of(name, strlen(name));
    return true;
}

/* admission_large() admits a large write and protects its keys, unless they can never fit. */
static int admission_large(const struct measuring *m, uint64_t timestamp_ms)
{
    const struct group *group = m->group;
    struct store *store = m->replica->store;

    if (group->share.is_limited && m->dry.bytes > 0 &&
        m->dry.whole_bytes > group->share.levels.bytes)
        return logged_refuse(store_partition(store, group->first_partition));
    return dry_run_admit(store, &m->dry, timestamp_ms);
}

int admission_measure(struct submit_queue *queue, const struct request *request,
                      uint64_t timestamp_ms, struct admission *ret)
{
    struct store *store = queue->replica->store;

    *ret = (struct admission){0};
    /* The stage, which holds uploaded chunks, has its own limit. */
    if (request->chunk_bytes != 0 || !request->logged) return 0;
    struct group *group = group_of_partition(queue->replica, request->first_partition);

    if (store_max_memory(store) == 0 && store_max_items(store) == 0 && !group->share.is_limited)
        return 0;
    if (request->command->flags & COMMAND_WATCHES) return 0;
    if (request->transaction != NULL && transaction_is_doomed(store, request->transaction))
        return 0;
    const struct call call = {.command = request->command,
                              .executor = queue->executor,
                              .store = store,
                              .session = &queue->session,
                              .argc = request->argc,
                              .argv = request->argv,
                              .blobs = request->blobs,
                              .now_ms = timestamp_ms};
    struct measuring m;

    if (admission_restrict_script(group, request, &call)) return 0;
    m.replica = queue->replica;
    m.request = request;
    m.group = group;
    m.large_bytes = share_large_bytes(group);
    m.stage = &group->stage;
    m.values =
        request->upload != 0 ? stage_peek(m.stage, request->upload) : (struct stage_filling){0};
    dry_run_init(&m.dry);
    queue->session.db = request->db;
    if (request->transaction != NULL)
        admit_each_write(&call, request->transaction, admission_write, &m);
    else admission_write(&m, &call);
    ret->bytes = m.dry.bytes;
    ret->items = m.dry.items;
    if (m.dry.whole_bytes > m.large_bytes) return admission_large(&m, timestamp_ms);
    if (request->hashed) ret->evict_from = request->key.partition;
    return 0;
}

/* reserve_in_node() reserves memory within this node's own limit. */
static int reserve_in_node(const struct admission *admission, struct key_removal *victims,
                           struct logged_reservation *reservation)
{
    const struct group *group = victims->group;
    uint64_t now_ms = victims->entry->timestamp_ms;

    if (admission->evict_from != NULL)
        return logged_reserve(admission->evict_from, admission->bytes, admission->items,
                              reservation, group_record_removal, victims, now_ms);
    return logged_reserve_spread(group->replica->store, group->first_partition, group->n_partitions,
                                 admission->bytes, admission->items, reservation,
                                 group_record_removal, victims, now_ms);
}

/* reserve_in_share() reserves memory within the group's share. If the group is one of many and the
 * node can evict, the share already accounts for the node's limit. */
static int reserve_in_share(const struct admission *admission, struct key_removal *victims,
                            struct logged_reservation *reservation)
{
    struct group *group = victims->group;
    int64_t bytes = admission->bytes > 0 ? admission->bytes : 0;
    int64_t items = admission->items > 0 ? admission->items : 0;
    int rc = 0;

    if (group->share.is_limited)
        rc = share_make_space(victims, admission->evict_from, bytes, items);
    if (rc == 0 && !(group->share.is_one_of_many && store_evicts(group->replica->store)))
        rc = reserve_in_node(admission, victims, reservation);
    if (rc == 0) share_reserve(group, victims->entry, bytes, items);
    return rc;
}

int admission_reserve(const struct admission *admission, struct group *group, struct entry *entry,
                      struct logged_reservation *reservation)
{
    struct key_removal victims = {group, entry, RECORD_EVICT};

    if (admission->bytes <= 0 && admission->items <= 0) return 0;
    /* No keys are evicted while a SWAPDB is in flight. It could swap a victim's database before the
     * eviction is applied. */
    if (METRIC_READ(group->replica->swaps_in_flight) > 0) return 0;
    if (group->share.is_limited || group->share.is_one_of_many)
        return reserve_in_share(admission, &victims, reservation);
    return reserve_in_node(admission, &victims, reservation);
}

#define QUOTA_EPOCH 3u

uint64_t quota_to_propose(const struct store *store, const struct epochs *epochs)
{
    return epochs->of[EPOCH_OWN_SET] >= QUOTA_EPOCH ? store_max_memory(store) / 2 : 0;
}
