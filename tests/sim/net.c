/* This file simulates the connections between nodes. A connection delivers bytes in order, and loses all bytes in
 * flight when it closes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/sim/sim_private.h"

#define TAKE_BYTES (1u << 20)
#define MESSAGE_LIMIT (64u << 20)
#define POSTPONE_US 10000u

struct backlog {
    struct backlog *next;
    struct sim_event event;
};

static struct sim_conn *conn_of(struct sim *sim, uint32_t a, uint32_t b)
{
    return a < b ? &sim->conns[a][b] : &sim->conns[b][a];
}

/* side_of - 0: the smaller one of the two. */
static int side_of(uint32_t a, uint32_t b) { return a < b ? 0 : 1; }

bool net_hears(const struct sim *sim, uint32_t a, uint32_t b) { return !sim->deaf[a][b]; }

/* ---- coming and going --------------------------------------------------------------------------- */

void net_lose(struct sim *sim, uint32_t a, uint32_t b)
{
    struct sim_conn *conn = conn_of(sim, a, b);
    uint32_t ends[2] = {a < b ? a : b, a < b ? b : a};

    if (!conn->open) return;
    conn->open = false;
    conn->life++;
    for (int side = 0; side < 2; side++) {
        struct sim_node *node = &sim->nodes[ends[side]];

        link_in_free(conn->in[side]);
        conn->in[side] = NULL;
        for (struct backlog *first; (first = conn->backlog[side]) != NULL; free(first)) {
            conn->backlog[side] = first->next;
            free(first->event.data);
        }
        if (!node->up) continue;
        cluster_link_down(node->cluster, conn->peer[side], clock_boot_ms());
        node_turn_soon(node, 10);
    }
}

void net_lose_all(struct sim_node *node)
{
    for (uint32_t i = 0; i < node->sim->setup.n_nodes; i++)
        if (i != node->index) net_lose(node->sim, node->index, i);
}

/* meet - a dials b: each hears the other's hello. */
static bool meet(struct sim *sim, struct sim_node *me, struct sim_node *other, bool dialled,
                 const struct loom_slice hello, uint32_t *ret_peer)
{
    struct error error = {0};
    enum cluster_hello_result met =
        cluster_accept_hello(me->cluster, hello, dialled, clock_boot_ms(), ret_peer, &error);

    if (met == CLUSTER_HELLO_REFUSED && sim->setup.verbose)
        fprintf(stderr, "%s refuses %s: %s\n", me->name, other->name, error.text);
    return met == CLUSTER_HELLO_ACCEPTED;
}

static void dial(struct sim *sim, uint32_t a, uint32_t b)
{
    struct sim_node *nodes[2] = {&sim->nodes[a], &sim->nodes[b]};
    struct sim_conn *conn = conn_of(sim, a, b);
    uint8_t nonce[16] = {0};
    char hellos[2][4096];
    size_t bytes[2];

    for (int i = 0; i < 2; i++) {
        random_entropy(nonce, sizeof nonce);
        bytes[i] = cluster_hello(nodes[i]->cluster, nonce, hellos[i], sizeof hellos[i]);
    }
    for (int i = 0; i < 2; i++)
        if (!meet(sim, nodes[i], nodes[1 - i], i == 0, slice_of(hellos[1 - i], bytes[1 - i]), &conn->peer[i])) return;
    conn->open = true;
    conn->life++;
    for (int i = 0; i < 2; i++) {
        conn->in[i] = link_in_new();
        conn->free_us[i] = sim->now_us;
        cluster_link_up(nodes[i]->cluster, conn->peer[i], clock_boot_ms());
        node_turn_soon(nodes[i], 10);
    }
}

void net_dial(struct sim *sim)
{
    uint32_t n = sim->setup.n_nodes;

    for (uint32_t a = 0; a < n; a++)
        for (uint32_t b = a + 1; b < n; b++) {
            struct sim_node *x = &sim->nodes[a], *y = &sim->nodes[b];
            bool can = x->up && y->up && !x->broken && !y->broken && !x->paused && !y->paused && net_hears(sim, a, b) &&
                       net_hears(sim, b, a);

            if (can && !conn_of(sim, a, b)->open) dial(sim, a, b);
        }
}

/* ---- bytes -------------------------------------------------------------------------------------- */

static void send_to(struct sim_node *node, uint32_t other)
{
    struct sim *sim = node->sim;
    struct sim_conn *conn = conn_of(sim, node->index, other);
    int to = side_of(other, node->index), from = 1 - to;
    struct link_out *out;

    if (!conn->open) return;
    out = cluster_out(node->cluster, conn->peer[from]);
    while (link_waiting(out)) {
        static char capacity[TAKE_BYTES];
        size_t bytes = link_take(out, capacity, sizeof capacity);
        uint64_t delay_us = 50 + sim_below(sim, 400), now_us = sim->now_us;

        if (bytes == 0) return;
        sim->result->packets++;
        char *at = memcpy(malloc(bytes), capacity, bytes);

        if (sim_below(sim, 100) == 0) delay_us += sim_below(sim, 30000);
        if (now_us + delay_us < conn->free_us[to]) delay_us = conn->free_us[to] - now_us;
        conn->free_us[to] = now_us + delay_us;
        sim_at(sim, delay_us,
               (struct sim_event){.kind = EVENT_BYTES,
                                  .node = other,
                                  .other = node->index,
                                  .life = conn->life,
                                  .data = at,
                                  .bytes = bytes});
    }
}

