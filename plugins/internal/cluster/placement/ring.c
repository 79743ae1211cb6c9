/* This file implements the consistent hash ring that places Raft groups on nodes (ring.h). */
#include "plugins/internal/cluster/placement/ring.h"

#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "plugins/common/array_sort.h"

/* Never change these constants. A node with other values would compute a different placement. */
#define NODE_SEED UINT64_C(0x6c6f6f6d2d6e6f64)  /* ASCII for "loom-nod". */
#define GROUP_SEED UINT64_C(0x6c6f6f6d2d677270) /* ASCII for "loom-grp". */
/* A fixed key keeps the point of the membership group independent of the number of data groups. */
#define METADATA_KEY UINT64_MAX

/* A pair records the distance on the ring from a group's point to the next point of a node. */
struct pair {
    uint64_t distance;
    uint16_t group;
    uint8_t node;
};
struct point {
    uint64_t at;
    uint8_t node;
};

struct work {
    uint32_t n, n_points, n_groups, n_members;
    struct ring_node nodes[RING_NODES_MAX]; /* The nodes, sorted by name. */
    struct point *points;                   /* Points of all nodes, sorted by ring position. */
    struct pair *pairs;                     /* All pairs of group and node, sorted by distance. */
    /* Number of groups that each node holds. choose_leaders() reuses it for the number that each
     * node leads. */
    uint32_t load[RING_NODES_MAX];
    uint8_t n_of[RING_GROUPS_MAX + 1]; /* Number of members assigned to each group so far. */
    /* The members of each group. The membership group follows the data groups. */
    uint8_t of[RING_GROUPS_MAX + 1][RING_REPLICAS_MAX];
    uint8_t domain[RING_NODES_MAX]; /* The failure domain of each node. */
    uint32_t per_domain;            /* Maximum number of a group's members in one domain. */
    /* For each node, a lower bound of the load of any node that it can pass a group to. */
    uint32_t least_reachable[RING_NODES_MAX];
    uint8_t *nearest; /* For each group, all nodes in ring order. */
};

/* point_of() returns the k-th ring position of the node or group with the given key. It hashes the
 * key together with k instead of using k as the seed, because XXH3 yields correlated values for
 * short inputs with small seeds. */
static uint64_t point_of(uint64_t key, uint64_t k, uint64_t seed)
{
    uint8_t bytes[16];

    for (int i = 0; i < 8; i++) {
        bytes[i] = (uint8_t)(key >> (8 * i));
        bytes[8 + i] = (uint8_t)(k >> (8 * i));
    }
    return hash_key(bytes, sizeof bytes, 0, seed);
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct ring_node *)a)->name, ((const struct ring_node *)b)->name);
}

static int by_position(const void *a, const void *b)
{
    const struct point *x = a, *y = b;

    if (x->at != y->at) return x->at < y->at ? -1 : 1;
    return x->node - y->node;
}

static int by_distance(const void *a, const void *b)
{
    const struct pair *x = a, *y = b;

    if (x->distance != y->distance) return x->distance < y->distance ? -1 : 1;
    return x->group != y->group ? x->group - y->group : x->node - y->node;
}

/* ---- points ---------------------------------------------------------------------------------- */

static int take_nodes(struct work *w, const struct ring_node *nodes, uint32_t n,
                      struct error *error)
{
    if (n > RING_NODES_MAX)
        return error_set(error, LOOM_E_INVALID,
                         "invalid hash ring: %u nodes exceed the limit of %d", n, RING_NODES_MAX);
    for (uint32_t i = 0; i < n; i++) {
        if (nodes[i].id == 0 || nodes[i].name == NULL || nodes[i].name[0] == '\0')
            return error_set(error, LOOM_E_INVALID,
                             "invalid hash ring: a node has no id or no name");
        for (uint32_t k = 0; k < i; k++)
            if (nodes[k].id == nodes[i].id)
                return error_set(error, LOOM_E_INVALID,
                                 "invalid hash ring: nodes '%s' and '%s' have the same id",
                                 nodes[k].name, nodes[i].name);
        w->nodes[i] = nodes[i];
    }
    w->n = n;
    array_sort(w->nodes, n, sizeof w->nodes[0], by_name);
    for (uint32_t i = 1; i < n; i++)
        if (!strcmp(w->nodes[i - 1].name, w->nodes[i].name))
            return error_set(error, LOOM_E_INVALID, "invalid hash ring: two nodes are named '%s'",
                             w->nodes[i].name);
    return 0;
}

