/* This file implements the simulated clients. They send commands, singly or pipelined, and record the results in the
 * history.
 *
 * Replies arrive in command order, and a connection's commands on one key must take effect in that order. A client
 * reconnects after a timeout or when its node stops. Every third client pipelines.
 *
 *   k1  o1  c1   Keys in the history: values, counters used only with tokens, and plain counters.
 *   e1           Keys with a short TTL. They expire, so they are only compared between members.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/protocol/inline.h"
#include "plugins/internal/wal/write/group.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/sim/sim_private.h"

#define THINK_US 20000
#define PAUSE_US 200000 /* between two bursts of a pipeline, at most */
#define BURST_US 1500   /* between two commands of a pipeline, at most */
/* Until a link that carries nothing one way is given up, and cluster.wait for the next leader. */
#define TIMEOUT_US (5000000 + SIM_WAIT_MS * 1000)
#define LOST_US 4000000 /* so long after an answer the same is asked again, at most */
#define HOT_US 60000    /* All clients read a key for this long while a write to it cannot be committed. */
#define PIPE_MAX 5
#define KEYS_MAX 3
#define BRIEF_KEYS 200 /* with a short life */

/* One command, until it is known how it ended. */
struct asked {
    struct asked *next;
    struct sim_client *client;
    struct request *request; /* on its way */
    bool held;               /* it waits for those before it */
    bool done;               /* answered, but perhaps one before it is not */
    char text[600];          /* the answer */
    char line[200];
    uint64_t asked_us;
    uint32_t n; /* keys; 0: not in the history */
    struct {
        struct lin_op op;
        char key[16], value[24], result[64];
    } of[KEYS_MAX];
    /* LOOM.ONCE: asked again until it is answered, and then once more, as if the answer had been
     * lost; one operation, from the first try to the first answer */
    bool once, output;
};

static uint32_t n_clients(const struct sim *sim) { return sim->setup.n_nodes * sim->setup.n_clients; }

/* timeout_of - in microseconds.  Each chunk of a value may wait for a leader again. */
static uint32_t timeout_of(const struct sim *sim) { return sim->setup.chunk_bytes != 0 ? 4 * TIMEOUT_US : TIMEOUT_US; }

static struct sim_thread *thread_of(const struct sim_client *client)
{
    return &client->sim->nodes[client->node].threads[client->index % SIM_THREADS];
}

static void begin_session(struct sim_client *client)
{
    session_init(&client->session, client->index + 1);
    client->session.authenticated = true;
    client->connection++;
}

/* come_again - after so long; what was planned before is not done. */
static void come_again(struct sim_client *client, uint64_t delay_us)
{
    sim_at(client->sim, delay_us,
           (struct sim_event){.kind = EVENT_CLIENT, .node = client->index, .life = ++client->number});
}

void clients_init(struct sim *sim)
{
    sim->history = lin_open();
    sim->clients = calloc(n_clients(sim), sizeof *sim->clients);
    for (uint32_t i = 0; i < n_clients(sim); i++) {
        struct sim_client *client = &sim->clients[i];

        client->sim = sim;
        client->index = i;
        client->node = i % sim->setup.n_nodes;
        client->pipelines = i % 3 == 2;
        client->last = &client->first;
        begin_session(client);
        come_again(client, sim_below(sim, 3 * THINK_US));
    }
}

void clients_free(struct sim *sim)
{
    for (uint32_t i = 0; i < n_clients(sim); i++) {
        for (struct asked *a = sim->clients[i].first, *next; a != NULL; a = next) {
            next = a->next;
            free(a);
        }
        free(sim->clients[i].again);
        session_close(&sim->clients[i].session);
    }
    lin_close(sim->history);
    free(sim->clients);
}

/* ---- the history --------------------------------------------------------------------------------
 */

