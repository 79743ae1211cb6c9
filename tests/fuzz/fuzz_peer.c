/* This fuzz target tests a cluster node that receives invalid messages from authenticated peers. The node must not
 * crash or leak, and must give an error message for every link that it closes.
 *
 * At startup, the simulator runs a cluster with faults and records the disk of one node and the messages sent to it.
 * Each input starts a node from a copy of that disk and replays mutated messages:
 *
 *   byte 0   bit 0: the peers help the node to become the leader of its groups
 *            bit 1: the peers first announce the leaders, and the node's clients send them requests
 *            bit 2: the node is in cache mode instead (peer/cache_nodes.c)
 *   rest     messages: u8 type | u8 index of the recorded message | u8 flags | mutations
 *            flags: bits 0 to 2 number of mutations, bit 3 use another peer, bits 4 to 7 elapsed time
 *            mutation: u8 operation | u8 position | u8 value
 *
 * The types after the recorded ones are the samples of peer/samples.c. Before the first input, each type is delivered
 * unchanged in both modes. The program fails unless that reaches every row of the tables of messages (node/dispatch.h).
 *
 * A Raft message that contradicts committed entries must stop the node, so this file lists those fatal errors as
 * expected. Any other fatal error is a bug.
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/command/command.h"
#include "core/protocol/inline.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "plugins/internal/cluster/transport/message.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/fuzz/peer/peer_fuzz.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/scratch.h"
#include "tests/sim/sim_private.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerInitialize(int *argc, char ***argv);

#define SORTS 1024 /* kind of a message, and its first byte where that says what it is */
#define KEPT 16    /* of each sort, the newest */
#define KEPT_BYTES 20000
#define APPENDS (LINK_RAFT << 6 | RAFT_APPEND) /* such a sort */
#define BEAT_BYTES 45u                         /* of a RAFT_APPEND without entries */
#define TURNS_MAX 64
#define PEERS 4
#define CACHE_MODE_BIT 4

static struct sort {
    struct message kept[KEPT];
    size_t n;
} sorts[SORTS];
static uint16_t known[SORTS]; /* sorts of which there are some */
static size_t n_known;

static struct disk_sim *capture; /* of the node's disk */
static struct sim_node origin;
static uint64_t began_us;
static struct hello {
    char at[4096];
    size_t bytes;
} hellos[PEERS];

static struct message output; /* the last one, for whoever looks into a finding */

void must(bool holds, const char *what, const char *why)
{
    if (holds) return;
    fprintf(stderr, "broken promise: %s: %s\nafter a message of kind %u, stream %u, %zu bytes:", what, why, output.kind,
            output.stream, output.bytes);
    for (size_t i = 0; i < output.bytes && i < 64; i++) fprintf(stderr, " %02x", (uint8_t)output.at[i]);
    fprintf(stderr, "\n");
    abort();
}

/* ---- the rows that were reached ---------------------------------------------------------------- */

#define ROWS_MAX 128
static const struct peer_row *const tables_of_modes[] = {replicated_messages, cache_messages};
static bool is_reached[2][ROWS_MAX];

bool deliver(struct cluster *c, uint32_t peer, const struct message *m, const bool *is_broken)
{
    char *copy = memcpy(malloc(m->bytes > 0 ? m->bytes : 1), m->at, m->bytes); /* ASan sees a read beyond it. */
    const struct peer_message received = {c, &c->transport->peers[peer], m->kind, m->stream,
                                          .payload = {copy, m->bytes}};
    bool is_cache = cluster_is_cache(c);
    const struct peer_row *row = dispatch_find(tables_of_modes[is_cache], &received);
    bool is_handled = row != NULL && dispatch_accepts(row, &received) &&
                      (row->handle != dispatch_broadcast || c->node->listeners[row->subtype].receive != NULL);
    struct error error = {0};

    output = *m;
    int rc = (is_cache ? cache_frame : cluster_frame)(c, peer, m->kind, m->stream, received.payload, clock_boot_ms(),
                                                      &error);

    if (!*is_broken) {
        /* In cache mode, an I/O thread finds the invalid commands, and the next frame closes the link. */
        must(rc == 0 || rc == LOOM_E_INVALID || (is_cache && rc == LOOM_E_IO), "a message closes a link, nothing else",
             error.text);
        must(rc == 0 || error.text[0] != 0, "a link is closed with a sentence", error.text);
    }
    if (is_handled && rc == 0) is_reached[is_cache][row - tables_of_modes[is_cache]] = true;
    free(copy);
    output = (struct message){0};
    return rc == 0;
}

