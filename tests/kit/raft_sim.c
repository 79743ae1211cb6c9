/* This file implements the nodes, network and disks of the Raft simulation (raft_sim.h). */
#include "tests/kit/raft_sim_private.h"

/* ---- small things --------------------------------------------------------------------------- */

void engine_sim_wrong(struct sim *sim, const char *format, ...)
{
    va_list arguments;

    if (sim->result->wrong[0] != 0) return;
    va_start(arguments, format);
    vsnprintf(sim->result->wrong, sizeof sim->result->wrong, format, arguments);
    va_end(arguments);
}

struct loom_slice engine_sim_keep(struct sim *sim, const void *at, size_t bytes)
{
    if (bytes == 0) return (struct loom_slice){NULL, 0};
    struct sim_blob *blob = malloc(sizeof *blob + bytes);

    memcpy(blob->bytes, at, bytes);
    blob->next = sim->blobs;
    sim->blobs = blob;
    return slice_of(blob->bytes, bytes);
}

void engine_sim_push(struct entries *log, struct entry entry)
{
    if (log->n == log->capacity) {
        log->capacity = log->capacity ? 2 * log->capacity : 64;
        log->at = realloc(log->at, log->capacity * sizeof *log->at);
    }
    log->at[log->n++] = entry;
}

static void cut_tail(struct entries *log, uint64_t from)
{
    if (from <= last_of(log)) log->n = from > log->first ? from - log->first : 0;
}

static void cut_head(struct entries *log, uint64_t first)
{
    if (first <= log->first) return;
    size_t n = first - log->first < log->n ? first - log->first : log->n;

    memmove(log->at, log->at + n, (log->n - n) * sizeof *log->at);
    log->n -= n;
    log->first += n;
}

void engine_sim_later(struct sim *sim, uint64_t delay, struct event event)
{
    size_t i = sim->n_heap++;

    if (sim->n_heap > sim->heap_capacity) {
        sim->heap_capacity = sim->heap_capacity ? 2 * sim->heap_capacity : 1024;
        sim->heap = realloc(sim->heap, sim->heap_capacity * sizeof *sim->heap);
    }
    event.at = sim->now + delay;
    event.order = sim->order++;
    for (; i > 0; i = (i - 1) / 2) {
        struct event *up = &sim->heap[(i - 1) / 2];

        if (up->at < event.at || (up->at == event.at && up->order < event.order)) break;
        sim->heap[i] = *up;
    }
    sim->heap[i] = event;
}

struct event engine_sim_next(struct sim *sim)
{
    struct event first = sim->heap[0], last = sim->heap[--sim->n_heap];
    size_t i = 0;

    for (;;) {
        size_t down = 2 * i + 1;
        struct event *h = sim->heap;

        if (down >= sim->n_heap) break;
        if (down + 1 < sim->n_heap &&
            (h[down + 1].at < h[down].at || (h[down + 1].at == h[down].at && h[down + 1].order < h[down].order)))
            down++;
        if (last.at < h[down].at || (last.at == h[down].at && last.order < h[down].order)) break;
        h[i] = h[down];
        i = down;
    }
    sim->heap[i] = last;
    return first;
}

/* ---- network -------------------------------------------------------------------------------- */

void engine_sim_letter_free(struct letter *letter)
{
    free(letter->entries);
    free(letter);
}

static void post(struct sim *sim, struct letter *letter)
{
    uint64_t delay = 1 + below(sim, 6);

    if (sim->cut[index_of(letter->message.peer)][index_of(letter->to)] || below(sim, 10000) < sim->drop) {
        engine_sim_letter_free(letter);
        return;
    }
    if (below(sim, 100) < 2) delay += below(sim, 400);
    if (letter->message.kind == RAFT_INSTALL) delay += 20 + below(sim, 100);
    engine_sim_later(sim, delay, (struct event){.kind = EV_LETTER, .node = index_of(letter->to), .letter = letter});
    if (below(sim, 100) < 2) { /* and once more, some time */
        struct letter *twin = malloc(sizeof *twin);

        *twin = *letter;
        if (letter->entries != NULL) {
            size_t bytes = letter->message.append.n * sizeof *letter->entries;

            twin->entries = malloc(bytes);
            memcpy(twin->entries, letter->entries, bytes);
        }
        engine_sim_later(sim, delay + below(sim, 600),
                         (struct event){.kind = EV_LETTER, .node = index_of(letter->to), .letter = twin});
    }
}

