/* This file implements `loomctl trace`. Each node records the Raft groups that it leads. In every
 * round, this program collects one block from each node, and merges them by time into one block of
 * the file (plugins/internal/advisor/trace_block.h). */
#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/command/broadcast.h"
#include "plugins/internal/advisor/trace_block.h"
#include "plugins/internal/common/disk.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/part_file.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/commands.h"

#define TRACE_MS 60000u
#define ROUND_US 10000u

struct traced_node {
    struct link own_link, *link;
    redisReply *block; /* The block of this round, or NULL. */
    struct trace_head head;
    uint32_t n_merged;
};

struct tracing {
    struct traced_node nodes[CLUSTER_NODES_MAX];
    size_t n_nodes;
    struct part_file file;
    uint64_t file_bytes, n_events, n_dropped;
    struct trace_head head; /* The head of the next block. Its counts add up until it is written. */
};

static int open_member(struct tracing *t, const redisReply *member, const struct ctl_args *args,
                       struct error *error)
{
    const redisReply *host = link_field(member, "host", REDIS_REPLY_STRING);
    const redisReply *port = link_field(member, "port", REDIS_REPLY_INTEGER);

    if (host == NULL || port == NULL || t->n_nodes == CLUSTER_NODES_MAX)
        return error_set(error, LOOM_E_INVALID, "unexpected reply: the list of members is invalid");
    struct traced_node *node = &t->nodes[t->n_nodes];

    node->own_link = (struct link){.tls = args->tls, .user = args->user};
    node->link = &node->own_link;
    int rc = link_open(node->link, host->str, (uint16_t)port->integer, args->password, error);

    if (rc == 0) t->n_nodes++;
    if (rc != LOOM_E_IO) return rc;
    fprintf(stderr, "warning: the trace lacks the groups that one member leads: %s\n", error->text);
    return 0;
}

static int open_traced_nodes(struct tracing *t, struct link *link, const struct ctl_args *args,
                             struct error *error)
{
    redisReply *members = NULL;
    bool is_cluster = link_ask(link, WORDS("LOOM.CLUSTER", "MEMBERS"), &members, error) == 0 &&
                      members->type == REDIS_REPLY_ARRAY && members->elements > 1;
    int rc = 0;

    for (size_t i = 0; is_cluster && rc == 0 && i < members->elements; i++)
        if (!slice_is(link_text(members->element[i], "state"), "removed"))
            rc = open_member(t, members->element[i], args, error);
    if (t->n_nodes == 0) t->nodes[t->n_nodes++].link = link;
    freeReplyObject(members);
    return rc;
}

static int collect_block(struct traced_node *node, struct error *error)
{
    int rc = link_ask_for(node->link, REDIS_REPLY_STRING, WORDS("LOOM.ADVISOR", "TRACEREAD"),
                          &node->block, error);

    node->n_merged = 0;
    if (rc == 0 && (rc = trace_block_check(bulk_of(node->block), &node->head, error)) != 0)
        error_wrap(error, "invalid trace from %s", node->link->where);
    return rc;
}

static void drop_block(struct traced_node *node)
{
    freeReplyObject(node->block);
    node->block = NULL;
}

/* The first node chooses the sampling interval, and the others must use the same one. */
static int start_recording(struct tracing *t, struct error *error)
{
    char one_in[16];
    int rc = link_run(t->nodes[0].link, WORDS("LOOM.ADVISOR", "TRACESTART"), error);

    if (rc == 0) rc = collect_block(&t->nodes[0], error);
    drop_block(&t->nodes[0]);
    t->head.one_in = t->nodes[0].head.one_in;
    snprintf(one_in, sizeof one_in, "%u", t->head.one_in);
    for (size_t i = 1; rc == 0 && i < t->n_nodes; i++)
        rc = link_run(t->nodes[i].link, WORDS("LOOM.ADVISOR", "TRACESTART", one_in), error);
    return rc;
}

/* take_earliest() returns the earliest event that has not been merged. One must be left. */
static struct advisor_event take_earliest(struct tracing *t)
{
    struct advisor_event earliest = {0};
    size_t from = t->n_nodes;

