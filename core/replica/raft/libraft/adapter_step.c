/* adapter_step.c - one event through the engine, what comes out of it, and what must follow. */
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/replica/raft/libraft/adapter_private.h"

/* What batch points to on the way in.  The engine wants it not NULL; of entries that we submit it
 * never frees it, and the payload it never reads. */
static char mark;

int adapter_break(struct raft_adapter *adapter, int code, struct error *error, const char *what)
{
    if (adapter->broken.code == 0)
        error_set(&adapter->broken, code,
                  "group %u: %s; the node must stop and start again from disk",
                  adapter->settings.group, what);
    return error_set(error, adapter->broken.code, "%s", adapter->broken.text);
}

/* Without it: the engine subtracts times without looking, a clock that went back once is an
 * election timeout of centuries in the past. */
static void clock_forward(struct raft_adapter *adapter, uint64_t now_ms)
{
    if (now_ms > adapter->now_ms) adapter->now_ms = now_ms;
}

int adapter_begin(struct raft_adapter *adapter, uint64_t now_ms, struct error *error)
{
    if (adapter->broken.code != 0)
        return error_set(error, adapter->broken.code, "%s", adapter->broken.text);
    clock_forward(adapter, now_ms);
    adapter->n_entries = adapter->n_messages = 0;
    adapter->meta = adapter->state = adapter->led = adapter->config = adapter->install =
        adapter->discarded = false;
    adapter->stale = adapter->rejected = false;
    return 0;
}

int adapter_reserve(struct raft_adapter *adapter, size_t n)
{
    size_t need =
        adapter->n_entries + n + 1; /* and one that the engine or we may add: the barrier */

    if (need > adapter->entries_room) {
        void *at = mem_realloc(MEM_OTHER, adapter->entries, need * sizeof *adapter->entries);

        if (at == NULL) return LOOM_E_NOMEM;
        adapter->entries = at;
        adapter->entries_room = need;
    }
    if (n > adapter->raw_room) {
        void *at = mem_realloc(MEM_OTHER, adapter->raw, n * sizeof *adapter->raw);

        if (at == NULL) return LOOM_E_NOMEM;
        adapter->raw = at;
        adapter->raw_room = n;
    }
    return 0;
}

/* ---- what came out ------------------------------------------------------------------------ */

/* Without it: the engine sees to it that nothing committed is voided, but goes by its own commit
 * index, which can have gone back.  No honest leader asks for it. */
static bool voids_committed(const struct raft_adapter *adapter, uint64_t index)
{
    return index <= adapter->commit;
}

static int gather_entries(struct raft_adapter *adapter, const struct raft_update *update,
                          struct error *error)
{
    bool barrier = update->entries.batch == &adapter->raft.barrier;
    uint64_t index = update->entries.index;

    LOOM_ASSERT(adapter->n_entries + update->entries.n <= adapter->entries_room);
    if (voids_committed(adapter, index))
        return adapter_break(adapter, LOOM_E_CORRUPT, error,
                             "a leader's log lacks committed entries");
    adapter_history_truncate(adapter, index);
    for (unsigned i = 0; i < update->entries.n; i++, index++) {
        const struct raft_entry *from = &update->entries.batch[i];
        struct slice payload = slice_of(from->buf.base, from->buf.len);

        adapter->entries[adapter->n_entries++] =
            (struct adapter_entry){index, from->term, (enum adapter_type)from->type,
                                   barrier ? (struct slice){NULL, 0} : payload};
        if (from->type == RAFT_CHANGE && adapter_history_add(adapter, index, payload) != 0)
            return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory for its configuration");
    }
    if (barrier) raft_free(update->entries.batch[0].batch); /* the engine made it, we free it */
    return 0;
}

/* Without it: the reply to a message of an old term carries whatever the stack held as last index,
 * and may look like success.  A leader that was elected again in between would count entries that
 * no member has. */
static void patch_stale_reply(struct raft_adapter *adapter, struct adapter_append_result *result)
{
    if (!adapter->stale) return;
    result->last_index = 0;
    adapter->counts.patched++;
}

/* Without it: a node that was once told to take over asks for votes with the permission to disturb
 * any leader, in every later round, too. */