static void flush_held(struct sim *sim, struct node *node)
{
    unsigned n = 0;

    while (n < node->n_held && node->held[n]->need <= node->op_done) {
        rules_sent(sim, node, node->held[n]);
        post(sim, node->held[n++]);
    }
    memmove(node->held, node->held + n, (node->n_held - n) * sizeof *node->held);
    node->n_held -= n;
}

/* The entries of an append, from the log in memory. */
static void fill(struct sim *sim, struct node *node, struct letter *letter)
{
    struct raft_append *append = &letter->message.append;

    if (append->n == 0) return;
    letter->entries = calloc(append->n, sizeof *letter->entries);
    for (uint32_t i = 0; i < append->n; i++) {
        uint64_t index = append->prev_index + 1 + i;
        struct entry *entry = entry_at(&node->log, index);

        if (entry == NULL) {
            engine_sim_wrong(sim, "node %d is asked for entry %llu, its log is %llu to %llu", (int)node->id,
                             (unsigned long long)index, (unsigned long long)node->log.first,
                             (unsigned long long)last_of(&node->log));
            append->n = i;
            return;
        }
        letter->entries[i] = (struct raft_entry){index, entry->term, entry->type, entry->payload};
    }
}

static void send_whole(struct sim *sim, struct node *node, const struct raft_message *message)
{
    uint64_t *sent = &node->sent_snapshot[index_of(message->peer)];
    struct letter *letter;

    if (message->kind == RAFT_INSTALL) { /* one transfer at a time */
        if (*sent != 0 && sim->now < *sent + 300) return;
        *sent = sim->now;
    }
    letter = calloc(1, sizeof *letter);
    letter->message = *message;
    letter->message.peer = node->id;
    letter->to = message->peer;
    letter->need = node->op_meta;
    if (message->kind == RAFT_APPEND) fill(sim, node, letter);
    if (message->kind == RAFT_INSTALL) {
        letter->snapshot = node->disk_snapshot;
        letter->message.install.config =
            engine_sim_keep(sim, message->install.config.data, message->install.config.len);
        if (message->install.last_index != letter->snapshot.index ||
            !slice_equal(message->install.config, letter->snapshot.config))
            engine_sim_wrong(sim, "node %d speaks of a snapshot that it does not have", (int)node->id);
    }
    if (node->n_held == 4096) {
        engine_sim_letter_free(letter);
        return;
    }
    node->held[node->n_held++] = letter;
}

/* An append may go in pieces, of which any may be lost. */
static void send(struct sim *sim, struct node *node, const struct raft_message *message)
{
    struct raft_message piece = *message, rest = *message;

    if (message->kind == RAFT_APPEND && message->append.n > 1 && below(sim, 4) == 0) {
        piece.append.n = 1 + (uint32_t)below(sim, message->append.n - 1);
        rest.append.n -= piece.append.n;
        rest.append.prev_index += piece.append.n;
        rest.append.prev_term = term_at(node, rest.append.prev_index);
        send_whole(sim, node, &piece);
    }
    send_whole(sim, node, &rest);
}

/* ---- disk ----------------------------------------------------------------------------------- */

struct op *engine_sim_to_disk(struct sim *sim, struct node *node, enum op_kind kind)
{
    struct op *op = calloc(1, sizeof *op);
    uint64_t from = node->disk_free > sim->now ? node->disk_free : sim->now;

    op->kind = kind;
    op->id = ++node->op_last;
    node->ops[node->ops_to++ % 4096] = op;
    if (node->ops_to - node->ops_from > 4096) engine_sim_wrong(sim, "too much on the way to a disk");
    node->disk_free = from + 1 + below(sim, 6) + (below(sim, 300) == 0 ? below(sim, 400) : 0);
    engine_sim_later(sim, node->disk_free - sim->now,
                     (struct event){.kind = EV_DISK, .node = node->index, .life = node->life});
    return op;
}