    for (size_t i = 0; i < t->n_nodes; i++) {
        const struct traced_node *node = &t->nodes[i];

        if (node->n_merged == node->head.n_events) continue;
        const struct advisor_event event = trace_block_event(bulk_of(node->block), node->n_merged);

        if (from < t->n_nodes && event.time_ms >= earliest.time_ms) continue;
        earliest = event;
        from = i;
    }
    t->nodes[from].n_merged++;
    return earliest;
}

static int write_merged_block(struct tracing *t, struct error *error)
{
    struct text block = {0};

    trace_block_begin(&block, &t->head);
    for (uint32_t i = 0; i < t->head.n_events; i++) {
        const struct advisor_event event = take_earliest(t);

        trace_block_add(&block, &event);
    }
    trace_block_end(&block);
    int rc = block.failed
                 ? -ENOMEM
                 : disk_write_all(disk_real(), t->file.fd, t->file_bytes, block.at, block.used);

    t->file_bytes += block.used;
    t->n_events += t->head.n_events;
    t->n_dropped += t->head.n_dropped;
    t->head = (struct trace_head){.one_in = t->head.one_in};
    text_free(&block);
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot write %s: %s", t->file.part, strerror(-rc));
}

static int record_round(struct tracing *t, bool is_last, struct error *error)
{
    struct trace_head *head = &t->head;
    int rc = 0;

    head->max_bytes = head->max_items = 0;
    for (struct traced_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        if ((rc = collect_block(node, error)) != 0) break;
        head->max_bytes += node->head.max_bytes;
        head->max_items += node->head.max_items;
        head->n_hits += node->head.n_hits;
        head->n_misses += node->head.n_misses;
        head->n_dropped += node->head.n_dropped;
        head->n_events += node->head.n_events;
    }
    if (rc == 0 && (head->n_events > 0 || is_last)) rc = write_merged_block(t, error);
    for (size_t i = 0; i < t->n_nodes; i++) drop_block(&t->nodes[i]);
    return rc;
}

static int record_for(struct tracing *t, uint32_t duration_ms, struct error *error)
{
    uint64_t end_ms = clock_boot_ms() + duration_ms;
    int rc = 0;

    fprintf(stderr, "Recording one in %u keys for %g s. Press Ctrl-C to end earlier.\n",
            t->head.one_in, duration_ms / 1000.0);
    for (bool is_last = false; rc == 0 && !is_last;) {
        usleep(ROUND_US);
        is_last = interrupt_is_noted() || clock_boot_ms() >= end_ms;
        rc = record_round(t, is_last, error);
    }
    for (size_t i = 0; rc == 0 && i < t->n_nodes; i++)
        rc = link_run(t->nodes[i].link, WORDS("LOOM.ADVISOR", "TRACESTOP"), error);
    return rc;
}

static void print_trace_summary(const struct tracing *t, bool json)
{
    if (json) {
        print_json(
            JSON_OF({"file", json_of_string(t->file.name)}, {"bytes", json_of_u64(t->file_bytes)},
                    {"events", json_of_u64(t->n_events)}, {"dropped", json_of_u64(t->n_dropped)},
                    {"one_in", json_of_u64(t->head.one_in)}));
        return;
    }
    printf("Wrote %" PRIu64 " events (%s) to %s. Replay them with: loomcache-check --trace %s\n",
           t->n_events, print_bytes(t->file_bytes).text, t->file.name, t->file.name);
    if (t->n_dropped > 0)
        printf("The nodes dropped %" PRIu64 " more events, because they were collected too late.\n",
               t->n_dropped);
}

int trace_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct tracing t = {.file = {.name = args->words[0], .fd = -1}};

    interrupt_watch();
    int rc = part_file_open(&t.file, error);

    if (rc == 0) rc = open_traced_nodes(&t, link, args, error);
    if (rc == 0) rc = start_recording(&t, error);
    if (rc == 0) rc = record_for(&t, args->duration_ms != 0 ? args->duration_ms : TRACE_MS, error);
    if (rc == 0) rc = part_file_commit(&t.file, error);
    if (rc == 0) print_trace_summary(&t, args->json);
    part_file_close(&t.file);
    for (size_t i = 0; i < t.n_nodes; i++)
        if (t.nodes[i].link != link) link_close(t.nodes[i].link);
    return rc;
}
