/* This file runs linearizable reads on the threads of their clients (see local_reads.h). */
#include "plugins/internal/cluster/forwarding/local_reads.h"

#include "core/base/mem.h"
#include "core/base/stall.h"
#include "core/store/prefetch.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/wal/state/request_execute.h"

#define LOCK_WAIT_MS 2u /* The reads of one ticket wait this long for a partition, at most once. */
#define PREFETCHED_READS 32u

/* ---- the order of a client's requests -------------------------------------------------------- */

static bool is_behind_routed(const struct request *request)
{
    return request->follows && request_client_slot(request)->n_routed > 0;
}

/* add_routed() appends a request that will be routed to a list. It returns true if reads of its
 * client may be waiting, so that recall_reads() must follow. */
static bool add_routed(struct request_list *routed, struct request *request)
{
    request_list_add(routed, request);
    if (!request->is_out) return false; /* It comes from a peer. */
    struct client_requests *slot = request_client_slot(request);

    slot->n_routed++;
    return slot->n_waiting > 0;
}

static struct request *pop_waiting(struct request **at)
{
    request_client_slot(*at)->n_waiting--;
    return request_pop(at);
}

/* recall_reads() moves waiting reads to a list: all, or those of clients with routed requests. */
static void recall_reads(struct request_list *waiting, bool all, struct request_list *routed)
{
    struct request **at = &waiting->first;

    while (*at != NULL) {
        if (all || request_client_slot(*at)->n_routed > 0) add_routed(routed, pop_waiting(at));
        else at = &(*at)->next;
    }
    waiting->last = at;
}

/* ---- issuing tickets ------------------------------------------------------------------------- */

/* is_plain_keyed_read() returns true for a client's read that uses only its keys, and that may be
 * repeated. Internal commands have no client, and rely on the worker. */
static bool is_plain_keyed_read(const struct request *request)
{
    if (request->logged || request->once || request->is_suspect || request->upload != 0)
        return false;
    return request->is_out && request->client != 0 && request_may_keep_read(request->command) &&
           !(request->command->flags & (COMMAND_SCRIPT | COMMAND_PUBLISHES | COMMAND_BLOCKS));
}

/* The submit queue owns the reads, so a ticket has nothing to detach. */
static void forget_ticket(struct request *ticket) { (void)ticket; }

/* ticket_new() returns a ticket for the first reads of a list, and advances *reads beyond them. At
 * a follower, it covers the reads whose keys fit. It returns NULL if memory is exhausted. */
static struct read_ticket *ticket_new(struct submit_queue *queue, struct request **reads,
                                      bool leads)
{
    char keys[READ_TICKET_KEY_BYTES_MAX];
    struct pack p = pack_into(keys, sizeof keys);
    uint64_t number = ++queue->reads.last_ticket;
    uint16_t group = (*reads)->group;

    for (; *reads != NULL && (leads || follower_pack_keys(&p, *reads)); *reads = (*reads)->next)
        (*reads)->order = number;
    size_t key_bytes = (size_t)(p.at - keys);
    struct read_ticket *ticket = mem_alloc(MEM_CONN, sizeof *ticket + key_bytes);

    if (ticket == NULL) return NULL;
    *ticket = (struct read_ticket){.request = {.queue = queue,
                                               .bytes = sizeof *ticket + key_bytes,
                                               .origin = REQUEST_OF_READS,
                                               .forget = forget_ticket,
                                               .order = number,
                                               .group = group},
                                   .key_bytes = (uint32_t)key_bytes};
    memcpy(ticket->keys, keys, key_bytes);
    return ticket;
}

/* ticket_issue() denies the ticket if this node no longer has the role for which its reads were
 * chosen. */
static void ticket_issue(struct submit_queue *queue, struct group *group,
                         struct read_ticket *ticket, bool leads)
{
    submit_queue_count(queue, &ticket->request);
    stall_lock(&group->lock);
    bool is_queued = leads ? member_leads(group) && reads_add_ticket(queue, group, ticket)
                           : follower_add_ticket(group, ticket);

    if (leads) reads_run(queue, group);
    pthread_mutex_unlock(&group->lock);
    if (!is_queued) request_deliver(queue, &ticket->request);
}

/* issue_tickets() covers the reads of a list that have no ticket yet, which are at its end. It
 * returns false if memory is exhausted. */