static void op_free(struct op *op)
{
    free(op->entries.at);
    free(op);
}

/* What is on its way and voided now is not reported when it arrives. */
static void clip(struct node *node, uint64_t from)
{
    for (unsigned i = node->ops_from; i != node->ops_to; i++) {
        struct op *op = node->ops[i % 4096];

        if (op->kind == OP_APPEND && op->report >= from) op->report = from - 1;
    }
}

static void append(struct sim *sim, struct node *node, const struct raft_update *update)
{
    uint64_t first = update->entries[0].index;
    struct op *op;

    if (first <= last_of(&node->log)) {
        sim->result->truncated++;
        if (first <= node->commit) engine_sim_wrong(sim, "node %d voids committed entries", (int)node->id);
        if (raft_state(node->raft) == RAFT_LEADER) engine_sim_wrong(sim, "leader %d voids entries", (int)node->id);
        cut_tail(&node->log, first);
        clip(node, first);
    }
    if (first != last_of(&node->log) + 1) engine_sim_wrong(sim, "node %d leaves a gap in its log", (int)node->id);
    op = engine_sim_to_disk(sim, node, OP_APPEND);
    op->entries.first = first;
    for (size_t i = 0; i < update->n_entries; i++) {
        const struct raft_entry *from = &update->entries[i];
        struct entry entry = {from->term, from->type, from->payload};

        if (from->type == RAFT_CONFIG) entry.payload = engine_sim_keep(sim, from->payload.data, from->payload.len);
        rules_appended(sim, node, from);
        if (from->index != first + i) engine_sim_wrong(sim, "node %d numbers entries wrongly", (int)node->id);
        engine_sim_push(&node->log, entry);
        engine_sim_push(&op->entries, entry);
    }
    op->report = last_of(&op->entries);
}

static void write_entries(struct sim *sim, struct node *node, const struct op *op)
{
    cut_tail(&node->disk, op->entries.first);
    if (op->entries.first == last_of(&node->disk) + 1)
        for (size_t i = 0; i < op->entries.n; i++) engine_sim_push(&node->disk, op->entries.at[i]);
    else if (node->disk_snapshot.index == 0) engine_sim_wrong(sim, "a gap on the disk of node %d", (int)node->id);
}

static void appended(struct sim *sim, struct node *node, struct op *op)
{
    struct raft_update update;
    struct error error;

    write_entries(sim, node, op);
    if (op->report < op->entries.first || node->installing) return;
    engine_sim_settle(sim, node, raft_persisted(node->raft, op->report, clock_of(sim, node), &update, &error), &update,
                      &error);
}

static void installed(struct sim *sim, struct node *node, struct op *op)
{
    struct raft_update update;
    struct error error;

    sim->result->installs++;
    node->disk_snapshot = op->snapshot;
    node->disk.n = 0;
    node->disk.first = op->snapshot.index + 1;
    node->applied = op->snapshot.index;
    node->hash = op->snapshot.hash;
    if (op->snapshot.index <= sim->n_commits && sim->commits[op->snapshot.index].hash != op->snapshot.hash)
        engine_sim_wrong(sim, "node %d installs a snapshot of something else", (int)node->id);
    node->installing = false;
    engine_sim_settle(sim, node, raft_installed(node->raft, clock_of(sim, node), &update, &error), &update, &error);
}

static void taken(struct sim *sim, struct node *node, struct op *op)
{
    struct raft_update update;
    struct error error;
    int rc;

    node->taking = false;
    rc = raft_snapshot_taken(node->raft, op->snapshot.index, op->snapshot.term, below(sim, 3) ? 20 : 200,
                             op->snapshot.config, op->snapshot.config_index, clock_of(sim, node), &update, &error);
    if (rc == 0 && !update.discarded) {
        sim->result->snapshots++;
        node->disk_snapshot = op->snapshot;
        cut_head(&node->log, raft_first_index(node->raft));
        cut_head(&node->disk, raft_first_index(node->raft));
    }
    engine_sim_settle(sim, node, rc, &update, &error);
}

