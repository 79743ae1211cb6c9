/* adapter.c - the adapter's life: opened, started from what the disk says, asked to propose, told
 * what is durable and what time it is.  The engine itself is only called in adapter_step.c. */

#include "core/base/mem.h"
#include "core/replica/raft/libraft/adapter_private.h"

int adapter_open(const struct adapter_settings *settings, struct raft_adapter **ret,
                 struct error *error)
{
    struct raft_adapter *adapter;

    if (raft_version_number() != ADAPTER_RAFT_VERSION)
        return error_set(error, LOOM_E_UNSUPPORTED,
                         "this program was linked with libraft %d, and needs %d (0.22.1)",
                         raft_version_number(), ADAPTER_RAFT_VERSION);
    LOOM_ASSERT(settings->self != 0 && settings->address[0] != 0);
    LOOM_ASSERT(settings->heartbeat_ms > 0 && settings->election_ms > settings->heartbeat_ms);
    adapter = mem_zalloc(MEM_OTHER, sizeof *adapter);
    if (adapter == NULL ||
        raft_init(&adapter->raft, NULL, NULL, settings->self, settings->address)) {
        mem_free(MEM_OTHER, adapter);
        return error_set(error, LOOM_E_NOMEM, "no memory for group %u", settings->group);
    }
    adapter->settings = *settings;
    /* The default tracer formats every step into buffers that all threads share. */
    adapter->raft.tracer = NULL;
    /* Before the timeouts, which are drawn from it. */
    raft_seed(&adapter->raft, settings->seed ^ (unsigned)settings->self * 2654435761u ^
                                  (unsigned)settings->group * 40503u);
    raft_set_election_timeout(&adapter->raft, settings->election_ms);
    raft_set_heartbeat_timeout(&adapter->raft, settings->heartbeat_ms);
    raft_set_pre_vote(&adapter->raft, true);
    raft_set_max_inflight_entries(&adapter->raft, ADAPTER_ENTRIES_MAX);
    raft_set_install_snapshot_timeout(&adapter->raft, ADAPTER_INSTALL_MS);
    raft_set_max_catch_up_round_duration(&adapter->raft, ADAPTER_CATCH_UP_MS);
    *ret = adapter;
    return 0;
}

void adapter_close(struct raft_adapter *adapter)
{
    if (adapter == NULL) return;
    raft_close(&adapter->raft, NULL);
    raft_configuration_close(&adapter->installing.configuration);
    adapter_history_clear(adapter);
    mem_free(MEM_OTHER, adapter->entries);
    mem_free(MEM_OTHER, adapter->raw);
    mem_free(MEM_OTHER, adapter->messages);
    mem_free(MEM_OTHER, adapter);
}

/* ---- start -------------------------------------------------------------------------------- */

static int remember_configs(struct raft_adapter *adapter, const struct adapter_boot *boot)
{
    int rc = 0;

    if (boot->snapshot_index > 0)
        rc = adapter_history_add(adapter, boot->config_index, boot->config);
    for (uint64_t i = 0; i < boot->n_entries && rc == 0; i++)
        if (boot->entries[i].type == ADAPTER_CONFIG && boot->entries[i].index > boot->config_index)
            rc = adapter_history_add(adapter, boot->entries[i].index, boot->entries[i].payload);
    /* The snapshot's is committed, and so is the one that all initial members share at index 1. */
    if (adapter->history.n > 0) adapter->history.n_committed = 1;
    return rc;
}

/* The engine frees the array itself when it fails, but not when it succeeds. */
static struct raft_entry *raw_log(const struct adapter_boot *boot)
{
    struct raft_entry *raw = raft_calloc(boot->n_entries, sizeof *raw);

    for (uint64_t i = 0; raw != NULL && i < boot->n_entries; i++) {
        const struct adapter_entry *from = &boot->entries[i];

        raw[i].term = from->term;
        raw[i].type = (enum raft_entry_type)from->type;
        if (from->type == ADAPTER_CONFIG)
            raw[i].buf =
                (struct raft_buffer){(void *)(uintptr_t)from->payload.at, from->payload.bytes};
    }
    return raw;
}

static int start_engine(struct raft_adapter *adapter, const struct adapter_boot *boot,
                        struct error *error)
{
    struct raft_snapshot_metadata snapshot = {.index = boot->snapshot_index,
                                              .term = boot->snapshot_term,
                                              .configuration_index = boot->config_index};
    struct raft_event event = {.type = RAFT_START};
    struct raft_entry *raw = NULL;
    int rc;

    event.start.term = boot->current_term;
    event.start.voted_for = boot->vote;
    event.start.start_index =
        boot->n_entries > 0 ? boot->entries[0].index : boot->snapshot_index + 1;
    event.start.n_entries = (unsigned)boot->n_entries;
    if (remember_configs(adapter, boot) != 0 || adapter_reserve(adapter, 0) != 0)
        return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory to start");
    if (boot->n_entries > 0) {
        event.start.entries = raw = raw_log(boot);
        if (raw == NULL)
            return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory for its log");
    }
    if (boot->snapshot_index > 0) {
        rc = adapter_config_raft(boot->config, &snapshot.configuration, error);
        if (rc != 0) {
            raft_free(raw);
            return adapter_break(adapter, rc, error, "its configuration cannot be used");
        }
        event.start.metadata = &snapshot;
    }
    rc = adapter_step(adapter, &event, error);
    if (rc == 0) raft_free(raw);
    return rc;
}

