/* adapter_sim.c - the group, its network, its disks and its clients. */
#include "tests/unit/replica/raft/adapter_sim.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/random.h"
#define NODES 5
#define ELECTION_MS 150
#define HEARTBEAT 40
#define COMMITS_MAX 65536
#define QUIET_MS 3000 /* at the end: no faults, so that there must be progress */

/* A payload lives as long as the run: nothing here frees one. */
struct entry {
    uint64_t term;
    enum adapter_type type;
    struct slice payload;
};
struct entries { /* of indexes first to first + n - 1 */
    uint64_t first;
    size_t n, room;
    struct entry *at;
};
struct snapshot {
    uint64_t index, term, config_index, hash;
    struct slice config;
};
enum op_kind { OP_META, OP_APPEND, OP_INSTALL, OP_TAKE };
struct op { /* on its way to the disk; done in order */
    enum op_kind kind;
    uint64_t id, term, vote;
    struct entries entries;
    uint64_t report; /* the last of them that is still what it was */
    struct snapshot snapshot;
};
struct letter {
    struct adapter_message message; /* peer: the sender */
    int to;
    uint64_t need; /* held until this op is done */
    struct adapter_entry *entries;
    struct snapshot snapshot;
};
struct node {
    uint64_t id;
    bool up;
    uint64_t life; /* counts starts */
    double drift;
    struct raft_adapter *adapter;
    /* on disk */
    uint64_t term, vote;
    struct snapshot disk_snapshot;
    struct entries disk;
    /* in memory */
    struct entries log;
    uint64_t commit, applied, hash, op_last, op_done, op_meta, timer, disk_free, led_term;
    bool installing, taking;
    struct op *ops[4096];
    unsigned ops_from, ops_to;
    struct letter *held[4096];
    unsigned n_held;
    uint64_t sent_snapshot[NODES]; /* when, to each */
};
enum event_kind { EV_LETTER, EV_DISK, EV_TIMER, EV_CLIENT, EV_CONTROL, EV_FAULT };
struct event {
    uint64_t at, order;
    enum event_kind kind;
    int node;
    uint64_t life;
    struct letter *letter;
};

struct sim {
    struct random random;
    uint64_t now, end, order, command;
    struct node nodes[NODES];
    struct event *heap;
    size_t n_heap, heap_room;
    bool cut[NODES][NODES];
    uint64_t drop; /* of 10000 */
    struct {
        uint64_t term, hash;
    } *commits;
    uint64_t n_commits, commits_when_quiet;
    uint64_t leader_of[100000]; /* by term */
    struct blob {
        struct blob *next;
        char bytes[];
    } *blobs;
    struct adapter_sim_result *result;
};

static void settle(struct sim *sim, struct node *node, int rc, const struct adapter_update *update,
                   const struct error *error);

/* ---- small things --------------------------------------------------------------------------- */

static uint64_t below(struct sim *sim, uint64_t n) { return random_below(&sim->random, n); }

static void wrong(struct sim *sim, const char *format, ...) LOOM_PRINTF(2, 3);
static void wrong(struct sim *sim, const char *format, ...)
{
    va_list arguments;

    if (sim->result->wrong[0] != 0) return;
    va_start(arguments, format);
    vsnprintf(sim->result->wrong, sizeof sim->result->wrong, format, arguments);
    va_end(arguments);
}

static struct slice keep(struct sim *sim, const void *at, size_t bytes)
{
    if (bytes == 0) return (struct slice){NULL, 0};
    struct blob *blob = malloc(sizeof *blob + bytes);

    memcpy(blob->bytes, at, bytes);
    blob->next = sim->blobs;
    sim->blobs = blob;
    return slice_of(blob->bytes, bytes);
}

static uint64_t last_of(const struct entries *log) { return log->first + log->n - 1; }

static struct entry *entry_at(const struct entries *log, uint64_t index)
{
    return index < log->first || index > last_of(log) ? NULL : &log->at[index - log->first];
}

