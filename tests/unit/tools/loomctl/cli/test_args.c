/* This file tests the command line parser of loomctl and its error messages. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "tools/loomctl/cli/args.h"
#include "tools/loomctl/wal/wal_commands.h"

#define WORDS_MAX 16

/* A line split at blanks and quotes. */
static int parse(const char *line, struct ctl_args *ret, struct error *error)
{
    static char copy[512]; /* args borrow it */
    char *argv[WORDS_MAX] = {"loomctl"};
    int argc = 1;

    snprintf(copy, sizeof copy, "%s", line);
    for (char *word = strtok(copy, " '"); word != NULL && argc < WORDS_MAX; word = strtok(NULL, " '"))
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
    cr_assert(args.group == -1 && args.start == 0 && args.limit == 0, "nothing was asked for");
    cr_assert_eq(parse("wal show d --group 0 --start 18446744073709551615 --limit 1000000", &args, &error), 0, "%s",
                 error.text);
    cr_assert(args.group == 0 && args.start == UINT64_MAX && args.limit == 1000000);
    cr_assert_eq(parse("restore backup.loom /data", &args, &error), 0, "%s", error.text);
    cr_assert(ctl_is_offline(&args) && args.n_words == 2);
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
        {"wal nonsense", "unknown command: wal"},
        {"stauts", "did you mean status?"},
        {"slow", "did you mean slowlog?"},
        {"members", "did you mean cluster members?"},
        {"clustr remve a", "did you mean cluster remove?"},
        {"cluster stats", "unknown command: cluster stats; did you mean cluster status?"},
        {"cluster xyzzy", "unknown command: cluster xyzzy. See: loomctl help cluster"},
        {"shutdown --dryrun", "unknown option --dryrun; did you mean --dry-run?"},
        {"--jsno status", "did you mean --json?"},
        {"status -json", "did you mean --json?"},
        {"status --pasword=hunter2", "unknown option --pasword; did you mean --password?"},
        {"status -ahunter2", "-a must be a word of its own"},
        {"shutdown --user --dry-run", "--user needs a value"},
        {"-h -p 1 ping", "--host needs a value"},
        {"status --version", "--version does not apply"},
        {"watch 2", "expected loomctl watch."},
        {"watch --interval 2", "invalid value for --interval"},
        {"trace f --duration 2d", "invalid value for --duration"},
        {"ping -h a:1 -p 2", "conflicting ports"},
        {"ping -h /socket -p 2", "--port does not apply to a Unix socket"},
        {"ping -h /socket --tls", "--tls does not apply to a Unix socket"},
        {"copy a 1", "expected loomctl copy HOST:PORT"},
        {"copy a", "expected HOST:PORT"},
        {"copy ::1", "expected HOST:PORT"},
        {"import", "expected loomctl import PATH | --from"},
        {"import f --from a:1", "expected loomctl import PATH | --from"},
        {"restore f d --yes", "--yes does not apply to a directory"},
        {"wal verify -p 1", "--port does not apply to loomctl wal verify, which uses no node"},
        {"plugin new eviction a --json", "--json does not apply"},
        {"config rewrite --dry-run", "--dry-run does not apply"},
        {"cluster remove", "expected loomctl cluster remove NAME"},
        {"cluster remove a --unsafe", "--unsafe does not apply to loomctl cluster remove"},
        {"wal verify a b", "expected loomctl wal verify [DIR | FILE]"},
        {"wal repair", "expected loomctl wal repair DIR --truncate-at"},
        {"backup", "expected loomctl backup FILE"},
        {"backup a b", "expected loomctl backup FILE"},
        {"restore", "expected loomctl restore FILE [DIR]"},
        {"wal repair d --truncate-at", "--truncate-at needs a value"},
        {"wal repair d --yes=1", "--yes takes no value"},
        {"wal verify d --yes", "--yes does not apply to loomctl wal verify"},
        {"restore a b --partial", "--partial does not apply to loomctl restore"},
        {"wal verify d --truncate-at 1:1", "--truncate-at does not apply"},
        {"wal repair d --limit 5", "--limit does not apply"},
        {"status --count 5", "--count does not apply to loomctl status"},
        {"wal show --limit 0", "from 1 to 1000000"},
        {"wal show --limit 1000001", "from 1 to 1000000"},
        {"wal show --group 65536", "from 0 to 65535"},
        {"wal show --start x", "expected an integer"},
    };
    struct ctl_args args;
    struct error error;

    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        cr_expect_eq(parse(lines[i][0], &args, &error), LOOM_E_CONFIG, "%s", lines[i][0]);
        cr_expect(strstr(error.text, lines[i][1]) != NULL, "%s: %s", lines[i][0], error.text);
        cr_expect(strstr(error.text, "hunter2") == NULL, "%s", error.text);
    }
}