int adapter_start(struct raft_adapter *adapter, const struct adapter_boot *boot, uint64_t now_ms,
                  struct adapter_update *ret, struct error *error)
{
    const char *why = valid_boot(boot, adapter->settings.self);
    int rc;

    LOOM_ASSERT(!adapter->started);
    if (why != NULL)
        return error_set(error, LOOM_E_CORRUPT, "group %u cannot start: its disk %s",
                         adapter->settings.group, why);
    rc = adapter_begin(adapter, now_ms, error);
    if (rc != 0) return rc;
    adapter->started = true;
    adapter->commit = boot->commit;
    rc = start_engine(adapter, boot, error);
    if (rc != 0) return rc;
    return adapter_finish(adapter, ret, error);
}

/* ---- what happens ------------------------------------------------------------------------- */

/* Without it: each acknowledgement makes the engine walk over everything that is not committed,
 * and it stops sending at its own limit. */
static bool too_much_in_flight(const struct raft_adapter *adapter, size_t n)
{
    return adapter->raft.configuration.n > 1 &&
           adapter_last(adapter) - adapter->commit + n > ADAPTER_ENTRIES_MAX;
}

int adapter_submit(struct raft_adapter *adapter, const struct adapter_entry *entries, size_t n,
                   uint64_t now_ms, struct adapter_update *ret, struct error *error)
{
    unsigned group = adapter->settings.group;
    int rc;

    LOOM_ASSERT(adapter->started && n >= 1 && n <= ADAPTER_ENTRIES_MAX);
    for (size_t i = 0; i < n; i++)
        LOOM_ASSERT(entries[i].type == ADAPTER_COMMAND || entries[i].type == ADAPTER_BARRIER);
    rc = adapter_begin(adapter, now_ms, error);
    if (rc != 0) return rc;
    if (adapter->raft.state != RAFT_LEADER)
        return error_set(error, LOOM_E_STATE, "this node does not lead group %u", group);
    if (adapter_transferring(adapter))
        return error_set(error, LOOM_E_BUSY, "group %u is being handed over", group);
    if (too_much_in_flight(adapter, n))
        return error_set(error, LOOM_E_BUSY, "group %u has too much in flight", group);
    uint64_t before = adapter_last(adapter);

    rc = adapter_propose(adapter, entries, n, error);
    if (rc != 0) return rc;
    adapter_tell(adapter, before);
    return adapter_finish(adapter, ret, error);
}

/* Without it: the engine believes any number, and a candidate advertises entries that it does not
 * have, or fewer than it has.  (During an installation it looks up terms that are gone; only a
 * build with its assertions notices.) */
static bool persisted_is_news(const struct raft_adapter *adapter, uint64_t index)
{
    return index > adapter->raft.last_stored && index <= adapter_last(adapter) &&
           !adapter->raft.snapshot.installing;
}

int adapter_persisted(struct raft_adapter *adapter, uint64_t index, uint64_t now_ms,
                      struct adapter_update *ret, struct error *error)
{
    struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES};
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc == 0 && persisted_is_news(adapter, index)) {
        event.persisted_entries.index = index;
        rc = adapter_step(adapter, &event, error);
    }
    return rc != 0 ? rc : adapter_finish(adapter, ret, error);
}

void adapter_postpone(struct raft_adapter *adapter, uint64_t now_ms)
{
    if (adapter_leader(adapter) != 0 && now_ms > adapter->raft.election_timer_start)
        adapter->raft.election_timer_start = now_ms;
}

int adapter_tick(struct raft_adapter *adapter, uint64_t now_ms, struct adapter_update *ret,
                 struct error *error)
{
    struct raft_event event = {.type = RAFT_TIMEOUT};
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc == 0) rc = adapter_step(adapter, &event, error);
    return rc != 0 ? rc : adapter_finish(adapter, ret, error);
}

/* ---- what can be asked -------------------------------------------------------------------- */

enum adapter_state adapter_state(const struct raft_adapter *adapter)
{
    switch (adapter->raft.state) {
    case RAFT_LEADER: return ADAPTER_LEADER;
    case RAFT_CANDIDATE: return ADAPTER_CANDIDATE;
    default: return ADAPTER_FOLLOWER;
    }
}

uint64_t adapter_term(const struct raft_adapter *adapter) { return adapter->raft.current_term; }

uint64_t adapter_commit(const struct raft_adapter *adapter) { return adapter->commit; }

uint64_t adapter_last_index(const struct raft_adapter *adapter) { return adapter_last(adapter); }

uint64_t adapter_first_index(const struct raft_adapter *adapter)
{
    return adapter->raft.trail.offset + 1;
}

uint64_t adapter_persisted_index(const struct raft_adapter *adapter)
{
    return adapter->raft.last_stored;
}

bool adapter_ready(const struct raft_adapter *adapter)
{
    return adapter->raft.state == RAFT_LEADER &&
           adapter->ready_term == adapter->raft.current_term &&
           adapter->commit >= adapter->ready_index;
}

uint64_t adapter_leader(const struct raft_adapter *adapter)
{
    switch (adapter->raft.state) {
    case RAFT_LEADER: return adapter->settings.self;
    case RAFT_FOLLOWER: return adapter->raft.follower_state.current_leader.id;
    default: return 0;
    }
}

uint64_t adapter_match(const struct raft_adapter *adapter, uint64_t id)
{
    raft_index index = 0;

    return raft_match_index(&adapter->raft, id, &index) == 0 ? index : 0;
}

const struct adapter_counts *adapter_counts(const struct raft_adapter *adapter)
{
    return &adapter->counts;
}
