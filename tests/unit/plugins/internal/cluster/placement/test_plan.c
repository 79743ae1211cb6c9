/* This file tests the planning of a Raft group's next membership step, without a cluster. */
#include <criterion/criterion.h>
#include <string.h>

#include "core/base/random.h"
#include "plugins/internal/cluster/placement/plan.h"

TestSuite(plan);

/* A node is a word: its id, of which 1 leads; v votes, s is a learner, o is outside; then what is not as it should be.
 *
 *   d down   q quiet: linked, and no answer   u unwilling   x lost   b a little behind   B far behind
 *   r catches up   f has caught up   a was given up catching up   p has many entries to apply
 *   e has no usable data   i, I has a penalty of 1, 2   F is fitter than the leader   P is on probation */
static struct plan_view view_of(const char *nodes, const char *flags)
{
    struct plan_view view = {.self = 1,
                             .changing = strstr(flags, "changing") != NULL,
                             .transferring = strstr(flags, "transferring") != NULL,
                             .steady = strstr(flags, "young") == NULL,
                             .may_add = strstr(flags, "busy") == NULL,
                             .may_transfer = strstr(flags, "busy") == NULL};
    struct plan_node *node = view.nodes;

    for (const char *at = nodes; *at != '\0'; at++) {
        if (*at >= '1' && *at <= '9') {
            node = &view.nodes[view.n++];
            *node =
                (struct plan_node){.id = (uint64_t)(*at - '0'), .linked = true, .responsive = true, .may_lead = true};
        }
        if (*at == 'v' || *at == 's') node->role = *at == 'v' ? PLAN_VOTER : PLAN_LEARNER;
        if (*at == 'd') node->linked = node->responsive = node->may_lead = false;
        if (*at == 'q') node->responsive = false;
        if (*at == 'u') node->may_lead = false;
        if (*at == 'e') node->lacks_data = true;
        if (*at == 'p') node->has_backlog = true;
        if (*at == 'i' || *at == 'I') node->penalty = *at == 'i' ? 1 : 2;
        if (*at == 'F') node->is_fitter = true;
        if (*at == 'P') node->is_on_probation = true;
        if (*at == 'x') node->lost = true;
        if (*at == 'b' || *at == 'B') node->lag = *at == 'b' ? 5 : 1000;
        if (*at == 'r') node->catching = RAFT_CATCH_UP_RUNNING;
        if (*at == 'f') node->catching = RAFT_CATCH_UP_FINISHED;
        if (*at == 'a') node->catching = RAFT_CATCH_UP_ABORTED;
    }
    return view;
}

