/* This file implements log replication (3.5) and commitment (3.6).
 *
 * The leader first probes a member with empty AppendEntries messages to find the last index at
 * which their logs match. From there on it sends each entry once and immediately. It waits neither
 * for responses (10.2.2) nor for its own disk (10.2.1). If a message is lost, the member rejects
 * the next AppendEntries or heartbeat, and the leader probes again. A member acknowledges only
 * entries that are on its disk. */
#include "core/base/mem.h"
#include "plugins/internal/cluster/raft/engine.h"

#define WINDOW RAFT_ENTRIES_MAX /* Maximum number of unacknowledged entries for each member. */

/* append_entries() appends entries to the log and adds them to the update. On a leader they get the
 * current term. */
static void append_entries(struct raft *raft, const struct raft_entry *entries, size_t n)
{
    ASSERT(raft->update.n_entries == 0);
    if (n > raft->entries_capacity) {
        mem_free(MEM_LOG, raft->entries);
        raft->entries = mem_alloc(MEM_LOG, n * sizeof *entries);
        raft->entries_capacity = raft->entries != NULL ? n : 0;
    }
    for (size_t i = 0; i < n && raft->entries != NULL; i++) {
        struct raft_entry *entry = &raft->entries[i];

        *entry = entries[i];
        entry->index = raft->log.last + 1;
        if (raft->state == LEADER) entry->term = raft->current_term;
        if (!engine_log_append(&raft->log, entry)) break;
        if (entry->type == RAFT_CONFIG) {
            entry->payload = marks_at(&raft->log.configs, entry->index)->payload;
            engine_load_config(raft);
        }
        raft->update.n_entries++;
    }
    raft->update.entries = raft->entries;
    if (raft->update.n_entries < n)
        engine_fail(raft, LOOM_E_NOMEM, "out of memory while appending an entry");
}

/* ---- the leader ------------------------------------------------------------------------------ */

static uint32_t n_sendable(const struct raft *raft, const struct progress *to)
{
    uint64_t last = lesser(raft->log.last, to->match_index + WINDOW);

    return to->probing || last < to->next_index ? 0 : (uint32_t)(last + 1 - to->next_index);
}

/* engine_send_append() sends one AppendEntries message. If the entries that the member needs have
 * been compacted, it probes for the last entry of the snapshot instead. */
void engine_send_append(struct raft *raft, struct progress *to)
{
    if (to->next_index < raft->log.first) {
        to->next_index = raft->log.snapshot + 1;
        to->probing = true;
    }
    uint64_t prev = to->next_index - 1;
    uint32_t n = n_sendable(raft, to);

    ASSERT(raft->state == LEADER && to->match_index <= prev && prev <= raft->log.last);
    engine_send(raft, RAFT_APPEND, to->id)->append =
        (struct raft_append){prev, engine_log_term(&raft->log, prev), raft->commit_index, n, NULL};
    to->next_index += n;
}

void engine_heartbeat(struct raft *raft)
{
    raft->lead.heartbeat_ms =
        raft_next_beat_ms(raft->settings.self, raft->now_ms, raft->settings.heartbeat_ms);
    EACH_SERVER (server, raft)
        if (server->id != raft->settings.self) engine_send_append(raft, server);
}

void engine_propose(struct raft *raft, const struct raft_entry *entries, size_t n)
{
    ASSERT(raft->state == LEADER);
    append_entries(raft, entries, n);
    EACH_SERVER (server, raft)
        if (server->id != raft->settings.self && n_sendable(raft, server) > 0)
            engine_send_append(raft, server);
}

int raft_submit(struct raft *raft, const struct raft_entry *entries, size_t n, uint64_t now_ms,
                struct raft_update *ret, struct error *error)
{
    ASSERT(n >= 1 && n <= RAFT_ENTRIES_MAX);
    for (size_t i = 0; i < n; i++) ASSERT(entries[i].type != RAFT_CONFIG);
    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    if (raft->state != LEADER)
        return engine_refuse(raft, LOOM_E_STATE, error, "this node is not the leader");
    if (raft_transferring(raft))
        return engine_refuse(raft, LOOM_E_BUSY, error, "a leadership transfer is in progress");
    if (raft->n_servers > 1 && raft->log.last - raft->commit_index + n > WINDOW)
        return engine_refuse(raft, LOOM_E_BUSY, error, "too many entries are uncommitted");
    engine_propose(raft, entries, n);
    return engine_finish(raft, ret, error);
}

/* advance_commit() commits the newest entry that a majority has on disk, provided that it is from
 * the current term. An entry from an earlier term can still be overwritten even if a majority has
 * it (3.6.2). */
