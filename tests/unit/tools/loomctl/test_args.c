/* This file tests the command line parser of loomctl and its error messages. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "tools/loomctl/args.h"
#include "tools/loomctl/files.h"

#define WORDS_MAX 16

/* A line split at blanks, as a shell would without quotes. */
static int parse(const char *line, struct ctl_args *ret, struct error *error)
{
    static char copy[512]; /* args borrow it */
    char *argv[WORDS_MAX] = {"loomctl"};
    int argc = 1;

    snprintf(copy, sizeof copy, "%s", line);
    for (char *word = strtok(copy, " "); word != NULL && argc < WORDS_MAX; word = strtok(NULL, " "))
        argv[argc++] = word;
    *error = (struct error){0};
    return ctl_args_parse(argc, argv, ret, error);
}

Test(args, files_commands)
{
    struct ctl_args args;
    struct error error;

    cr_assert_eq(parse("wal verify", &args, &error), 0, "%s", error.text);
    cr_assert_str_eq(args.command->name, "wal verify");
    cr_assert(args.command->offline && args.n_words == 0);
    cr_assert_eq(parse("wal verify /data", &args, &error), 0, "%s", error.text);
    cr_assert_str_eq(args.words[0], "/data");
    cr_assert_eq(parse("wal repair /data --truncate-at 4:8192", &args, &error), 0, "%s", error.text);
    cr_assert_str_eq(args.truncate_at, "4:8192");
    cr_assert(!args.yes);
    cr_assert_eq(parse("wal --yes repair --truncate-at=4:0 d", &args, &error), 0, "%s", error.text);
    cr_assert(args.yes);
    cr_assert_eq(parse("wal show", &args, &error), 0, "%s", error.text);
    cr_assert(args.group == -1 && args.from == 0 && args.limit == 0, "nothing was asked for");
    cr_assert_eq(parse("wal show d --group 0 --from 18446744073709551615 --limit 1000000", &args, &error), 0, "%s",
                 error.text);
    cr_assert(args.group == 0 && args.from == UINT64_MAX && args.limit == 1000000);
    cr_assert_eq(parse("restore backup.loom /data", &args, &error), 0, "%s", error.text);
    cr_assert(args.command->offline && args.n_words == 2);
    cr_assert_eq(parse("backup backup.loom", &args, &error), 0, "%s", error.text);
    cr_assert(!args.command->offline);
}

Test(args, cluster_commands)
{
    struct ctl_args args;
    struct error error;

    cr_assert_eq(parse("cluster status --json", &args, &error), 0, "%s", error.text);
    cr_assert_str_eq(args.command->name, "cluster status");
    cr_assert(args.json && !args.command->offline);
    cr_assert_eq(parse("cluster transfer 3 node-b", &args, &error), 0, "%s", error.text);
    cr_assert_str_eq(args.words[1], "node-b");
    cr_assert_eq(parse("cluster recover", &args, &error), 0, "%s", error.text);
    cr_assert(!args.unsafe);
    cr_assert_eq(parse("cluster --unsafe recover", &args, &error), 0, "%s", error.text);
    cr_assert(args.unsafe && !args.partial && !args.yes);
    cr_assert_eq(parse("cluster recover --unsafe --partial --yes", &args, &error), 0, "%s", error.text);
    cr_assert(args.unsafe && args.partial && args.yes);
    cr_assert_eq(parse("backup --partial f", &args, &error), 0, "%s", error.text);
    cr_assert(args.partial);
}

Test(args, refused)
{
    static const char *const lines[][2] = {
        {"wal", "unknown command: wal"},
        {"wal nonsense", "unknown command: wal"},
        {"cluster", "unknown command: cluster"},
        {"cluster remove", "expected loomctl cluster remove NAME"},
        {"cluster remove a --unsafe", "--unsafe applies to loomctl cluster recover"},
        {"wal verify a b", "expected loomctl wal verify [DIR | FILE]"},
        {"wal repair", "expected loomctl wal repair DIR --truncate-at"},
        {"backup", "expected loomctl backup FILE"},
        {"backup a b", "expected loomctl backup FILE"},
        {"restore", "expected loomctl restore FILE [DIR]"},
        {"wal repair d --truncate-at", "--truncate-at needs a value"},
        {"wal repair d --yes=1", "--yes takes no value"},
        {"wal verify d --yes", "--yes applies to loomctl wal repair, not to loomctl wal verify"},
        {"restore a b --partial", "--partial applies to loomctl backup, not to loomctl restore"},
        {"wal verify d --truncate-at 1:1", "applies to loomctl wal repair"},
        {"wal repair d --limit 5", "applies to loomctl wal show"},
        {"status --count 5", "--count applies to loomctl watch"},
        {"wal show --limit 0", "from 1 to 1000000"},
        {"wal show --limit 1000001", "from 1 to 1000000"},
        {"wal show --group 65536", "from 0 to 65535"},
        {"wal show --from x", "expected an integer"},
    };
    struct ctl_args args;
    struct error error;

    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        cr_expect_eq(parse(lines[i][0], &args, &error), LOOM_E_CONFIG, "%s", lines[i][0]);
        cr_expect(strstr(error.text, lines[i][1]) != NULL, "%s: %s", lines[i][0], error.text);
    }
}

Test(args, usage_names_everything)
{
    char *text = NULL;
    size_t bytes = 0;
    FILE *out = open_memstream(&text, &bytes);

    ctl_usage(out);
    fclose(out);
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++)
        cr_expect(strstr(text, c->name) != NULL, "%s", c->name);
    cr_expect(strstr(text, "--truncate-at SEGMENT:OFFSET") != NULL, "%s", text);
    free(text);
}

Test(args, directory)
{
    struct ctl_args args = {0};

    unsetenv("LOOMCACHE_PERSISTENCE_DIR");
    cr_assert_str_eq(files_dir(&args), "./data");
    setenv("LOOMCACHE_PERSISTENCE_DIR", "/var/lib/loomcache/wal", 1);
    cr_assert_str_eq(files_dir(&args), "/var/lib/loomcache/wal");
    args.words[0] = "here";
    args.n_words = 1;
    cr_assert_str_eq(files_dir(&args), "here");
}

Test(args, place)
{
    static const char *const bad[] = {"",
                                      ":",
                                      "4",
                                      "4:",
                                      ":4",
                                      "4:x",
                                      "x:4",
                                      "4:4:4",
                                      "4:-1",
                                      "-4:1",
                                      "4.da:1",
                                      ".dat:1",
                                      "11111111111111111:1",
                                      "4:99999999999999999999"};
    uint64_t segment = 0, offset = 0;
    struct error error;

    cr_assert_eq(files_parse_position("4:8192", &segment, &offset, &error), 0, "%s", error.text);
    cr_assert(segment == 4 && offset == 8192);
    cr_assert_eq(files_parse_position("000000000000001f.dat:0", &segment, &offset, &error), 0, "%s", error.text);
    cr_assert(segment == 31 && offset == 0);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        cr_expect_eq(files_parse_position(bad[i], &segment, &offset, &error), LOOM_E_CONFIG, "%s", bad[i]);
        cr_expect(strstr(error.text, "SEGMENT:OFFSET") != NULL, "%s", error.text);
    }
    cr_assert(segment == 31 && offset == 0, "untouched on failure");
}
