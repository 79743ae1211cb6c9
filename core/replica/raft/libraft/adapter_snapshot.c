/* adapter_snapshot.c - snapshots: one taken here lets the engine forget the log before it; one that
 * came from the leader takes the place of the log.  The engine sees neither: it gets index, term
 * and configuration, and a token for the data. */
#include "core/replica/raft/libraft/adapter_private.h"

/* Without it: the engine's table of terms is corrupt after a snapshot of an index that is not in
 * the log, or is the one of the last snapshot.  A snapshot takes long: by the time it is on disk,
 * one from the leader may be under way (nothing counts as stored then) or there, or the log may
 * have changed.  And one beyond what is durable or committed was not made of this log. */
static bool snapshot_is_news(const struct raft_adapter *adapter, uint64_t index, uint64_t term)
{
    return index > adapter->raft.trail.snapshot.index && term != 0 &&
           adapter_term_at(adapter, index) == term && index <= adapter->raft.last_stored &&
           index <= adapter->commit;
}

/* Without it: a snapshot with the wrong configuration, found out when it is installed elsewhere. */
static bool config_is_right(const struct raft_adapter *adapter, uint64_t index, struct slice config,
                            uint64_t config_index)
{
    const struct adapter_history_item *item = adapter_history_at(adapter, index);

    return item != NULL && item->index == config_index &&
           slice_equal(config, slice_of(item->payload, item->bytes));
}

static int step_snapshot(struct raft_adapter *adapter, uint64_t index, uint64_t trailing,
                         struct slice config, uint64_t config_index, struct error *error)
{
    struct raft_event event = {.type = RAFT_SNAPSHOT};
    int rc = adapter_config_raft(config, &event.snapshot.metadata.configuration, error);

    if (rc != 0) return rc;
    event.snapshot.metadata.index = index;
    /* Of the entry, not the current one. */
    event.snapshot.metadata.term = adapter_term_at(adapter, index);
    event.snapshot.metadata.configuration_index = config_index;
    event.snapshot.trailing = trailing > UINT32_MAX ? UINT32_MAX : (unsigned)trailing;
    rc = adapter_step(adapter, &event, error);
    if (rc == 0) adapter_history_forget(adapter, index);
    return rc;
}

int adapter_snapshot_taken(struct raft_adapter *adapter, uint64_t index, uint64_t term,
                           uint64_t trailing, struct slice config, uint64_t config_index,
                           uint64_t now_ms, struct adapter_update *ret, struct error *error)
{
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc != 0) return rc;
    if (snapshot_is_news(adapter, index, term)) {
        if (!config_is_right(adapter, index, config, config_index))
            return error_set(error, LOOM_E_INVALID,
                             "group %u: the configuration at index %llu is not the one given (of "
                             "index %llu)",
                             adapter->settings.group, (unsigned long long)index,
                             (unsigned long long)config_index);
        rc = step_snapshot(adapter, index, trailing, config, config_index, error);
    } else adapter->discarded = true;
    return rc != 0 ? rc : adapter_finish(adapter, ret, error);
}

/* ---- from the leader ---------------------------------------------------------------------- */

/* Without it: the engine loses the memory of a second one while the first is being installed. */
static bool install_is_late(const struct raft_adapter *adapter)
{
    return adapter->raft.snapshot.installing;
}

static int offer_snapshot(struct raft_adapter *adapter, const struct adapter_message *message,
                          struct error *error)
{
    const struct adapter_snapshot *snapshot = &message->install;
    struct raft_message raw = {
        .type = RAFT_INSTALL_SNAPSHOT, .server_id = message->peer, .server_address = "member"};
    struct raft_event event = {.type = RAFT_RECEIVE};
    int rc = adapter_config_raft(snapshot->config, &raw.install_snapshot.conf, error);

    if (rc != 0)
        return adapter_break(adapter, rc, error, "no memory for a snapshot's configuration");
    raw.install_snapshot.data = (struct raft_buffer){raft_malloc(8), 8};
    if (raw.install_snapshot.data.base == NULL) {
        raft_configuration_close(&raw.install_snapshot.conf);
        return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory for a snapshot");
    }
    raw.install_snapshot.term = message->term;
    raw.install_snapshot.last_index = snapshot->last_index;
    raw.install_snapshot.last_term = snapshot->last_term;
    raw.install_snapshot.conf_index = snapshot->config_index;
    event.receive.message = &raw;
    adapter->stale = message->term < adapter->raft.current_term;
    return adapter_step(adapter, &event, error);
}

int adapter_install(struct raft_adapter *adapter, const struct adapter_message *message,
                    uint64_t now_ms, struct adapter_update *ret, struct error *error)
{
    const char *why = valid_snapshot(message, adapter_receiver(adapter));
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc != 0) return rc;
    if (why != NULL)
        return error_set(error, LOOM_E_INVALID, "group %u: a snapshot from node %llu %s",
                         adapter->settings.group, (unsigned long long)message->peer, why);
    if (adapter_second_leader(adapter, message) || install_is_late(adapter))
        adapter->counts.dropped++;
    else rc = offer_snapshot(adapter, message, error);
    if (rc != 0) return rc;
    adapter->discarded = !adapter->install;
    if (adapter->install) {
        adapter_history_truncate(adapter, 0);
        if (adapter_history_add(adapter, message->install.config_index, message->install.config) !=
            0)
            return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory for a configuration");
        adapter->history.n_committed = 1;
    }
    return adapter_finish(adapter, ret, error);
}

int adapter_installed(struct raft_adapter *adapter, uint64_t now_ms, struct adapter_update *ret,
                      struct error *error)
{
    struct raft_event event = {.type = RAFT_PERSISTED_SNAPSHOT};
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started && (rc != 0 || adapter->raft.snapshot.installing));
    if (rc != 0) return rc;
    event.persisted_snapshot.metadata = adapter->installing; /* the engine owns its parts again */
    event.persisted_snapshot.last = true;
    raft_configuration_init(&adapter->installing.configuration);
    adapter->config = true;
    rc = adapter_step(adapter, &event, error);
    return rc != 0 ? rc : adapter_finish(adapter, ret, error);
}

bool adapter_installing(const struct raft_adapter *adapter)
{
    return adapter->raft.snapshot.installing;
}
