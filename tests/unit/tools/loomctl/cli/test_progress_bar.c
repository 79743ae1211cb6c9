/* This file tests the text of the progress bar. */
#include <criterion/criterion.h>

#include "tools/loomctl/cli/progress_bar.h"

Test(meter, line)
{
    char at[160];

    cr_assert_str_eq(progress_bar_line(at, sizeof at, "checking", 1 << 20, 4 << 20, 0),
                     "checking [######..................]  25%  1.0 MiB of 4.0 MiB");
    cr_assert_str_eq(progress_bar_line(at, sizeof at, "checking", 4 << 20, 4 << 20, 2000000000),
                     "checking [########################] 100%  4.0 MiB of 4.0 MiB, 2.0 MiB/s");
    cr_assert_str_eq(progress_bar_line(at, sizeof at, "checking", 9, 3, 0),
                     "checking [########################] 100%  9 B of 3 B", "never beyond the end");
    cr_assert_str_eq(progress_bar_line(at, sizeof at, "checking", 512, 0, 0), "checking: 512 B");
    progress_bar_line(at, 20, "checking", 1, 2, 1);
    cr_assert_str_eq(at, "checking [#########", "cut, not overrun");
}
