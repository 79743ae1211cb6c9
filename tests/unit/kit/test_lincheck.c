/* This file tests the lincheck program with each kind of input line and each exit code. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

TestSuite(lincheck);

static char output[8192];

/* What it ends with; what it said is in said. */
static int lincheck(const char *args, const char *history)
{
    char name[] = "/tmp/lincheck.XXXXXX", command[512];
    int fd = mkstemp(name);
    size_t n = strlen(history);
    FILE *out;

    cr_assert(fd >= 0 && write(fd, history, n) == (ssize_t)n);
    close(fd);
    snprintf(command, sizeof command, "%s/tests/lincheck %s < %s 2>&1", getenv("LOOM_BUILD_DIR"), args, name);
    out = popen(command, "r");
    cr_assert_not_null(out);
    n = fread(output, 1, sizeof output - 1, out);
    output[n] = '\0';
    int status = pclose(out);
    unlink(name);
    cr_assert(WIFEXITED(status), "%s", output);
    return WEXITSTATUS(status);
}

Test(lincheck, every_kind)
{
    cr_assert_eq(lincheck("", "# a comment\n\n"
                              "1 x read nil 1 2\n"
                              "1 x write a%20b ok 3 4\n"
                              "2 x read a%20b 5 6\n"
                              "2 x cas a%20b % 1 7 8\n"
                              "2 x read % 9 10\n"
                              "1 x delete 1 11 12\n"
                              "1 x setnx %6eil 1 13 14\n"
                              "1 x setnx b 0 15 16\n"
                              "1 x delete ok 17 18\n"
                              "3 y incr 1 1 1 2\n"
                              "3 y incr 5 6 3 4\n"
                              "4 y write 9 fail 5 6\n"
                              "4 y incr 1 ? 5 -\n"
                              "4 y write 8 ok 7 -\n"
                              "3 y cas nil 1 0 9 10\n"
                              "3 y read 7 11 12\n"),
                 0, "%s", output);
    cr_assert_str_eq(output, "15 operations, 2 keys: linearizable\n");
}

Test(lincheck, violation)
{
    cr_assert_eq(lincheck("", "1 x write a ok 1 2\n2 x read nil 3 4\n"), 1, "%s", output);
    cr_assert_str_eq(output, "not linearizable: key 'x': no order of these 2 operations gives the "
                             "answers that clients got\n"
                             "  client 1    write 'a'                      |--|\n"
                             "  client 2    read: nothing                        |--|\n"
                             "  Up to 4 all was possible; then came the answer of client 2, read: "
                             "nothing.\n");
}

Test(lincheck, undecided)
{
    cr_assert_eq(lincheck("--steps 1", "1 x incr 1 1 1 9\n2 x incr 1 2 1 9\n3 x incr 1 3 1 9\n"), 3, "%s", output);
    cr_assert_eq(lincheck("--steps 9 --mib 1", "1 x incr 1 1 1 9\n2 x incr 1 2 1 9\n"), 0);
}

Test(lincheck, what_it_cannot_read)
{
    static const char *const lines[] = {"1 x",
                                        "z x read 1 1 2",
                                        "1 x reed 1 1 2",
                                        "1 x read 1 1",
                                        "1 x read 1 2 1",
                                        "1 x read %2 1 2",
                                        "1 x read %zz 1 2",
                                        "1 x write nil ok 1 2",
                                        "1 x write a 1 1 2",
                                        "1 x setnx a ok 1 2",
                                        "1 x incr a 1 1 2",
                                        "1 x incr 1 b 1 2",
                                        "1 x read 1 a 2",
                                        "1 x read 1 1 b",
                                        "1 x cas a 1 1 2",
                                        "1 x read 1 1 2 3",
                                        "1 %4 read 1 1 2",
                                        "5000000000 x read 1 1 2"};

    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        cr_assert_eq(lincheck("", lines[i]), 2, "%s: %s", lines[i], output);
        cr_assert_eq(strncmp(output, "lincheck: line 1: ", 18), 0, "%s", output);
    }
    cr_assert_eq(lincheck("--steps", ""), 2);
    cr_assert_eq(lincheck("--what 1", ""), 2);
    cr_assert_eq(lincheck("", ""), 0);
}