static bool has_row(uint8_t kind, int subtype)
{
    for (const struct peer_row *row = replicated_messages; row->handle != NULL; row++)
        if (row->kind == kind && (kind != LINK_BROADCAST || row->subtype == subtype)) return true;
    return false;
}

static void reach_all_rows(void)
{
    size_t n_missed = 0;

    for (uint8_t kind = LINK_HELLO + 1; kind < LINK_KINDS; kind++) must(has_row(kind, 0), "every kind has a row", "");
    for (int topic = 0; topic < BROADCAST_TOPICS; topic++)
        must(has_row(LINK_BROADCAST, topic), "every topic has a row", "");
    must(n_known + samples_count() <= 256, "one byte selects the type of a message", "");
    for (size_t type = 0; type < n_known + samples_count(); type++)
        LLVMFuzzerTestOneInput((const uint8_t[]){0, (uint8_t)type, 0, 0}, 4);
    for (size_t i = 0; i < samples_count(); i++)
        LLVMFuzzerTestOneInput((const uint8_t[]){CACHE_MODE_BIT, (uint8_t)(CACHE_FUZZ_ROWS + i), 0, 0}, 4);
    for (size_t mode = 0; mode < 2; mode++)
        for (size_t i = 0; tables_of_modes[mode][i].handle != NULL; i++) {
            if (is_reached[mode][i]) continue;
            fprintf(stderr, "no valid message reaches %s in %s mode\n", tables_of_modes[mode][i].name,
                    mode ? "cache" : "replicated");
            n_missed++;
        }
    must(n_missed == 0, "the fuzzer reaches every row",
         "append a sample to tests/fuzz/peer/samples.c, and check that no earlier row matches it");
}

/* ---- what is kept of a real cluster ------------------------------------------------------------ */

static size_t sort_of(uint8_t kind, const void *at, size_t bytes)
{
    bool says = kind != LINK_FORWARD && kind != LINK_REPLY && kind != LINK_GOSSIP;

    return ((size_t)kind << 6 | (says && bytes > 0 ? *(const uint8_t *)at & 63 : 0)) % SORTS;
}

/* take_capture - in calm weather, while clients go on: what comes after it is news to whoever starts
 * from it. */
static void take_capture(struct sim *sim)
{
    origin = sim->nodes[0];
    capture = disk_sim_clone(sim->nodes[0].disk);
    began_us = sim->now_us;
    for (uint32_t i = 0; i < PEERS; i++) {
        const uint8_t nonce[16] = {(uint8_t)(i + 1)};

        hellos[i].bytes = cluster_hello(sim->nodes[i + 1].cluster, nonce, hellos[i].at, sizeof hellos[i].at);
    }
    sorts[APPENDS].n = 0;
}

static void heard(struct sim *sim, uint32_t node, uint32_t from, uint8_t kind, uint16_t stream, const void *at,
                  size_t bytes)
{
    size_t which = sort_of(kind, at, bytes);
    struct sort *sort = &sorts[which];
    struct message *m = &sort->kept[sort->n % KEPT];

    if (node != 0 || bytes > KEPT_BYTES) return;
    /* A node that was killed at the last moment stays down for up to 4 s. */
    if (capture == NULL && sim->now_us > sim->calm_us + 6000000) take_capture(sim);
    /* Of these the first ones, which follow each other; and not too many heartbeats. */
    if (capture != NULL && which == APPENDS && (sort->n == KEPT || (bytes <= BEAT_BYTES && sort->n % 4 != 0))) return;
    if (m->at == NULL && sort->n == 0) known[n_known++] = (uint16_t)which;
    free(m->at);
    *m = (struct message){kind, from - 1, stream, bytes, malloc(bytes + 1)};
    memcpy(m->at, at, bytes);
    sort->n++;
}