static void add_to_history(struct asked *a, enum lin_outcome outcome)
{
    struct sim *sim = a->client->sim;

    if (sim->setup.verbose)
        fprintf(stderr, "%8.3f s: client %u at %s asked: %s: %.*s\n", (double)sim->now_us / 1e6, a->client->index,
                sim->nodes[a->client->node].name, a->line, (int)strcspn(a->text, "\r"), a->text);
    for (uint32_t i = 0; i < a->n; i++) {
        a->of[i].op.outcome = outcome;
        a->of[i].op.ret = sim->now_us;
        if (!lin_add(sim->history, &a->of[i].op))
            sim_wrong(sim, "client %u: an operation that cannot be: %s", a->client->index, a->line);
    }
    sim->result->operations++;
    if (outcome == LIN_DONE) sim->result->answered++;
    else if (outcome == LIN_FAILED) sim->result->failed++;
    else sim->result->unknown++;
    sim_note(sim, a->client->index, outcome);
}

/* record - how it ended; the command is freed, or kept to be asked again. */
static void record(struct asked *a, enum lin_outcome outcome)
{
    struct sim_client *client = a->client;
    struct sim *sim = client->sim;

    if (a->once && outcome != LIN_DONE) {
        sim->result->retries++;
        client->again = a;
        return;
    }
    if (a->output) { /* that is on record */
        free(a);
        return;
    }
    add_to_history(a, outcome);
    a->output = true;
    if (a->once && sim_below(sim, 2) == 0) client->again = a;
    else free(a);
}

static bool is(const char *text, const char *with) { return strncmp(text, with, strlen(with)) == 0; }

/* read_value - of a reply, at *at: a bulk string, or none. */
static struct loom_slice read_value(const char **at, char *capacity, size_t bytes)
{
    const char *line = strchr(*at, '\n');
    int n = atoi(*at + 1);

    *at = line != NULL ? line + 1 : "";
    if (n < 0) return slice_of(NULL, 0);
    snprintf(capacity, bytes, "%.*s", n, *at);
    *at += strlen(capacity) + 2;
    return slice_of(capacity, strlen(capacity));
}

/* understand - what the answer says about each key. */
static void understand(struct asked *a)
{
    const char *at = a->text;

    if (a->n > 1 && at[0] == '*') at = strchr(at, '\n') + 1;
    for (uint32_t i = 0; i < a->n; i++) {
        struct lin_op *op = &a->of[i].op;

        if (op->kind == LIN_READ) {
            op->result = read_value(&at, a->of[i].result, sizeof a->of[i].result);
        } else if (op->kind == LIN_INCR) {
            snprintf(a->of[i].result, sizeof a->of[i].result, "%d", atoi(at + 1));
            op->result = slice_of(a->of[i].result, strlen(a->of[i].result));
        } else if (op->kind == LIN_DELETE) { /* how many were there */
            uint32_t n = (uint32_t)atoi(at + 1);

            op->answer = n == a->n ? LIN_YES : n == 0 ? LIN_NO : LIN_NOT_TOLD;
        } else if (op->kind == LIN_SETNX) {
            op->answer = at[1] == '1' ? LIN_YES : LIN_NO;
        }
    }
}

static bool changes(const struct asked *a) { return a->n == 0 || a->of[0].op.kind != LIN_READ; }

/* answered - what the reply says, in RESP2. */
static void answered(struct asked *a)
{
    struct sim *sim = a->client->sim;
    const char *text = a->text;

    sim_note(sim, a->client->index, strlen(text));
    if (is(text, "-CLUSTERDOWN") || is(text, "-TRYAGAIN") || is(text, "-MISCONF") || is(text, "-MOVED") ||
        ((sim->setup.max_items > 0 || sim->may_lack_memory) && is(text, "-OOM"))) {
        /* Of several keys some may have been changed. */
        record(a, a->n > 1 && changes(a) ? LIN_UNKNOWN : LIN_FAILED);
    } else if (is(text, "-UNCERTAIN") || (sim->may_lack_memory && is(text, "-" REQUEST_REPLY_LOST))) {
        record(a, LIN_UNKNOWN);
    } else if (a->once && a->output && atoi(text + 1) != atoi(a->of[0].result)) {
        sim_wrong(sim, "client %u: %s was answered %s, and then %s", a->client->index, a->line, a->of[0].result, text);
        record(a, LIN_DONE);
    } else if (text[0] == '-') {
        sim_wrong(sim, "client %u: %s: %s", a->client->index, a->line, text);
        record(a, LIN_UNKNOWN);
    } else {
        if (!a->output) understand(a);
        record(a, LIN_DONE);
    }
}