static const struct {
    const char *nodes, *wanted, *flags;
    enum plan_step step;
    uint64_t id;
} cases[] = {
    {"1v 2v 3v", "123", "", PLAN_DONE, 0},
    {"1v 2v 3vd", "123", "", PLAN_DONE, 0},
    {"1v 2v 3v", "", "", PLAN_WAIT_MEMBERSHIP, 0},
    /* 4 takes the place of 3 */
    {"1v 2v 3v 4o", "124", "", PLAN_ADD, 4},
    {"1v 2v 3v 4o", "124", "busy", PLAN_WAIT_OTHER_GROUPS, 4},
    {"1v 2v 3v 4od", "124", "", PLAN_WAIT_NODE, 4},
    {"1v 2v 3v 4s", "124", "changing", PLAN_WAIT_COMMIT, 0},
    {"1v 2v 3v 4s", "124", "busy", PLAN_CATCH_UP, 4},
    {"1v 2v 3v 4sr", "124", "", PLAN_WAIT_CATCH_UP, 4},
    {"1v 2v 3v 4srd", "124", "", PLAN_WAIT_NODE, 4},
    {"1v 2v 3v 4sa", "124", "", PLAN_CATCH_UP, 4},
    {"1v 2v 3v 4sfB", "124", "", PLAN_CATCH_UP, 4},
    {"1v 2v 3v 4sfb", "124", "", PLAN_PROMOTE, 4},
    {"1v 2v 3v 4sfd", "124", "", PLAN_WAIT_NODE, 4},
    {"1v 2v 3v 4v", "124", "", PLAN_REMOVE, 3},
    /* one at a time, and a node that is away keeps no other from coming */
    {"1v 2o 3s", "123", "", PLAN_CATCH_UP, 3},
    {"1v 2sf 3sr", "123", "", PLAN_WAIT_CATCH_UP, 3},
    {"1v 2sd 3o", "123", "", PLAN_ADD, 3},
    {"1v 2v 3v 4srd", "123", "", PLAN_REMOVE, 4},
    {"1v 2v 3o 4s", "123", "", PLAN_REMOVE, 4},
    {"1v 2v 3v 4v 5vd", "123", "", PLAN_REMOVE, 5},
    /* a disk is lost */
    {"1v 2v 3vdx 4o", "124", "", PLAN_REMOVE, 3},
    {"1v 2v 3vx 4o", "124", "", PLAN_ADD, 4},
    {"1v 2v 3vd 4o", "124", "", PLAN_ADD, 4},
    {"1v 2v 3vdx 4sr", "124", "", PLAN_WAIT_CATCH_UP, 4},
    /* a majority must answer afterwards */
    {"1v 2vd 3v", "12", "", PLAN_WAIT_MAJORITY, 3},
    {"1v 2vq 3vq 4v 5v", "1235", "", PLAN_WAIT_MAJORITY, 4},
    {"1v 2vd 3v 4v", "124", "", PLAN_REMOVE, 3},
    {"1v 2sfq", "12", "", PLAN_WAIT_MAJORITY, 2},
    /* the leader is not wanted */
    {"1v 2v 3v 4v 5v", "234", "", PLAN_REMOVE, 5},
    {"1v 2vb 3v 4vb", "234", "", PLAN_TRANSFER, 3},
    {"1v 2v 3v 4v", "234", "busy", PLAN_WAIT_OTHER_GROUPS, 2},
    {"1v 2vu 3vq 4vd", "234", "", PLAN_WAIT_TRANSFER_TARGET, 0},
    /* the preferred leader */
    {"1v 2vb 3v", "213", "", PLAN_TRANSFER, 2},
    {"1v 2v 3v", "213", "transferring", PLAN_WAIT_TRANSFER, 0},
    {"1v 2v 3v", "213", "young", PLAN_WAIT_STEADY, 2},
    {"1v 2v 3v", "213", "busy", PLAN_WAIT_OTHER_GROUPS, 2},
    {"1v 2v 3v", "213", "held", PLAN_WAIT_OPERATOR, 2},
    {"1v 2vB 3v", "213", "", PLAN_WAIT_PREFERRED, 2},
    {"1v 2vq 3v", "213", "", PLAN_WAIT_PREFERRED, 2},
    {"1v 2v 3v 4ve", "124", "", PLAN_WAIT_DATA, 4},
    {"1v 2v 3v 4veq", "124", "", PLAN_WAIT_DATA, 4},
    {"1v 2v 3v 4ved", "124", "", PLAN_REMOVE, 4},
    {"1v 2v 3vd 4ve", "124", "", PLAN_REMOVE, 3},
    {"1v 2v 3ve 4ve", "124", "", PLAN_REMOVE, 3},
    {"1v 2vp 3v", "213", "", PLAN_WAIT_PREFERRED, 2},
    {"1v 2vp 3vb 4vp", "234", "", PLAN_TRANSFER, 3},
    {"1v 2vp 3vd", "", "resign", PLAN_TRANSFER, 2},
    {"1v 2vu 3v", "213", "", PLAN_WAIT_PREFERRED, 2},
    {"1v 2v 3o", "213", "", PLAN_ADD, 3},
    /* Some nodes can do less than others. */
    {"1vi 2v 3v", "123", "", PLAN_DONE, 0},
    {"1vi 2vi 3vF", "123", "held busy changing", PLAN_TRANSFER, 3},
    {"1vi 2vF 3vF", "132", "", PLAN_TRANSFER, 3},
    {"1vI 2viF 3vF", "123", "", PLAN_TRANSFER, 3},
    {"1vi 2vFB 3vFu", "123", "", PLAN_DONE, 0},
    {"1vi 2vi 3vi 4vF", "123", "", PLAN_REMOVE, 4},
    {"1v 2vi 3v", "213", "", PLAN_WAIT_FITNESS, 2},
    {"1v 2vP 3v", "213", "", PLAN_WAIT_FITNESS, 2},
    {"1vi 2vi 3vd", "213", "", PLAN_TRANSFER, 2},
    {"1v 2viP 3vb", "123", "resign", PLAN_TRANSFER, 3},
    {"1v 2viP 3vd", "123", "resign", PLAN_TRANSFER, 2},
    /* operators, and a node that stops */
    {"1v 2v 3vu", "123", "asked", PLAN_TRANSFER, 3},
    {"1v 2v 3sr", "123", "asked", PLAN_WAIT_CATCH_UP, 3},
    {"1v 2vb 3v", "123", "resign busy changing", PLAN_TRANSFER, 3},
    {"1v 2vq 3vb", "", "resign", PLAN_TRANSFER, 3},
    {"1v 2vq 3vu", "", "resign", PLAN_WAIT_TRANSFER_TARGET, 0},
    {"1v 2vd 3vu", "", "resign", PLAN_WAIT_MEMBERSHIP, 0},
    {"1v 2o", "12", "resign", PLAN_ADD, 2},
};

