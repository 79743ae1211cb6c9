/* This file drives one run of the Raft simulation: client writes, membership changes and fault injection. */
#include "tests/kit/raft_sim_private.h"

#define QUIET_MS 20000 /* after the faults, until every member must have caught up */

static bool runs(const struct sim *sim, const struct node *node) { return node->up && sim->now >= node->paused_until; }

static bool leads(const struct sim *sim, const struct node *node)
{
    return runs(sim, node) && raft_state(node->raft) == RAFT_LEADER;
}

/* ---- who wants what ------------------------------------------------------------------------- */

static void write_commands(struct sim *sim, struct node *node)
{
    struct raft_entry entries[8];
    uint64_t commands[8];
    struct raft_update update;
    struct error error;
    size_t n = 1 + below(sim, 8);

    if (last_of(&node->log) > node->commit + 60) return;
    for (size_t i = 0; i < n; i++) commands[i] = ++sim->command;
    const char *kept = engine_sim_keep(sim, commands, 8 * n).data;

    for (size_t i = 0; i < n; i++)
        entries[i] = (struct raft_entry){.type = RAFT_COMMAND, .payload = slice_of(kept + 8 * i, 8)};
    engine_sim_settle(sim, node, raft_submit(node->raft, entries, n, clock_of(sim, node), &update, &error), &update,
                      &error);
}

static void take_snapshot(struct sim *sim, struct node *node)
{
    uint64_t index = node->applied;
    struct entry *entry = entry_at(&node->log, index);
    struct snapshot snapshot = {.index = index, .hash = node->hash};
    struct loom_slice config;

    if (node->installing || node->taking || entry == NULL || index > raft_persisted_index(node->raft)) return;
    if (index < node->disk_snapshot.index + 15) return;
    snapshot.term = entry->term;
    snapshot.config_index = raft_config_committed(node->raft, index, &config);
    snapshot.config = engine_sim_keep(sim, config.data, config.len);
    node->taking = true;
    engine_sim_to_disk(sim, node, OP_TAKE)->snapshot = snapshot;
}

/* A member whose disk is gone; 0: none. */
static uint64_t lost_member(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->members.n; i++)
        if (sim->nodes[index_of(sim->members.members[i].id)].id != sim->members.members[i].id)
            return sim->members.members[i].id;
    return 0;
}

/* One random step towards another set of members. */
static void change_members(struct sim *sim, struct node *node)
{
    struct raft_member member = {.id = sim->nodes[below(sim, NODES)].id};
    enum raft_change change = (enum raft_change)below(sim, 4);
    struct raft_update update;
    struct error error;
    int rc;

    if (raft_catch_up(node->raft, member.id) == RAFT_CATCH_UP_FINISHED) change = RAFT_PROMOTE;
    if (lost_member(sim) != 0 && below(sim, 4) == 0) member.id = lost_member(sim), change = RAFT_REMOVE;
    snprintf(member.address, sizeof member.address, "node-%d", (int)member.id);
    rc = raft_change(node->raft, change, &member, clock_of(sim, node), &update, &error);
    if (rc == LOOM_E_INVALID) return;
    if (rc == 0 && change != RAFT_CATCH_UP) {
        sim->result->changes++;
        sim->result->promotions += change == RAFT_PROMOTE;
        if (below(sim, 16) == 0)
            engine_sim_later(sim, below(sim, 10), (struct event){.kind = EV_STRIKE, .node = node->index});
    }
    engine_sim_settle(sim, node, rc, &update, &error);
}

static void control(struct sim *sim, struct node *node)
{
    struct raft_update update;
    struct error error;

    if (runs(sim, node) && below(sim, 4) == 0) take_snapshot(sim, node);
    if (!leads(sim, node) || sim->quiet) return;
    if (below(sim, 2)) change_members(sim, node);
    if (below(sim, 25) == 0) {
        uint64_t to = below(sim, 2) ? sim->nodes[below(sim, NODES)].id : 0;
        int rc = raft_transfer(node->raft, to, clock_of(sim, node), &update, &error);

        sim->result->transfers += rc == 0;
        engine_sim_settle(sim, node, rc, &update, &error);
    }
}

/* ---- faults --------------------------------------------------------------------------------- */

/* Two sides that do not hear each other: the nodes of these bits, and the others. */
static void divide(struct sim *sim, uint64_t side)
{
    for (int a = 0; a < NODES; a++)
        for (int b = 0; b < NODES; b++) sim->cut[a][b] = (side >> a & 1) != (side >> b & 1);
}

