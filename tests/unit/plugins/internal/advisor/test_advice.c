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
    struct estimates nodes[] = {{.state = ADVISOR_FOLLOWING}, ready(1e6, 0.4, 0.2), ready(3e6, 0.2, 0.24)};
    struct advice advice;

    advice_make(nodes, 3, &advice);
    cr_assert_str_eq(advice.total.policies[0].name, "arc");
    cr_assert_float_eq(advice.total.policies[0].miss_ratio, 0.23, 1e-4);
    cr_assert_float_eq(advice.total.current_ratio, 0.25, 1e-4);
    nodes[2].state = ADVISOR_COLLECTING;
    advice_make(nodes, 3, &advice);
    cr_assert(advice.action == ADVICE_NONE && strstr(advice.message, "not enough traffic") != NULL);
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