static void prepare(void)
{
    static const struct command *const tables[] = {keyspace_key_commands, dedup_command_defs};
    static struct sim_result result;
    struct sim_setup setup = {.seed = 1,
                              .n_nodes = 1 + PEERS,
                              .n_groups = 4,
                              .replicas = 3,
                              .n_clients = 3,
                              .n_keys = 12,
                              .run_ms = 12000,
                              .calm_ms = 10000,
                              .heard = heard};

    commands_kit_register_strings();
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) command_register(tables[i]);
    setup.faults = (struct sim_faults){.kill = 10, .isolate = 20, .flap = 30, .snapshot = 60, .repeat = 50};
    sim_run(&setup, &result);
    must(result.wrong[0] == 0, "the cluster to learn from", result.wrong);
    must(n_known >= 15 && sorts[APPENDS].n == KEPT, "that cluster said everything that nodes say", "");
    /* Its directory went with it; the disk is pretended, but a node's lock is a real file. */
    mkdir(scratch_dir(), 0700);
    mkdir(origin.dir, 0700);
    atexit(scratch_close);
    listeners_prepare();
    reach_all_rows();
}

/* ---- a node of it ------------------------------------------------------------------------------ */

struct run {
    struct sim sim;
    struct sim_result result;
    struct input in;
    struct sim_node *node;
    uint32_t peers[PEERS];      /* what they are to the node */
    struct session sessions[3]; /* of its own clients */
    struct settings_protocol settings;
    bool helpful;
};

static uint64_t on_clock(void *arg) { return ((struct sim *)arg)->now_us; }

static void connect_to(struct run *run, uint32_t i)
{
    struct error error = {0};
    enum cluster_hello_result met = cluster_accept_hello(run->node->cluster, slice_of(hellos[i].at, hellos[i].bytes),
                                                         true, clock_boot_ms(), &run->peers[i], &error);

    must(met == CLUSTER_HELLO_ACCEPTED, "a member is welcome", error.text);
    cluster_link_up(run->node->cluster, run->peers[i], clock_boot_ms());
}

/* known_end - what only a lie in due form brings about: a leader that lacks what was committed, a
 * leader to which we have acknowledged what our disk does not have, or a leader that commits a
 * well-framed record with a false body. The node must stop then, because going on would diverge. */
static bool known_end(const char *why)
{
    static const char *const ends[] = {"a committed entry differs", "lacks committed entries", "no longer has entry",
                                       "a committed record of kind"};

    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++)
        if (strstr(why, ends[i]) != NULL) return true;
    return false;
}

/* say - false: the node is no more. */
static bool say(struct run *run, uint32_t from, uint8_t kind, uint16_t stream, const char *at, size_t bytes)
{
    const struct message m = {kind, from, stream, bytes, (char *)at};
    bool stays_open = deliver(run->node->cluster, run->peers[from], &m, &run->node->broken);

    if (run->node->broken) return false;
    if (stays_open) return true;
    cluster_link_down(run->node->cluster, run->peers[from], clock_boot_ms());
    connect_to(run, from);
    return true;
}

/* ---- peers that help it to lead ---------------------------------------------------------------- */

struct listening {
    struct run *run;
    uint32_t from;
};

/* answer - granted; and whatever it has, they have. */
static int answer(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    struct listening *l = arg;
    struct message_in in = {0};
    struct raft_message reply = {0};
    char at[MESSAGE_HEAD_MAX];

    if (!l->run->helpful || kind != LINK_RAFT || l->run->node->broken) return 0;
    must(message_parse(payload, &in, error) == 0, "a node says what a node understands", error->text);
    reply.term = in.message.term;
    if (in.message.kind == RAFT_VOTE) {
        reply.kind = RAFT_VOTE_RESULT;
        reply.vote_result = (struct raft_vote_result){1, in.message.vote.pre_vote};
    } else if (in.message.kind == RAFT_APPEND) {
        reply.kind = RAFT_APPEND_RESULT;
        reply.append_result.last_index = in.message.append.prev_index + in.message.append.n;
    }
    if (reply.kind != 0)
        say(l->run, l->from, LINK_RAFT, stream, at, message_head(&reply, 0, in.message.term, in.sent_ms, at));
    message_in_free(&in);
    return 0;
}