static void advance_commit(struct raft *raft)
{
    EACH_SERVER (server, raft) {
        uint64_t index = server->match_index;
        int margin = 0;

        if (index <= raft->commit_index || index < raft->lead.first_index) continue;
        EACH_SERVER (other, raft)
            if (other->voter) margin += other->match_index >= index ? 1 : -1;
        if (margin > 0) engine_commit(raft, index);
    }
}

static void on_accepted(struct raft *raft, struct progress *from, uint64_t index)
{
    if (index > raft->log.last) return;
    from->match_index = greater(from->match_index, index);
    if (from->match_index + 1 >= from->next_index) {
        from->next_index = from->match_index + 1;
        from->probing = false;
    }
    advance_commit(raft);
    if (n_sendable(raft, from) > 0) engine_send_append(raft, from);
}

/* on_rejected() handles a failed consistency check. The member lacks the entry at index `rejected`,
 * and its log cannot match after last_index. */
static void on_rejected(struct raft *raft, struct progress *from, uint64_t rejected,
                        uint64_t last_index)
{
    const struct engine_log *log = &raft->log;
    bool is_late = rejected <= from->match_index || rejected >= from->next_index ||
                   (from->probing && rejected != from->next_index - 1);

    if (is_late) return;
    from->next_index = greater(from->match_index, lesser(rejected - 1, last_index)) + 1;
    from->probing = true;
    if (from->next_index >= log->first || rejected > log->snapshot) {
        engine_send_append(raft, from);
        return;
    }
    const struct raft_entry *config = marks_at(&log->configs, log->snapshot);

    /* InstallSnapshot is sent again after each rejected heartbeat, for as long as the member needs
     * the snapshot (5.1). */
    engine_send(raft, RAFT_INSTALL, from->id)->install = (struct raft_snapshot){
        log->snapshot, engine_log_term(log, log->snapshot), config->index, config->payload};
}

void engine_on_append_result(struct raft *raft, const struct raft_message *message)
{
    const struct raft_append_result *result = &message->append_result;
    struct progress *from = engine_server(raft, message->peer);

    if (raft->state != LEADER) return;
    if (message->term > raft->current_term) engine_enter_term(raft, message->term);
    else if (message->term == raft->current_term && from != NULL) {
        from->answered = true;
        if (result->rejected == 0) on_accepted(raft, from, result->last_index);
        else on_rejected(raft, from, result->rejected, result->last_index);
    }
}

/* ---- the follower ---------------------------------------------------------------------------- */

static void send_append_result(struct raft *raft, uint64_t to, uint64_t rejected,
                               uint64_t last_index)
{
    engine_send(raft, RAFT_APPEND_RESULT, to)->append_result =
        (struct raft_append_result){rejected, last_index};
}

static void acknowledge(struct raft *raft)
{
    ASSERT(raft->state != LEADER);
    if (raft->leader != 0)
        send_append_result(raft, raft->leader, 0, lesser(raft->agreed_index, raft->log.persisted));
}

/* follow_sender() returns true if the sender is the current leader, and then makes this node its
 * follower. A sender from an earlier term gets a response with our term but no index. That sender
 * may have become the leader of our term by the time the response arrives, and would then
 * misinterpret an index. */
static bool follow_sender(struct raft *raft, const struct raft_message *message)
{
    if (message->term < raft->current_term) {
        send_append_result(raft, message->peer, 0, 0);
        return false;
    }
    if (message->term > raft->current_term) engine_enter_term(raft, message->term);
    /* The message is forged, or two nodes have the same id. */
    if (raft->state == LEADER) return false;
    if (raft->leader == 0) engine_become(raft, FOLLOWER);
    raft->leader = message->peer;
    raft->timer_ms = raft->now_ms;
    return true;
}

/* has_entry() returns true if the log contains the leader's entry (index, term). Entries in the
 * snapshot are committed, so they match every leader's log. By the Log Matching Property, a
 * match implies that all earlier entries match too. */
static bool has_entry(const struct raft *raft, uint64_t index, uint64_t term)
{
    return index < raft->log.snapshot || engine_log_term(&raft->log, index) == term;
}