static void on_disk(struct sim *sim, struct node *node)
{
    struct op *op = node->ops[node->ops_from++ % 4096];

    node->op_done = op->id;
    switch (op->kind) {
    case OP_META:
        node->term = op->term;
        node->vote = op->vote;
        flush_held(sim, node);
        break;
    case OP_APPEND: appended(sim, node, op); break;
    case OP_INSTALL: installed(sim, node, op); break;
    case OP_TAKE: taken(sim, node, op); break;
    }
    op_free(op);
}

/* ---- what an raft says ----------------------------------------------------------------------- */

static void arm(struct sim *sim, struct node *node, uint64_t at)
{
    if (at <= sim->now) at = sim->now + 1;
    if (node->armed != 0 && node->armed <= at) return;
    node->armed = at;
    engine_sim_later(sim, at - sim->now, (struct event){.kind = EV_TIMER, .node = node->index, .life = node->life});
}

/* In the order that the update asks for. */
void engine_sim_settle(struct sim *sim, struct node *node, int rc, const struct raft_update *update,
                       const struct error *error)
{
    if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return;
    if (rc != 0) {
        engine_sim_wrong(sim, "node %d: %s", (int)node->id, error->text);
        return;
    }
    if (update->meta) {
        struct op *op = engine_sim_to_disk(sim, node, OP_META);

        op->term = update->term;
        op->vote = update->vote;
        node->op_meta = op->id;
    }
    if (raft_state(node->raft) == RAFT_LEADER && node->led_term != update->term) {
        node->led_term = update->term;
        memset(node->sent_snapshot, 0, sizeof node->sent_snapshot);
        rules_elected(sim, node);
        if (below(sim, 4) == 0)
            engine_sim_later(sim, below(sim, 20), (struct event){.kind = EV_STRIKE, .node = node->index});
    }
    if (update->n_entries > 0) append(sim, node, update);
    for (size_t i = 0; i < update->n_messages; i++) send(sim, node, &update->messages[i]);
    flush_held(sim, node);
    if (update->commit < node->commit) engine_sim_wrong(sim, "the commit index of node %d goes back", (int)node->id);
    if (node->installing && update->commit != node->commit)
        engine_sim_wrong(sim, "the commit index of node %d moves while a snapshot is installed", (int)node->id);
    node->commit = update->commit;
    rules_committed(sim, node);
    node->timer = UINT64_MAX;
    if (update->deadline_ms == UINT64_MAX) return;
    node->timer = (uint64_t)((double)(update->deadline_ms - 1000 * node->id) / node->drift) + 1;
    arm(sim, node, node->timer);
}

static void on_timer(struct sim *sim, struct node *node)
{
    uint64_t now_ms = clock_of(sim, node);
    struct raft_update update;
    struct error error;
    int rc;

    node->armed = 0;
    if (sim->now < node->timer || sim->now < node->paused_until) {
        if (node->timer != UINT64_MAX) arm(sim, node, sim->now < node->timer ? node->timer : node->paused_until);
        return;
    }
    rc = raft_tick(node->raft, now_ms, &update, &error);
    if (rc == 0 && update.deadline_ms <= now_ms) engine_sim_wrong(sim, "node %d wants tick after tick", (int)node->id);
    engine_sim_settle(sim, node, rc, &update, &error);
}

static void receive(struct sim *sim, struct node *node, struct letter *letter)
{
    struct raft_message *message = &letter->message;
    struct raft_update update;
    struct error error;
    struct op *op;
    int rc;

    if (message->kind == RAFT_APPEND) message->append.entries = letter->entries;
    if (message->kind != RAFT_INSTALL) {
        bool has_leader = rules_has_leader(sim, node);

        rc = raft_receive(node->raft, message, clock_of(sim, node), &update, &error);
        if (rc == 0) rules_received(sim, node, message, has_leader, &update);
        engine_sim_settle(sim, node, rc, &update, &error);
        return;
    }
    rc = raft_install(node->raft, message, clock_of(sim, node), &update, &error);
    if (rc == 0 && update.install) {
        node->installing = true;
        node->log.n = 0;
        node->log.first = message->install.last_index + 1;
        clip(node, 1);
        op = engine_sim_to_disk(sim, node, OP_INSTALL);
        op->snapshot = letter->snapshot;
    }
    engine_sim_settle(sim, node, rc, &update, &error);
}