/* ---- what is asked
 * ------------------------------------------------------------------------------- */

static bool has_key(const struct asked *a, uint32_t n, const char *key)
{
    while (n > 0)
        if (strcmp(a->of[--n].key, key) == 0) return true;
    return false;
}

/* add_key - one more that the command is about.  Returns its name. */
static const char *add_key(struct asked *a, enum lin_kind kind, char family, uint32_t n_keys)
{
    struct sim *sim = a->client->sim;
    uint32_t i = a->n++;
    struct lin_op *op = &a->of[i].op;

    do snprintf(a->of[i].key, sizeof a->of[i].key, "%c%u", family, (unsigned)sim_below(sim, n_keys));
    while (has_key(a, i, a->of[i].key));
    if (sim->now_us < sim->reads_until_us && sim->hot_key[0] != '\0') strcpy(a->of[i].key, sim->hot_key);
    snprintf(a->of[i].value, sizeof a->of[i].value, "%llu", (unsigned long long)++sim->next_value);
    *op = (struct lin_op){.client = a->client->index + a->client->connection * n_clients(sim),
                          .kind = kind,
                          .key = slice_of(a->of[i].key, strlen(a->of[i].key)),
                          .invoke = sim->now_us,
                          .order = sim->next_value};
    if (kind == LIN_WRITE || kind == LIN_SETNX) op->value = slice_of(a->of[i].value, strlen(a->of[i].value));
    return a->of[i].key;
}

/* omits_keys() returns true if the client's next script declares no keys. With one group, a split could refuse such a
 * script in a pipeline. */
static bool omits_keys(const struct sim_client *client)
{
    struct sim *sim = client->sim;

    return sim->setup.mixers && (!client->pipelines || sim->setup.n_groups > 1) && sim_below(sim, 2) == 0;
}

static void ask_counter(struct asked *a, bool look)
{
    const struct sim_client *client = a->client;
    uint32_t n_keys = client->sim->setup.n_keys / 4 + 1;
    bool once = !client->pipelines && sim_below(client->sim, 2) == 0;
    const char *key = add_key(a, look ? LIN_READ : LIN_INCR, once ? 'o' : 'c', n_keys);

    /* Counters that are counted up with tokens only: one time too many cannot be another's. */
    a->once = once && !look;
    if (a->once) a->of[0].op.order = 0; /* it may take several connections */
    if (look) snprintf(a->line, sizeof a->line, "GET %s", key);
    else if (once) snprintf(a->line, sizeof a->line, "LOOM.ONCE t%s INCR %s", a->of[0].value, key);
    else if (omits_keys(client))
        snprintf(a->line, sizeof a->line, "EVAL return(redis.call([[incr]],ARGV[1])) 0 %s", key);
    else snprintf(a->line, sizeof a->line, "INCR %s", key);
}

static void ask_one(struct asked *a, enum lin_kind kind, const char *name)
{
    const char *key = add_key(a, kind, 'k', a->client->sim->setup.n_keys);
    bool value = a->of[0].op.value.data != NULL;

    snprintf(a->line, sizeof a->line, "%s %s%s%s", name, key, value ? " " : "", value ? a->of[0].value : "");
}

/* ask_undeclared() reads a key in a script that declares no key, or only another key of the same slot. */
static void ask_undeclared(struct asked *a)
{
    const char *key = add_key(a, LIN_READ, 'k', a->client->sim->setup.n_keys);

    if (omits_keys(a->client))
        snprintf(a->line, sizeof a->line, "EVAL_RO return(redis.call([[get]],ARGV[1])) 0 %s", key);
    else snprintf(a->line, sizeof a->line, "EVAL_RO return(redis.call([[get]],ARGV[1])) 1 {%s} %s", key, key);
}

