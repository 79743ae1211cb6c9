/* This file tests the linearizability checker against histories with known results and against a brute-force search. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lin_history.h"

static struct lin *lin;
static struct lin_report report;

static void begin(void) { lin = lin_open(); }
static void end(void) { lin_close(lin); }
/* Asserted very often: what Criterion tells its parent about each would take most of the time. */
#define MUST(condition, ...)                                                                                           \
    do {                                                                                                               \
        if (!(condition)) cr_assert(false, "" __VA_ARGS__);                                                            \
    } while (0)

TestSuite(lin, .init = begin, .fini = end);

static void again(void)
{
    end();
    begin();
}

static enum lin_result check(const struct step *steps, size_t n)
{
    again();
    for (size_t i = 0; i < n; i++) history_add(lin, "x", &steps[i]);
    return lin_check(lin, NULL, &report);
}
#define CHECK(...)                                                                                                     \
    check((const struct step[]){__VA_ARGS__}, sizeof((const struct step[]){__VA_ARGS__}) / sizeof(struct step))

#define READ(client, result, invoke, ret) {LIN_READ, client, NONE, NONE, result, invoke, ret}
#define WRITE(client, value, invoke, ret) {LIN_WRITE, client, value, NONE, NONE, invoke, ret}
#define DELETE(client, answer, invoke, ret) {LIN_DELETE, client, NONE, NONE, answer, invoke, ret}
#define INCR(client, by, result, invoke, ret) {LIN_INCR, client, by, NONE, result, invoke, ret}
#define SETNX(client, value, answer, invoke, ret) {LIN_SETNX, client, value, NONE, answer, invoke, ret}
#define CAS(client, old, value, answer, invoke, ret) {LIN_CAS, client, value, old, answer, invoke, ret}

Test(lin, registers)
{
    cr_assert_eq(lin_check(lin, NULL, &report), LIN_OK, "nothing at all");
    cr_assert_eq(CHECK(READ(1, NONE, 1, 2), WRITE(1, 1, 3, 4), READ(1, 1, 5, 6)), LIN_OK);
    cr_assert_eq(CHECK(READ(1, 1, 1, 2)), LIN_VIOLATION, "nobody wrote it");
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 2), READ(1, NONE, 3, 4)), LIN_VIOLATION);
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 10), READ(2, 1, 2, 3), READ(3, NONE, 4, 5)), LIN_VIOLATION, "seen, and then not");
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 10), READ(2, NONE, 2, 3), READ(3, 1, 4, 5)), LIN_OK);
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 2), WRITE(2, 2, 3, 4), READ(3, 1, 5, 6)), LIN_VIOLATION);
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 4), WRITE(2, 2, 3, 5), READ(3, 1, 6, 7)), LIN_OK, "they overlap");
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 4), WRITE(2, 2, 3, 5), READ(3, 1, 6, 7), READ(3, 2, 8, 9)), LIN_VIOLATION);
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 2), READ(2, NONE, 2, 3)), LIN_OK, "equal times overlap");
}

/* Two operations of client 1 and then a read of client 2, on a key that was never written; each is
 * { kind, value or result, outcome, order }. */
struct ordered {
    enum lin_kind kind;
    const char *value;
    enum lin_outcome outcome;
    uint64_t order;
};

static enum lin_result in_order(struct ordered a, struct ordered b, const char *seen)
{
    const struct ordered all[] = {a, b, {LIN_READ, seen, LIN_DONE, 0}};

    again();
    for (uint32_t i = 0; i < 3; i++) {
        struct loom_slice value = slice_of(all[i].value, all[i].value ? strlen(all[i].value) : 0);
        const struct lin_op op = {.client = i < 2 ? 1 : 2,
                                  .kind = all[i].kind,
                                  .outcome = all[i].outcome,
                                  .key = slice_of("x", 1),
                                  .value = value,
                                  .result = value,
                                  .invoke = i < 2 ? 1 : 20,
                                  .ret = i < 2 ? 10 : 30,
                                  .order = all[i].order};

        cr_assert(lin_add(lin, &op));
    }
    return lin_check(lin, NULL, &report);
}

