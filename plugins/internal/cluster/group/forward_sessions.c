/* This file implements the ordered queues of a group's forwarding sessions. */
#include "plugins/internal/cluster/group/forward_sessions.h"

#include "plugins/internal/cluster/group/member.h"

static void insert_in_order(struct forward_sessions *all, struct request *request)
{
    struct forward_session *s = &all->of[request->from];
    struct request **at = &s->first;

    if (s->first != NULL && s->last->order < request->order) at = &s->last->next;
    else if (s->put_back != NULL && s->put_back->order < request->order) at = &s->put_back->next;
    while (*at != NULL && (*at)->order < request->order) at = &(*at)->next;
    request->next = *at;
    *at = request;
    if (request->next == NULL) s->last = request;
    STORE_RELAXED(all->n_waiting, all->n_waiting + 1);
}

void forward_sessions_add(struct forward_sessions *all, struct request *request)
{
    request->order = ++all->last_order;
    insert_in_order(all, request);
}

struct request *forward_sessions_pop(struct forward_sessions *all, struct forward_session *session)
{
    session->put_back = NULL;
    STORE_RELAXED(all->n_waiting, all->n_waiting - 1);
    return request_pop(&session->first);
}

void forward_mark_repeated(struct request *request, uint64_t until_ms)
{
    /* The new deadline is capped. Otherwise a node that was suspended for days could resend
     * commands after the other members have discarded their replies. */
    uint64_t latest_ms = request->until_ms + FORWARD_REPLY_TIMEOUT_MS;

    if (!request->repeated) request->until_ms = until_ms < latest_ms ? until_ms : latest_ms;
    request->repeated = true;
}

void forward_sessions_put_back(struct group *group, struct request *requests, bool was_sent)
{
    if (requests == NULL) return;
    struct forward_sessions *all = &group->member->sessions;
    uint64_t until_ms = clock_boot_ms() + cluster_of(group)->settings.wait_ms;

    while (requests != NULL) {
        struct request *request = request_pop(&requests);
        ASSERT(!request->done);
        bool was_slow =
            request->took_ns >= FORWARD_SLOW_MS * UINT64_C(1000000) && request_may_be_slow(request);

        if (was_slow && group->raft != NULL && !raft_ready(group->raft)) request->is_suspect = true;
        if (was_sent) forward_mark_repeated(request, until_ms);
        insert_in_order(all, request);
        all->of[request->from].put_back = request;
    }
    cluster_wake(cluster_of(group));
}
