/* This file validates the Raft engine's input. The engine asserts the conditions that are checked
 * here: terms never decrease along a log, a log begins with a configuration, and every
 * configuration can be decoded. */
#include "plugins/internal/cluster/raft/valid.h"

#define INDEX_MAX (UINT64_MAX / 2)
#define TERM_MAX (UINT64_C(1) << 56)
/* Largest plausible increase of the term in one message. A larger increase indicates corruption. */
#define TERM_JUMP (UINT64_C(1) << 32)

static bool is_unusable(struct loom_slice payload)
{
    struct raft_config config;

    return raft_config_decode(payload, &config, NULL) != 0;
}

/* bad_entries() checks that the entries are consecutive from index on, and that their terms lie
 * between least and most and never decrease. */
static const char *bad_entries(const struct raft_entry *entries, uint64_t n, uint64_t index,
                               uint64_t least, uint64_t most)
{
    for (uint64_t i = 0; i < n; least = entries[i++].term) {
        const struct raft_entry *entry = &entries[i];

        if (entry->index != index + i) return "has a gap in its entry indexes";
        if (entry->term == 0 || entry->term < least || entry->term > most)
            return "has entries with terms out of order";
        if (entry->type < RAFT_COMMAND || entry->type > RAFT_PART)
            return "has an entry of an unknown type";
        if (entry->index == 1 && entry->type != RAFT_CONFIG)
            return "has a first entry that is not a configuration";
        if (entry->type == RAFT_CONFIG && is_unusable(entry->payload))
            return "has an invalid configuration entry";
    }
    return NULL;
}

static const char *bad_snapshot(struct raft_snapshot snapshot, uint64_t term)
{
    bool has_invalid_index = snapshot.last_index == 0 || snapshot.last_index > INDEX_MAX;
    bool has_invalid_term = snapshot.last_term == 0 || snapshot.last_term > term;

    if (has_invalid_index || has_invalid_term)
        return "has a snapshot with an invalid last index or last term";
    if (snapshot.config_index == 0 || snapshot.config_index > snapshot.last_index)
        return "has a configuration index outside the snapshot";
    return is_unusable(snapshot.config) ? "has a snapshot with an invalid configuration" : NULL;
}

/* ---- from the disk --------------------------------------------------------------------------- */

static const char *bad_log(const struct raft_boot *boot)
{
    uint64_t first = boot->entries[0].index, snapshot = boot->snapshot_index;

    if (first == 0 || first > snapshot + 1) return "lacks the beginning of the log";
    if (boot->n_entries > UINT32_MAX / 2) return "has too many entries; take snapshots more often";
    if (first + boot->n_entries <= snapshot) return "has a log that ends before the snapshot";
    for (const struct raft_entry *e = boot->entries; e < boot->entries + (snapshot + 1 - first);
         e++) {
        if (e->index == snapshot && e->term != boot->snapshot_term)
            return "has a log and a snapshot that disagree about a term";
        if (e->type == RAFT_CONFIG && e->index > boot->config_index)
            return "has a snapshot that lacks a configuration entry of the log";
    }
    return bad_entries(boot->entries, boot->n_entries, first,
                       first > snapshot ? boot->snapshot_term : 0, boot->current_term);
}

/* bad_sole_voter() checks that a sole voter, which leads without an election, has incremented its
 * term. If it reused the term in which it led before a crash, it could write new entries with the
 * same index and term as entries that a learner already holds. */
static const char *bad_sole_voter(const struct raft_boot *boot, uint64_t self)
{
    uint64_t n = boot->n_entries, term = n > 0 ? boot->entries[n - 1].term : boot->snapshot_term;
    bool bootstrapped = n == 1 && boot->entries[0].index == 1;
    struct raft_config config;
    bool has_unused_term = bootstrapped || term < boot->current_term;

    if (has_unused_term || raft_boot_config(boot, &config, NULL) != 0 ||
        !raft_is_sole_voter(&config, self))
        return NULL;
    return "lists this node as the only voter, which must durably raise its term before it "
           "restarts";
}

