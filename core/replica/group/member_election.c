/* member_election.c - the elections that this node begins, counted once each, won or lost.
 *
 * An election begins with a pre-vote, which is repeated until a majority agrees; the vote for a new
 * term that follows is the same election.  Any other new term that the node stands for is one more.
 */
#include "core/replica/cluster_private.h"

void member_count_election(struct group *group, const struct adapter_update *update)
{
    struct member *m = group->member;
    enum adapter_state state = adapter_state(group->adapter);
    bool stands = state != ADAPTER_FOLLOWER && update->term > m->term_now;
    bool asks = state == ADAPTER_CANDIDATE && update->state;

    if ((stands || asks) && !m->pre_voting)
        __atomic_fetch_add(&group->replica->cluster->n_elections, 1, __ATOMIC_RELAXED);
    m->pre_voting = state == ADAPTER_CANDIDATE && !stands && (asks || m->pre_voting);
}