Test(lin, what_a_client_sends_at_once_has_an_order)
{
    const struct ordered write1 = {LIN_WRITE, "1", LIN_DONE, 1}, write2 = {LIN_WRITE, "2", LIN_DONE, 2};
    const struct ordered early = {LIN_READ, "2", LIN_DONE, 1}, lost = {LIN_WRITE, "2", LIN_UNKNOWN, 2};
    struct ordered free1 = write1, free2 = write2;

    cr_assert_eq(in_order(write1, write2, "2"), LIN_OK);
    cr_assert_eq(in_order(write1, write2, "1"), LIN_VIOLATION, "the later one came first");
    free1.order = free2.order = 0;
    cr_assert_eq(in_order(free1, free2, "1"), LIN_OK);
    cr_assert_eq(in_order(early, write2, "2"), LIN_VIOLATION, "it saw what came after it");
    cr_assert_eq(in_order(early, lost, "2"), LIN_VIOLATION, "whether that was answered or not");
    cr_assert_eq(in_order(write1, lost, "2"), LIN_OK);
    cr_assert_eq(in_order(write1, lost, "1"), LIN_OK);
}

Test(lin, without_an_answer)
{
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 0), READ(2, NONE, 2, 3)), LIN_OK, "it may never happen");
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 0), READ(2, NONE, 2, 3), READ(2, 1, 90, 91)), LIN_OK, "or late");
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 0), READ(2, 1, 2, 3), READ(2, NONE, 4, 5)), LIN_VIOLATION, "but once");
    cr_assert_eq(CHECK(WRITE(1, 1, 5, 0), READ(2, 1, 2, 3)), LIN_VIOLATION, "and not before");
    cr_assert_eq(CHECK(INCR(1, 1, 1, 1, 0), INCR(1, 1, 1, 1, 0), INCR(2, 1, 3, 4, 5)), LIN_OK);
    cr_assert_eq(CHECK(INCR(1, 1, 1, 1, 0), INCR(1, 1, 1, 1, 0), INCR(2, 1, 4, 4, 5)), LIN_VIOLATION);
    cr_assert_eq(CHECK(INCR(1, 1, 1, 1, 0), READ(2, 1, 3, 4), INCR(1, 1, 1, 5, 0), READ(2, 2, 6, 7)), LIN_OK,
                 "first the one, then the other");
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 2), DELETE(3, 0, 3, 0), SETNX(2, 7, LIN_YES, 4, 5)), LIN_OK);
    cr_assert_eq(CHECK(WRITE(1, 1, 1, 2), SETNX(2, 7, LIN_YES, 4, 5)), LIN_VIOLATION);
}

Test(lin, kinds)
{
    cr_assert_eq(CHECK(INCR(1, 1, 1, 1, 2), INCR(1, 5, 6, 3, 4), READ(1, 6, 5, 6)), LIN_OK);
    cr_assert_eq(CHECK(INCR(1, 1, 1, 1, 9), INCR(2, 1, 1, 1, 9)), LIN_VIOLATION, "lost update");
    cr_assert_eq(CHECK(INCR(1, 1, 2, 1, 9), INCR(2, 1, 1, 1, 9)), LIN_OK);
    cr_assert_eq(CHECK(SETNX(1, 1, LIN_YES, 1, 9), SETNX(2, 2, LIN_YES, 1, 9)), LIN_VIOLATION);
    cr_assert_eq(CHECK(SETNX(1, 1, LIN_NO, 1, 9), SETNX(2, 2, LIN_YES, 1, 9)), LIN_OK);
    cr_assert_eq(CHECK(DELETE(1, LIN_NO, 1, 9), WRITE(2, 1, 1, 9)), LIN_OK);
    cr_assert_eq(CHECK(WRITE(2, 1, 1, 2), DELETE(1, LIN_NO, 3, 4)), LIN_VIOLATION);
    cr_assert_eq(CHECK(WRITE(2, 1, 1, 2), DELETE(1, LIN_NOT_TOLD, 3, 4), READ(1, NONE, 5, 6)), LIN_OK);
    cr_assert_eq(CHECK(CAS(1, NONE, 3, LIN_YES, 1, 2), CAS(2, 3, 4, LIN_YES, 3, 4), CAS(1, 3, 5, LIN_NO, 5, 6),
                       READ(1, 4, 7, 8)),
                 LIN_OK);
    cr_assert_eq(CHECK(WRITE(1, 3, 1, 2), CAS(1, 3, 4, LIN_YES, 3, 9), CAS(2, 3, 5, LIN_YES, 3, 9)), LIN_VIOLATION);
}