/* ask_several - keys of any groups. */
static void ask_several(struct asked *a, enum lin_kind kind, const char *name)
{
    uint32_t n = 2 + (uint32_t)sim_below(a->client->sim, KEYS_MAX - 1);
    size_t at = (size_t)snprintf(a->line, sizeof a->line, "%s", name);

    for (uint32_t i = 0; i < n; i++) {
        const char *key = add_key(a, kind, 'k', a->client->sim->setup.n_keys);

        at += (size_t)snprintf(a->line + at, sizeof a->line - at, " %s%s%s", key, kind == LIN_WRITE ? " " : "",
                               kind == LIN_WRITE ? a->of[i].value : "");
    }
}

/* ask_brief - a key that goes by itself, or is evicted. */
static void ask_brief(struct asked *a)
{
    struct sim *sim = a->client->sim;
    unsigned key = (unsigned)sim_below(sim, BRIEF_KEYS);

    if (sim_below(sim, 3) == 0) snprintf(a->line, sizeof a->line, "GET e%u", key);
    else
        snprintf(a->line, sizeof a->line, "SET e%u %llu PX %u", key, (unsigned long long)++sim->next_value,
                 1 + (unsigned)sim_below(sim, 500));
}

/* delay_commit() stalls all disks, and makes all clients read the key that a command is about to change. A leader that
 * showed the uncommitted change would then contradict its followers. */
static void delay_commit(const struct asked *a)
{
    struct sim *sim = a->client->sim;

    strcpy(sim->hot_key, a->of[0].key);
    sim->reads_until_us = sim->now_us + HOT_US;
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++)
        if (node->stalled_until_us < sim->reads_until_us) node->stalled_until_us = sim->reads_until_us;
}

static struct asked *think_of(struct sim_client *client)
{
    struct asked *a = calloc(1, sizeof *a);
    uint64_t dice = sim_below(client->sim, 100);

    a->client = client;
    if (client->sim->now_us < client->sim->reads_until_us) dice = dice < 40 ? 15 : 20; /* Both are reads of one key. */
    if (client->sim->setup.max_items > 0 && dice < 70) ask_brief(a);
    else if (dice < 15) ask_counter(a, dice >= 10);
    else if (dice < 20 && client->sim->setup.mixers) ask_undeclared(a);
    else if (dice < 50) ask_one(a, LIN_READ, "GET");
    else if (dice < 76) ask_one(a, LIN_WRITE, "SET");
    else if (dice < 80) ask_one(a, LIN_DELETE, "DEL");
    else if (dice < 84) ask_one(a, LIN_SETNX, "SETNX");
    else if (dice < 88) ask_several(a, LIN_READ, "MGET");
    else if (dice < 91) ask_several(a, LIN_WRITE, "MSET");
    else if (dice < 93) ask_several(a, LIN_DELETE, "DEL");
    else ask_brief(a);
    if (client->sim->setup.max_items > 0 && !a->once) a->n = 0; /* any key may be evicted */
    if (a->n == 1 && a->of[0].op.kind == LIN_DELETE && client->sim->setup.faults.worker != 0 &&
        sim_below(client->sim, 8) == 0)
        delay_commit(a);
    return a;
}

/* ---- asking
 * -------------------------------------------------------------------------------------- */

static enum execute_action on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct asked *a = arg;
    struct sim_client *client = a->client;
    struct request *request;
    enum execute_action way = submit_queue_propose(thread_of(client)->queue, call, key, &request);

    if (way != EXECUTE_TAKEN || request == NULL) return way;
    a->request = request;
    request->owner = a;
    if (client->session.waiting == SESSION_CLEAR) client->session.waiting = SESSION_REQUESTS;
    return way;
}

static void on_hold(void *arg, struct call *call)
{
    struct asked *a = arg;

    (void)call;
    a->held = true;
    a->client->session.waiting = SESSION_HELD;
}