Test(plan, as_the_table_says)
{
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct plan_view view = view_of(cases[i].nodes, cases[i].flags);
        uint64_t ids[RING_REPLICAS_MAX];
        struct plan_desired desired = {.ids = ids,
                                       .requested_leader = strstr(cases[i].flags, "asked") != NULL ? 3 : 0,
                                       .leader_pinned = strstr(cases[i].flags, "held") != NULL,
                                       .resign = strstr(cases[i].flags, "resign") != NULL};

        for (const char *at = cases[i].wanted; *at != '\0'; at++) ids[desired.n++] = (uint64_t)(*at - '0');
        struct plan plan = plan_group(&view, &desired);

        cr_expect(plan.step == cases[i].step && plan.id == cases[i].id, "%s, wanted %s, %s: %s: %d", cases[i].nodes,
                  cases[i].wanted, cases[i].flags, plan_text(plan.step), (int)plan.id);
    }
    for (int step = PLAN_DONE + 1; step < PLAN_STEPS; step++) cr_assert_str_not_empty(plan_text(step));
}

/* ---- any view -------------------------------------------------------------------------------- */

#define N 7

static bool one_in(struct random *random, uint64_t n) { return random_below(random, n) == 0; }

/* Node i has the id i + 1, and those that are neither members nor wanted are left out by shown(). */
static void choose(struct random *random, struct plan_view *all, struct plan_desired *desired, uint64_t *ids)
{
    uint32_t first = (uint32_t)random_below(random, N);

    *all = (struct plan_view){.self = 1, .n = N, .changing = one_in(random, 8), .transferring = one_in(random, 8)};
    all->steady = all->may_add = all->may_transfer = true;
    *desired = (struct plan_desired){.ids = ids};
    for (uint32_t i = 0; i < N; i++) {
        struct plan_node *node = &all->nodes[i];

        *node = (struct plan_node){.id = i + 1, .role = i == 0 ? PLAN_VOTER : (enum plan_role)random_below(random, 3)};
        if (node->role == PLAN_LEARNER) node->catching = (enum raft_catch_up)random_below(random, 4);
        node->lag = random_below(random, 300);
        node->linked = !one_in(random, 4);
        node->responsive = node->linked && !one_in(random, 6);
        node->may_lead = node->linked && !one_in(random, 6);
        if (i == 0 || one_in(random, 2)) ids[desired->n++] = (first + i) % N + 1;
    }
    for (uint32_t i = 1; i < N; i++) all->nodes[i].lost = !plan_is_desired(desired, i + 1) && one_in(random, 3);
}

static struct plan_view shown(const struct plan_view *all, const struct plan_desired *desired)
{
    struct plan_view view = *all;

    view.n = 0;
    for (uint32_t i = 0; i < N; i++)
        if (all->nodes[i].role != PLAN_OUTSIDE || plan_is_desired(desired, i + 1)) view.nodes[view.n++] = all->nodes[i];
    return view;
}

/* take - as an engine would; false: it would refuse. */
static bool take(struct plan_view *all, struct plan plan)
{
    struct plan_node *node = &all->nodes[plan.id - 1], was = *node;
    uint32_t n_voters = 0, n_live = 0, n_catching = 0;

    if (all->transferring || all->changing || plan.id == all->self) return false;
    for (uint32_t i = 0; i < N; i++) n_catching += all->nodes[i].catching == RAFT_CATCH_UP_RUNNING;
    if (n_catching > 0 && plan.step != PLAN_TRANSFER &&
        !(plan.step == PLAN_REMOVE && was.catching == RAFT_CATCH_UP_RUNNING))
        return false;
    node->catching = plan.step == PLAN_CATCH_UP ? RAFT_CATCH_UP_FINISHED : RAFT_CATCH_UP_NONE;
    node->lag = 0;
    switch (plan.step) {
    case PLAN_TRANSFER: all->self = plan.id; return was.role == PLAN_VOTER && was.responsive;
    case PLAN_CATCH_UP: return was.role == PLAN_LEARNER;
    case PLAN_ADD: node->role = PLAN_LEARNER; break;
    case PLAN_PROMOTE: node->role = PLAN_VOTER; break;
    default: node->role = PLAN_OUTSIDE;
    }
    for (uint32_t i = 0; i < N; i++) {
        n_voters += all->nodes[i].role == PLAN_VOTER;
        n_live += all->nodes[i].role == PLAN_VOTER && (i + 1 == all->self || all->nodes[i].responsive);
    }
    if (plan.step == PLAN_PROMOTE && was.catching != RAFT_CATCH_UP_FINISHED) return false;
    return 2 * n_live > n_voters && (was.role == PLAN_OUTSIDE) == (plan.step == PLAN_ADD);
}

