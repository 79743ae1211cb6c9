/* gate_snapshot.c - snapshots: one taken here lets the engine forget the log before it; one that
 * came from the leader takes the place of the log.  The engine sees neither: it gets index, term
 * and configuration, and a token for the data. */
#include "core/replica/gate_private.h"

/* Without it: the engine's table of terms is corrupt after a snapshot of an index that is not in
 * the log, or is the one of the last snapshot.  A snapshot takes long: by the time it is on disk,
 * one from the leader may be under way (nothing counts as stored then) or there, or the log may
 * have changed.  And one beyond what is durable or committed was not made of this log. */
static bool snapshot_is_news(const struct gate *gate, uint64_t index, uint64_t term)
{
    return index > gate->raft.trail.snapshot.index && term != 0 &&
           gate_term_at(gate, index) == term && index <= gate->raft.last_stored &&
           index <= gate->commit;
}

/* Without it: a snapshot with the wrong configuration, found out when it is installed elsewhere. */
static bool config_is_right(const struct gate *gate, uint64_t index, struct slice config,
                            uint64_t config_index)
{
    const struct gate_history_item *item = gate_history_at(gate, index);

    return item != NULL && item->index == config_index &&
           slice_equal(config, slice_of(item->payload, item->bytes));
}

static int take(struct gate *gate, uint64_t index, uint64_t trailing, struct slice config,
                uint64_t config_index, struct error *error)
{
    struct raft_event event = {.type = RAFT_SNAPSHOT};
    int rc = gate_config_raft(config, &event.snapshot.metadata.configuration, error);

    if (rc != 0) return rc;
    event.snapshot.metadata.index = index;
    /* Of the entry, not the current one. */
    event.snapshot.metadata.term = gate_term_at(gate, index);
    event.snapshot.metadata.configuration_index = config_index;
    event.snapshot.trailing = trailing > UINT32_MAX ? UINT32_MAX : (unsigned)trailing;
    rc = gate_step(gate, &event, error);
    if (rc == 0) gate_history_forget(gate, index);
    return rc;
}

int gate_snapshot_taken(struct gate *gate, uint64_t index, uint64_t term, uint64_t trailing,
                        struct slice config, uint64_t config_index, uint64_t now_ms,
                        struct gate_update *ret, struct error *error)
{
    int rc = gate_begin(gate, now_ms, error);

    LOOM_ASSERT(gate->started);
    if (rc != 0) return rc;
    if (snapshot_is_news(gate, index, term)) {
        if (!config_is_right(gate, index, config, config_index))
            return error_set(error, LOOM_E_INVALID,
                             "group %u: the configuration at index %llu is not the one given (of "
                             "index %llu)",
                             gate->settings.group, (unsigned long long)index,
                             (unsigned long long)config_index);
        rc = take(gate, index, trailing, config, config_index, error);
    } else gate->discarded = true;
    return rc != 0 ? rc : gate_finish(gate, ret, error);
}

/* ---- from the leader ---------------------------------------------------------------------- */

static const char *bad_snapshot(const struct gate *gate, const struct gate_message *message)
{
    const struct gate_snapshot *snapshot = &message->install;
    struct gate_config config;
    const char *why = gate_no_sender(gate, message);

    if (why == NULL) why = gate_bad_term(gate, message->term);
    if (why != NULL) return why;
    if (message->kind != GATE_INSTALL) return "is no snapshot";
    if (snapshot->last_index == 0 || snapshot->last_index > UINT64_MAX / 2 ||
        snapshot->last_term == 0 || snapshot->last_term > message->term)
        return "has a last entry that cannot be";
    if (snapshot->config_index == 0 || snapshot->config_index > snapshot->last_index)
        return "has a configuration of an index that is not in the snapshot";
    if (gate_config_decode(snapshot->config, &config, NULL) != 0)
        return "has a configuration that is unusable";
    return NULL;
}

/* Without it: the engine loses the memory of a second one while the first is being installed. */
static bool install_is_late(const struct gate *gate) { return gate->raft.snapshot.installing; }

static int offer(struct gate *gate, const struct gate_message *message, struct error *error)
{
    const struct gate_snapshot *snapshot = &message->install;
    struct raft_message raw = {
        .type = RAFT_INSTALL_SNAPSHOT, .server_id = message->peer, .server_address = "member"};
    struct raft_event event = {.type = RAFT_RECEIVE};
    int rc = gate_config_raft(snapshot->config, &raw.install_snapshot.conf, error);

    if (rc != 0) return gate_break(gate, rc, error, "no memory for a snapshot's configuration");
    raw.install_snapshot.data = (struct raft_buffer){raft_malloc(8), 8};
    if (raw.install_snapshot.data.base == NULL) {
        raft_configuration_close(&raw.install_snapshot.conf);
        return gate_break(gate, LOOM_E_NOMEM, error, "no memory for a snapshot");
    }
    raw.install_snapshot.term = message->term;
    raw.install_snapshot.last_index = snapshot->last_index;
    raw.install_snapshot.last_term = snapshot->last_term;
    raw.install_snapshot.conf_index = snapshot->config_index;
    event.receive.message = &raw;
    gate->stale = message->term < gate->raft.current_term;
    return gate_step(gate, &event, error);
}

int gate_install(struct gate *gate, const struct gate_message *message, uint64_t now_ms,
                 struct gate_update *ret, struct error *error)
{
    const char *why = bad_snapshot(gate, message);
    int rc = gate_begin(gate, now_ms, error);

    LOOM_ASSERT(gate->started);
    if (rc != 0) return rc;
    if (why != NULL)
        return error_set(error, LOOM_E_INVALID, "group %u: a snapshot from node %llu %s",
                         gate->settings.group, (unsigned long long)message->peer, why);
    if (gate_second_leader(gate, message) || install_is_late(gate)) gate->counts.dropped++;
    else rc = offer(gate, message, error);
    if (rc != 0) return rc;
    gate->discarded = !gate->install;
    if (gate->install) {
        gate_history_truncate(gate, 0);
        if (gate_history_add(gate, message->install.config_index, message->install.config) != 0)
            return gate_break(gate, LOOM_E_NOMEM, error, "no memory for a configuration");
        gate->history.n_committed = 1;
    }
    return gate_finish(gate, ret, error);
}

int gate_installed(struct gate *gate, uint64_t now_ms, struct gate_update *ret, struct error *error)
{
    struct raft_event event = {.type = RAFT_PERSISTED_SNAPSHOT};
    int rc = gate_begin(gate, now_ms, error);

    LOOM_ASSERT(gate->started && (rc != 0 || gate->raft.snapshot.installing));
    if (rc != 0) return rc;
    event.persisted_snapshot.metadata = gate->installing; /* the engine owns its parts again */
    event.persisted_snapshot.last = true;
    raft_configuration_init(&gate->installing.configuration);
    gate->config = true;
    rc = gate_step(gate, &event, error);
    return rc != 0 ? rc : gate_finish(gate, ret, error);
}

bool gate_installing(const struct gate *gate) { return gate->raft.snapshot.installing; }