static void keep_reply(struct asked *a, struct reply *reply)
{
    struct iovec pieces[16];
    size_t n = reply_iovecs(reply, 0, pieces, 16), bytes = 0;

    for (size_t i = 0; i < n && bytes + pieces[i].iov_len < sizeof a->text; i++) {
        memcpy(a->text + bytes, pieces[i].iov_base, pieces[i].iov_len);
        bytes += pieces[i].iov_len;
    }
    a->text[bytes] = '\0';
    /* A server closes the connection if it had no memory for the reply, so the client learns nothing. */
    if (reply->failed == REPLY_NOMEM && a->client->sim->may_lack_memory) strcpy(a->text, "-UNCERTAIN out of memory");
    else if (reply->failed || bytes == 0)
        sim_wrong(a->client->sim, "client %u: %s has no reply", a->client->index, a->line);
    a->done = true;
    reply_begin(reply, 2, 0);
}

static void take_reply(struct sim_node *node, struct asked *a)
{
    reply_begin(&node->reply, 2, 0);
    request_reply(a->request, &node->reply);
    request_free(a->request);
    a->request = NULL;
    keep_reply(a, &node->reply);
}

static void execute(struct asked *a)
{
    struct sim_client *client = a->client;
    struct sim_node *node = &client->sim->nodes[client->node];
    char line[sizeof a->line];
    struct loom_slice argv[2 + 2 * KEYS_MAX];

    snprintf(line, sizeof line, "%s", a->line);
    const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv), argv, NULL};

    reply_begin(&node->reply, 2, 0);
    thread_of(client)->executor.hooks = (struct execute_hooks){.propose = on_propose, .hold = on_hold, .arg = a};
    execute_batch(&thread_of(client)->executor, &client->session, &node->reply, &item, 1, node_unix_ms(node));
    thread_of(client)->executor.hooks = (struct execute_hooks){0};
    if (a->request != NULL && a->request->done) take_reply(node, a);
    else if (a->request == NULL && !a->held) keep_reply(a, &node->reply);
    node_turn_soon(node, 5);
}

static void ask(struct sim_client *client)
{
    struct asked *a = client->again != NULL ? client->again : think_of(client);

    if (client->first == NULL) client->n_burst = client->pipelines ? 1 + (uint32_t)sim_below(client->sim, PIPE_MAX) : 1;
    client->n_burst--;
    client->again = NULL;
    a->next = NULL;
    a->held = a->done = false;
    a->asked_us = client->sim->now_us;
    *client->last = a;
    client->last = &a->next;
    if (client->first == a) client->since_us = client->sim->now_us;
    sim_note(client->sim, client->index, strlen(a->line));
    execute(a);
}

/* settle - answers in their order. */
static void settle(struct sim_client *client)
{
    while (client->first != NULL && client->first->done) {
        struct asked *a = client->first;

        client->first = a->next;
        if (client->first == NULL) client->last = &client->first;
        client->since_us = client->sim->now_us;
        answered(a);
    }
    if (client->first == NULL) client->session.waiting = SESSION_CLEAR;
}

/* go_on - what it does next, and when. */
static void go_on(struct sim_client *client)
{
    struct sim *sim = client->sim;
    uint64_t timeout_us = client->since_us + timeout_of(sim) - sim->now_us;

    if (client->first == NULL)
        come_again(client, sim_below(sim, client->again != NULL            ? LOST_US
                                          : client->pipelines || sim->calm ? PAUSE_US
                                                                           : THINK_US));
    else if (client->first->held) come_again(client, 1);
    else if (client->session.waiting != SESSION_HELD && client->n_burst > 0)
        come_again(client, sim_below(sim, BURST_US));
    else come_again(client, timeout_us);
}

static bool is_uncommitted(const struct group *group, const struct request *request)
{
    for (const struct write_batch *batch = group->head; batch != NULL; batch = batch->next)
        for (const struct request *t = batch->requests.first; t != NULL; t = t->next)
            if (t == request) return true;
    return false;
}

/* check_order() checks that a read has not finished before an earlier write of its connection to the same group is
 * committed. That write could be rolled back and run again, and would then take effect after the read. The history
 * cannot show this, because each key is checked separately. */
