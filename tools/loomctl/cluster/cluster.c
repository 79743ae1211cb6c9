/* This file implements the `loomctl cluster` commands, using LOOM.CLUSTER on the connected node. */
#include "tools/loomctl/commands.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/text_table.h"
#include "tools/loomctl/client/link.h"
#include "tools/loomctl/cluster/cluster_confirm.h"

#define NAME_CELL 64 /* The names of pods differ only in their last characters. */
#define GROUPS_IN_LINE 64

/* ---- replies ------------------------------------------------------------------------------- */

static long long number_of(const redisReply *map, const char *name)
{
    const redisReply *value = link_field(map, name, REDIS_REPLY_INTEGER);

    return value != NULL ? value->integer : 0;
}

static const redisReply *list_of(const redisReply *map, const char *name)
{
    return link_field(map, name, REDIS_REPLY_ARRAY);
}

/* ask_cluster() sends a subcommand of LOOM.CLUSTER whose reply is a list or a map. */
static int ask_cluster(struct link *link, const char *subcommand, redisReply **ret,
                       struct error *error)
{
    return link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.CLUSTER", subcommand), ret, error);
}

static bool names(const redisReply *list, struct loom_slice name)
{
    for (size_t i = 0; list != NULL && i < list->elements; i++)
        if (list->element[i]->type == REDIS_REPLY_STRING &&
            slice_equal(bulk_of(list->element[i]), name))
            return true;
    return false;
}

/* ---- members ------------------------------------------------------------------------------- */

/* has_labels() returns true if some member is a read replica, or has a zone or a machine. */
static bool has_labels(const redisReply *list)
{
    for (size_t i = 0; list != NULL && i < list->elements; i++) {
        const redisReply *node = list->element[i];
        bool has_location = link_text(node, "zone").len + link_text(node, "machine").len > 0;

        if (has_location || slice_is(link_text(node, "role"), "reader")) return true;
    }
    return false;
}

static int print_members(const redisReply *list, bool json, struct error *error)
{
    static const struct text_table_column columns[] = {
        {"name", COLUMN_TEXT, NULL},      {"host", COLUMN_TEXT, NULL},
        {"port", COLUMN_NUMBER, NULL},    {"state", COLUMN_TEXT, NULL},
        {"leads", COLUMN_NUMBER, NULL},   {"groups", COLUMN_NUMBER, NULL},
        {"behind", COLUMN_NUMBER, "lag"}, {"phi", COLUMN_TEXT, NULL},
        {"breaker", COLUMN_TEXT, NULL},   {"role", COLUMN_TEXT, NULL},
        {"zone", COLUMN_TEXT, NULL},      {"machine", COLUMN_TEXT, NULL}};
    struct text_table table = TEXT_TABLE_OF(columns);
    int rc = 0;

    if (!json && !has_labels(list)) table.n_columns -= 3;
    for (size_t i = 0; rc == 0 && list != NULL && i < list->elements; i++)
        rc = text_table_add_map(&table, list->element[i], error);
    return text_table_end(&table, rc, json);
}

int cluster_show_members(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *list = NULL;
    int rc = ask_cluster(link, "MEMBERS", &list, error);

    if (rc == 0) rc = print_members(list, args->json, error);
    freeReplyObject(list);
    return rc;
}

/* ---- status: a diagram of nodes and groups -------------------------------------------------- */

#define UNAVAILABLE_LABEL "down"

/* mark() returns the character that shows a member's role in a Raft group. */
static char mark(const redisReply *group, const redisReply *member)
{
    struct loom_slice name = link_text(member, "name");

    if (name.len > 0 && slice_equal(link_text(group, "leader"), name))
        return slice_is(link_text(member, "state"), "unreachable") ? 'x' : '#';
    if (names(list_of(group, "voters"), name)) return 'o';
    if (!names(list_of(group, "learners"), name)) return '.';
    return slice_is(link_text(member, "role"), "reader") ? 'r' : '+';
}

/* is_available() returns true if the group's leader and a majority of its voters are reachable. */
static bool is_available(const redisReply *group, const redisReply *members)
{
    const redisReply *voters = list_of(group, "voters");
    size_t n_reachable = 0;
    bool led = false;

    for (size_t i = 0; i < members->elements; i++) {
        const redisReply *member = members->element[i];

        if (slice_is(link_text(member, "state"), "unreachable")) continue;
        led |= mark(group, member) == '#';
        n_reachable += names(voters, link_text(member, "name"));
    }
    return led && (voters == NULL || voters->elements == 0 || n_reachable > voters->elements / 2);
}

