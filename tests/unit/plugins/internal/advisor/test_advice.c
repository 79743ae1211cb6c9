/* This file tests the decisions that follow from estimates, and the formats that carry them. */
#include <criterion/criterion.h>

#include "core/base/mem.h"
#include "plugins/internal/advisor/advice.h"
#include "plugins/internal/advisor/board.h"
#include "plugins/internal/advisor/trace_recorder.h"

static struct estimates ready(double n_reads, double lru, double arc)
{
    return (struct estimates){.node = "a\"b",
                              .policy = "lru",
                              .state = ADVISOR_READY,
                              .max_bytes = 1000,
                              .fill = 1,
                              .led_share = 1,
                              .supports_halving = true,
                              .n_reads = n_reads,
                              .miss_ratio = lru,
                              .current_ratio = lru,
                              .n_policies = 2,
                              .policies = {{"lru", lru}, {"arc", arc}},
                              .has_curve = true,
                              .curve = {lru + 0.2, lru + 0.1, lru, lru, lru}};
}

static const char *command_for(struct estimates node)
{
    static struct advice advice;

    advice_make(&node, 1, &advice);
    return advice.command;
}

Test(advice, recommends_one_change_only_if_it_is_worth_it)
{
    struct estimates node = ready(1e6, 0.3, 0.298);

    cr_assert_str_eq(command_for(node), "");
    node.curve[4] = 0.1;
    cr_assert_str_eq(command_for(node), "CONFIG SET storage.max_memory 4000");
    node.curve[3] = 0.2;
    cr_assert_str_eq(command_for(node), "CONFIG SET storage.max_memory 2000");
    node.policies[1].miss_ratio = 0.25;
    cr_assert_str_eq(command_for(node), "CONFIG SET eviction.policy arc");
    node.only_expiring = true;
    cr_assert_str_eq(command_for(node), "CONFIG SET eviction.policy volatile-arc");
    node = ready(1e6, 0.3, 0.3);
    node.curve[1] = 0.3;
    cr_assert_str_eq(command_for(node), "CONFIG SET storage.max_memory 500");
    node.reserved_bytes = 7000;
    cr_assert_str_eq(command_for(node), "CONFIG SET storage.max_memory 7500");
    node.only_expiring = true;
    cr_assert_str_eq(command_for(node), "");
    node.only_expiring = false;
    node.fill = 0.4;
    cr_assert_str_eq(command_for(node), "");
}

Test(advice, weighs_each_node_by_its_reads)
{
    struct estimates nodes[] = {
        {.policy = "lru", .state = ADVISOR_FOLLOWING}, ready(1e6, 0.4, 0.2), ready(3e6, 0.2, 0.24)};
    struct advice advice;

    advice_make(nodes, 3, &advice);
    cr_assert_str_eq(advice.total.policies[0].name, "arc");
    cr_assert_float_eq(advice.total.policies[0].miss_ratio, 0.23, 1e-4);
    cr_assert_float_eq(advice.total.current_ratio, 0.25, 1e-4);
    nodes[2].state = ADVISOR_COLLECTING;
    advice_make(nodes, 3, &advice);
    cr_assert(advice.action == ADVICE_NONE && strstr(advice.message, "not enough traffic") != NULL);
}

Test(advice, is_withheld_as_far_as_the_simulation_differs_from_the_real_cache)
{
    struct estimates node = ready(1e6, 0.3, 0.28);

    node.curve[1] = 0.3;
    node.miss_ratio = 0.285;
    cr_assert_str_eq(command_for(node), "");
    node.policies[1].miss_ratio = 0.2;
    cr_assert_str_eq(command_for(node), "CONFIG SET eviction.policy arc");
}

/* The first node is a follower, and the other two lead half of the keys each. */
Test(advice, needs_current_evidence_from_every_leader)
{
    const enum advice_action expected[] = {ADVICE_MEMORY, ADVICE_NONE, ADVICE_NONE, ADVICE_NONE,
                                           ADVICE_KEEP,   ADVICE_KEEP, ADVICE_KEEP, ADVICE_KEEP};

    for (size_t i = 0; i < sizeof expected / sizeof *expected; i++) {
        struct estimates nodes[3];
        struct advice advice;

        for (size_t k = 0; k < 3; k++) {
            nodes[k] = ready(k == 1 ? 1e6 : 10, 0.3, 0.3);
            nodes[k].curve[1] = 0.3;
            nodes[k].led_share = 0.5;
        }
        nodes[0].state = i == 1 ? ADVISOR_NO_EVICTION : ADVISOR_FOLLOWING;
        if (i == 2) nodes[2].state = ADVISOR_COLLECTING;
        if (i == 3) strcpy(nodes[0].policy, "arc");
        if (i == 4) nodes[0].max_bytes /= 2;
        if (i == 5) nodes[0].fill = 0;
        if (i == 6) nodes[2].supports_halving = false;
        advice_make(nodes, i == 7 ? 2 : 3, &advice);
        cr_assert_eq(advice.action, expected[i], "case %zu: %s", i, advice.message);
    }
}

Test(board, keeps_only_complete_and_recent_messages)
{
    const struct estimates sent = ready(1e6, 0.5, 0.25);
    static struct board board;
    char message[ESTIMATES_PACKED_BYTES];
    struct pack p = pack_into(message, sizeof message);
    size_t n;

    estimates_pack(&p, &sent);
    for (size_t bytes = 0; bytes < packed(&p).len; bytes++) board_receive(&board, slice_of(message, bytes), 1);
    cr_assert_eq(board.n_peers, 0);
    for (int i = 0; i < 2; i++) board_receive(&board, packed(&p), 1);
    struct estimates *all = board_copy(&board, false, BOARD_EXPIRY_MS, &n);

    cr_assert(n == 2 && all[1].policies[1].miss_ratio == 0.25 && all[1].has_curve && all[1].max_bytes == 1000);
    cr_assert(all[1].supports_halving && all[1].led_share == 1);
    mem_free(MEM_OTHER, all);
    mem_free(MEM_OTHER, board_copy(&board, false, 1 + BOARD_EXPIRY_MS, &n));
    cr_assert_eq(n, 1);
    board_free(&board);
}

/* The expected value is the reference implementation's test vector for eight bytes. */
Test(trace, hashes_with_siphash)
{
    const uint64_t secret[2] = {0x0706050403020100, 0x0f0e0d0c0b0a0908};

    cr_assert_eq(trace_siphash(secret, 0x0706050403020100), 0x93f5f5799a932462);
}