Test(lin, bytes_failures_and_nonsense)
{
    struct lin_op op = {.kind = LIN_WRITE, .key = slice_of("x", 1), .invoke = 1, .ret = 2};

    op.value = slice_of("a\0b", 3);
    cr_assert(lin_add(lin, &op));
    op = (struct lin_op){.kind = LIN_READ, .key = slice_of("x", 1), .invoke = 3, .ret = 4};
    op.result = slice_of("a\0b", 3);
    cr_assert(lin_add(lin, &op));
    op.kind = LIN_WRITE, op.outcome = LIN_FAILED, op.value = slice_of("never", 5);
    cr_assert(lin_add(lin, &op));
    cr_assert_eq(lin_check(lin, NULL, &report), LIN_OK);
    cr_assert_eq(report.n_ops, 2);
    op = (struct lin_op){.kind = LIN_READ, .key = slice_of("x", 1), .invoke = 5, .ret = 6};
    op.result = slice_of("", 0);
    cr_assert(lin_add(lin, &op));
    cr_assert_eq(lin_check(lin, NULL, &report), LIN_VIOLATION, "empty is not absent");
    op.ret = 4;
    cr_assert(!lin_add(lin, &op), "answered before it was asked");
    op = (struct lin_op){.kind = LIN_INCR, .key = slice_of("x", 1), .value = slice_of("z", 1)};
    cr_assert(!lin_add(lin, &op));
}

Test(lin, says_which_operations_contradict_each_other)
{
    struct step steps[] = {WRITE(1, 1, 10, 11), READ(2, 1, 12, 13), WRITE(1, 2, 14, 15), READ(2, 2, 16, 17),
                           WRITE(3, 3, 16, 20), READ(2, 2, 21, 22), WRITE(4, 4, 18, 0),  READ(1, 3, 23, 24),
                           WRITE(1, 5, 25, 26), READ(2, 5, 27, 28)};

    cr_assert_eq(check(steps, 10), LIN_VIOLATION);
    cr_assert_str_eq(report.text,
                     "key 'x': no order of these 3 operations gives the answers that clients got\n"
                     "  client 1    write '2'                      |--|\n"
                     "  client 3    write '3'                            |--|\n"
                     "  client 2    read: '2'                                  |--|\n"
                     "  Whatever is not shown: it is so even if that happened at another time.\n"
                     "  Up to 22 all was possible; then came the answer of client 2, read: '2'.\n",
                     "%s", report.text);
}

/* ---- every order ----------------------------------------------------------------------------- */

/* What the key is after this; -2: its answer does not fit. */
static int after(const struct step *s, int value)
{
    bool told = s->ret != 0;

    switch (s->kind) {
    case LIN_READ: return told && s->result != value ? -2 : value;
    case LIN_WRITE: return s->value;
    case LIN_DELETE: return told && s->result != (value != NONE) ? -2 : NONE;
    case LIN_INCR: value = (value == NONE ? 0 : value) + s->value; return told && s->result != value ? -2 : value;
    case LIN_SETNX:
        if (told && s->result != (value == NONE)) return -2;
        return value == NONE ? s->value : value;
    case LIN_CAS:
        if (told && s->result != (value == s->old)) return -2;
        return value == s->old ? s->value : value;
    }
    return -2;
}

static bool some_order(const struct step *steps, uint32_t n, uint32_t happened, int value)
{
    bool all = true;

    for (uint32_t i = 0; i < n; i++) {
        bool first = true;
        if (happened >> i & 1) continue;
        if (steps[i].ret != 0) all = false;
        for (uint32_t k = 0; k < n; k++)
            if (!(happened >> k & 1) && steps[k].ret != 0 && steps[k].ret < steps[i].invoke) first = false;
        int next = first ? after(&steps[i], value) : -2;
        if (next != -2 && some_order(steps, n, happened | 1u << i, next)) return true;
    }
    return all;
}