/* print_marks() prints one member's roles in blocks of eight groups. If member is NULL, it marks
 * the unavailable groups instead. */
static void print_marks(const redisReply *groups, size_t from, size_t n, const redisReply *members,
                        const redisReply *member)
{
    for (size_t i = 0; i < n; i++) {
        const redisReply *group = groups->element[from + i];

        if (i % 8 == 0) fputs("  ", stdout);
        if (member != NULL) putchar(mark(group, member));
        else putchar(is_available(group, members) ? ' ' : '!');
    }
    putchar('\n');
}

static int widest(const redisReply *members)
{
    size_t most = sizeof UNAVAILABLE_LABEL - 1;

    for (size_t i = 0; i < members->elements; i++) {
        size_t n = link_text(members->element[i], "name").len;

        if (n > most) most = n;
    }
    return (int)(most < NAME_CELL ? most : NAME_CELL - 1);
}

/* print_block() prints the diagram for the n groups that fit on one line. It returns the number of
 * unavailable groups among them. */
static size_t print_block(const redisReply *groups, size_t from, size_t n,
                          const redisReply *members)
{
    size_t n_bad = 0;
    int width = widest(members);

    printf("%-*s", width, "GROUPS");
    for (size_t i = 0; i < n; i += 8)
        printf(i + 8 < n ? "  %-8lld" : "  %lld\n", number_of(groups->element[from + i], "group"));
    for (size_t i = 0; i < members->elements; i++) {
        printf("%-*s", width, PLAIN(NAME_CELL, link_text(members->element[i], "name")));
        print_marks(groups, from, n, members, members->element[i]);
    }
    for (size_t i = 0; i < n; i++) n_bad += !is_available(groups->element[from + i], members);
    if (n_bad == 0) return 0;
    printf("%-*s", width, UNAVAILABLE_LABEL);
    print_marks(groups, from, n, members, NULL);
    return n_bad;
}

static void print_groups(const redisReply *groups, const redisReply *members, bool is_cache)
{
    size_t n_bad = 0;

    for (size_t from = 0; from < groups->elements; from += GROUPS_IN_LINE) {
        size_t left = groups->elements - from;

        n_bad += print_block(groups, from, left < GROUPS_IN_LINE ? left : GROUPS_IN_LINE, members);
    }
    puts(is_cache ? "\n# owner, o assigned without a lease, . other node, x unreachable owner"
                  : "\n# leader, o follower, + learner, r read replica, . no replica, "
                    "x unreachable leader");
    if (n_bad > 0)
        printf("! the group has no reachable %s, so its keys are unavailable\n",
               is_cache ? "owner" : "leader or no majority");
}

/* membership_group_of() returns the Raft group that stores the membership table, or NULL if the
 * node is too old to report it. */
static const redisReply *membership_group_of(const redisReply *status)
{
    const redisReply *list = list_of(status, "registry");

    return list != NULL && list->elements > 0 ? list->element[0] : NULL;
}

static void print_membership_group(const redisReply *group)
{
    const redisReply *voters = list_of(group, "voters");
    const char *leader = PLAIN(NAME_CELL, link_text(group, "leader"));

    if (group == NULL) return;
    printf("membership   leader %s; voters:", *leader != '\0' ? leader : "unknown");
    for (size_t i = 0; voters != NULL && i < voters->elements; i++)
        if (voters->element[i]->type == REDIS_REPLY_STRING)
            printf(" %s", PLAIN(NAME_CELL, bulk_of(voters->element[i])));
    putchar('\n');
}

/* print_plans() prints each leader's next membership step, or its reason for waiting. Groups with
 * the same plan share a line. */
static void print_plans(const redisReply *groups, const redisReply *membership)
{
    const char *title = "\nPLAN\n", *membership_plan = PLAIN(256, link_text(membership, "plan"));

    for (size_t i = 0; i < groups->elements; i++) {
        struct loom_slice plan = link_text(groups->element[i], "plan");
        size_t k = 0;

        while (!slice_equal(link_text(groups->element[k], "plan"), plan)) k++;
        if (plan.len == 0 || k < i) continue;
        printf("%sgroup %lld", title, number_of(groups->element[i], "group"));
        while (++k < groups->elements)
            if (slice_equal(link_text(groups->element[k], "plan"), plan))
                printf(",%lld", number_of(groups->element[k], "group"));
        printf(" %s\n", PLAIN(256, plan));
        title = "";
    }
    if (*membership_plan != '\0') printf("%smembership group %s\n", title, membership_plan);
}

