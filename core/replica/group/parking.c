/* parking.c - see parking.h. */
#include "core/replica/group/parking.h"

#include "core/replica/group/member.h"

void request_fail_uncertain(struct submit_queue *queue, struct request *request)
{
    if (request->command != NULL && (request->command->flags & COMMAND_WATCHES)) {
        request_fail(queue, request,
                     "TRYAGAIN the leader was lost before it answered WATCH: EXEC will refuse");
        return;
    }
    __atomic_fetch_add(&queue->replica->cluster->n_uncertain, 1, __ATOMIC_RELAXED);
    request_fail(queue, request,
                 "UNCERTAIN the leader was lost before it answered: this command may have been "
                 "carried out, or not");
}

void request_fail_overtaken(struct submit_queue *queue, struct request *request)
{
    request_fail(queue, request,
                 "TRYAGAIN the leader was lost before it answered this read, and changes that this "
                 "connection sent behind it may have been carried out");
}

/* Where a request that is parked goes: they are in the order in which they came.  The last ones are
 * often next to each other. */
static struct request **parked_place(struct parking *p, const struct request *request)
{
    struct request **at = &p->first;

    if (p->last != NULL && p->last->order < request->order) return &p->last->next;
    if (p->newest != NULL && p->newest->order < request->order) at = &p->newest->next;
    while (*at != NULL && (*at)->order < request->order) at = &(*at)->next;
    return at;
}

/* wait_until - some that are parked wait no longer than this. */
static void wait_until(struct parking *p, uint64_t ms)
{
    if (p->until_ms == 0 || ms < p->until_ms) METRIC_SET(p->until_ms, ms);
}

void parking_add(struct group *group, struct request *requests)
{
    struct parking *p = &group->member->parking;
    uint64_t until_ms = clock_boot_ms() + group->replica->cluster->settings.wait_ms, n = 0;

    for (struct request *request = requests, *next; request != NULL; request = next, n++) {
        next = request->next;
        if (request->order == 0) request->order = ++p->last_order;
        if (request->until_ms == 0) request->until_ms = until_ms;
        wait_until(p, request->until_ms);
        struct request **at = parked_place(p, request);

        request->next = *at;
        *at = request;
        p->newest = request;
        if (request->next == NULL) p->last = request;
        p->has_foreign |= request->origin == REQUEST_OF_PEER;
    }
    if (n > 0) METRIC_SET(p->n, p->n + n);
}

struct request *parking_take_expired(struct parking *p, uint64_t now_ms)
{
    struct request *expired = NULL, **last = &expired, **at = &p->first;

    if (now_ms < p->until_ms) return NULL;
    METRIC_SET(p->until_ms, 0);
    p->last = NULL;
    while (*at != NULL) {
        struct request *request = *at;

        if (now_ms < request->until_ms) {
            wait_until(p, request->until_ms);
            p->last = request;
            at = &request->next;
            continue;
        }
        if (p->newest == request) p->newest = p->last;
        *at = request->next;
        *last = request;
        last = &request->next;
        METRIC_SET(p->n, p->n - 1);
    }
    *last = NULL;
    return expired;
}

struct request *parking_take_all(struct parking *p)
{
    struct request *requests = p->first;

    p->first = p->last = p->newest = NULL;
    p->has_foreign = false;
    METRIC_SET(p->n, 0);
    METRIC_SET(p->until_ms, 0);
    return requests;
}

uint64_t away_add(struct away *away, uint64_t id, uint64_t term, const struct request *requests)
{
    if (away->id != id || away->term != term) {
        away->id = id;
        away->term = term;
        away->n_there = 0;
        away->way++;
    }
    for (const struct request *r = requests; r != NULL; r = r->next) {
        uint64_t *mark = &away->changes[r->client % AWAY_CLIENTS];

        /* Several clients may share a mark, and what was parked goes late: it only rises. */
        if (r->logged && r->follows && r->order > *mark) METRIC_SET(*mark, r->order);
        away->n++;
        away->n_there++;
    }
    return away->way;
}

bool away_may_repeat(const struct group *group, const struct request *request)
{
    return METRIC_READ(group->member->away.changes[request->client % AWAY_CLIENTS]) <
           request->order;
}

void away_return(struct group *group, uint64_t way, uint32_t n, struct request *requests)
{
    struct away *away = &group->member->away;

    stall_lock(&group->lock);
    LOOM_ASSERT(away->n >= n);
    away->n -= n;
    if (away->way == way) away->n_there -= n;
    parking_add(group, requests);
    pthread_mutex_unlock(&group->lock);
    if (requests != NULL) cluster_wake(group->replica->cluster);
}
