/* This header provides a client for one node of cluster_kit.h, and a three-node cluster with one Raft group. */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_CLUSTER_CLUSTER_CLIENT_H
#define TESTS_UNIT_PLUGINS_INTERNAL_CLUSTER_CLUSTER_CLIENT_H

#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/protocol/inline.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

struct asked {
    struct kit_node *node;
    struct session session;
    bool taken, held;
    uint32_t n;       /* answers */
    size_t bytes;     /* of the last one */
    char output[200]; /* "": nothing yet */
};

static inline void keep(struct asked *asked, struct reply *reply)
{
    struct iovec piece;

    asked->n++;
    asked->bytes = reply_waiting(reply);
    if (reply_iovecs(reply, 0, &piece, 1) == 1)
        snprintf(asked->output, sizeof asked->output, "%.*s", (int)piece.iov_len, (const char *)piece.iov_base);
}

static inline void on_done(void *arg, struct request *request)
{
    struct asked *asked = request->owner;
    struct reply reply = {0};

    if (request->origin == REQUEST_OF_PEER || asked == NULL) {
        cluster_done(((struct kit_node *)arg)->cluster, request);
        return;
    }
    reply_begin(&reply, 2, 0);
    request_conclude(request, &asked->session);
    request_reply(request, &reply);
    keep(asked, &reply);
    reply_free(&reply);
    request_free(request);
}

static inline enum execute_action on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct asked *asked = arg;
    struct request *request;
    enum execute_action way = submit_queue_propose(asked->node->queue, call, key, &request);

    asked->taken = way == EXECUTE_TAKEN && request != NULL;
    if (asked->taken) request->owner = asked;
    return way;
}

static inline void on_hold(void *arg, struct call *call)
{
    (void)call;
    ((struct asked *)arg)->held = ((struct asked *)arg)->taken = true;
}

static inline void begin(struct kit_node *node, struct asked *asked)
{
    *asked = (struct asked){.node = node};
    session_init(&asked->session, 7);
    asked->session.authenticated = true;
}

/* say - one more command; it is in progress at the end of the submit queue's turn. */
static inline void say(struct asked *asked, const char *line)
{
    char words[500];
    struct loom_slice argv[200];
    struct reply reply = {0};
    struct kit_node *node = asked->node;

    snprintf(words, sizeof words, "%s", line);
    const struct execute_item item = {(uint32_t)inline_split(words, strlen(words), argv), argv, NULL};

    node->executor.propose_reads = true;
    node->executor.hooks = (struct execute_hooks){.propose = on_propose, .hold = on_hold, .arg = asked};
    asked->taken = false;
    reply_begin(&reply, 2, 0);
    execute_batch(&node->executor, &asked->session, &reply, &item, 1, clock_unix_ms());
    if (!asked->taken) keep(asked, &reply);
    reply_free(&reply);
}

static inline void ask(struct kit_node *node, struct asked *asked, const char *line)
{
    begin(node, asked);
    say(asked, line);
    submit_queue_flush_all(node->queue, clock_unix_ms());
}

static inline void until_answered(struct kit *kit, const struct asked *asked, uint32_t n)
{
    for (int i = 0; i < 100 && asked->n < n; i++) kit_run(kit, 20);
    cr_assert_eq(asked->n, n, "%u of %u answers, refused: %s", asked->n, n, kit->refused);
}

/* Three nodes, one group.  Returns who leads it. */
static inline struct kit_node *open_reading(struct kit *kit, bool lease)
{
    struct kit_node *leader = NULL;

    kit_open(kit, 3, (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3, .lease = lease});
    command_register(keyspace_key_commands);
    command_register(keyspace_scan_commands);
    command_register(command_defs_transaction);
    kit_start_all(kit);
    kit_until(kit, kit_settled, 30000);
    for (uint32_t i = 0; i < 3; i++) {
        kit->nodes[i].queue->hooks.done = on_done;
        if (member_leads(cluster_group_at(kit->nodes[i].cluster, 0))) leader = &kit->nodes[i];
    }
    cr_assert_not_null(leader);
    return leader;
}

static inline struct kit_node *open_three(struct kit *kit) { return open_reading(kit, false); }

static inline struct kit_node *other(struct kit *kit, const struct kit_node *than)
{
    return &kit->nodes[(than->index + 1) % 3];
}

/* answer_of - one more command, and its answer. */
static inline const char *answer_of(struct asked *asked, const char *line)
{
    uint32_t n = asked->n;

    say(asked, line);
    until_answered(asked->node->kit, asked, n + 1);
    return asked->output;
}

static inline struct group *group_of(const struct kit_node *node) { return cluster_group_at(node->cluster, 0); }

#endif