/* follow - until the plan is no action. */
static struct plan follow(struct plan_view *all, const struct plan_desired *desired, uint64_t seed)
{
    for (int n = 0;; n++) {
        struct plan_view view = shown(all, desired);
        struct plan plan = plan_group(&view, desired), again = plan_group(&view, desired);

        if (plan.step != again.step || plan.id != again.id) cr_assert_fail("seed %d: two plans", (int)seed);
        if (plan.step == PLAN_DONE || plan.step > PLAN_TRANSFER) return plan;
        if (n > 5 * N || !take(all, plan))
            cr_assert_fail("seed %d, step %d: %s: %d", (int)seed, n, plan_text(plan.step), (int)plan.id);
    }
}

Test(plan, every_step_is_safe_and_the_steps_end_where_the_group_belongs)
{
    for (uint64_t seed = 1; seed <= 50000; seed++) {
        struct random random;
        struct plan_view all;
        struct plan_desired desired;
        uint64_t ids[N];

        random_seed(&random, seed);
        choose(&random, &all, &desired, ids);
        follow(&all, &desired, seed);
        all.changing = all.transferring = false; /* calm weather */
        for (struct plan_node *node = all.nodes; node < all.nodes + N; node++) {
            node->linked = node->responsive = node->may_lead = true;
            node->lag = 0;
            if (node->catching == RAFT_CATCH_UP_RUNNING) node->catching = RAFT_CATCH_UP_FINISHED;
        }
        struct plan last = follow(&all, &desired, seed);
        struct plan_view view = shown(&all, &desired);

        if (last.step != PLAN_DONE || all.self != ids[0] || !plan_is_placed(&view, &desired))
            cr_assert_fail("seed %d: %s", (int)seed, plan_text(last.step));
    }
}

static void expect_plan(struct plan_view view, const struct plan_desired *desired, enum plan_step step, uint64_t id)
{
    struct plan plan = plan_group(&view, desired);

    cr_assert(plan.step == step && plan.id == id, "%s %u", plan_text(plan.step), (unsigned)plan.id);
}

Test(plan, a_reader_is_added_last_and_never_promoted)
{
    const struct plan_desired desired = {
        .ids = (uint64_t[]){1, 2, 3}, .n = 3, .readers = (uint64_t[]){4}, .n_readers = 1};

    expect_plan(view_of("1v 2v 3o 4o", ""), &desired, PLAN_ADD, 3);
    expect_plan(view_of("1v 2v 3v 4o", ""), &desired, PLAN_ADD, 4);
    expect_plan(view_of("1v 2v 3v 4sf", ""), &desired, PLAN_DONE, 0);
    expect_plan(view_of("1v 2v 3v 4od 5v", ""), &desired, PLAN_REMOVE, 5);
    expect_plan(view_of("1v 2v 3v 4v", ""), &desired, PLAN_REMOVE, 4);
}

Test(plan, a_voter_leaves_as_soon_as_its_successor_in_the_zone_votes)
{
    struct plan_view view = view_of("1v 2v 3v 4v 5o", "");

    for (uint32_t i = 0; i < view.n; i++) view.nodes[i].domain = 1 + i % 3;
    expect_plan(view, &(struct plan_desired){.ids = (uint64_t[]){4, 5, 3}, .n = 3}, PLAN_TRANSFER, 3);
    view.self = 3;
    expect_plan(view, &(struct plan_desired){.ids = (uint64_t[]){4, 5, 3}, .n = 3}, PLAN_REMOVE, 1);
}

Test(plan, a_reader_is_added_only_if_the_keys_fit)
{
    const struct plan_desired desired = {
        .ids = (uint64_t[]){1, 2, 3}, .n = 3, .readers = (uint64_t[]){4}, .n_readers = 1};
    struct plan_view view = view_of("1v 2v 3v 4o", "");

    view.nodes[3].fit = PLAN_FIT_UNKNOWN;
    expect_plan(view, &desired, PLAN_DONE, 0);
    view.nodes[3].fit = PLAN_FIT_TOO_SMALL;
    expect_plan(view, &desired, PLAN_WAIT_READER_MEMORY, 4);
}