static void check_order(struct sim_node *node, const struct asked *read)
{
    if (read->n != 1 || changes(read) || read->text[0] == '-') return;
    const struct group *group = &node->wal_node->groups[node_group_of(node, read->of[0].key)];

    for (const struct asked *a = read->client->first; a != read; a = a->next)
        if (a->request != NULL && a->request->logged && is_uncommitted(group, a->request))
            sim_wrong(node->sim, "client %u: %s has overtaken %s", read->client->index, read->line, a->line);
}

void client_done(struct sim_node *node, struct request *request)
{
    struct asked *a = request->owner;
    struct sim_client *client;

    if (a == NULL) {
        request_free(request);
        return;
    }
    client = a->client;
    take_reply(node, a);
    check_order(node, a);
    if ((is(a->text, "-UNCERTAIN") || is(a->text, "-TRYAGAIN the leader was lost")) &&
        !(node->sim->may_lack_memory && is(a->text, "-UNCERTAIN out of memory")) &&
        !is(a->text, "-UNCERTAIN OOM") && /* Only some of its groups have refused the command. */
        node->sim->now_us < a->asked_us + SIM_WAIT_MS * 1000)
        sim_wrong(node->sim, "client %u: %s is given up before cluster.wait: %s", client->index, a->line, a->text);
    settle(client);
    go_on(client);
}

/* hang_up - whatever is in progress: nobody will know how it ended. */
static void hang_up(struct sim_client *client)
{
    while (client->first != NULL) {
        struct asked *a = client->first;

        client->first = a->next;
        if (a->request != NULL) a->request->owner = NULL;
        a->request = NULL;
        if (a->held) record(a, LIN_FAILED);
        else record(a, LIN_UNKNOWN);
    }
    client->last = &client->first;
    session_close(&client->session);
    begin_session(client);
}

void client_event(struct sim *sim, const struct sim_event *event)
{
    struct sim_client *client = &sim->clients[event->node];
    struct sim_node *node = &sim->nodes[client->node];
    bool can = node->up && !node->broken && !node->paused;

    if (event->life != client->number) return; /* that is over */
    if (sim->paused == thread_of(client)) {
        come_again(client, THINK_US / 4);
        return;
    }
    if (client->first != NULL && sim->now_us >= client->since_us + timeout_of(sim)) {
        /* A leader whose majority answers, but has no space, lets changes wait for their answer. */
        if (can && client->since_us >= sim->full_until_us)
            sim_wrong(sim, "client %u at %s has waited for %u s: %s", client->index, node->name,
                      timeout_of(sim) / 1000000, client->first->line);
        hang_up(client);
    } else if (client->first != NULL && can && client->first->held) {
        client->first->held = false;
        client->session.waiting = SESSION_CLEAR;
        execute(client->first);
        settle(client);
    } else if (can && (client->first == NULL || client->n_burst > 0)) {
        ask(client);
        settle(client);
    } else if (client->first == NULL) { /* another node will do */
        client->node = (client->node + 1) % sim->setup.n_nodes;
    } else {
        client->n_burst = 0;
    }
    go_on(client);
}

void clients_lost(struct sim_node *node)
{
    struct sim *sim = node->sim;

    for (uint32_t i = 0; i < n_clients(sim); i++) {
        struct sim_client *client = &sim->clients[i];

        if (client->node != node->index || client->first == NULL) continue;
        hang_up(client);
        go_on(client);
    }
}

/* ---- at the end
 * ---------------------------------------------------------------------------------- */

uint64_t clients_open(const struct sim *sim)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < n_clients(sim); i++) n += sim->clients[i].first != NULL;
    return n;
}

void clients_check(struct sim *sim)
{
    static struct lin_report report;

    for (uint32_t i = 0; i < n_clients(sim); i++) {
        struct sim_client *client = &sim->clients[i];

        hang_up(client);
        if (client->again != NULL && !client->again->output) add_to_history(client->again, LIN_UNKNOWN);
    }
    switch (lin_check(sim->history, NULL, &report)) {
    case LIN_OK: break;
    case LIN_VIOLATION: sim_wrong(sim, "the history is not linearizable:\n%s", report.text); break;
    case LIN_UNDECIDED: sim_wrong(sim, "the history is too hard to check: %s", report.text); break;
    }
}