static bool issue_tickets(struct submit_queue *queue, struct group *group, struct request *reads,
                          bool leads)
{
    while (reads != NULL && reads->order != 0) reads = reads->next;
    while (reads != NULL) {
        struct read_ticket *ticket = ticket_new(queue, &reads, leads);

        if (ticket == NULL) return false;
        ticket_issue(queue, group, ticket, leads);
    }
    return true;
}

struct request *local_reads_keep(struct submit_queue *queue, struct group *group,
                                 struct request *requests)
{
    struct request_list *waiting = &queue->reads.waiting[group->index];
    struct request_list routed = {NULL, &routed.first}, recalled = {NULL, &recalled.first};
    struct request **first_new = waiting->last;
    bool leads = member_leads(group), must_recall = false;
    bool serves = queue->is_worker && (leads || follower_takes_tickets(group));

    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        if (serves && is_plain_keyed_read(request) && !is_behind_routed(request) &&
            (leads || follower_may_serve(request))) {
            request->order = 0;
            request_client_slot(request)->n_waiting++;
            request_list_add(waiting, request);
        } else {
            must_recall |= add_routed(&routed, request);
        }
    }
    if (must_recall) recall_reads(waiting, false, &recalled);
    if (!issue_tickets(queue, group, must_recall ? waiting->first : *first_new, leads))
        recall_reads(waiting, true, &recalled);
    /* No read has stayed behind a routed request of its client, so the recalled reads go first. */
    *recalled.last = routed.first;
    return recalled.first;
}

/* ---- running --------------------------------------------------------------------------------- */

struct granted_read {
    struct read_condition condition;
    const struct group *group;
    const struct read_ticket *ticket;
    const struct request *request;
};

/* sees_committed_prefix() makes the checks that local_reads.h describes. The hazards come first,
 * because a reset is counted before it ends them. */
static bool sees_committed_prefix(const struct read_condition *condition, const struct call *call)
{
    const struct granted_read *read = (const struct granted_read *)condition;
    const struct group *group = read->group;
    uint64_t safe_ms = read->ticket->safe_ms;

    for (const struct store_key *key = call->keys; key < call->keys + call->n_keys; key++) {
        if (hazard_of(key) != 0) return false;
        if (safe_ms < call->now_ms && partition_expires_within(key, safe_ms, call->now_ms))
            return false;
    }
    if (__atomic_load_n(&group->member->n_resets, __ATOMIC_ACQUIRE) != read->ticket->n_resets)
        return false;
    return __atomic_load_n(&group->depth, __ATOMIC_ACQUIRE) == read->request->depth &&
           !check_is_quarantined(group);
}

static void prefetch_reads(const struct request *t, uint64_t ticket)
{
    struct prefetch wanted[PREFETCHED_READS];
    size_t n = 0;

    for (uint32_t i = 0; i < PREFETCHED_READS && t != NULL && t->order <= ticket; t = t->next, i++)
        if (t->hashed) prefetch_init(&wanted[n++], &t->key, ACCESS_HIT);
    if (n > 1) prefetch_lookups(wanted, n);
}

struct request *local_reads_run(struct submit_queue *queue, struct group *group,
                                struct read_ticket *ticket)
{
    struct request_list *waiting = &queue->reads.waiting[group->index];
    struct request_list routed = {NULL, &routed.first};
    struct granted_read read = {{sees_committed_prefix, LOCK_WAIT_MS}, group, ticket, NULL};
    uint64_t number = ticket->request.order;
    bool is_granted = ticket->is_granted, must_recall = false;

    for (uint32_t n = 0; waiting->first != NULL && waiting->first->order <= number; n++) {
        if (is_granted && n % PREFETCHED_READS == 0) prefetch_reads(waiting->first, number);
        struct request *request = pop_waiting(&waiting->first);
        /* A ticket that has overtaken another covers its reads, which arrived earlier. They may
         * have been chosen while this node was the leader. */
        bool is_covered = request->order == number || follower_may_serve(request);

        read.request = request;
        if (is_granted && is_covered && !is_behind_routed(request) &&
            request_read_if(queue, request, ticket->now_ms, &read.condition)) {
            request->is_out = false;
            queue->routes.n_out[group->index]--;
            request_deliver(queue, request);
        } else {
            must_recall |= add_routed(&routed, request);
        }
    }
    if (waiting->first == NULL) waiting->last = &waiting->first;
    if (must_recall) recall_reads(waiting, false, &routed);
    request_free(&ticket->request);
    return routed.first;
}