const char *valid_boot(const struct raft_boot *boot, uint64_t self)
{
    const struct raft_snapshot snapshot = {boot->snapshot_index, boot->snapshot_term,
                                           boot->config_index, boot->config};
    const char *why = snapshot.last_index > 0 ? bad_snapshot(snapshot, boot->current_term) : NULL;

    if (boot->current_term == 0 && (boot->vote != 0 || boot->n_entries > 0))
        return "has a vote or a log, but no term";
    if (why == NULL && boot->n_entries > 0) why = bad_log(boot);
    return why != NULL ? why : bad_sole_voter(boot, self);
}

/* ---- from other members ---------------------------------------------------------------------- */

static const char *bad_head(const struct raft_message *message, struct receiver to)
{
    if (message->peer == 0) return "has no sender";
    if (message->peer == to.self) return "comes from this node's own id";
    if (message->term == 0) return "has term 0";
    if (message->term > TERM_MAX || message->term > to.term + TERM_JUMP)
        return "has an implausibly high term";
    return NULL;
}

static const char *bad_append(const struct raft_append *append, uint64_t term, struct receiver to)
{
    uint64_t prev = append->prev_index;

    if ((prev == 0) != (append->prev_term == 0))
        return "has a previous index without a term, or a previous term without an index";
    if (append->prev_term > term) return "has a previous entry from a later term than its own";
    if (append->n > RAFT_ENTRIES_MAX) return "has too many entries";
    if (prev > INDEX_MAX) return "has an implausibly high previous index";
    /* The engine skips entries that the snapshot covers without comparing them. A current leader
     * has all of them, so its next entry cannot have an earlier term than the snapshot. */
    bool crosses_snapshot = prev < to.snapshot_index && to.snapshot_index - prev < append->n;

    if (term >= to.term && crosses_snapshot &&
        append->entries[to.snapshot_index - prev].term < to.snapshot_term)
        return "has entries with an earlier term than the snapshot that they follow";
    return bad_entries(append->entries, append->n, prev + 1, append->prev_term, term);
}

const char *valid_message(const struct raft_message *message, struct receiver to)
{
    static const char no_flag[] = "has a flag that is neither 0 nor 1";
    const struct raft_vote *vote = &message->vote;
    const struct raft_vote_result *result = &message->vote_result;
    const char *why = bad_head(message, to);

    if (why != NULL) return why;
    switch (message->kind) {
    case RAFT_APPEND: return bad_append(&message->append, message->term, to);
    case RAFT_VOTE:
        if ((vote->last_index == 0) != (vote->last_term == 0) || vote->last_term > message->term)
            return "has an invalid last log index or term";
        return vote->disrupt > 1 || vote->pre_vote > 1 ? no_flag : NULL;
    case RAFT_VOTE_RESULT:
        if (result->granted > 1 || result->pre_vote > 1) return no_flag;
        /* This node requests votes only for its current, durable term, or for the next term in a
         * pre-vote. */
        return result->granted && message->term > to.term + 1
                   ? "grants a vote that was not requested"
                   : NULL;
    case RAFT_APPEND_RESULT:
    case RAFT_TIMEOUT_NOW: return NULL;
    default: return "has an unexpected kind";
    }
}

const char *valid_snapshot(const struct raft_message *message, struct receiver to)
{
    const char *why =
        message->kind == RAFT_INSTALL ? bad_head(message, to) : "is not an InstallSnapshot message";

    return why != NULL ? why : bad_snapshot(message->install, message->term);
}

int raft_boot_config(const struct raft_boot *boot, struct raft_config *ret, struct error *error)
{
    for (uint64_t i = boot->n_entries; i > 0; i--)
        if (boot->entries[i - 1].type == RAFT_CONFIG)
            return raft_config_decode(boot->entries[i - 1].payload, ret, error);
    if (boot->snapshot_index > 0) return raft_config_decode(boot->config, ret, error);
    *ret = (struct raft_config){0};
    return 0;
}

bool raft_is_sole_voter(const struct raft_config *config, uint64_t self)
{
    bool sole_voter = false;

    for (uint32_t i = 0; i < config->n; i++) {
        if (config->members[i].role != RAFT_VOTER) continue;
        if (config->members[i].id != self) return false;
        sole_voter = true;
    }
    return sole_voter;
}