static void listen_to(struct run *run, uint32_t i)
{
    static char at[4 * LINK_FRAME_MAX];
    struct listening l = {run, i};
    struct link_in *in = link_in_new();
    struct error error = {0};
    size_t bytes;

    while (!run->node->broken && (bytes = link_take(cluster_out(run->node->cluster, run->peers[i]), at, sizeof at)) > 0)
        must(link_feed(in, slice_of(at, bytes), LINK_MESSAGE_MAX, answer, &l, &error) == 0, "what it says is whole",
             error.text);
    link_in_free(in);
}

static void turn(struct run *run, uint64_t ms)
{
    run->sim.now_us += ms * 1000;
    if (!run->node->broken) node_turn(run->node);
    if (!run->node->broken) settings_protocol_tick(&run->settings);
    if (!run->node->broken) node_sync(run->node);
    run->sim.n_heap = 0; /* what it wants to be woken for: here, all turns are ours */
    run->node->turn_due = run->node->sync_due = false;
    for (uint32_t i = 0; i < PEERS && !run->node->broken; i++) listen_to(run, i);
}

/* ---- nonsense ---------------------------------------------------------------------------------- */

static uint64_t number_at(const char *at, size_t bytes)
{
    uint64_t value = 0;

    memcpy(&value, at, bytes);
    return value;
}

/* spoil - numbers are little-endian, of 1 to 8 bytes, anywhere. */
static void spoil(struct input *in, struct message *m)
{
    uint8_t how = input_byte(in), what;
    size_t where = input_byte(in), left, width;
    uint64_t value;

    what = input_byte(in);
    if (how & 128) where = where * m->bytes / 256; /* anywhere; else near the beginning */
    if (where >= m->bytes) where = m->bytes > 0 ? m->bytes - 1 : 0;
    left = m->bytes - where;
    width = left < 8 ? left : 8;
    switch (how & 15) {
    case 0: m->bytes = where; break;
    case 1: m->bytes += what % 64; break; /* zeros */
    case 2: m->kind = what % (LINK_KINDS + 1); break;
    case 3: m->stream = (uint16_t)(m->stream + what - 128); break;
    case 4: memset(m->at + where, what, width); break;
    case 5:
        width = 4 < left ? 4 : left;
        memset(m->at + where, what, width);
        break;
    case 6: /* the same number, a little more or less */
        value = number_at(m->at + where, width) + what - 128;
        memcpy(m->at + where, &value, width);
        break;
    case 7: /* a power of two, or one less */
        value = (UINT64_C(1) << what % 64) - (what >> 6 & 1);
        memcpy(m->at + where, &value, width);
        break;
    case 8:
        memmove(m->at + where, m->at + where + (what % 16 < left ? what % 16 : 0),
                left - (what % 16 < left ? what % 16 : 0));
        break;
    case 9: /* a small number */
        value = what;
        memcpy(m->at + where, &value, width);
        break;
    default:
        if (left > 0) m->at[where] = (char)what;
    }
}

struct message mutate(struct input *in, const struct message *original, uint64_t *ret_ms)
{
    uint8_t how = input_byte(in);
    struct message m = *original;

    m.at = memcpy(calloc(1, m.bytes + 8 * 64 + 8), original->at, m.bytes);
    for (uint8_t i = 0; i < (how & 7); i++) spoil(in, &m);
    m.from += how >> 3 & 1;
    *ret_ms = how >> 4 == 15 ? 400 : how >> 4;
    return m;
}

static bool repeat(struct run *run)
{
    size_t type = input_byte(&run->in) % (n_known + samples_count()), index = input_byte(&run->in);
    struct message original;
    char at[SAMPLE_BYTES];
    uint64_t ms;

    if (type < n_known) {
        const struct sort *sort = &sorts[known[type]];

        original = sort->kept[index % (sort->n < KEPT ? sort->n : KEPT)];
    } else {
        original = sample_message(type - n_known, run->node->cluster, run->peers[index % PEERS], at);
        original.from = index % PEERS;
    }
    struct message m = mutate(&run->in, &original, &ms);
    bool lives = say(run, m.from % PEERS, m.kind, m.stream, m.at, m.bytes);

    free(m.at);
    if (lives) turn(run, ms);
    return lives && !run->node->broken;
}

/* ---- clients of its own ------------------------------------------------------------------------ */