Test(args, every_example_parses_as_its_command)
{
    struct ctl_args args;
    struct error error;
    char line[256];

    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        cr_expect_not_null(c->examples[0], "%s has no example", c->name);
        for (size_t i = 0; i < CTL_EXAMPLES_MAX && c->examples[i] != NULL; i++) {
            const char *words = strstr(c->examples[i], "loomctl ") + strlen("loomctl ");

            snprintf(line, sizeof line, "%.*s", (int)strcspn(words, "|)"), words);
            cr_assert_eq(parse(line, &args, &error), 0, "%s: %s", line, error.text);
            cr_expect(args.command == c && !args.lacks_command, "%s", line);
        }
    }
}

Test(args, every_listed_option_exists_and_has_help)
{
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        for (size_t i = 0; i < CTL_OPTIONS_MAX && c->options[i].name != NULL; i++) {
            const struct ctl_flag *flag = ctl_flag_find(c->options[i].name);

            cr_expect(flag != NULL && ctl_flag_help(flag, c) != NULL, "%s %s", c->name, c->options[i].name);
        }
        cr_expect_eq(ctl_flag_help(ctl_flag_find("--yes"), c) == NULL,
                     ctl_flag_help(ctl_flag_find("--dry-run"), c) == NULL, "%s", c->name);
    }
}

Test(args, addresses)
{
    static const struct {
        const char *line, *host;
        uint16_t port;
    } good[] = {{"ping", "127.0.0.1", 7654},
                {"-h a ping", "a", 7654},
                {"ping -h a:1", "a", 1},
                {"-p 2 ping --host=a", "a", 2},
                {"-p 2 -h a:2 ping", "a", 2},
                {"-h ::1 -p 3 ping", "::1", 3},
                {"-h [::1] ping", "::1", 7654},
                {"-h [fe80::1%eth0]:4 ping", "fe80::1%eth0", 4},
                {"-h /run/a:b ping", "/run/a:b", 7654}};
    static const char *const bad[] = {"",     ":1",     "a:",    "a:0",  "a:65536",   "a:b",         "a:1:2",
                                      "[::1", "[::1]1", "[a]:1", "[]:1", "::1:76543", "redis://a:1", "user@a:1"};
    struct ctl_args args;
    struct error error;

    for (size_t i = 0; i < sizeof good / sizeof *good; i++) {
        cr_assert_eq(parse(good[i].line, &args, &error), 0, "%s: %s", good[i].line, error.text);
        cr_expect(strcmp(args.node.host, good[i].host) == 0 && args.node.port == good[i].port, "%s", good[i].line);
    }
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        cr_expect_eq(link_address_parse(bad[i], false, &args.node, &error), LOOM_E_CONFIG, "%s", bad[i]);
    for (const char *const *line = WORDS("copy [::1]:5", "import --from [::1]:5"); *line != NULL; line++) {
        cr_assert_eq(parse(*line, &args, &error), 0, "%s", error.text);
        cr_expect(strcmp(args.other.host, "::1") == 0 && args.other.port == 5, "%s", *line);
    }
}

Test(args, durations)
{
    struct ctl_args args;
    struct error error;

    cr_assert_eq(parse("top --interval 500ms --count 2 --limit 3", &args, &error), 0, "%s", error.text);
    cr_assert(args.interval_ms == 500 && args.count == 2 && args.limit == 3);
    cr_assert_eq(parse("trace f --duration=2min", &args, &error), 0, "%s", error.text);
    cr_assert_eq(args.duration_ms, 120000);
}

Test(args, directory)
{
    struct ctl_args args = {0};

    unsetenv("LOOMCACHE_PERSISTENCE_DIR");
    cr_assert_str_eq(wal_dir_of_args(&args), "./data");
    setenv("LOOMCACHE_PERSISTENCE_DIR", "/var/lib/loomcache/wal", 1);
    cr_assert_str_eq(wal_dir_of_args(&args), "/var/lib/loomcache/wal");
    args.words[0] = "here";
    args.n_words = 1;
    cr_assert_str_eq(wal_dir_of_args(&args), "here");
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

    cr_assert_eq(wal_parse_position("4:8192", &segment, &offset, &error), 0, "%s", error.text);
    cr_assert(segment == 4 && offset == 8192);
    cr_assert_eq(wal_parse_position("000000000000001f.dat:0", &segment, &offset, &error), 0, "%s", error.text);
    cr_assert(segment == 31 && offset == 0);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        cr_expect_eq(wal_parse_position(bad[i], &segment, &offset, &error), LOOM_E_CONFIG, "%s", bad[i]);
        cr_expect(strstr(error.text, "SEGMENT:OFFSET") != NULL, "%s", error.text);
    }
    cr_assert(segment == 31 && offset == 0, "untouched on failure");
}
