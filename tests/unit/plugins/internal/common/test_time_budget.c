/* This file tests time budgets. It lets time pass by moving a budget's last reading back. */
#include <criterion/criterion.h>

#include "plugins/internal/common/time_budget.h"

#define MAX_NS UINT64_C(1000000000)

static void pass_time(struct time_budget *b, uint64_t ns) { b->at_ns -= ns; }

Test(time_budget, slow_work_is_charged_its_real_time)
{
    struct time_budget b = {.max_ns = MAX_NS};

    time_budget_charge(&b, MAX_NS / 2);
    pass_time(&b, MAX_NS / 2);
    time_budget_charge(&b, 1);
    cr_assert_geq(b.debt_ns, MAX_NS);
}

Test(time_budget, a_pause_during_the_work_is_soon_paid_off)
{
    struct time_budget b = {.max_ns = MAX_NS};

    time_budget_charge(&b, 1);
    pass_time(&b, 100 * MAX_NS);
    time_budget_charge(&b, 1);
    pass_time(&b, 3 * MAX_NS);
    cr_assert_eq(time_budget_left_ns(&b), MAX_NS);
}