static int place_points(struct work *w, uint32_t vnodes, struct error *error)
{
    if (vnodes == 0) vnodes = RING_VNODES;
    if (vnodes > RING_VNODES_MAX)
        return error_set(error, LOOM_E_INVALID,
                         "invalid hash ring: %u points per node exceed the limit of %d", vnodes,
                         RING_VNODES_MAX);
    if (w->n == 0) return 0;
    w->points = mem_alloc(MEM_OTHER, w->n * vnodes * sizeof *w->points);
    if (w->points == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot compute the hash ring: out of memory");
    for (uint32_t i = 0; i < w->n; i++) {
        uint64_t key = hash_key(w->nodes[i].name, strlen(w->nodes[i].name), 0, NODE_SEED);
        for (uint32_t k = 0; k < vnodes; k++)
            w->points[w->n_points++] = (struct point){point_of(key, k, NODE_SEED), (uint8_t)i};
    }
    array_sort(w->points, w->n_points, sizeof *w->points, by_position);
    return 0;
}

/* first_point() returns the index of the first point at or after position `at`, wrapping around. */
static uint32_t first_point(const struct work *w, uint64_t at)
{
    uint32_t low = 0, high = w->n_points;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (w->points[middle].at < at) low = middle + 1;
        else high = middle;
    }
    return low == w->n_points ? 0 : low;
}

/* walk_points() lists up to `cap` distinct nodes in ring order, starting at position `at`. It
 * returns their number. */
static uint32_t walk_points(const struct work *w, uint64_t at, struct pair *ret, uint32_t cap)
{
    bool seen[RING_NODES_MAX] = {false};
    uint32_t n = 0, first = w->n_points ? first_point(w, at) : 0;

    for (uint32_t i = 0; i < w->n_points && n < cap; i++) {
        const struct point *point = &w->points[(first + i) % w->n_points];
        if (seen[point->node]) continue;
        seen[point->node] = true;
        ret[n++] = (struct pair){.distance = point->at - at, .node = point->node};
    }
    return n;
}

/* ---- members --------------------------------------------------------------------------------- */