static enum execute_action on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct sim_node *node = arg;
    struct request *request;
    enum execute_action way = submit_queue_propose(node->threads[0].queue, call, key, &request);

    if (way == EXECUTE_TAKEN && request != NULL && request->done) client_done(node, request);
    return way;
}

/* ask - nobody waits for the answers. */
static void ask(struct run *run)
{
    static char lines[3][16] = {"SET k1 2", "GET k2", "INCR c1"};
    struct sim_node *node = run->node;
    struct loom_slice argv[4];

    for (size_t i = 0; i < 3; i++) {
        char line[16];

        memcpy(line, lines[i], sizeof line);
        const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv), argv, NULL};

        session_init(&run->sessions[i], i + 1);
        run->sessions[i].authenticated = true;
        reply_begin(&node->reply, 2, 0);
        node->threads[0].executor.hooks = (struct execute_hooks){.propose = on_propose, .arg = node};
        execute_batch(&node->threads[0].executor, &run->sessions[i], &node->reply, &item, 1,
                      SIM_UNIX_MS + run->sim.now_us / 1000);
        node->threads[0].executor.hooks = (struct execute_hooks){0};
    }
}

/* tell_leaders - what each peer said last of itself. */
static void tell_leaders(struct run *run)
{
    const struct sort *gossip = &sorts[sort_of(LINK_GOSSIP, "", 0)];

    for (size_t i = gossip->n > KEPT ? gossip->n - KEPT : 0; i < gossip->n; i++) {
        const struct message *m = &gossip->kept[i % KEPT];

        say(run, m->from, m->kind, m->stream, m->at, m->bytes);
    }
    turn(run, 10);
}

static void start(struct run *run)
{
    struct sim *sim = &run->sim;

    random_seed(&sim->random, 1);
    random_seed(&sim->entropy, 2);
    sim->result = &run->result;
    sim->setup = (struct sim_setup){.n_nodes = 1 + PEERS, .n_groups = 4, .replicas = 3};
    sim->now_us = began_us + 1000000;
    clock_simulate(on_clock, sim, SIM_UNIX_MS * 1000);
    random_simulate(&sim->entropy);
    run->node = &sim->nodes[0];
    run->node->sim = sim;
    run->node->disk = disk_sim_clone(capture);
    memcpy(run->node->name, origin.name, sizeof origin.name);
    memcpy(run->node->dir, origin.dir, sizeof origin.dir);
    node_start(run->node);
    must(run->result.wrong[0] == 0, "it starts", run->result.wrong);
    open_lenient_settings(&run->settings, run->node->cluster);
    listeners_attach(run->node->cluster);
    node_turn(run->node); /* As on the cluster bus, the timers run before the first peer connects. */
    for (uint32_t i = 0; i < PEERS; i++) connect_to(run, i);
}

static void stop(struct run *run)
{
    for (uint32_t i = 0; i < PEERS; i++) cluster_link_down(run->node->cluster, run->peers[i], clock_boot_ms());
    settings_protocol_close(&run->settings);
    node_forget(run->node);
    for (size_t i = 0; i < 3; i++) session_close(&run->sessions[i]);
    free(run->sim.heap);
    random_simulate(NULL);
    clock_simulate(NULL, NULL, 0);
    listeners_detach();
    must(run->result.wrong[0] == 0 || known_end(run->result.wrong), "nonsense does not end a node", run->result.wrong);
}

/* Before the time of the first input begins. */
int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    (void)argc;
    (void)argv;
    prepare();
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct run run;

    if (capture == NULL) prepare();
    if (size < 4) return 0;
    memset(&run, 0, sizeof run);
    run.in = (struct input){data + 1, data + size};
    if (data[0] & CACHE_MODE_BIT) {
        cache_nodes_run(&run.in);
        return 0;
    }
    start(&run);
    run.helpful = data[0] & 1;
    for (int i = 0; run.helpful && i < 12; i++) turn(&run, 100);
    if (data[0] & 2) {
        tell_leaders(&run);
        ask(&run);
        turn(&run, 5);
    }
    for (int i = 0; i < TURNS_MAX && run.in.at < run.in.end; i++)
        if (!repeat(&run)) break;
    if (!run.node->broken) turn(&run, 100);
    stop(&run);
    return 0;
}