void net_send(struct sim_node *node)
{
    for (uint32_t i = 0; i < node->sim->setup.n_nodes; i++)
        if (i != node->index) send_to(node, i);
}

struct incoming_message {
    struct sim *sim;
    struct sim_node *node;
    uint32_t from, peer;
};

/* strange - a message that comes late as well as, or instead of, now. */
static bool strange(struct incoming_message *a, uint8_t kind, uint16_t stream, struct loom_slice payload)
{
    struct sim *sim = a->sim;
    uint64_t dice;
    char *copy;

    if (sim->calm || sim->setup.faults.repeat == 0 || (kind != LINK_RAFT && kind != LINK_ECHO)) return false;
    dice = sim_below(sim, 10000);
    if (dice >= 3 * sim->setup.faults.repeat) return false;
    if (dice < sim->setup.faults.repeat) return true; /* lost */
    copy = malloc(payload.len + 1);
    memcpy(copy, payload.data, payload.len);
    sim_at(sim, sim_below(sim, 200000),
           (struct sim_event){.kind = EVENT_FRAME,
                              .node = a->node->index,
                              .other = a->from,
                              .life = conn_of(sim, a->node->index, a->from)->life,
                              .data = copy,
                              .bytes = payload.len,
                              .frame_kind = kind,
                              .stream = stream});
    return dice < 2 * sim->setup.faults.repeat; /* late; else twice */
}

static int deliver(struct incoming_message *a, uint8_t kind, uint16_t stream, struct loom_slice payload,
                   struct error *error)
{
    const struct sim_setup *setup = &a->sim->setup;

    sim_note(a->sim, (uint64_t)kind << 32 | stream, payload.len);
    if (setup->heard != NULL) setup->heard(a->sim, a->node->index, a->from, kind, stream, payload.data, payload.len);
    return cluster_frame(a->node->cluster, a->peer, kind, stream, payload, clock_boot_ms(), error);
}

static int on_message(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    struct incoming_message *a = arg;

    if (a->node->broken) return 0;
    return strange(a, kind, stream, payload) ? 0 : deliver(a, kind, stream, payload, error);
}

static bool receives(const struct sim *sim, const struct sim_event *event)
{
    return net_hears(sim, event->node, event->other) && !sim->nodes[event->node].paused;
}

static void backlog_later(struct sim *sim, const struct sim_event *event, uint64_t delay_us)
{
    sim_at(sim, delay_us,
           (struct sim_event){.kind = EVENT_BACKLOG, .node = event->node, .other = event->other, .life = event->life});
}

/* feed() passes the bytes of an event to their node, and frees them. */
static void feed(struct sim *sim, const struct sim_event *event)
{
    struct sim_conn *conn = conn_of(sim, event->node, event->other);
    struct sim_node *node = &sim->nodes[event->node];
    int side = side_of(event->node, event->other), rc;
    struct incoming_message a = {sim, node, event->other, conn->peer[side]};
    struct error error = {0};

    submit_queue_set_time(node->bus_queue, node_unix_ms(node));
    rc = link_feed(conn->in[side], slice_of(event->data, event->bytes), MESSAGE_LIMIT, on_message, &a, &error);
    free(event->data);
    if (rc != 0 && !node->broken) {
        /* Who was removed is not spoken to any more. */
        if (!node->leaving && !sim->nodes[event->other].leaving)
            sim_wrong(sim, "%s closes its link to %s: %s", node->name, sim->nodes[event->other].name, error.text);
        net_lose(sim, event->node, event->other);
    }
    node_turn_soon(node, 5);
}

void net_arrive(struct sim *sim, const struct sim_event *event)
{
    struct sim_conn *conn = conn_of(sim, event->node, event->other);
    int side = side_of(event->node, event->other);

    if (!conn->open || conn->life != event->life || sim->nodes[event->node].broken) {
        free(event->data);
    } else if (conn->backlog[side] == NULL && receives(sim, event)) {
        feed(sim, event);
    } else {
        struct backlog *b = malloc(sizeof *b);

        if (conn->backlog[side] == NULL) {
            conn->backlog_last[side] = &conn->backlog[side];
            backlog_later(sim, event, POSTPONE_US);
        }
        *b = (struct backlog){NULL, *event};
        *conn->backlog_last[side] = b;
        conn->backlog_last[side] = &b->next;
    }
}

void net_backlog(struct sim *sim, const struct sim_event *event)
{
    struct sim_conn *conn = conn_of(sim, event->node, event->other);
    struct backlog **first = &conn->backlog[side_of(event->node, event->other)], *b = *first;

    if (conn->life != event->life) return;
    if (!receives(sim, event)) {
        backlog_later(sim, event, POSTPONE_US);
        return;
    }
    if ((*first = b->next) != NULL) backlog_later(sim, event, 1);
    feed(sim, &b->event);
    free(b);
}

void net_frame(struct sim *sim, const struct sim_event *event)
{
    struct sim_conn *conn = conn_of(sim, event->node, event->other);
    struct sim_node *node = &sim->nodes[event->node];
    struct incoming_message a = {sim, node, event->other, conn->peer[side_of(event->node, event->other)]};
    struct error error = {0};

    if (!conn->open || conn->life != event->life || node->broken || node->paused) return;
    if (deliver(&a, event->frame_kind, event->stream, slice_of(event->data, event->bytes), &error))
        sim_wrong(sim, "%s does not take a late message: %s", node->name, error.text);
    node_turn_soon(node, 5);
}