static int measure_pairs(struct work *w, struct error *error)
{
    struct pair *to = w->pairs = mem_alloc(MEM_OTHER, w->n_groups * w->n * sizeof *w->pairs);

    w->nearest = mem_alloc(MEM_OTHER, w->n_groups * w->n);
    if (to == NULL || w->nearest == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot compute the hash ring: out of memory");
    for (uint32_t g = 0; g < w->n_groups; g++, to += w->n) {
        uint32_t n = walk_points(w, point_of(g, 0, GROUP_SEED), to, w->n);
        ASSERT(n == w->n);
        for (uint32_t i = 0; i < n; i++) to[i].group = (uint16_t)g;
        for (uint32_t i = 0; i < n; i++) w->nearest[g * n + i] = to[i].node;
    }
    array_sort(w->pairs, w->n_groups * w->n, sizeof *w->pairs, by_distance);
    return 0;
}

static bool group_has_node(const struct work *w, uint32_t group, uint32_t node)
{
    return memchr(w->of[group], (int)node, w->n_of[group]) != NULL;
}

static void assign_node(struct work *w, uint32_t group, uint32_t node)
{
    w->of[group][w->n_of[group]++] = (uint8_t)node;
    w->load[node]++;
}

static void replace_node(struct work *w, uint32_t group, uint32_t old, uint32_t node)
{
    for (uint32_t i = 0; i < w->n_of[group]; i++)
        if (w->of[group][i] == old) w->of[group][i] = (uint8_t)node;
    w->load[old]--;
    w->load[node]++;
}

/* ---- members in failure domains -------------------------------------------------------------- */

static const char *or_empty(const char *text) { return text != NULL ? text : ""; }

void ring_domains(const struct ring_node *nodes, uint32_t n, uint8_t ret[RING_NODES_MAX])
{
    uint32_t n_zones = 0;

    for (uint32_t i = 0; i < n; i++) {
        uint32_t k = 0;

        while (strcmp(or_empty(nodes[k].zone), or_empty(nodes[i].zone)) != 0) k++;
        ret[i] = (uint8_t)k;
        n_zones += k == i && *or_empty(nodes[i].zone) != '\0';
    }
    for (uint32_t i = 0; n_zones < 3 && i < n; i++) {
        uint32_t k = *or_empty(nodes[i].machine) != '\0' ? 0 : i;

        while (strcmp(or_empty(nodes[k].machine), or_empty(nodes[i].machine)) != 0) k++;
        ret[i] = (uint8_t)k;
    }
}

/* domain_limit() returns how many of a group's members one domain may hold: as many as the group
 * can lose, or more if the other domains have too few nodes. */
static uint32_t domain_limit(const struct work *w, uint32_t n_members)
{
    for (uint32_t limit = n_members > 2 ? (n_members - 1) / 2 : 1;; limit++) {
        uint32_t used[RING_NODES_MAX] = {0}, n_usable = 0;

        for (uint32_t i = 0; i < w->n; i++) n_usable += used[w->domain[i]]++ < limit;
        if (n_usable >= n_members) return limit;
    }
}

/* may_join() returns true if `node` may become a member of the group in place of the member `old`.
 * `old` is w->n if no member leaves. */
static bool may_join(const struct work *w, uint32_t group, uint32_t node, uint32_t old)
{
    uint32_t n = 0;

    for (const uint8_t *at = w->of[group]; at < w->of[group] + w->n_of[group]; at++) {
        if (*at == node) return false;
        n += *at != old && w->domain[*at] == w->domain[node];
    }
    return n < w->per_domain;
}

/* A path is a chain of nodes, each of which passes one group to the next. */
struct paths {
    bool seen[RING_NODES_MAX];
    uint8_t by[RING_NODES_MAX];    /* The predecessor of each node. */
    uint16_t over[RING_NODES_MAX]; /* The group that the node receives from its predecessor. */
};

/* A group moves at most once along a path, because may_join() checks each move separately. */
static bool path_moves(const struct paths *p, uint32_t from, uint32_t to, uint32_t group)
{
    for (; to != from; to = p->by[to])
        if (p->over[to] == group) return true;
    return false;
}

/* note_failed_search() saves the same search from each node that was reached. Most searches fail
 * if the zones differ in size, and they would block the cluster thread for up to 200 ms. */
static void note_failed_search(struct work *w, const uint8_t *reached, uint32_t n)
{
    uint32_t least = UINT32_MAX;

    for (uint32_t i = 0; i < n; i++)
        if (w->load[reached[i]] < least) least = w->load[reached[i]];
    for (uint32_t i = 0; i < n; i++) w->least_reachable[reached[i]] = least;
}

/* relieve_member() is relieve_leader() for memberships. It tries to make node `from` hold one group
 * less, at the expense of a node that holds at least two fewer. */
static bool relieve_member(struct work *w, uint32_t from)
{
    struct paths p = {.seen = {false}};
    uint8_t queue[RING_NODES_MAX];
    uint32_t head = 0, tail = 0, to;

    if (w->load[from] < w->least_reachable[from] + 2) return false;
    p.seen[from] = true;
    queue[tail++] = (uint8_t)from;
    for (;;) {
        if (head == tail) {
            note_failed_search(w, queue, tail);
            return false;
        }
        to = queue[head++];
        if (w->load[to] + 2 <= w->load[from]) break;
        for (uint32_t g = 0; g < w->n_groups && tail < w->n; g++) {
            if (!group_has_node(w, g, to) || path_moves(&p, from, to, g)) continue;
            for (uint32_t i = 0; i < w->n; i++) {
                uint8_t node = w->nearest[g * w->n + i];

                if (p.seen[node] || !may_join(w, g, node, to)) continue;
                p.seen[node] = true;
                p.over[node] = (uint16_t)g;
                p.by[node] = (uint8_t)to;
                queue[tail++] = node;
            }
        }
    }
    for (; to != from; to = p.by[to]) replace_node(w, p.over[to], p.by[to], to);
    memset(w->least_reachable, 0, sizeof w->least_reachable);
    return true;
}

/* choose_members() assigns the closest pairs up to the average load, completes the groups
 * without a load bound, and then evens out the loads. */
static void choose_members(struct work *w)
{
    const uint32_t caps[] = {(w->n_groups * w->n_members + w->n - 1) / w->n, UINT32_MAX};

    w->per_domain = domain_limit(w, w->n_members);
    for (size_t k = 0; k < 2; k++)
        for (const struct pair *at = w->pairs; at < w->pairs + w->n_groups * w->n; at++)
            if (w->n_of[at->group] < w->n_members && w->load[at->node] < caps[k] &&
                may_join(w, at->group, at->node, w->n))
                assign_node(w, at->group, at->node);
    for (bool moved = true; moved;) {
        moved = false;
        for (uint32_t node = 0; node < w->n; node++)
            while (relieve_member(w, node)) moved = true;
    }
}

/* choose_first_nodes() gives a group the first nodes that its domains allow, and lists them in ring
 * order. Shorter names come first, so that cache-2 precedes cache-10. */
static void choose_first_nodes(struct work *w, uint32_t group, uint64_t key, uint32_t n_members)
{
    struct pair nearest[RING_NODES_MAX];
    uint32_t n = walk_points(w, point_of(key, 0, GROUP_SEED), nearest, w->n), n_ordered = 0;
    uint8_t ordered[RING_REPLICAS_MAX];

    w->per_domain = domain_limit(w, n_members);
    while (w->n_of[group] < n_members) {
        uint32_t first = w->n;

        for (uint32_t i = 0; i < w->n; i++)
            if (may_join(w, group, i, w->n) &&
                (first == w->n || strlen(w->nodes[i].name) < strlen(w->nodes[first].name)))
                first = i;
        ASSERT(first < w->n); /* domain_limit() leaves enough nodes. */
        assign_node(w, group, first);
    }
    for (uint32_t i = 0; i < n; i++)
        if (group_has_node(w, group, nearest[i].node)) ordered[n_ordered++] = nearest[i].node;
    memcpy(w->of[group], ordered, n_ordered);
}

/* ---- leaders --------------------------------------------------------------------------------- */

static void assign_leader(struct work *w, uint32_t group, uint32_t node)
{
    uint8_t *members = w->of[group];
    uint32_t at = 0;

    while (members[at] != node) at++;
    memmove(members + 1, members, at); /* The other members keep their order. */
    members[0] = (uint8_t)node;
}

/* relieve_leader() tries to make node `from` lead one group less, and returns true on success. It
 * searches breadth-first along edges from a group's leader to the group's other members, until it
 * finds a node that leads at least two groups fewer. Each group on that path gets the next node on
 * the path as its leader. */
static bool relieve_leader(struct work *w, uint32_t from)
{
    uint16_t over[RING_NODES_MAX]; /* The group through which the search reached each node. */
    /* Predecessor of each node in the search, and the search queue. */
    uint8_t by[RING_NODES_MAX], queue[RING_NODES_MAX];
    bool seen[RING_NODES_MAX] = {false};
    uint32_t head = 0, tail = 0, to;

    seen[from] = true;
    queue[tail++] = (uint8_t)from;
    for (;;) {
        if (head == tail) return false;
        to = queue[head++];
        if (w->load[to] + 2 <= w->load[from]) break;
        for (uint32_t g = 0; g < w->n_groups; g++) {
            if (w->of[g][0] != to) continue;
            for (uint32_t i = 1; i < w->n_members; i++) {
                uint8_t node = w->of[g][i];
                if (seen[node]) continue;
                seen[node] = true;
                over[node] = (uint16_t)g;
                by[node] = (uint8_t)to;
                queue[tail++] = node;
            }
        }
    }
    w->load[from]--;
    w->load[to]++;
    for (; to != from; to = by[to]) assign_leader(w, over[to], to);
    return true;
}

/* choose_leaders() balances the leaders. Each successful relieve_leader() lowers the sum of the
 * squared loads, so the loop terminates. When no node can be relieved, that sum is minimal. */
static void choose_leaders(struct work *w)
{
    bool moved = true;

    memset(w->load, 0, sizeof w->load);
    for (uint32_t g = 0; g < w->n_groups; g++) w->load[w->of[g][0]]++;
    while (moved) {
        moved = false;
        for (uint32_t node = 0; node < w->n; node++)
            while (relieve_leader(w, node)) moved = true;
    }
}

/* ---- complete placement ---------------------------------------------------------------------- */

static int place_all(struct work *w, struct error *error)
{
    int rc = measure_pairs(w, error);

    if (rc != 0) return rc;
    uint32_t least = w->n < 3 ? w->n : 3;

    ring_domains(w->nodes, w->n, w->domain);
    if (w->n_groups == 1) choose_first_nodes(w, 0, 0, w->n_members);
    else choose_members(w);
    choose_leaders(w);
    choose_first_nodes(w, w->n_groups, METADATA_KEY, w->n_members > least ? w->n_members : least);
    return 0;
}

int ring_place(const struct ring_node *nodes, uint32_t n, const struct ring_settings *settings,
               struct ring *ret, struct error *error)
{
    struct work w = {.n_groups = settings->n_groups};
    int rc = take_nodes(&w, nodes, n, error);

    if (rc != 0) return rc;
    bool has_invalid_groups = w.n_groups == 0 || w.n_groups > RING_GROUPS_MAX;
    bool has_invalid_replicas = settings->replicas == 0 || settings->replicas > RING_REPLICAS_MAX;

    if (has_invalid_groups || has_invalid_replicas)
        return error_set(error, LOOM_E_INVALID,
                         "invalid hash ring: %u groups with %u members each (allowed: 1 to %d "
                         "groups, 1 to %d members)",
                         w.n_groups, settings->replicas, RING_GROUPS_MAX, RING_REPLICAS_MAX);
    w.n_members = settings->replicas < n ? settings->replicas : n;
    rc = place_points(&w, settings->vnodes, error);
    if (rc == 0 && n > 0) rc = place_all(&w, error);
    if (rc == 0) {
        *ret = (struct ring){.n_groups = w.n_groups,
                             .n_members = w.n_members,
                             .n_membership_members = w.n_of[w.n_groups]};
        for (uint32_t g = 0; g <= w.n_groups; g++)
            for (uint32_t i = 0; i < w.n_of[g]; i++) ret->members[g][i] = w.nodes[w.of[g][i]].id;
    }
    mem_free(MEM_OTHER, w.nearest);
    mem_free(MEM_OTHER, w.pairs);
    mem_free(MEM_OTHER, w.points);
    return rc;
}
