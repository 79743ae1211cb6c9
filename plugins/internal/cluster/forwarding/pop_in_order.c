/* This file tries the keys of a blocking pop one after another (pop_in_order.h). */
#include "plugins/internal/cluster/forwarding/pop_in_order.h"

#include "core/base/mem.h"
#include "core/command/blocking.h"
#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/wal/write/batch.h"

/* This struct is the `owner` of the part in flight. */
struct pop {
    struct request *whole;
    uint32_t key; /* The index in whole->argv of the key that is being tried. */
};

bool pop_is_divisible(const struct command *command)
{
    return command->properties & LOOM_CMD_POPS_IN_ORDER;
}

bool pop_may_divide(const struct wal_node *w, const struct command *command)
{
    return w->cluster != NULL && LOAD_RELAXED(w->cluster->settings.exec_by_group) &&
           pop_is_divisible(command);
}

static void forget_pop(struct request *part)
{
    struct pop *pop = part->owner;

    request_free(pop->whole);
    mem_free(MEM_CONN, pop);
}

static bool try_key(struct submit_queue *queue, struct pop *pop)
{
    const struct request *whole = pop->whole;
    const struct loom_slice argv[] = {whole->argv[0], whole->argv[pop->key],
                                      whole->argv[whole->argc - 1]};
    struct session session = {.id = whole->client,
                              .db = whole->db,
                              .proto = whole->proto,
                              .no_touch = whole->no_touch,
                              .tracks = whole->tracks};
    const struct call call = {.command = whole->command,
                              .executor = queue->executor,
                              .session = &session,
                              .argc = 3,
                              .argv = argv};
    struct request *part = request_new(queue, &call, NULL);
    uint32_t group =
        queue_group_of_slot(queue, store_slot(queue->wal_node->store, argv[1], whole->db));

    if (part == NULL) return false;
    part->logged = true;
    part->follows = whole->follows;
    part->origin = REQUEST_OF_SCATTER;
    part->forget = forget_pop;
    part->owner = pop;
    request_route(part, group);
    submit_queue_continue(queue, part, group);
    return true;
}

bool pop_begin(struct submit_queue *queue, struct request *whole)
{
    struct pop *pop = mem_alloc(MEM_CONN, sizeof *pop);

    if (pop == NULL) return false;
    *pop = (struct pop){whole, 1};
    whole->client_wait_id = 0;
    if (try_key(queue, pop)) return true;
    mem_free(MEM_CONN, pop);
    return false;
}

enum execute_action pop_propose(struct submit_queue *queue, struct call *call, struct request **ret)
{
    struct request *whole = submit_queue_request(queue, call, NULL, ret);

    if (whole == NULL) return EXECUTE_TAKEN;
    queue->now_ms = call->now_ms;
    if (!pop_begin(queue, whole)) {
        request_free(whole);
        return submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret);
    }
    call->session->in_steps = true;
    *ret = whole;
    return EXECUTE_TAKEN;
}

/* widen_marker() turns the would-block marker of the last key into that of the whole command. */
static bool widen_marker(struct submit_queue *queue, const struct request *whole)
{
    struct blocking_marker *marker = blocking_parse(&queue->reply, 0);
    struct call call = {.command = whole->command,
                        .store = queue->wal_node->store,
                        .reply = &queue->reply,
                        .argc = whole->argc,
                        .argv = whole->argv};

    if (marker == NULL) return false;
    marker->wait.argc = marker->wait.n_keys = 0;
    reply_begin(&queue->reply, whole->proto, 0);
    blocking_begin(&call, &marker->wait);
    reply_raw(&queue->reply, marker->timeout_reply.data, marker->timeout_reply.len);
    mem_free(MEM_CONN, marker);
    return true;
}

struct request *pop_done(struct submit_queue *queue, struct request *part)
{
    struct pop *pop = part->owner;
    struct request *whole = pop->whole;
    bool is_empty = request_reply_starts_with(part, BLOCKING_MARK),
         has_next = ++pop->key < whole->argc - 1;

    whole->took_ns += part->took_ns;
    reply_begin(&queue->reply, whole->proto, 0);
    request_reply(part, &queue->reply);
    part->origin = REQUEST_OF_CLIENT;
    request_free(part);
    if (is_empty && has_next && try_key(queue, pop)) return NULL;
    if (is_empty && (has_next || !widen_marker(queue, whole))) {
        reply_begin(&queue->reply, whole->proto, 0);
        reply_error(&queue->reply, REQUEST_NO_MEMORY);
    }
    request_keep_reply(whole, &queue->reply);
    whole->done = true;
    mem_free(MEM_CONN, pop);
    return whole;
}