static void start_all(struct sim *sim)
{
    for (int n = 0; n < NODES; n++)
        if (!sim->nodes[n].up) engine_sim_start(sim, &sim->nodes[n]);
}

/* Permanently; an empty node takes its place.  One at a time, and of three voters or more: a majority stays. */
static void lose_disk(struct sim *sim, struct node *node)
{
    if (sim->voters_min < 3 || sim->members.n == 0 || lost_member(sim) != 0) return;
    for (int n = 0; n < NODES; n++) /* nor may a change be in progress that brings in a lost one */
        for (uint64_t i = sim->n_commits + 1; i <= last_of(&sim->nodes[n].log); i++)
            if (entry_at(&sim->nodes[n].log, i)->type == RAFT_CONFIG) return;
    if (node->up) engine_sim_crash(sim, node);
    sim->result->lost_disks++;
    node->id += NODES;
    node->term = node->vote = node->granted_term = 0;
    node->disk_snapshot = (struct snapshot){0};
    node->disk.first = 1;
    node->disk.n = 0;
    engine_sim_start(sim, node);
}

static void pause_node(struct sim *sim, struct node *node)
{
    sim->result->pauses++;
    if (runs(sim, node)) node->paused_until = sim->now + below(sim, 5 * ELECTION_MS);
}

/* A leader, right after it was elected or has proposed a change. */
static void strike(struct sim *sim, struct node *node)
{
    if (!node->up) return;
    switch (below(sim, 3)) {
    case 0: engine_sim_crash(sim, node), engine_sim_start(sim, node); break;
    case 1: divide(sim, 1u << node->index | 1u << below(sim, NODES)); break;
    default: pause_node(sim, node);
    }
}

static void fault(struct sim *sim)
{
    struct node *node = &sim->nodes[below(sim, NODES)];
    uint64_t dice = below(sim, 40), n_up = 0;

    if (dice < 8) node->up ? engine_sim_crash(sim, node) : engine_sim_start(sim, node);
    else if (dice < 12) strike(sim, node);
    else if (dice < 16) divide(sim, below(sim, 32));
    else if (dice < 19) { /* one way only; a node hears none, or is heard by none; any links */
        for (int a = 0; a < NODES; a++)
            for (int b = 0; b < NODES; b++)
                sim->cut[a][b] = dice == 16 ? a == node->index : dice == 17 ? b == node->index : below(sim, 4) == 0;
    } else if (dice < 22) sim->drop = below(sim, 3) ? 200 : 4000;
    else if (dice < 24) { /* a disk is slow, or full */ sim->result->stalls++;
        if (node->disk_free < sim->now + 100) node->disk_free = sim->now + below(sim, 2000);
    } else if (dice < 25) lose_disk(sim, node);
    else if (dice < 26) { /* the power of all */
        for (int n = 0; n < NODES; n++)
            if (sim->nodes[n].up) engine_sim_crash(sim, &sim->nodes[n]);
    } else {
        divide(sim, 0);
        sim->drop = below(sim, 4) ? 100 : 1500;
        if (dice >= 36) start_all(sim);
    }
    for (int n = 0; n < NODES; n++) n_up += sim->nodes[n].up;
    if (n_up < 3) start_all(sim);
}

/* ---- a run ---------------------------------------------------------------------------------- */

static void happen(struct sim *sim, const struct event *event)
{
    switch (event->kind) {
    case EV_CLIENT:
        for (int n = 0; n < NODES; n++)
            if (leads(sim, &sim->nodes[n]) && below(sim, 3) != 0) write_commands(sim, &sim->nodes[n]);
        engine_sim_later(sim, 3 + below(sim, 10), *event);
        break;
    case EV_CONTROL:
        for (int n = 0; n < NODES; n++) control(sim, &sim->nodes[n]);
        engine_sim_later(sim, 30 + below(sim, 40), *event);
        break;
    case EV_FAULT:
        if (sim->quiet) break;
        fault(sim);
        engine_sim_later(sim, 1 + below(sim, sim->pace_ms), *event);
        break;
    case EV_STRIKE:
        if (!sim->quiet) strike(sim, &sim->nodes[event->node]);
        break;
    case EV_HEAL:
        sim->quiet = true;
        sim->drop = 0;
        divide(sim, 0);
        start_all(sim);
        sim->commits_when_quiet = sim->n_commits;
        break;
    default: engine_sim_happen(sim, event);
    }
}

