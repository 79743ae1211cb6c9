/* This file keeps the list of command filters, and calls them (see filter.h). */
#include "core/command/filter.h"

#include "core/command/execute.h"

void filters_add(struct filter_list *list, const struct command_filter *filter)
{
    uint32_t n = 0;

    while (list->all[n] != NULL) n++;
    ASSERT(n < FILTERS_MAX);
    ASSERT(filter->review == NULL || list->reviewing == 0);
    list->all[n] = filter;
    if (filter->after != NULL) list->measuring |= 1u << n;
    if (filter->review != NULL) list->reviewing |= 1u << n;
    if (filter->follows_scripts) list->following |= 1u << n;
}

uint32_t filters_bit(const struct filter_list *list, const struct command_filter *filter)
{
    for (uint32_t i = 0; list->all[i] != NULL; i++)
        if (list->all[i] == filter) return 1u << i;
    return 0;
}

bool filter_is_enabled(const struct call *call, const struct command_filter *filter)
{
    const struct filter_list *list = &call->executor->filters;

    for (uint32_t bits = filters_enabled(list); bits != 0; bits &= bits - 1)
        if (list->all[__builtin_ctz(bits)] == filter) return true;
    return false;
}

bool filters_before(struct call *call, enum filter_selection selection, bool again)
{
    for (const struct command_filter *const *at = call->executor->filters.all; *at != NULL; at++)
        if ((*at)->selects == selection && (*at)->before != NULL && !(*at)->before(call, again))
            return false;
    return true;
}

void filters_after(const struct call *call, enum filter_selection selection,
                   const struct command_outcome *outcome)
{
    const struct filter_list *list = &call->executor->filters;
    uint32_t bits = list->measuring;

    if (selection == FILTER_ALL) bits &= filters_enabled(list);
    for (; bits != 0; bits &= bits - 1) {
        const struct command_filter *filter = list->all[__builtin_ctz(bits)];

        if (filter->selects == selection) filter->after(call, outcome);
    }
}

enum review_result filters_review(struct call *call, struct loom_slice error)
{
    const struct filter_list *list = &call->executor->filters;

    ASSERT(list->reviewing != 0);
    return list->all[__builtin_ctz(list->reviewing)]->review(call, error);
}

__attribute__((noinline)) void filters_report_slow(const struct call *call, uint64_t took_ns)
{
    filters_after(call, FILTER_SLOW, &(struct command_outcome){.took_ns = took_ns});
}

__attribute__((noinline)) void filters_report_error(const struct call *call,
                                                    struct loom_slice error)
{
    filters_after(call, FILTER_ADMINISTRATIVE, &(struct command_outcome){.error = error});
}
