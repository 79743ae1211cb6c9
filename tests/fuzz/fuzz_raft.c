/* This fuzz target tests the Raft engine with any message in any state. The engine must not crash, leak or break its
 * guarantees.
 *
 * The low 3 bits of byte 0 select the initial state (sole voter, one of three, learner, empty, from a snapshot, with a
 * log), and bit 3 selects the seed. The remaining bytes are calls, each an opcode with operands. Operands are close to
 * the current term or last index, so that most calls pass validation. One operand code takes 8 raw bytes. The caller
 * reports the results of updates correctly, but the other members may send anything.
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/raft/raft.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ENTRIES 24

struct run {
    const uint8_t *at, *end;
    struct raft *raft;
    struct raft_update update;
    struct error error;
    uint64_t now, commit;
    bool installing;
    struct raft_entry entries[ENTRIES];
    char *payloads[ENTRIES + 1]; /* blocks of exactly their size */
};

static void must(bool holds, const char *what)
{
    if (holds) return;
    fprintf(stderr, "broken promise: %s\n", what);
    abort();
}

static uint8_t byte(struct run *run) { return run->at < run->end ? *run->at++ : 0; }

static uint64_t near(struct run *run, uint64_t base)
{
    uint8_t code = byte(run);
    uint64_t raw = 0;

    if (code == 255) {
        for (int i = 0; i < 8; i++) raw = raw << 8 | byte(run);
        return raw;
    }
    if (code >= 224) return code - 224;
    if (code >= 192) return base + code - 208;
    return base + (code % 7) - 3 + (code < 64 ? 3 : 0);
}

/* A configuration; sometimes only almost. */
static struct loom_slice config_of(struct run *run, size_t slot)
{
    struct raft_config config = {0};
    uint8_t shape = byte(run), spoil = byte(run);
    char bytes[1024];
    size_t size;

    config.n = 1 + shape % 5;
    for (uint32_t i = 0; i < config.n; i++) {
        config.members[i].id = i + 1;
        config.members[i].role = shape >> 3 & 1 && i + 1 == config.n ? RAFT_LEARNER : RAFT_VOTER;
        snprintf(config.members[i].address, RAFT_ADDRESS_BYTES, "node-%u", i + 1);
    }
    size = raft_config_encode(&config, bytes, sizeof bytes);
    if (spoil >= 240) bytes[byte(run) % size] = (char)byte(run);
    if (spoil == 239) size = byte(run) % (size + 1);
    free(run->payloads[slot]);
    run->payloads[slot] = malloc(size ? size : 1);
    memcpy(run->payloads[slot], bytes, size);
    return slice_of(run->payloads[slot], size);
}

static void append_of(struct run *run, struct raft_message *message)
{
    uint64_t prev = near(run, raft_last_index(run->raft)), term;
    uint32_t n = byte(run) % ENTRIES;

    message->append.prev_index = prev;
    message->append.prev_term = prev == 0 ? byte(run) / 250 : near(run, message->term);
    term = message->append.prev_term > 0 ? message->append.prev_term : 1;
    message->append.commit = near(run, prev);
    message->append.entries = run->entries;
    message->append.n = n;
    for (uint32_t i = 0; i < n; i++) {
        uint8_t odd = byte(run);

        if (odd >= 200 && odd < 230) term = message->term;
        run->entries[i] = (struct raft_entry){prev + 1 + i, term, RAFT_COMMAND, {NULL, 0}};
        if (odd % 8 == 1) {
            run->entries[i].type = RAFT_CONFIG;
            run->entries[i].payload = config_of(run, i);
        }
        if (odd % 8 == 2) run->entries[i].type = RAFT_BARRIER;
        if (odd == 250) run->entries[i].index++;
        if (odd == 251) run->entries[i].term = near(run, term);
        if (odd == 252) run->entries[i].type = (enum raft_entry_type)byte(run);
    }
}

static int receive(struct run *run)
{
    struct raft_message message = {.kind = (enum raft_message_kind)(byte(run) % 8), .peer = byte(run) % 6};

    message.term = near(run, raft_term(run->raft));
    switch (message.kind) {
    case RAFT_APPEND: append_of(run, &message); break;
    case RAFT_APPEND_RESULT:
        message.append_result.rejected = byte(run) % 2 ? near(run, raft_last_index(run->raft)) : 0;
        message.append_result.last_index = near(run, raft_last_index(run->raft));
        break;
    case RAFT_VOTE:
        message.vote.last_index = near(run, raft_last_index(run->raft));
        message.vote.last_term = near(run, raft_term(run->raft));
        message.vote.disrupt = byte(run) % 3;
        message.vote.pre_vote = byte(run) % 3;
        break;
    case RAFT_VOTE_RESULT:
        message.vote_result.granted = byte(run) % 3;
        message.vote_result.pre_vote = byte(run) % 3;
        break;
    case RAFT_INSTALL:
        message.install.last_index = near(run, raft_last_index(run->raft) + 5);
        message.install.last_term = near(run, message.term);
        message.install.config_index = byte(run) % 4 ? 1 : near(run, message.install.last_index);
        message.install.config = config_of(run, ENTRIES);
        return raft_install(run->raft, &message, run->now, &run->update, &run->error);
    case RAFT_TIMEOUT_NOW:
        message.timeout_now.last_index = near(run, raft_last_index(run->raft));
        message.timeout_now.last_term = near(run, raft_term(run->raft));
        break;
    }
    return raft_receive(run->raft, &message, run->now, &run->update, &run->error);
}