static void accept_entries(struct raft *raft, const struct raft_append *append)
{
    const struct raft_entry *entries = append->entries;
    uint32_t i = 0;

    /* Only a conflict truncates the log. A delayed AppendEntries must not remove entries that a
     * later message added. */
    while (i < append->n && has_entry(raft, entries[i].index, entries[i].term)) i++;
    if (i < append->n && entries[i].index <= raft->commit_index) {
        engine_fail(raft, LOOM_E_CORRUPT, "the leader's log lacks committed entries");
        return;
    }
    if (i < append->n && entries[i].index <= raft->log.last) {
        engine_log_truncate(&raft->log, entries[i].index);
        engine_load_config(raft);
        raft->agreed_index = lesser(raft->agreed_index, raft->log.last);
    }
    if (i < append->n) append_entries(raft, entries + i, append->n - i);
    if (raft->broken.code != 0) return;
    raft->agreed_index = greater(raft->agreed_index, append->prev_index + append->n);
    /* All initial members start with the same first entry, so index 1 is always committed. */
    engine_commit(raft, lesser(greater(append->commit, 1), append->prev_index + append->n));
    /* New entries are acknowledged later, once they are durable. */
    if (i == append->n) acknowledge(raft);
}

void engine_on_append(struct raft *raft, const struct raft_message *message)
{
    uint64_t prev = message->append.prev_index;

    if (!follow_sender(raft, message)) return;
    if (raft->installing) acknowledge(raft);
    else if (has_entry(raft, prev, message->append.prev_term))
        accept_entries(raft, &message->append);
    else if (prev > raft->commit_index)
        send_append_result(raft, message->peer, prev, lesser(prev - 1, raft->log.last));
    else
        engine_fail(raft, LOOM_E_CORRUPT,
                    "a committed entry differs from the leader's entry at the same index");
}

int raft_learn_commit(struct raft *raft, uint64_t index, uint64_t term, uint64_t now_ms,
                      struct raft_update *ret, struct error *error)
{
    bool is_following = raft->state != LEADER && !raft->installing;
    bool is_in_log = term != 0 && term == engine_log_term(&raft->log, index);

    if (engine_begin(raft, now_ms) && is_following && is_in_log) engine_commit(raft, index);
    return engine_finish(raft, ret, error);
}

int raft_persisted(struct raft *raft, uint64_t index, uint64_t now_ms, struct raft_update *ret,
                   struct error *error)
{
    bool is_outdated = index <= raft->log.persisted || index > raft->log.last;

    if (!engine_begin(raft, now_ms) || raft->installing || is_outdated)
        return engine_finish(raft, ret, error);
    raft->log.persisted = index;
    if (raft->state == LEADER) {
        engine_server(raft, raft->settings.self)->match_index = index;
        advance_commit(raft);
    } else acknowledge(raft);
    return engine_finish(raft, ret, error);
}

/* ---- snapshots (5.1) ------------------------------------------------------------------------- */

void engine_on_install(struct raft *raft, const struct raft_message *message)
{
    const struct raft_snapshot *snapshot = &message->install;

    raft->update.discarded = true;
    if (!follow_sender(raft, message) || raft->installing) return;
    if (snapshot->last_index <= raft->commit_index ||
        has_entry(raft, snapshot->last_index, snapshot->last_term)) {
        raft->agreed_index = greater(raft->agreed_index, snapshot->last_index);
        acknowledge(raft);
        return;
    }
    if (!engine_log_restore(&raft->log, snapshot))
        engine_fail(raft, LOOM_E_NOMEM, "out of memory while installing a snapshot");
    engine_load_config(raft);
    raft->agreed_index = 0;
    raft->installing = raft->update.install = true;
    raft->update.discarded = false;
}

int raft_installed(struct raft *raft, uint64_t now_ms, struct raft_update *ret, struct error *error)
{
    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    ASSERT(raft->installing);
    raft->installing = false;
    raft->commit_index = raft->agreed_index = raft->log.persisted = raft->log.snapshot;
    raft->update.config = true;
    acknowledge(raft);
    return engine_finish(raft, ret, error);
}

/* Writing a snapshot takes long, so a newer snapshot from the leader may have been installed
 * meanwhile. */
int raft_snapshot_taken(struct raft *raft, uint64_t index, uint64_t term, uint64_t trailing,
                        struct loom_slice config, uint64_t config_index, uint64_t now_ms,
                        struct raft_update *ret, struct error *error)
{
    struct engine_log *log = &raft->log;
    const struct raft_entry *expected = marks_at(&log->configs, index);

    if (index == log->snapshot) engine_log_compact(log, index, trailing);
    bool is_outdated = index <= log->snapshot ||
                       index > lesser(log->persisted, raft->commit_index) ||
                       engine_log_term(log, index) != term;

    if (!engine_begin(raft, now_ms) || is_outdated) raft->update.discarded = true;
    else if (expected->index == config_index && slice_equal(expected->payload, config))
        engine_log_compact(log, index, trailing);
    else
        return engine_refuse(raft, LOOM_E_INVALID, error,
                             "the snapshot's configuration does not match the log");
    return engine_finish(raft, ret, error);
}