/* Small histories with answers that are often wrong. */
Test(lin, agrees_with_trying_every_order)
{
    uint32_t keys[8], n_good = 0, n_bad = 0;
    struct step steps[8];
    struct random random;

    random_seed(&random, 1);
    for (int round = 0; round < 40000; round++) {
        struct history_plan plan = {.n = 2 + (uint32_t)random_below(&random, 6), .keys = 1};
        plan.clients = 1 + (uint32_t)random_below(&random, 4);
        plan.unknown_pct = (uint32_t)random_below(&random, 3) * 20;
        plan.registers = random_below(&random, 4) == 0;
        history_make(&plan, &random, steps, keys);
        for (uint64_t k = random_below(&random, 3); k > 0; k--) {
            struct step *step = &steps[random_below(&random, plan.n)];
            bool value = step->kind == LIN_READ || step->kind == LIN_INCR;
            step->result = (int)random_below(&random, value ? 5 : 2);
        }
        bool good = some_order(steps, plan.n, 0, NONE);
        n_good += good;
        n_bad += !good;
        enum lin_result check_result = check(steps, plan.n);
        MUST(check_result == good ? LIN_OK : LIN_VIOLATION, "round %d\n%s", round, report.text);
    }
    MUST(n_good > 5000 && n_bad > 5000, "%u good, %u bad", n_good, n_bad);
}

/* ---- long ones ------------------------------------------------------------------------------- */

#if defined __SANITIZE_ADDRESS__ || defined __SANITIZE_THREAD__
#define SECONDS_MAX 10
#else
#define SECONDS_MAX 3 /* against a search that explodes; a shared processor doubles it */
#endif
#define LONG 10000
static struct step steps[LONG];
static uint32_t step_keys[LONG];

static enum lin_result check_long(double *ret_s)
{
    struct timespec from, to;
    enum lin_result check_result;

    again();
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &from);
    history_add_all(lin, steps, step_keys, LONG);
    check_result = lin_check(lin, NULL, &report);
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &to);
    *ret_s = (double)(to.tv_sec - from.tv_sec) + (double)(to.tv_nsec - from.tv_nsec) / 1e9;
    return check_result;
}

static const struct history_plan plans[] = {
    {LONG, 1, 1, 0, true},  {LONG, 10, 1, 0, true},   {LONG, 16, 1, 1, true},    {LONG, 10, 50, 5, true},
    {LONG, 5, 1, 0, false}, {LONG, 10, 20, 0, false}, {LONG, 10, 100, 2, false},
};

Test(lin, long_histories_in_less_than_a_second)
{
    struct random random;

    random_seed(&random, 2);
    for (uint32_t i = 0; i < sizeof plans / sizeof plans[0]; i++) {
        double s;
        history_make(&plans[i], &random, steps, step_keys);
        cr_assert_eq(check_long(&s), LIN_OK, "plan %u: %s", i, report.text);
        cr_assert_lt(s, SECONDS_MAX, "plan %u", i);
    }
}

/* One read of a long good history sees what was overwritten long before. */
Test(lin, SLOW_long_histories_with_one_wrong_answer)
{
    struct random random;

    random_seed(&random, 3);
    for (uint32_t i = 0; i < 4; i++) {
        double s;
        history_make(&plans[i], &random, steps, step_keys);
        for (uint32_t k = LONG * 3 / 4; k < LONG; k++) {
            if (steps[k].kind != LIN_READ || steps[k].ret == 0 || steps[k].result == NONE) continue;
            for (uint32_t old = 0; old < LONG / 2; old++) {
                if (steps[old].kind != LIN_WRITE || step_keys[old] != step_keys[k] || steps[old].ret == 0) continue;
                steps[k].result = steps[old].value;
                break;
            }
            break;
        }
        cr_assert_eq(check_long(&s), LIN_VIOLATION, "plan %u: %s", i, report.text);
        cr_assert_lt(s, 2 * SECONDS_MAX, "plan %u", i);
        cr_assert_lt(strlen(report.text), 1000, "%s", report.text);
    }
}

Test(lin, gives_up_at_its_limits)
{
    struct history_plan plan = {2000, 40, 1, 10, false};
    struct lin_limits limits = {.steps = 50};
    struct random random;

    random_seed(&random, 4);
    history_make(&plan, &random, steps, step_keys);
    history_add_all(lin, steps, step_keys, plan.n);
    cr_assert_eq(lin_check(lin, &limits, &report), LIN_UNDECIDED);
    cr_assert_str_eq(report.text, "key 'k0': undecided after 50 operations tried");
    cr_assert_eq(report.n_undecided, 1);
    limits = (struct lin_limits){.bytes = 40000};
    cr_assert_eq(lin_check(lin, &limits, &report), LIN_UNDECIDED);
    history_add(lin, "y", &(struct step)READ(1, 1, 1, 2));
    cr_assert_eq(lin_check(lin, &limits, &report), LIN_VIOLATION, "whatever else is undecided");
}
