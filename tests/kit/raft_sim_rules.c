/* This file checks Raft's safety properties (figure 3.2 of Ongaro's dissertation) and the rules that they depend on. A
 * broken rule is detected long before the rare run in which it loses an entry. */
#include "tests/kit/raft_sim_private.h"

/* Election Safety; Leader Completeness: it has the last entry that was committed in an earlier term. */
void rules_elected(struct sim *sim, struct node *node)
{
    uint64_t term = node->led_term, index = sim->n_commits, last = last_of(&node->log);

    sim->result->elections++;
    if (term >= TERMS_MAX || sim->reigns[term].leader != 0) {
        engine_sim_wrong(sim, "two lead in term %llu, or terms run away", (unsigned long long)term);
        return;
    }
    sim->reigns[term] = (struct reign){node->id, last + 1, term_at(node, last)};
    while (index > 0 && sim->commits[index].in_term >= term) index--;
    if (index > node->disk_snapshot.index && term_at(node, index) != sim->commits[index].term)
        engine_sim_wrong(sim, "node %d leads without committed entry %llu", (int)node->id, (unsigned long long)index);
}

/* Log Matching, by induction: an entry follows the one that it followed at the leader that made it. */
void rules_appended(struct sim *sim, struct node *node, const struct raft_entry *entry)
{
    const struct reign *reign = &sim->reigns[entry->term % TERMS_MAX];
    uint64_t before = entry->index == reign->first ? reign->term_before : entry->term;

    if (entry->index > 1 && (entry->index < reign->first || term_at(node, entry->index - 1) != before))
        engine_sim_wrong(sim, "node %d has entry %llu after another than its leader had", (int)node->id,
                         (unsigned long long)entry->index);
}

static bool is_on_disk(const struct sim *sim, uint64_t id, uint64_t index, uint64_t term)
{
    const struct node *node = &sim->nodes[index_of(id)];
    const struct entry *entry = entry_at(&node->disk, index);

    if (node->id != id) return true; /* it may have been */
    return index <= node->disk_snapshot.index || (entry != NULL && entry->term == term);
}

/* What is committed first, is so by a leader, in its term, and on the disks of a majority. */
static void check_first_commit(struct sim *sim, struct node *node)
{
    uint64_t term = term_at(node, node->commit);
    struct raft_config config;
    int margin = 0;

    raft_config_latest(node->raft, &config);
    for (uint32_t i = 0; i < config.n; i++)
        if (config.members[i].role == RAFT_VOTER)
            margin += is_on_disk(sim, config.members[i].id, node->commit, term) ? 1 : -1;
    if (raft_state(node->raft) != RAFT_LEADER) engine_sim_wrong(sim, "node %d commits without leading", (int)node->id);
    if (margin <= 0) engine_sim_wrong(sim, "node %d commits what no majority has on disk", (int)node->id);
    if (term != raft_term(node->raft) && !raft_is_sole_voter(&config, node->id))
        engine_sim_wrong(sim, "node %d commits an entry of an earlier term by counting", (int)node->id);
}

/* State Machine Safety: what one node applies at an index, no node applies differently. */
void rules_committed(struct sim *sim, struct node *node)
{
    if (node->commit > sim->n_commits && node->commit > 1) check_first_commit(sim, node);
    while (!node->installing && node->applied < node->commit) {
        uint64_t index = node->applied + 1;
        struct entry *entry = entry_at(&node->log, index);

        if (entry == NULL || index >= COMMITS_MAX) {
            engine_sim_wrong(sim, "node %d has no entry %llu to apply", (int)node->id, (unsigned long long)index);
            return;
        }
        for (size_t i = 0; i < entry->payload.len; i++)
            node->hash = (node->hash ^ (unsigned char)entry->payload.data[i]) * 1099511628211u;
        node->hash = node->hash * 31 + entry->type;
        node->applied = index;
        if (index > sim->n_commits) {
            sim->n_commits = index;
            sim->commits[index].term = entry->term;
            sim->commits[index].hash = node->hash;
            sim->commits[index].in_term = raft_term(node->raft);
            if (entry->type == RAFT_CONFIG) raft_config_decode(entry->payload, &sim->members, NULL);
        } else if (sim->commits[index].term != entry->term || sim->commits[index].hash != node->hash)
            engine_sim_wrong(sim, "node %d commits something else at %llu", (int)node->id, (unsigned long long)index);
    }
}

/* One vote in a term, over restarts too; nothing is said in a term that is not durable. */
void rules_sent(struct sim *sim, struct node *node, const struct letter *letter)
{
    const struct raft_message *message = &letter->message;
    bool asks = message->kind == RAFT_VOTE, answers = message->kind == RAFT_VOTE_RESULT;
    uint64_t to = asks ? node->id : letter->to;

    if ((asks && message->vote.pre_vote) || (answers && message->vote_result.pre_vote)) return;
    if (message->term > node->term)
        engine_sim_wrong(sim, "node %d speaks in a term that is not durable", (int)node->id);
    if (!asks && !(answers && message->vote_result.granted)) return;
    if (message->term == node->term && node->vote != to)
        engine_sim_wrong(sim, "a vote of node %d is not durable", (int)node->id);
    if (message->term < node->granted_term || (message->term == node->granted_term && to != node->granted_to))
        engine_sim_wrong(sim, "node %d votes twice in term %llu", (int)node->id, (unsigned long long)message->term);
    node->granted_term = message->term;
    node->granted_to = to;
}

bool rules_has_leader(struct sim *sim, struct node *node)
{
    enum raft_state state = raft_state(node->raft);

    return state == RAFT_LEADER || (state == RAFT_FOLLOWER && node->heard_term == raft_term(node->raft) &&
                                    clock_of(sim, node) < node->heard_ms + ELECTION_MS);
}

/* A member takes no entries from the leader of an earlier term. Leases depend on the second rule: a member that has
 * just received a message from its leader elects no other, unless that leader asked for it. */
void rules_received(struct sim *sim, struct node *node, const struct raft_message *message, bool had_leader,
                    const struct raft_update *update)
{
    if (message->kind == RAFT_APPEND && message->term < update->term &&
        (update->n_entries > 0 || (update->n_messages > 0 && update->messages[0].append_result.last_index != 0)))
        engine_sim_wrong(sim, "node %d follows the leader of an earlier term", (int)node->id);
    if (message->kind == RAFT_APPEND && message->term == update->term) {
        node->heard_term = message->term;
        node->heard_ms = clock_of(sim, node);
    }
    if (message->kind == RAFT_VOTE && !message->vote.disrupt && had_leader &&
        (update->meta || update->messages[0].vote_result.granted))
        engine_sim_wrong(sim, "node %d deserts a leader that it has just heard", (int)node->id);
}