void engine_sim_happen(struct sim *sim, const struct event *event)
{
    struct node *node = &sim->nodes[event->node];
    struct letter *letter = event->letter;

    if (event->kind != EV_TIMER && sim->now < node->paused_until) {
        engine_sim_later(sim, node->paused_until - sim->now, *event);
    } else if (event->kind == EV_LETTER) {
        if (node->up && node->id == letter->to && !sim->cut[index_of(letter->message.peer)][node->index])
            receive(sim, node, letter);
        engine_sim_letter_free(letter);
    } else if (node->up && node->life == event->life) {
        if (event->kind == EV_DISK) on_disk(sim, node);
        else if (node->armed == event->at) on_timer(sim, node);
    }
}

/* ---- life and death ------------------------------------------------------------------------- */

void engine_sim_start(struct sim *sim, struct node *node)
{
    struct raft_settings settings = {.self = node->id, .election_ms = ELECTION_MS, .heartbeat_ms = HEARTBEAT};
    uint64_t snapshot = node->disk_snapshot.index;
    struct raft_boot boot = {node->term,
                             node->vote,
                             snapshot,
                             node->disk_snapshot.term,
                             node->disk_snapshot.config,
                             node->disk_snapshot.config_index,
                             0,
                             NULL,
                             0};
    struct raft_entry *entries = calloc(node->disk.n + 1, sizeof *entries);
    struct raft_config config;
    struct raft_update update;
    struct error error;

    snprintf(settings.address, sizeof settings.address, "node-%d", (int)node->id);
    settings.seed = (uint32_t)below(sim, UINT32_MAX);
    settings.voters_min = sim->voters_min;
    node->up = true;
    node->armed = node->heard_term = 0;
    node->life++;
    node->op_last = node->op_done = node->op_meta = node->led_term = node->disk_free = 0;
    node->installing = node->taking = false;
    node->applied = node->commit = snapshot;
    node->hash = snapshot ? node->disk_snapshot.hash : 0;
    if (below(sim, 2)) cut_head(&node->disk, snapshot + 1); /* what lies before it need not be there */
    node->log.first = node->disk.first;
    node->log.n = 0;
    for (size_t i = 0; i < node->disk.n; i++) {
        struct entry *e = &node->disk.at[i];

        engine_sim_push(&node->log, *e);
        entries[i] = (struct raft_entry){node->disk.first + i, e->term, e->type, e->payload};
    }
    boot.n_entries = node->disk.n;
    boot.entries = entries;
    if (raft_boot_config(&boot, &config, &error) == 0 && raft_is_sole_voter(&config, node->id)) {
        boot.current_term = ++node->term;
        boot.vote = node->vote = node->id;
    }
    if (raft_open(&settings, &node->raft, &error) != 0) {
        fprintf(stderr, "%s\n", error.text);
        exit(2);
    }
    engine_sim_settle(sim, node, raft_start(node->raft, &boot, clock_of(sim, node), &update, &error), &update, &error);
    free(entries);
}

/* Of what was on its way to the disk any beginning arrives, and may end inside a write. */
static void write_some(struct sim *sim, struct node *node)
{
    for (uint64_t n = below(sim, node->ops_to - node->ops_from + 1), i = 0; i < n; i++) {
        struct op *op = node->ops[(node->ops_from + i) % 4096];

        if (op->kind == OP_META) node->term = op->term, node->vote = op->vote;
        else if (op->kind != OP_APPEND) return;
        else {
            if (i + 1 == n) op->entries.n = 1 + below(sim, op->entries.n);
            write_entries(sim, node, op);
        }
    }
}

void engine_sim_crash(struct sim *sim, struct node *node)
{
    sim->result->crashes++;
    node->up = false;
    node->paused_until = 0;
    if (below(sim, 2)) write_some(sim, node);
    /* The only voter leads before its term is durable, unheard. */
    if (node->led_term > node->term && node->led_term < TERMS_MAX) sim->reigns[node->led_term].leader = 0;
    raft_close(node->raft);
    while (node->ops_from != node->ops_to) op_free(node->ops[node->ops_from++ % 4096]);
    while (node->n_held > 0) engine_sim_letter_free(node->held[--node->n_held]);
}