static void push(struct entries *log, struct entry entry)
{
    if (log->n == log->room) {
        log->room = log->room ? 2 * log->room : 64;
        log->at = realloc(log->at, log->room * sizeof *log->at);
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

static void later(struct sim *sim, uint64_t delay, struct event event)
{
    size_t i = sim->n_heap++;

    if (sim->n_heap > sim->heap_room) {
        sim->heap_room = sim->heap_room ? 2 * sim->heap_room : 1024;
        sim->heap = realloc(sim->heap, sim->heap_room * sizeof *sim->heap);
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

static struct event next(struct sim *sim)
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

static uint64_t clock_of(struct sim *sim, struct node *node)
{
    return 1000 * node->id + (uint64_t)((double)sim->now * node->drift);
}

/* ---- network -------------------------------------------------------------------------------- */

static void letter_free(struct letter *letter)
{
    free(letter->entries);
    free(letter);
}

static void post(struct sim *sim, struct letter *letter)
{
    uint64_t delay = 1 + below(sim, 6);

    if (sim->cut[letter->message.peer - 1][letter->to] || below(sim, 10000) < sim->drop) {
        letter_free(letter);
        return;
    }
    if (below(sim, 100) < 2) delay += below(sim, 400);
    if (letter->message.kind == ADAPTER_INSTALL) delay += 20 + below(sim, 100);
    later(sim, delay, (struct event){.kind = EV_LETTER, .node = letter->to, .letter = letter});
    if (below(sim, 100) < 2) { /* and once more, some time */
        struct letter *twin = malloc(sizeof *twin);

        *twin = *letter;
        if (letter->entries != NULL) {
            size_t bytes = letter->message.append.n * sizeof *letter->entries;

            twin->entries = malloc(bytes);
            memcpy(twin->entries, letter->entries, bytes);
        }
        later(sim, delay + below(sim, 600), (struct event){.kind = EV_LETTER, .node = letter->to, .letter = twin});
    }
}

static void flush_held(struct sim *sim, struct node *node)
{
    unsigned n = 0;

    while (n < node->n_held && node->held[n]->need <= node->op_done) post(sim, node->held[n++]);
    memmove(node->held, node->held + n, (node->n_held - n) * sizeof *node->held);
    node->n_held -= n;
}

/* The entries of an append, from the log in memory. */
static void fill(struct sim *sim, struct node *node, struct letter *letter)
{
    struct adapter_append *append = &letter->message.append;

    if (append->n == 0) return;
    letter->entries = calloc(append->n, sizeof *letter->entries);
    for (uint32_t i = 0; i < append->n; i++) {
        uint64_t index = append->prev_index + 1 + i;
        struct entry *entry = entry_at(&node->log, index);

        if (entry == NULL) {
            wrong(sim, "node %d is asked for entry %llu, its log is %llu to %llu", (int)node->id,
                  (unsigned long long)index, (unsigned long long)node->log.first,
                  (unsigned long long)last_of(&node->log));
            append->n = i;
            return;
        }
        letter->entries[i] = (struct adapter_entry){index, entry->term, entry->type, entry->payload};
    }
}

static void send(struct sim *sim, struct node *node, const struct adapter_message *message)
{
    uint64_t *sent = &node->sent_snapshot[message->peer - 1];
    struct letter *letter;

    if (message->kind == ADAPTER_INSTALL) { /* one transfer at a time */
        if (*sent != 0 && sim->now < *sent + 300) return;
        *sent = sim->now;
    }
    letter = calloc(1, sizeof *letter);
    letter->message = *message;
    letter->message.peer = node->id;
    letter->to = (int)message->peer - 1;
    letter->need = node->op_meta;
    if (message->kind == ADAPTER_APPEND) fill(sim, node, letter);
    if (message->kind == ADAPTER_INSTALL) {
        letter->snapshot = node->disk_snapshot;
        letter->message.install.config = keep(sim, message->install.config.at, message->install.config.bytes);
        if (message->install.last_index != letter->snapshot.index ||
            !slice_equal(message->install.config, letter->snapshot.config))
            wrong(sim, "node %d speaks of a snapshot that it does not have", (int)node->id);
    }
    if (node->n_held == 4096) {
        letter_free(letter);
        return;
    }
    node->held[node->n_held++] = letter;
}

/* ---- disk ----------------------------------------------------------------------------------- */

static struct op *to_disk(struct sim *sim, struct node *node, enum op_kind kind)
{
    struct op *op = calloc(1, sizeof *op);
    uint64_t from = node->disk_free > sim->now ? node->disk_free : sim->now;

    op->kind = kind;
    op->id = ++node->op_last;
    node->ops[node->ops_to++ % 4096] = op;
    if (node->ops_to - node->ops_from > 4096) wrong(sim, "too much on the way to a disk");
    node->disk_free = from + 1 + below(sim, 6) + (below(sim, 300) == 0 ? below(sim, 400) : 0);
    later(sim, node->disk_free - sim->now,
          (struct event){.kind = EV_DISK, .node = (int)node->id - 1, .life = node->life});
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

static void append(struct sim *sim, struct node *node, const struct adapter_update *update)
{
    uint64_t first = update->entries[0].index;
    struct op *op;

    if (first <= last_of(&node->log)) {
        sim->result->truncated++;
        if (first <= node->commit) wrong(sim, "node %d voids committed entries", (int)node->id);
        cut_tail(&node->log, first);
        clip(node, first);
    }
    if (first != last_of(&node->log) + 1) wrong(sim, "node %d leaves a gap in its log", (int)node->id);
    op = to_disk(sim, node, OP_APPEND);
    op->entries.first = first;
    for (size_t i = 0; i < update->n_entries; i++) {
        const struct adapter_entry *from = &update->entries[i];
        struct entry entry = {from->term, from->type, keep(sim, from->payload.at, from->payload.bytes)};

        if (from->index != first + i) wrong(sim, "node %d numbers entries wrongly", (int)node->id);
        push(&node->log, entry);
        push(&op->entries, entry);
    }
    op->report = last_of(&op->entries);
}

static void appended(struct sim *sim, struct node *node, struct op *op)
{
    struct adapter_update update;
    struct error error;

    cut_tail(&node->disk, op->entries.first);
    if (op->entries.first == last_of(&node->disk) + 1)
        for (size_t i = 0; i < op->entries.n; i++) push(&node->disk, op->entries.at[i]);
    else if (node->disk_snapshot.index == 0) wrong(sim, "a gap on the disk of node %d", (int)node->id);
    if (op->report < op->entries.first || node->installing) return;
    settle(sim, node, adapter_persisted(node->adapter, op->report, clock_of(sim, node), &update, &error), &update,
           &error);
}

static void installed(struct sim *sim, struct node *node, struct op *op)
{
    struct adapter_update update;
    struct error error;

    sim->result->installs++;
    node->disk_snapshot = op->snapshot;
    node->disk.n = 0;
    node->disk.first = op->snapshot.index + 1;
    node->applied = op->snapshot.index;
    node->hash = op->snapshot.hash;
    if (op->snapshot.index <= sim->n_commits && sim->commits[op->snapshot.index].hash != op->snapshot.hash)
        wrong(sim, "node %d installs a snapshot of something else", (int)node->id);
    node->installing = false;
    settle(sim, node, adapter_installed(node->adapter, clock_of(sim, node), &update, &error), &update, &error);
}

static void taken(struct sim *sim, struct node *node, struct op *op)
{
    struct adapter_update update;
    struct error error;
    int rc;

    node->taking = false;
    rc = adapter_snapshot_taken(node->adapter, op->snapshot.index, op->snapshot.term, below(sim, 3) ? 20 : 200,
                                op->snapshot.config, op->snapshot.config_index, clock_of(sim, node), &update, &error);
    if (rc == 0 && !update.discarded) {
        sim->result->snapshots++;
        node->disk_snapshot = op->snapshot;
        cut_head(&node->log, adapter_first_index(node->adapter));
        cut_head(&node->disk, adapter_first_index(node->adapter));
    }
    settle(sim, node, rc, &update, &error);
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

/* ---- what an adapter says ----------------------------------------------------------------------- */

static void apply(struct sim *sim, struct node *node)
{
    while (!node->installing && node->applied < node->commit) {
        uint64_t index = node->applied + 1;
        struct entry *entry = entry_at(&node->log, index);

        if (entry == NULL || index >= COMMITS_MAX) {
            wrong(sim, "node %d has no entry %llu to apply", (int)node->id, (unsigned long long)index);
            return;
        }
        for (size_t i = 0; i < entry->payload.bytes; i++)
            node->hash = (node->hash ^ (unsigned char)entry->payload.at[i]) * 1099511628211u;
        node->hash = node->hash * 31 + entry->type;
        node->applied = index;
        if (index > sim->n_commits) {
            sim->n_commits = index;
            sim->commits[index].term = entry->term;
            sim->commits[index].hash = node->hash;
        } else if (sim->commits[index].term != entry->term || sim->commits[index].hash != node->hash)
            wrong(sim, "node %d commits something else at %llu", (int)node->id, (unsigned long long)index);
    }
}

static void lead(struct sim *sim, struct node *node)
{
    uint64_t term = adapter_term(node->adapter);

    if (adapter_state(node->adapter) != ADAPTER_LEADER || node->led_term == term || term >= 100000) return;
    node->led_term = term;
    sim->result->elections++;
    memset(node->sent_snapshot, 0, sizeof node->sent_snapshot);
    if (sim->leader_of[term] != 0) wrong(sim, "two lead in term %llu", (unsigned long long)term);
    sim->leader_of[term] = node->id;
}

/* In the order that the update asks for. */
static void settle(struct sim *sim, struct node *node, int rc, const struct adapter_update *update,
                   const struct error *error)
{
    if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return;
    if (rc != 0) {
        wrong(sim, "node %d: %s", (int)node->id, error->text);
        return;
    }
    if (update->meta) {
        struct op *op = to_disk(sim, node, OP_META);

        op->term = update->term;
        op->vote = update->vote;
        node->op_meta = op->id;
    }
    if (update->n_entries > 0) append(sim, node, update);
    for (size_t i = 0; i < update->n_messages; i++) send(sim, node, &update->messages[i]);
    flush_held(sim, node);
    lead(sim, node);
    if (update->commit < node->commit) wrong(sim, "the commit index of node %d goes back", (int)node->id);
    if (node->installing && update->commit != node->commit)
        wrong(sim, "the commit index of node %d moves while a snapshot is installed", (int)node->id);
    node->commit = update->commit;
    apply(sim, node);
    uint64_t at = (uint64_t)((double)(update->deadline_ms - 1000 * node->id) / node->drift) + 1;

    if (at <= sim->now) wrong(sim, "node %d wants to be woken in the past", (int)node->id);
    node->timer = at;
    later(sim, at - sim->now, (struct event){.kind = EV_TIMER, .node = (int)node->id - 1, .life = node->life});
}

static void receive(struct sim *sim, struct node *node, struct letter *letter)
{
    struct adapter_message *message = &letter->message;
    struct adapter_update update;
    struct error error;
    struct op *op;
    int rc;

    if (message->kind == ADAPTER_APPEND) message->append.entries = letter->entries;
    if (message->kind != ADAPTER_INSTALL) {
        rc = adapter_receive(node->adapter, message, clock_of(sim, node), &update, &error);
        settle(sim, node, rc, &update, &error);
        return;
    }
    rc = adapter_install(node->adapter, message, clock_of(sim, node), &update, &error);
    if (rc == 0 && update.install) {
        node->installing = true;
        node->log.n = 0;
        node->log.first = message->install.last_index + 1;
        clip(node, 1);
        op = to_disk(sim, node, OP_INSTALL);
        op->snapshot = letter->snapshot;
    }
    settle(sim, node, rc, &update, &error);
}

/* ---- life and death ------------------------------------------------------------------------- */

static void start(struct sim *sim, struct node *node)
{
    struct adapter_settings settings = {.self = node->id, .election_ms = ELECTION_MS, .heartbeat_ms = HEARTBEAT};
    uint64_t snapshot = node->disk_snapshot.index;
    struct adapter_boot boot = {node->term,
                                node->vote,
                                snapshot,
                                node->disk_snapshot.term,
                                node->disk_snapshot.config,
                                node->disk_snapshot.config_index,
                                0,
                                NULL};
    struct adapter_entry *entries = calloc(node->disk.n + 1, sizeof *entries);
    struct adapter_update update;
    struct error error;

    snprintf(settings.address, sizeof settings.address, "node-%d", (int)node->id);
    settings.seed = (uint32_t)below(sim, UINT32_MAX);
    node->up = true;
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

        push(&node->log, *e);
        entries[i] = (struct adapter_entry){node->disk.first + i, e->term, e->type, e->payload};
    }
    boot.n_entries = node->disk.n;
    boot.entries = entries;
    if (adapter_open(&settings, &node->adapter, &error) != 0) abort();
    settle(sim, node, adapter_start(node->adapter, &boot, clock_of(sim, node), &update, &error), &update, &error);
    free(entries);
}

static void crash(struct sim *sim, struct node *node)
{
    const struct adapter_counts *counts = adapter_counts(node->adapter);
    struct adapter_counts *sum = &sim->result->counts;

    sum->dropped += counts->dropped, sum->trimmed += counts->trimmed, sum->split += counts->split;
    sum->patched += counts->patched, sum->clamped += counts->clamped, sum->soothed += counts->soothed;
    sim->result->crashes++;
    node->up = false;
    adapter_close(node->adapter);
    while (node->ops_from != node->ops_to) op_free(node->ops[node->ops_from++ % 4096]);
    while (node->n_held > 0) letter_free(node->held[--node->n_held]);
}

/* ---- who wants what ------------------------------------------------------------------------- */

static void clients(struct sim *sim)
{
    for (int n = 0; n < NODES; n++) {
        struct node *node = &sim->nodes[n];
        struct adapter_entry entries[8] = {{0}};
        uint64_t commands[8];
        struct adapter_update update;
        struct error error;
        size_t count = 1 + below(sim, 8);

        if (!node->up || adapter_state(node->adapter) != ADAPTER_LEADER || below(sim, 3) == 0) continue;
        if (last_of(&node->log) > node->commit + 60) continue;
        for (size_t i = 0; i < count; i++) {
            commands[i] = ++sim->command;
            entries[i] = (struct adapter_entry){.type = ADAPTER_COMMAND, .payload = slice_of(&commands[i], 8)};
        }
        settle(sim, node, adapter_submit(node->adapter, entries, count, clock_of(sim, node), &update, &error), &update,
               &error);
    }
}

static void take_snapshot(struct sim *sim, struct node *node)
{
    uint64_t index = node->applied;
    struct entry *entry = entry_at(&node->log, index);
    struct snapshot snapshot = {.index = index, .hash = node->hash};
    struct slice config;

    if (node->installing || node->taking || entry == NULL || index > adapter_persisted_index(node->adapter)) return;
    if (index < node->disk_snapshot.index + 15) return;
    snapshot.term = entry->term;
    snapshot.config_index = adapter_config_committed(node->adapter, index, &config);
    snapshot.config = keep(sim, config.at, config.bytes);
    node->taking = true;
    to_disk(sim, node, OP_TAKE)->snapshot = snapshot;
}

/* One random step towards another set of members. */
static void change_members(struct sim *sim, struct node *node)
{
    struct adapter_member member = {.id = 1 + below(sim, NODES)};
    enum adapter_change change = (enum adapter_change)below(sim, 4);
    struct adapter_update update;
    struct error error;
    int rc;

    if (adapter_catch_up(node->adapter, member.id) == ADAPTER_CATCH_FINISHED) change = ADAPTER_PROMOTE;
    snprintf(member.address, sizeof member.address, "node-%d", (int)member.id);
    rc = adapter_change(node->adapter, change, &member, clock_of(sim, node), &update, &error);
    if (rc == LOOM_E_INVALID) return;
    if (rc == 0) {
        sim->result->changes += change != ADAPTER_CATCH_UP;
        sim->result->promotions += change == ADAPTER_PROMOTE;
    }
    settle(sim, node, rc, &update, &error);
}

static void control(struct sim *sim)
{
    for (int n = 0; n < NODES; n++) {
        struct node *node = &sim->nodes[n];
        struct adapter_update update;
        struct error error;

        if (!node->up) continue;
        if (below(sim, 4) == 0) take_snapshot(sim, node);
        if (adapter_state(node->adapter) != ADAPTER_LEADER || sim->now > sim->end - QUIET_MS) continue;
        if (below(sim, 2)) change_members(sim, node);
        if (below(sim, 25) == 0 && adapter_state(node->adapter) == ADAPTER_LEADER) {
            int rc = adapter_transfer(node->adapter, 0, clock_of(sim, node), &update, &error);

            sim->result->transfers += rc == 0;
            settle(sim, node, rc, &update, &error);
        }
    }
}

static void heal(struct sim *sim)
{
    memset(sim->cut, 0, sizeof sim->cut);
    sim->drop = 0;
    for (int n = 0; n < NODES; n++)
        if (!sim->nodes[n].up) start(sim, &sim->nodes[n]);
    if (sim->commits_when_quiet == 0) sim->commits_when_quiet = sim->n_commits;
}

static void fault(struct sim *sim)
{
    struct node *node = &sim->nodes[below(sim, NODES)];
    uint64_t side = below(sim, 32), n_up = 0;

    switch (below(sim, 10)) {
    case 0:
    case 1:
    case 2:
    case 3:
        if (node->up) crash(sim, node);
        else start(sim, node);
        break;
    case 4:
    case 5: /* two sides that do not hear each other */
        for (int a = 0; a < NODES; a++)
            for (int b = 0; b < NODES; b++) sim->cut[a][b] = (side >> a & 1) != (side >> b & 1);
        break;
    case 6: /* one way only */
        memset(sim->cut, 0, sizeof sim->cut);
        sim->cut[node->id - 1][below(sim, NODES)] = true;
        break;
    case 7:
    case 8:
        memset(sim->cut, 0, sizeof sim->cut);
        sim->drop = below(sim, 4) ? 100 : 1500;
        break;
    default: sim->drop = below(sim, 3) ? 200 : 4000;
    }
    for (int n = 0; n < NODES; n++) n_up += sim->nodes[n].up;
    if (n_up < 3)
        for (int n = 0; n < NODES; n++)
            if (!sim->nodes[n].up) start(sim, &sim->nodes[n]);
}

static void happen(struct sim *sim, struct event *event)
{
    struct node *node = &sim->nodes[event->node];
    bool alive = node->up && node->life == event->life;
    struct adapter_update update;
    struct error error;

    switch (event->kind) {
    case EV_LETTER:
        if (node->up && !sim->cut[event->letter->message.peer - 1][event->node]) receive(sim, node, event->letter);
        letter_free(event->letter);
        break;
    case EV_DISK:
        if (alive) on_disk(sim, node);
        break;
    case EV_TIMER:
        if (alive && node->timer == event->at)
            settle(sim, node, adapter_tick(node->adapter, clock_of(sim, node), &update, &error), &update, &error);
        break;
    case EV_CLIENT:
        clients(sim);
        later(sim, 3 + below(sim, 10), *event);
        break;
    case EV_CONTROL:
        control(sim);
        later(sim, 30 + below(sim, 40), *event);
        break;
    case EV_FAULT:
        if (sim->now > sim->end - QUIET_MS) heal(sim);
        else fault(sim);
        later(sim, 200 + below(sim, 900), *event);
        break;
    }
}

static void found(struct sim *sim)
{
    struct adapter_config config = {.n = 3};
    char bytes[512];

    for (uint32_t i = 0; i < 3; i++) {
        config.members[i] = (struct adapter_member){.id = i + 1, .role = ADAPTER_VOTER};
        snprintf(config.members[i].address, ADAPTER_ADDRESS_BYTES, "node-%u", i + 1);
    }
    struct slice payload = keep(sim, bytes, adapter_config_encode(&config, bytes, sizeof bytes));

    for (int n = 0; n < NODES; n++) {
        struct node *node = &sim->nodes[n];

        node->id = (uint64_t)n + 1;
        node->drift = 0.98 + (double)below(sim, 40) / 1000;
        node->disk.first = 1;
        if (n < 3) { /* the same on all that begin together */
            node->term = 1;
            push(&node->disk, (struct entry){1, ADAPTER_CONFIG, payload});
        }
        start(sim, node);
    }
}

static void finish(struct sim *sim)
{
    sim->result->committed = sim->n_commits;
    if (sim->n_commits <= sim->commits_when_quiet) wrong(sim, "nothing is committed after the faults are over");
    for (int n = 0; n < NODES; n++) {
        struct node *node = &sim->nodes[n];

        if (node->up) crash(sim, node);
        free(node->disk.at);
        free(node->log.at);
    }
    while (sim->n_heap > 0) {
        struct event event = next(sim);

        if (event.kind == EV_LETTER) letter_free(event.letter);
    }
    while (sim->blobs != NULL) {
        struct blob *blob = sim->blobs;

        sim->blobs = blob->next;
        free(blob);
    }
    free(sim->heap);
    free(sim->commits);
    free(sim);
}

void adapter_sim_run(uint64_t seed, uint64_t ms, struct adapter_sim_result *ret)
{
    struct sim *sim = calloc(1, sizeof *sim);

    *ret = (struct adapter_sim_result){0};
    sim->result = ret;
    sim->end = ms;
    sim->drop = 100;
    sim->commits = calloc(COMMITS_MAX, sizeof *sim->commits);
    random_seed(&sim->random, seed);
    found(sim);
    later(sim, 20, (struct event){.kind = EV_CLIENT});
    later(sim, 300, (struct event){.kind = EV_CONTROL});
    later(sim, 700, (struct event){.kind = EV_FAULT});
    while (sim->now < ms && ret->wrong[0] == 0) {
        struct event event = next(sim);

        sim->now = event.at;
        happen(sim, &event);
    }
    finish(sim);
}
