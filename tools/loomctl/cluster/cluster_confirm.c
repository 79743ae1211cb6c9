/* This file describes the effects of the cluster commands that cannot be undone. */
#include "tools/loomctl/cluster/cluster_confirm.h"

#include <inttypes.h>

#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/print.h"

#define SHOWN_NAME_BYTES 128

/* This struct holds the reply to LOOM.CLUSTER STATUS, and the effects that follow from it. */
struct cluster_change {
    redisReply *status;
    const redisReply *nodes, *groups, *membership;
    uint64_t n_replicas;
    struct confirmation confirmation;
};

/* change_begin() must be followed by change_end(), even if it fails. */
static int change_begin(struct cluster_change *change, struct link *link, struct error *error)
{
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.CLUSTER", "STATUS"), &change->status,
                          error);

    if (rc != 0) return rc;
    const redisReply *replicas = link_field(change->status, "replicas", REDIS_REPLY_INTEGER);
    const redisReply *list = link_field(change->status, "registry", REDIS_REPLY_ARRAY);

    change->nodes = link_field(change->status, "nodes", REDIS_REPLY_ARRAY);
    change->groups = link_field(change->status, "groups", REDIS_REPLY_ARRAY);
    if (change->nodes == NULL || change->groups == NULL || replicas == NULL || list == NULL ||
        list->elements == 0)
        return link_unexpected(link, "LOOM.CLUSTER STATUS", error);
    change->membership = list->element[0];
    change->n_replicas = (uint64_t)replicas->integer;
    return 0;
}

static int change_end(struct cluster_change *change, int rc, const struct ctl_args *args,
                      struct error *error)
{
    freeReplyObject(change->status);
    return rc != 0 ? rc : confirm_effects(&change->confirmation, args, error);
}

static int change_check_leader(const struct cluster_change *change, struct error *error)
{
    if (link_text(change->membership, "leader").len > 0) return 0;
    return error_set(error, LOOM_E_STATE,
                     "cannot change the membership: the membership group has no leader. See: "
                     "loomctl cluster status");
}

static bool change_is_unreachable(const redisReply *node)
{
    return slice_is(link_text(node, "state"), "unreachable");
}

/* change_add_groups() adds a list such as "0, 3, 4". */
static void change_add_groups(struct text *to, const redisReply *groups)
{
    for (size_t i = 0; i < groups->elements; i++)
        text_add(to, "%s%lld", i > 0 ? ", " : "", groups->element[i]->integer);
}

/* ---- remove, replicas and reinstall ---------------------------------------------------------- */

static void describe_removal(struct cluster_change *change, struct loom_slice name)
{
    struct text *effects = &change->confirmation.effects;
    size_t n_voted = 0, n_led = 0, n_sole = 0, n_left = 0;
    bool is_unreachable = false;

    for (size_t i = 0; i < change->nodes->elements; i++) {
        const redisReply *node = change->nodes->element[i];

        if (slice_equal(link_text(node, "name"), name))
            is_unreachable = change_is_unreachable(node);
        else
            n_left += slice_is(link_text(node, "role"), "voter") &&
                      !slice_is(link_text(node, "state"), "leaving");
    }
    for (size_t i = 0; i < change->groups->elements; i++) {
        const redisReply *group = change->groups->element[i];
        const redisReply *voters = link_field(group, "voters", REDIS_REPLY_ARRAY);

        n_led += slice_equal(link_text(group, "leader"), name);
        for (size_t k = 0; voters != NULL && k < voters->elements; k++) {
            if (!slice_equal(bulk_of(voters->element[k]), name)) continue;
            n_voted++;
            n_sole += voters->elements == 1;
        }
    }
    text_add(effects,
             "Node '%s' will be removed permanently. It can return only with an empty data "
             "directory.\n",
             PLAIN(SHOWN_NAME_BYTES, name));
    text_add(effects,
             "It votes in %zu of %zu groups and leads %zu. Voting nodes that will remain: %zu.\n",
             n_voted, change->groups->elements, n_led, n_left);
    if (n_left < change->n_replicas)
        text_add(effects,
                 "The copies of each key will fall from %" PRIu64
                 " to %zu, until you add a node.\n",
                 change->n_replicas, n_left);
    if (is_unreachable && n_sole > 0)
        text_add(effects,
                 "The node is unreachable and is the only voter of %zu groups, so their keys "
                 "will be lost.\n",
                 n_sole);
}

int cluster_confirm_remove(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct cluster_change change = {0};

    if (!confirm_is_wanted(args)) return 0;
    int rc = link_run(link, WORDS("LOOM.CLUSTER", "REMOVE", args->words[0], "CHECK"), error);

    if (rc == 0) rc = change_begin(&change, link, error);
    if (rc == 0) rc = change_check_leader(&change, error);
    if (rc == 0) describe_removal(&change, slice_of_text(args->words[0]));
    return change_end(&change, rc, args, error);
}

int cluster_confirm_replicas(struct link *link, const struct ctl_args *args, uint64_t n,
                             struct error *error)
{
    struct cluster_change change = {0};
    struct text *effects = &change.confirmation.effects;

    if (!confirm_is_wanted(args)) return 0;
    int rc = link_run(link, WORDS("LOOM.CLUSTER", "REPLICAS", args->words[0], "CHECK"), error);

