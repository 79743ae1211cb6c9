/* This file tests how a cursor follows SELECT through the queue of a transaction. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "core/command/transaction.h"

Test(transaction_cursor, follows_only_a_valid_select_that_has_yet_to_run)
{
    static const struct command select = {.shape = SHAPE_CHOOSES_DB}, other = {0};
    static const struct {
        const struct command *command;
        const char *argument;
        bool has_reply;
        uint8_t recorded_db, expected_db;
    } steps[] = {{&other, "9", false, 1, 1},   {&select, "2", true, 1, 1},   {&select, "3", false, 2, 2},
                 {&select, "16", false, 2, 3}, {&select, "-1", false, 2, 3}, {&select, "4", true, 2, 3},
                 {&select, "0", false, 2, 3},  {&other, "9", false, 2, 0}};
    struct queued *all[sizeof steps / sizeof *steps];
    struct transaction t = {0};
    size_t n = 0;

    cr_expect_not(transaction_next(&t, &(struct transaction_cursor){0}));
    for (size_t i = sizeof steps / sizeof *steps; i-- > 0; t.first = all[i]) {
        all[i] = malloc(sizeof *all[i] + 2 * sizeof *all[i]->argv);
        *all[i] = (struct queued){
            .next = t.first, .command = steps[i].command, .db = steps[i].recorded_db, .has_reply = steps[i].has_reply};
        all[i]->argv[1] = slice_of_text(steps[i].argument);
    }
    for (struct transaction_cursor at = {0}; transaction_next(&t, &at); n++)
        cr_expect(at.q == all[n] && at.db == steps[n].expected_db, "step %zu", n);
    cr_expect_eq(n, sizeof steps / sizeof *steps);
    while (n > 0) free(all[--n]);
}