static void print_summary(const redisReply *status)
{
    bool formed = number_of(status, "formed") != 0, quorum = number_of(status, "quorum") != 0;
    const char *id = PLAIN(256, link_text(status, "cluster"));

    printf("cluster      %s\n", *id != '\0' ? id : "-");
    if (formed && quorum) puts("state        every group has a leader");
    else
        printf("state        %s: %s\n", formed ? "not every group has a leader" : "not formed",
               PLAIN(256, link_text(status, "why")));
    print_membership_group(membership_group_of(status));
    printf("commands     %lld forwarded, %lld uncertain\n", number_of(status, "forwards"),
           number_of(status, "uncertain"));
    printf("reads        %lld confirmed by a majority, %lld by a lease\n",
           number_of(status, "reads_index"), number_of(status, "reads_lease"));
    printf("elections    %lld started by this node\n", number_of(status, "elections"));
    printf("snapshots    %lld sent to other nodes\n\n", number_of(status, "transfers"));
}

static void print_cache_summary(const redisReply *status)
{
    const char *id = PLAIN(256, link_text(status, "cluster"));
    const char *coordinator = PLAIN(NAME_CELL, link_text(membership_group_of(status), "leader"));

    printf("cluster      %s\n", *id != '\0' ? id : "-");
    puts("mode         cache: one copy of each key, in memory");
    if (number_of(status, "quorum") != 0) puts("state        every group has an owner");
    else printf("state        %s\n", PLAIN(256, link_text(status, "why")));
    printf("coordinator  %s\n", *coordinator != '\0' ? coordinator : "unknown");
    printf("commands     %lld forwarded, %lld uncertain\n\n", number_of(status, "forwards"),
           number_of(status, "uncertain"));
}

/* print_lines() prints text from the node, and replaces control characters. */
static void print_lines(struct loom_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.data[i];

        putchar(c == '\n' || (c >= ' ' && c != 0x7f) ? c : '?');
    }
    if (text.len > 0 && text.data[text.len - 1] != '\n') putchar('\n');
}

static int print_status(const struct link *link, const redisReply *status, struct error *error)
{
    const redisReply *members = list_of(status, "nodes"), *groups = list_of(status, "groups");
    struct loom_slice progress = link_text(status, "progress");
    bool is_cache = slice_is(link_text(status, "mode"), "cache");
    int rc;

    if (members == NULL || groups == NULL)
        return link_unexpected(link, "LOOM.CLUSTER STATUS", error);
    if (is_cache) print_cache_summary(status);
    else print_summary(status);
    rc = print_members(members, false, error);
    if (rc != 0) return rc;
    putchar('\n');
    print_groups(groups, members, is_cache);
    if (progress.len > 0) {
        puts("\nIN PROGRESS");
        print_lines(progress);
    }
    print_plans(groups, membership_group_of(status));
    return 0;
}

/* ---- status as JSON -------------------------------------------------------------------------- */

/* json_value() converts a reply to JSON. RESP2 has no maps, so the top level and every list within
 * a list are treated as maps. */
static json_t *json_value(const redisReply *value, bool is_map)
{
    if (value->type == REDIS_REPLY_INTEGER) return json_integer(value->integer);
    if (value->type == REDIS_REPLY_STRING) return json_of_text(bulk_of(value));
    if (value->type != REDIS_REPLY_ARRAY) return json_null();
    json_t *all = is_map ? json_object() : json_array();

    for (size_t i = is_map; i < value->elements; i += 1 + is_map) {
        json_t *element = json_value(value->element[i], !is_map);

        if (is_map) json_put_named(&all, bulk_of(value->element[i - 1]), element);
        else json_push(&all, element);
    }
    return all;
}

int cluster_show_status(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *status = NULL;
    int rc = ask_cluster(link, "STATUS", &status, error);

    if (rc == 0 && args->json) {
        print_json(json_value(status, true));
    } else if (rc == 0) {
        rc = print_status(link, status, error);
    }
    freeReplyObject(status);
    return rc;
}

/* ---- check --------------------------------------------------------------------------------- */

static void print_finding(struct loom_slice line, bool json)
{
    const char *blank = memchr(line.data, ' ', line.len);
    size_t n = blank != NULL ? (size_t)(blank - line.data) : 0;
    struct loom_slice level = slice_of(line.data, n), text = line;

    if (blank != NULL) text = slice_of(blank + 1, line.len - n - 1);
    if (json) {
        print_json(JSON_OF({"level", json_of_text(level)}, {"text", json_of_text(text)}));
        return;
    }
    printf("%-5.*s %s\n", (int)level.len, level.data, PLAIN(600, text));
}