static int snapshot(struct run *run)
{
    uint64_t index = near(run, raft_commit_index(run->raft)), term = near(run, raft_term(run->raft));
    struct loom_slice config = {NULL, 0};
    uint64_t config_index = raft_config_committed(run->raft, index, &config);
    int rc;

    if (byte(run) % 8 == 0) config = config_of(run, ENTRIES);
    rc = raft_snapshot_taken(run->raft, index, term, byte(run) % 32, config, config_index, run->now, &run->update,
                             &run->error);
    if (rc == 0) must(run->update.discarded || raft_first_index(run->raft) <= index + 1, "the log is cut too far");
    return rc;
}

static int change(struct run *run)
{
    struct raft_member member = {.id = byte(run) % 8};
    enum raft_change what = (enum raft_change)(byte(run) % 4);

    snprintf(member.address, sizeof member.address, "node-%u", byte(run) % 8);
    return raft_change(run->raft, what, &member, run->now, &run->update, &run->error);
}

static int call(struct run *run)
{
    struct raft_entry some[4] = {
        {.type = RAFT_COMMAND}, {.type = RAFT_BARRIER}, {.type = RAFT_COMMAND}, {.type = RAFT_COMMAND}};

    switch (byte(run) % 12) {
    case 0: run->now += 10u * byte(run); return raft_tick(run->raft, run->now, &run->update, &run->error);
    case 1: run->now -= byte(run); return raft_tick(run->raft, run->now, &run->update, &run->error);
    case 2: return raft_submit(run->raft, some, 1 + byte(run) % 4, run->now, &run->update, &run->error);
    case 3:
        return raft_persisted(run->raft, near(run, raft_last_index(run->raft)), run->now, &run->update, &run->error);
    case 4: return snapshot(run);
    case 5: return change(run);
    case 6: return raft_transfer(run->raft, byte(run) % 6, run->now, &run->update, &run->error);
    case 7:
        if (!run->installing) return LOOM_E_STATE;
        run->installing = false;
        return raft_installed(run->raft, run->now, &run->update, &run->error);
    default: return receive(run);
    }
}

/* What raft.h says of every update. */
static void check(struct run *run, bool was_installing)
{
    const struct raft_update *u = &run->update;

    must(u->commit >= run->commit, "the commit index went back");
    must(!was_installing || u->commit == run->commit, "the commit index moved during an installation");
    must(u->commit == raft_commit_index(run->raft) && u->term == raft_term(run->raft), "update and gate disagree");
    for (size_t i = 0; i < u->n_entries; i++) {
        must(u->entries[i].index == u->entries[0].index + i, "a gap");
        must(u->entries[i].index > run->commit, "a committed entry is voided");
    }
    if (u->n_entries > 0) must(u->entries[u->n_entries - 1].index == raft_last_index(run->raft), "entries are lost");
    for (size_t i = 0; i < u->n_messages; i++) {
        const struct raft_message *m = &u->messages[i];

        must(m->kind >= RAFT_APPEND && m->kind <= RAFT_TIMEOUT_NOW && m->term > 0, "a message of no kind");
        if (m->kind == RAFT_APPEND && m->append.n > 0)
            must(m->append.prev_index + 1 >= raft_first_index(run->raft) &&
                     m->append.prev_index + m->append.n <= raft_last_index(run->raft),
                 "entries are asked for that are not there");
    }
    must(!raft_ready(run->raft) || raft_state(run->raft) == RAFT_LEADER, "ready without leading");
    run->commit = u->commit;
    if (u->install) run->installing = true;
}

static struct raft *begin(struct run *run, uint8_t how)
{
    struct raft_settings settings = {.self = 1, .address = "node-1", .election_ms = 300, .heartbeat_ms = 100};
    uint8_t shapes[8] = {0, 2, 2, 1 + 8, 4, 2, 2, 0}; /* of config_of() */
    struct run source = {.at = &shapes[how & 7], .end = &shapes[how & 7] + 1};
    struct loom_slice config = config_of(&source, 0);
    struct raft_entry log[6] = {{1, 1, RAFT_CONFIG, config}};
    struct raft_boot boot = {.current_term = 3, .n_entries = 1, .entries = log};
    struct raft *raft = NULL;

    for (uint64_t i = 1; i < 6; i++) log[i] = (struct raft_entry){1 + i, 1 + i / 3, RAFT_COMMAND, {NULL, 0}};
    settings.seed = how >> 3 & 1;
    settings.voters_min = how >> 4 & 1;
    if ((how & 7) == 3) settings.self = 2;
    if ((how & 7) == 4) boot = (struct raft_boot){0};
    if ((how & 7) == 5) boot.n_entries = 6;
    if ((how & 7) == 6)
        boot = (struct raft_boot){
            .current_term = 3, .snapshot_index = 50, .snapshot_term = 2, .config = config, .config_index = 7};
    if (raft_open(&settings, &raft, &run->error) != 0) abort();
    if (raft_start(raft, &boot, run->now, &run->update, &run->error) != 0) abort();
    run->raft = raft;
    run->commit = run->update.commit;
    free(source.payloads[0]);
    return raft;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct run run = {.at = data + 1, .end = data + size, .now = 1000000};

    if (size < 2) return 0;
    begin(&run, data[0]);
    while (run.at < run.end) {
        bool was_installing = run.installing;
        int rc = call(&run);

        if (rc == 0) check(&run, was_installing && run.installing);
        else if (rc == LOOM_E_CORRUPT || rc == LOOM_E_NOMEM) break; /* the group is stopped */
    }
    raft_close(run.raft);
    for (size_t i = 0; i <= ENTRIES; i++) free(run.payloads[i]);
    must(mem_used(MEM_LOG) == 0, "everything is given back");
    return 0;
}