/* Every member that has a disk has applied what was committed after the faults. */
static bool has_recovered(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->members.n; i++) {
        const struct node *node = &sim->nodes[index_of(sim->members.members[i].id)];

        if (node->id == sim->members.members[i].id && node->applied < sim->commits_when_quiet + 100) return false;
    }
    return sim->n_commits > sim->commits_when_quiet;
}

static void found(struct sim *sim)
{
    struct raft_config config = {.n = 3};
    char bytes[512];

    for (uint32_t i = 0; i < 3; i++) {
        config.members[i] = (struct raft_member){.id = i + 1, .role = RAFT_VOTER};
        snprintf(config.members[i].address, RAFT_ADDRESS_BYTES, "node-%u", i + 1);
    }
    struct loom_slice payload = engine_sim_keep(sim, bytes, raft_config_encode(&config, bytes, sizeof bytes));

    for (int n = 0; n < NODES; n++) {
        struct node *node = &sim->nodes[n];

        node->index = n;
        node->id = (uint64_t)n + 1;
        node->drift = 0.98 + (double)below(sim, 40) / 1000;
        node->disk.first = 1;
        if (n < 3) { /* the same on all that begin together */
            node->term = 1;
            engine_sim_push(&node->disk, (struct entry){1, RAFT_CONFIG, payload});
        }
        engine_sim_start(sim, node);
    }
}

static void finish(struct sim *sim)
{
    sim->result->committed = sim->n_commits;
    if (sim->n_commits <= sim->commits_when_quiet)
        engine_sim_wrong(sim, "nothing is committed after the faults are over");
    if (!has_recovered(sim)) engine_sim_wrong(sim, "a member does not catch up after the faults are over");
    for (int n = 0; n < NODES; n++)
        if (sim->nodes[n].up) engine_sim_crash(sim, &sim->nodes[n]);
    for (int n = 0; n < NODES; n++) {
        free(sim->nodes[n].disk.at);
        free(sim->nodes[n].log.at);
    }
    for (size_t i = 0; i < sim->n_heap; i++)
        if (sim->heap[i].kind == EV_LETTER) engine_sim_letter_free(sim->heap[i].letter);
    while (sim->blobs != NULL) {
        struct sim_blob *blob = sim->blobs;

        sim->blobs = blob->next;
        free(blob);
    }
    free(sim->heap);
    free(sim->commits);
    free(sim);
}

void raft_sim_run(uint64_t seed, uint64_t ms, struct raft_sim_result *ret)
{
    struct sim *sim = calloc(1, sizeof *sim);

    *ret = (struct raft_sim_result){0};
    sim->result = ret;
    sim->drop = 100;
    sim->commits = calloc(COMMITS_MAX, sizeof *sim->commits);
    random_seed(&sim->random, seed);
    sim->pace_ms = 200u << below(sim, 4);
    sim->voters_min = below(sim, 4) ? 3 : 1;
    found(sim);
    engine_sim_later(sim, 20, (struct event){.kind = EV_CLIENT});
    engine_sim_later(sim, 300, (struct event){.kind = EV_CONTROL});
    engine_sim_later(sim, below(sim, 700), (struct event){.kind = EV_FAULT});
    engine_sim_later(sim, ms, (struct event){.kind = EV_HEAL});
    while (sim->now < ms + QUIET_MS && ret->wrong[0] == 0 && !(sim->quiet && has_recovered(sim))) {
        struct event event = engine_sim_next(sim);

        sim->now = event.at;
        happen(sim, &event);
    }
    ret->recovery_ms = sim->now > ms ? sim->now - ms : 0;
    finish(sim);
}

void raft_sim_add(struct raft_sim_result *sum, const struct raft_sim_result *one)
{
    sum->committed += one->committed, sum->elections += one->elections, sum->crashes += one->crashes;
    sum->snapshots += one->snapshots, sum->installs += one->installs, sum->changes += one->changes;
    sum->promotions += one->promotions, sum->transfers += one->transfers, sum->truncated += one->truncated;
    sum->pauses += one->pauses, sum->stalls += one->stalls, sum->lost_disks += one->lost_disks;
    sum->recovery_ms += one->recovery_ms;
}