int cluster_run_check(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *list = NULL;
    size_t n_bad = 0;
    int rc = ask_cluster(link, "CHECK", &list, error);

    for (size_t i = 0; rc == 0 && i < list->elements; i++) {
        const redisReply *line = list->element[i];

        if (line->type != REDIS_REPLY_STRING) continue;
        n_bad += strncmp(line->str, "bad ", 4) == 0;
        print_finding(slice_of(line->str, line->len), args->json);
    }
    freeReplyObject(list);
    if (rc == 0 && n_bad > 0)
        rc = error_set(error, LOOM_E_STATE, "%zu problem%s found", n_bad, n_bad == 1 ? "" : "s");
    return rc;
}

/* ---- administrative commands ----------------------------------------------------------------- */

int cluster_run_drain(struct link *link, const struct ctl_args *args, struct error *error)
{
    bool off = args->n_words > 1;

    if (off && strcmp(args->words[1], "off") != 0)
        return error_set(error, LOOM_E_CONFIG, "expected loomctl cluster drain NAME [off]");
    int rc =
        link_run(link, WORDS("LOOM.CLUSTER", "DRAIN", args->words[0], off ? "OFF" : "ON"), error);

    if (rc != 0) return rc;
    return print_done(args->json,
                      off ? "OK"
                          : "OK. The node is transferring its leaderships. It leads no group until "
                            "it restarts, or until you run: loomctl cluster drain NAME off");
}

int cluster_run_recover(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *partial = args->partial ? "PARTIAL" : NULL;
    redisReply *status = NULL;
    int rc;

    if (!args->unsafe && !args->dry_run)
        return error_set(
            error, LOOM_E_CONFIG,
            "cluster recover requires --unsafe: it permanently discards writes that only the lost "
            "nodes have, and those nodes must never be started with their old data");
    bool is_cache = ask_cluster(link, "STATUS", &status, &(struct error){0}) == 0 &&
                    slice_is(link_text(status, "mode"), "cache");

    freeReplyObject(status);
    if (is_cache && args->partial)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid option: --partial does not apply to cache mode");
    rc = cluster_confirm_recover(link, args, error);
    if (rc == 0) rc = link_run(link, WORDS("LOOM.CLUSTER", "RECOVER", "UNSAFE", partial), error);
    if (rc != 0) return rc;
    if (is_cache) return print_done(args->json, "OK. The node is forming a new cluster.");
    return print_done(args->json,
                      "OK. The node is exiting, and will run as a single-node cluster after a "
                      "restart. Delete the lost nodes' data directories before they join it.");
}

int cluster_request_change(struct link *link, const char *subcommand, const char *value,
                           struct error *error)
{
    enum { PAUSE_MS = 100, WAIT_MS = 30000 };

    for (uint64_t until_ms = clock_boot_ms() + WAIT_MS;; usleep(PAUSE_MS * 1000)) {
        int rc = link_run(link, WORDS("LOOM.CLUSTER", subcommand, value), error);

        if (!(link->refusal & REFUSAL_NOT_COMMITTED) || clock_boot_ms() >= until_ms) return rc;
    }
}

int cluster_run_add(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *status = NULL;
    size_t n_joining = 0;
    int rc = ask_cluster(link, "STATUS", &status, error);
    const redisReply *list = rc == 0 ? list_of(status, "nodes") : NULL;
    bool is_cache = rc == 0 && slice_is(link_text(status, "mode"), "cache");

    for (size_t i = 0; list != NULL && i < list->elements; i++)
        n_joining += slice_is(link_text(list->element[i], "state"), "joining");
    freeReplyObject(status);
    if (rc != 0) return rc;
    if (args->json) {
        print_json(JSON_OF({"joining", json_of_u64(n_joining)}));
        return 0;
    }
    if (is_cache)
        puts(
            "A node joins automatically. Start it with the same settings, its own node.id, and\n"
            "discovery settings that list all nodes. Its share of the groups starts without keys.");
    else
        puts("A node joins automatically. Start it with an empty data directory, the same "
             "cluster.secret,\n"
             "and discovery settings that list a member. It copies its Raft groups, and then "
             "votes.");
    printf("Nodes joining now: %zu. Follow their progress with loomctl cluster status.\n",
           n_joining);
    return 0;
}