static void withdraw_disruption(struct raft_adapter *adapter, uint64_t term,
                                struct adapter_vote *vote)
{
    if (!vote->disrupt || term == adapter->disrupt_term) return;
    vote->disrupt = 0;
    adapter->counts.soothed++;
}

/* Without it: a majority never elects a leader.  The engine answers a pre-vote with the term that
 * was asked for; so the member with the longer log, but an earlier term, never learns of the newer
 * one, and votes for no shorter log. */
static uint64_t term_to_tell(const struct raft_adapter *adapter,
                             const struct raft_request_vote_result *result)
{
    bool newer = result->pre_vote && adapter->raft.current_term > result->term;

    return newer ? adapter->raft.current_term : result->term;
}

/* The engine names a snapshot by its index; who belonged to the group then is in the history. */
static void describe_snapshot(const struct raft_adapter *adapter,
                              const struct raft_install_snapshot *from,
                              struct adapter_snapshot *ret)
{
    const struct adapter_history_item *item = adapter_history_at(adapter, from->last_index);

    LOOM_ASSERT(item != NULL && item->index == from->conf_index);
    *ret = (struct adapter_snapshot){from->last_index, from->last_term, from->conf_index,
                                     slice_of(item->payload, item->bytes)};
}

/* Entries, configuration and data of the engine's messages are not filled in by it. */
static void translate_message(struct raft_adapter *adapter, const struct raft_message *from,
                              struct adapter_message *to)
{
    to->peer = from->server_id;
    switch (from->type) {
    case RAFT_APPEND_ENTRIES:
        to->kind = ADAPTER_APPEND;
        to->term = from->append_entries.term;
        to->append = (struct adapter_append){
            from->append_entries.prev_log_index, from->append_entries.prev_log_term,
            from->append_entries.leader_commit, from->append_entries.n_entries, NULL};
        break;
    case RAFT_APPEND_ENTRIES_RESULT:
        to->kind = ADAPTER_APPEND_RESULT;
        to->term = from->append_entries_result.term;
        to->append_result = (struct adapter_append_result){
            from->append_entries_result.rejected, from->append_entries_result.last_log_index};
        adapter->rejected = to->append_result.rejected != 0;
        patch_stale_reply(adapter, &to->append_result);
        break;
    case RAFT_REQUEST_VOTE:
        to->kind = ADAPTER_VOTE;
        to->term = from->request_vote.term;
        to->vote = (struct adapter_vote){
            from->request_vote.last_log_index, from->request_vote.last_log_term,
            from->request_vote.disrupt_leader, from->request_vote.pre_vote};
        withdraw_disruption(adapter, to->term, &to->vote);
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        to->kind = ADAPTER_VOTE_RESULT;
        to->term = term_to_tell(adapter, &from->request_vote_result);
        to->vote_result = (struct adapter_vote_result){from->request_vote_result.vote_granted,
                                                       from->request_vote_result.pre_vote};
        break;
    case RAFT_INSTALL_SNAPSHOT:
        to->kind = ADAPTER_INSTALL;
        to->term = from->install_snapshot.term;
        describe_snapshot(adapter, &from->install_snapshot, &to->install);
        break;
    case RAFT_TIMEOUT_NOW:
        to->kind = ADAPTER_TIMEOUT_NOW;
        to->term = from->timeout_now.term;
        to->timeout_now = (struct adapter_timeout_now){from->timeout_now.last_log_index,
                                                       from->timeout_now.last_log_term};
        break;
    }
}

/* A message that there is no memory for counts as lost on its way. */
static bool more_messages(struct raft_adapter *adapter, size_t n)
{
    size_t need = adapter->n_messages + n;
    void *at;

    if (need <= adapter->messages_room) return true;
    at = mem_realloc(MEM_OTHER, adapter->messages, need * sizeof *adapter->messages);
    if (at == NULL) return false;
    adapter->messages = at;
    adapter->messages_room = need;
    return true;
}

static void gather_messages(struct raft_adapter *adapter, const struct raft_update *update)
{
    if (!more_messages(adapter, update->messages.n)) return;
    for (unsigned i = 0; i < update->messages.n; i++) {
        struct adapter_message *to = &adapter->messages[adapter->n_messages++];

        memset(to, 0, sizeof *to);
        translate_message(adapter, &update->messages.batch[i], to);
    }
}

