/* This file remembers why nodes cannot connect or join, for the doctor. */
#include <stdio.h>

#include "plugins/internal/cluster/membership/membership.h"

static bool is_recurring(const struct cluster_refusal *refusal, uint64_t now_ms)
{
    return refusal->last_ms != 0 && now_ms < refusal->last_ms + CLUSTER_REFUSAL_MS;
}

void cluster_note_refusal(struct cluster *c, const char *peer, const struct error *reason)
{
    struct cluster_refusal *all = c->membership->refusals, *at = NULL;
    uint64_t now_ms = LOAD_RELAXED(c->now_ms);

    pthread_mutex_lock(&c->lock);
    for (struct cluster_refusal *r = all; r < all + CLUSTER_REFUSALS_MAX; r++) {
        if (!is_recurring(r, now_ms)) {
            at = r;
        } else if (strncmp(r->reason, reason->text, sizeof r->reason - 1) == 0) {
            r->last_ms = now_ms;
            at = NULL;
            break;
        }
    }
    if (at != NULL) {
        *at = (struct cluster_refusal){.first_ms = now_ms, .last_ms = now_ms, .code = reason->code};
        snprintf(at->peer, sizeof at->peer, "%s", peer);
        snprintf(at->reason, sizeof at->reason, "%.*s", (int)sizeof at->reason - 1, reason->text);
    }
    pthread_mutex_unlock(&c->lock);
}

size_t cluster_refusals(struct cluster *c, struct cluster_refusal ret[CLUSTER_REFUSALS_MAX])
{
    size_t n = 0;

    pthread_mutex_lock(&c->lock);
    for (size_t i = 0; i < CLUSTER_REFUSALS_MAX; i++)
        if (is_recurring(&c->membership->refusals[i], LOAD_RELAXED(c->now_ms)))
            ret[n++] = c->membership->refusals[i];
    pthread_mutex_unlock(&c->lock);
    return n;
}