    if (rc == 0) rc = change_begin(&change, link, error);
    if (rc == 0) rc = change_check_leader(&change, error);
    if (rc == 0) {
        change.confirmation.is_harmless = n >= change.n_replicas;
        if (n == change.n_replicas)
            text_add(effects, "The number of replicas will stay %" PRIu64 ".\n", n);
        else
            text_add(effects,
                     "The number of replicas will change from %" PRIu64 " to %" PRIu64
                     " in each of %zu groups.\n",
                     change.n_replicas, n, change.groups->elements);
        if (n < change.n_replicas)
            text_add(effects,
                     "The other copies will be deleted. Failed nodes that a group will "
                     "survive: %" PRIu64 ".\n",
                     (n - 1) / 2);
    }
    return change_end(&change, rc, args, error);
}

static struct loom_slice change_own_name(const struct cluster_change *change)
{
    for (size_t i = 0; i < change->nodes->elements; i++)
        if (slice_is(link_text(change->nodes->element[i], "state"), "this node"))
            return link_text(change->nodes->element[i], "name");
    return slice_of("", 0);
}

int cluster_confirm_reinstall(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *group = args->words[0], *name = args->words[1];
    struct cluster_change change = {0};
    struct text *effects = &change.confirmation.effects;

    if (!confirm_is_wanted(args)) return 0;
    int rc = link_run(link, WORDS("LOOM.CLUSTER", "REINSTALL", group, name, "CHECK"), error);

    if (rc == 0) rc = change_begin(&change, link, error);
    if (rc == 0 && slice_equal(change_own_name(&change), slice_of_text(name)))
        text_add(effects, "Node '%s' will take its own copy of group %s for the correct one.\n",
                 name, group);
    else if (rc == 0)
        text_add(effects,
                 "The node at %s will discard its copy of group %s, and install the copy "
                 "of node '%s'.\n",
                 link->where, group, name);
    return change_end(&change, rc, args, error);
}

/* ---- recover and restart-lost ---------------------------------------------------------------- */

static void describe_new_cluster(struct cluster_change *change, bool partial)
{
    struct text *effects = &change->confirmation.effects;

    text_add(effects, "It will form a new cluster, and these members will be removed permanently:");
    for (size_t i = 0; i < change->nodes->elements; i++) {
        struct loom_slice name = link_text(change->nodes->element[i], "name");

        if (!slice_equal(name, change_own_name(change)))
            text_add(effects, " '%s'", PLAIN(SHOWN_NAME_BYTES, name));
    }
    text_add(effects, ". Delete their data directories before you start them again.\n");
    if (partial) text_add(effects, "The keys of the groups that this node lacks will be lost.\n");
}

static void describe_recovery(struct cluster_change *change, const struct link *link,
                              const redisReply *groups, bool partial)
{
    struct text *effects = &change->confirmation.effects;

    if (slice_is(link_text(change->status, "mode"), "cache")) {
        change->confirmation.word = "form";
        text_add(effects,
                 "The node at %s will form a new, empty cluster with the nodes that it reaches.\n"
                 "If other nodes still serve keys, reads can return overwritten values.\n",
                 link->where);
        return;
    }
    change->confirmation.word = "alone";
    text_add(effects,
             "The node at %s will exit. After a restart, it will continue alone, with its "
             "own data.\n",
             link->where);
    if (groups->elements == 0) {
        describe_new_cluster(change, partial);
    } else {
        text_add(effects, "This affects only the groups that have lost their majority: ");
        change_add_groups(effects, groups);
        text_add(effects, ".\n");
    }
    text_add(effects,
             "Writes that only other nodes have will be lost, including acknowledged writes.\n"
             "If the other nodes are running and only unreachable from here, there will be "
             "two clusters, and each will have writes that the other lacks.\n");
}

int cluster_confirm_recover(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct cluster_change change = {.confirmation.needs_yes = true};
    redisReply *groups = NULL;

    if (!confirm_is_wanted(args)) return confirm_effects(&change.confirmation, args, error);
    int rc =
        link_ask_for(link, REDIS_REPLY_ARRAY,
                     WORDS("LOOM.CLUSTER", "RECOVER", "CHECK", args->partial ? "PARTIAL" : NULL),
                     &groups, error);

    if (rc == 0) rc = change_begin(&change, link, error);
    if (rc == 0) describe_recovery(&change, link, groups, args->partial);
    freeReplyObject(groups);
    return change_end(&change, rc, args, error);
}

int cluster_confirm_restart(struct link *link, const struct ctl_args *args,
                            const redisReply *groups, struct error *error)
{
    struct cluster_change change = {.confirmation = {.word = "empty", .needs_yes = true}};
    struct text *effects = &change.confirmation.effects;
    int rc = change_begin(&change, link, error);

    if (rc != 0) return change_end(&change, rc, args, error);
    text_add(effects, "%zu of %zu groups will restart without keys: ", groups->elements,
             change.groups->elements);
    change_add_groups(effects, groups);
    text_add(effects,
             ".\nThe lost nodes will be removed permanently. Their data cannot be added again.\n");
    if (groups->elements > 0 && groups->element[0]->integer == 0)
        text_add(effects,
                 "With group 0, the function libraries and all changes by ACL commands will "
                 "be lost. Each node will use the users in its own configuration.\n");
    return change_end(&change, 0, args, error);
}