static void gather_snapshot(struct raft_adapter *adapter, struct raft_update *update)
{
    adapter->installing = update->snapshot.metadata;
    raft_free(update->snapshot.chunk.base);
    adapter->install = true;
}

/* What the engine refuses in good health was refused before it: its memory is half changed now. */
static int engine_failed(struct raft_adapter *adapter, int rc, int event, struct error *error)
{
    char what[200];

    snprintf(what, sizeof what, "the consensus engine failed at event %d: %s", event,
             rc == RAFT_SHUTDOWN ? "a committed entry differs from the leader's"
                                 : raft_strerror(rc));
    return adapter_break(adapter, rc == RAFT_NOMEM ? LOOM_E_NOMEM : LOOM_E_CORRUPT, error, what);
}

int adapter_step(struct raft_adapter *adapter, struct raft_event *event, struct error *error)
{
    struct raft_update update = {0};
    int rc;

    event->time = adapter->now_ms;
    adapter->flags = 0;
    rc = raft_step(&adapter->raft, event, &update);
    if (rc != 0) return engine_failed(adapter, rc, (int)event->type, error);
    /* The engine's flags are shifts without parentheses. */
    adapter->flags = update.flags;
    if (update.flags & ((RAFT_UPDATE_CURRENT_TERM) | (RAFT_UPDATE_VOTED_FOR))) adapter->meta = true;
    if (update.flags & (RAFT_UPDATE_STATE)) {
        adapter->state = true;
        adapter->led = adapter->raft.state == RAFT_LEADER;
    }
    if (update.flags & (RAFT_UPDATE_ENTRIES)) rc = gather_entries(adapter, &update, error);
    if (update.flags & (RAFT_UPDATE_SNAPSHOT)) gather_snapshot(adapter, &update);
    if (update.flags & (RAFT_UPDATE_MESSAGES)) gather_messages(adapter, &update);
    return rc;
}

static bool is_told(const struct raft_adapter *adapter, uint64_t id)
{
    for (size_t i = 0; i < adapter->n_messages; i++)
        if (adapter->messages[i].kind == ADAPTER_APPEND && adapter->messages[i].peer == id)
            return true;
    return false;
}

/* Without it: a member that had nothing to answer between two ticks counts as unreachable to the
 * engine, and gets the next entry with a heartbeat only.  With a member gone there are two ticks in
 * each, and every write to an idle group took that long.  A member that has all that came before is
 * told at once; what he answers is what the engine waits for. */
void adapter_tell(struct raft_adapter *adapter, uint64_t before)
{
    const struct raft_configuration *c = &adapter->raft.configuration;

    for (unsigned i = 0; i < c->n; i++) {
        uint64_t id = c->servers[i].id;

        if (id == adapter->settings.self || c->servers[i].role != RAFT_VOTER) continue;
        if (adapter_match(adapter, id) != before || is_told(adapter, id)) continue;
        if (!more_messages(adapter, 1)) return;
        adapter->messages[adapter->n_messages++] = (struct adapter_message){
            .kind = ADAPTER_APPEND,
            .peer = id,
            .term = adapter->raft.current_term,
            .append = {before, adapter_term_at(adapter, before), adapter->raft.commit_index,
                       (uint32_t)(adapter_last(adapter) - before), NULL}};
    }
}

int adapter_propose(struct raft_adapter *adapter, const struct adapter_entry *entries, size_t n,
                    struct error *error)
{
    struct raft_event event = {.type = RAFT_SUBMIT};

    if (adapter_reserve(adapter, n) != 0)
        return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory for an entry");
    for (size_t i = 0; i < n; i++)
        adapter->raw[i] = (struct raft_entry){
            .term = adapter->raft.current_term,
            .type = (enum raft_entry_type)entries[i].type,
            .buf = {(void *)(uintptr_t)entries[i].payload.at, entries[i].payload.bytes},
            .batch = &mark,
        };
    event.submit.entries = adapter->raw;
    event.submit.n = (unsigned)n;
    return adapter_step(adapter, &event, error);
}

/* ---- what must follow --------------------------------------------------------------------- */

uint64_t adapter_term_at(const struct raft_adapter *adapter, uint64_t index)
{
    const struct raft_trail *trail = &adapter->raft.trail;
    uint64_t term = 0;

    for (unsigned i = trail->back; i != trail->front;) {
        i = (i + trail->size - 1) % trail->size;
        if (index > trail->records[i].index) break;
        term = trail->records[i].term;
    }
    if (index > trail->offset && term != 0) return term;
    return index == trail->snapshot.index ? trail->snapshot.term : 0;
}

/* Without it: an engine that leads a fully committed log adds no entry of its own, and then takes a
 * change of configuration while an older leader's may still be on its way to a majority (the
 * flaw of single-server changes that Ongaro described on raft-dev in 2015), and reads could miss
 * the last writes.  One entry of the leader's own term, committed, is what both wait for. */
static int lead_begin(struct raft_adapter *adapter, struct error *error)
{
    static const struct adapter_entry barrier = {.type = ADAPTER_BARRIER};
    uint64_t last = adapter_last(adapter);
    int rc = 0;

    if (!adapter->led) return 0;
    adapter->transfer_to = adapter->caught_up = 0;
    if (adapter_term_at(adapter, last) != adapter->raft.current_term)
        rc = adapter_propose(adapter, &barrier, 1, error);
    adapter->ready_index = adapter_last(adapter);
    adapter->ready_term = adapter->raft.current_term;
    adapter->led = false;
    return rc;
}

/* Without it: on followers the engine's commit index goes back when an older AppendEntries arrives
 * late; and it jumps to the end of a snapshot that is not loaded yet. */
static void commit_follow(struct raft_adapter *adapter)
{
    if (adapter->raft.snapshot.installing) return;
    if (adapter->raft.commit_index > adapter->commit) adapter->commit = adapter->raft.commit_index;
}

/* Tell the engine of each configuration that is committed by now, in order.  It does not notice by
 * itself: until it is told, a leader refuses the next change, and a follower rolls back too far. */
static int feed_configs(struct raft_adapter *adapter, struct error *error)
{
    struct adapter_history *h = &adapter->history;

    while (h->n_committed < h->n && h->items[h->n_committed].index <= adapter->commit) {
        const struct adapter_history_item *item = &h->items[h->n_committed];
        struct raft_event event = {.type = RAFT_CONFIGURATION};
        int rc = adapter_config_raft(slice_of(item->payload, item->bytes),
                                     &event.configuration.conf, error);

        if (rc != 0)
            return adapter_break(adapter, rc, error, "a committed configuration is unusable");
        event.configuration.index = item->index;
        h->n_committed++;
        adapter->config = true;
        rc = adapter_step(adapter, &event, error);
        if (rc != 0) return rc;
    }
    return 0;
}

/* Without it: a timer that fires again and again.  The engine may name a time in the past (a server
 * it does not send to), and being woken early makes it give up pipelines that are in order.  A node
 * alone in its group has nothing to wait for. */
static uint64_t next_deadline(const struct raft_adapter *adapter)
{
    uint64_t earliest = adapter->now_ms + adapter->settings.heartbeat_ms / 4 + 1;
    uint64_t at = raft_timeout(&adapter->raft);

    if (adapter->raft.state == RAFT_LEADER && adapter->raft.configuration.n == 1) return UINT64_MAX;
    return at > earliest ? at : earliest;
}

int adapter_follow(struct raft_adapter *adapter, struct error *error)
{
    commit_follow(adapter);
    return feed_configs(adapter, error);
}

int adapter_finish(struct raft_adapter *adapter, struct adapter_update *ret, struct error *error)
{
    int rc = lead_begin(adapter, error);

    if (rc == 0) rc = adapter_follow(adapter, error);
    if (rc == 0) rc = adapter_advance_transfer(adapter, error);
    if (rc != 0) return rc;
    *ret = (struct adapter_update){
        .meta = adapter->meta,
        .term = adapter->raft.current_term,
        .vote = adapter->raft.voted_for,
        .n_entries = adapter->n_entries,
        .entries = adapter->entries,
        .n_messages = adapter->n_messages,
        .messages = adapter->messages,
        .install = adapter->install,
        .discarded = adapter->discarded,
        .state = adapter->state,
        .config = adapter->config,
        .commit = adapter->commit,
        .deadline_ms = next_deadline(adapter),
    };
    return 0;
}
