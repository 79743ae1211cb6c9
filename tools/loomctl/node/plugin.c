/* This file implements `loomctl plugin new` and `loomctl plugin swap`. */
#include "tools/loomctl/commands.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/loomctl/client/link.h"

#define NAME_BYTES_MAX 20u /* The name is also the prefix of the plugin's commands. */
#define EXAMPLE_BYTES_MAX 16384u
#define CHECK_BYTES_MAX 256u
#define CHECK_MARK "@CHECK@"
#define POLL_INTERVAL_US 100000u
#define SWAP_POLLS_MAX 6000u /* The swap may take ten minutes. */

/* ---- new ------------------------------------------------------------------------------------- */

/* In the printed commands, '@' stands for the plugin's name. */
static const struct example {
    const char *kind, *file, *name;
    const char *settings;      /* The arguments with which a node uses the plugin. */
    const char *preparation;   /* A command that creates the plugin's input, or NULL. */
    const char *check_options; /* The operands of loomcache-check, each after a space. */
} examples[] = {
    {"eviction", "eviction_random/random.c", "random_c", "--set eviction.policy=@", NULL, ""},
    {"command", "command_tally/tally.c", "tally", "--set plugins.commands=@", NULL, ""},
    {"discovery", "discovery_file/listfile.c", "listfile",
     "--set discovery.plugin=@ --set discovery.@.path=$PWD/peers --set node.id=node-1 "
     "--set cluster.mode=cache --set cluster.expect=1",
     "echo 'node-1 localhost 7654' >peers", " path=$PWD/peers"},
    {"exporter", "exporter_json/jsonpage.c", "jsonpage", "--set exporter.plugins=@", NULL, ""},
    {"storage", "storage_perfile/perfile.c", "perfile",
     "--set storage.backend=@ --set storage.@.dir=values", NULL, ""},
    {"source", "source_rowfiles/rowfiles.c", "rowfiles",
     "--set source.users.plugin=@ --set source.users.prefix=user:",
     "mkdir rows && printf '0 Ada' >rows/1", ""},
    {"protocol", "protocol_lines/linekv.c", "linekv",
     "--set protocol.@.port=7000 --set protocol.@.database=0", NULL, ""},
};

/* read_example() reads a file of the examples, from beside the program in a build directory, or
 * else from the installation. */
static int read_example(const char *name, char ret[EXAMPLE_BYTES_MAX], struct error *error)
{
    char program[PATH_MAX - 128] = "", path[PATH_MAX];
    FILE *file = NULL;

    if (readlink("/proc/self/exe", program, sizeof program - 1) > 0) *strrchr(program, '/') = '\0';
    for (int installed = 0; file == NULL && installed < 2; installed++) {
        snprintf(path, sizeof path, "%s/%sexamples/%s", program,
                 installed ? "../share/loomcache/" : "", name);
        file = fopen(path, "re");
    }
    if (file == NULL)
        return error_set(error, LOOM_E_IO,
                         "cannot read the plugin template %.300s: %s. Check that LoomCache's "
                         "examples are installed",
                         path, strerror(errno));
    ret[fread(ret, 1, EXAMPLE_BYTES_MAX - 1, file)] = '\0';
    fclose(file);
    return 0;
}

/* write_renamed() writes text to a new file, and replaces every occurrence of `from` with `to`. */
static int write_renamed(const char *directory, const char *name, const char *text,
                         const char *from, const char *to, struct error *error)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *file = fopen(path, "wxe");

    for (const char *at; file != NULL && (at = strstr(text, from)) != NULL;
         text = at + strlen(from))
        fprintf(file, "%.*s%s", (int)(at - text), text, to);
    if (file != NULL && (fputs(text, file) < 0) + (fclose(file) != 0) == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot write %.300s: %s", path, strerror(errno));
}

/* format_check() returns the commands that test a build, with `separator` between them. */
static const char *format_check(const struct example *example, const char *directory,
                                const char *separator, char ret[CHECK_BYTES_MAX])
{
    bool is_prepared = example->preparation != NULL;

    snprintf(ret, CHECK_BYTES_MAX, "%s%sloomcache-check build/%s.so%s",
             is_prepared ? example->preparation : "", is_prepared ? separator : "", directory,
             example->check_options);
    return ret;
}

/* write_files() reads the templates first, so that a missing one leaves no directory behind. */
static int write_files(const struct example *example, const char *directory, const char *file,
                       const char *name, struct error *error)
{
    char source[EXAMPLE_BYTES_MAX], docker[EXAMPLE_BYTES_MAX], cmake_text[512];
    char checked[EXAMPLE_BYTES_MAX + CHECK_BYTES_MAX], check[CHECK_BYTES_MAX];

    snprintf(cmake_text, sizeof cmake_text,
             "cmake_minimum_required(VERSION 4.4)\nproject(DIRECTORY LANGUAGES C)\n\n"
             "set(CMAKE_C_STANDARD 23)\n"
             "if(NOT CMAKE_BUILD_TYPE)\n    set(CMAKE_BUILD_TYPE RelWithDebInfo)\nendif()\n"
             "find_package(LoomCache 1 REQUIRED)\nloomcache_add_plugin(DIRECTORY %s)\n",
             file);
    if (read_example(example->file, source, error) != 0 ||
        read_example("Dockerfile.in", docker, error) != 0)
        return LOOM_E_IO;
    const char *at = strstr(docker, CHECK_MARK);

    if (at == NULL)
        return error_set(error, LOOM_E_IO,
                         "invalid plugin template: Dockerfile.in lacks %s. Install LoomCache again",
                         CHECK_MARK);
    snprintf(checked, sizeof checked, "%.*s%s%s", (int)(at - docker), docker,
             format_check(example, directory, " && ", check), at + strlen(CHECK_MARK));
    if (mkdir(directory, 0777) != 0)
        return error_set(error, LOOM_E_IO, "cannot create the directory %s: %s", directory,
                         strerror(errno));
    int rc = write_renamed(directory, file, source, example->name, name, error);
    const char *const others[][2] = {{"CMakeLists.txt", cmake_text},
                                     {"Dockerfile", checked},
                                     {".dockerignore", ".git\nbuild\npeers\nrows\nvalues\n"}};

    for (size_t i = 0; rc == 0 && i < sizeof others / sizeof *others; i++)
        rc = write_renamed(directory, others[i][0], others[i][1], "DIRECTORY", directory, error);
    return rc;
}

static int write_skeleton(const struct example *example, const char *name, struct error *error)
{
    char directory[64], file[64], check[CHECK_BYTES_MAX];

    snprintf(directory, sizeof directory, "%s_%s", example->kind, name);
    snprintf(file, sizeof file, "%s.c", name);
    if (write_files(example, directory, file, name, error) != 0) return LOOM_E_IO;
    printf("Created %s/%s, a complete plugin for you to edit. Build, check and run it with:\n\n"
           "    cd %s && cmake -B build && cmake --build build\n",
           directory, file, directory);
    printf("    %s\n    loomcache --set plugins.load=$PWD/build/%s.so ",
           format_check(example, directory, "\n    ", check), directory);
    for (const char *c = example->settings; *c != '\0'; c++)
        if (*c == '@') fputs(name, stdout);
        else putchar(*c);
    puts("\n\nIts Dockerfile builds an image of LoomCache with the plugin.");
    return 0;
}

int plugin_run_new(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *name = args->words[1];

    (void)link;
    if (*name == '\0' || strlen(name) > NAME_BYTES_MAX ||
        name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_")] != '\0')
        return error_set(error, LOOM_E_CONFIG,
                         "invalid plugin name: expected 1 to %u characters from a-z, 0-9 and _",
                         NAME_BYTES_MAX);
    for (size_t i = 0; i < sizeof examples / sizeof *examples; i++)
        if (strcmp(examples[i].kind, args->words[0]) == 0)
            return write_skeleton(&examples[i], name, error);
    return error_set(
        error, LOOM_E_CONFIG,
        "invalid plugin kind: expected eviction, command, discovery, exporter, storage, "
        "source or protocol");
}

/* ---- swap ------------------------------------------------------------------------------------ */

/* send_swap() passes each operand OPTION=VALUE as two words. */
static int send_swap(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *words[2 * CTL_WORDS_MAX + 1] = {"PLUGIN", "SWAP", args->words[0], args->words[1]};
    char options[CTL_WORDS_MAX][64];

    for (int i = 2; i < args->n_words; i++) {
        const char *equals = strchr(args->words[i], '=');

        if (equals == NULL)
            return error_set(error, LOOM_E_CONFIG,
                             "invalid arguments: expected OPTION=VALUE after the plugin's name");
        snprintf(options[i], sizeof options[i], "%.*s", (int)(equals - args->words[i]),
                 args->words[i]);
        words[2 * i] = options[i];
        words[2 * i + 1] = equals + 1;
    }
    return link_run(link, words, error);
}

/* swap_policy() sends one command, because the policy is cluster-wide. It then waits until the node
 * has moved its keys to the new policy. */
static int swap_policy(struct link *link, const struct ctl_args *args, struct error *error)
{
    uint64_t left = 1;
    int rc = send_swap(link, args, error);

    for (uint32_t n = 0; rc == 0 && left > 0; n++) {
        if (n == SWAP_POLLS_MAX)
            return error_set(error, LOOM_E_TIMEOUT, "swap timed out on %s", link->where);
        usleep(POLL_INTERVAL_US);
        rc = link_ask_info(link, "loomcache", "eviction_swap_left", &left, error);
        if (rc == 0 && left > 0 && n % 10 == 9)
            fprintf(stderr, "%s: %" PRIu64 " entries left to move\n", link->where, left);
    }
    if (rc == 0) puts(config_describe_change(link, "eviction.policy"));
    return rc;
}

static int swap_at_node(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = send_swap(link, args, error);

    if (rc == 0 && strcasecmp(args->words[0], "exporter") == 0)
        printf("%s: exporter %s is running\n", link->where, args->words[1]);
    else if (rc == 0) printf("%s: %s is %s\n", link->where, args->words[0], args->words[1]);
    return rc;
}

static int swap_at_member(const redisReply *member, const struct ctl_args *args,
                          struct error *error)
{
    const redisReply *host = link_field(member, "host", REDIS_REPLY_STRING);
    const redisReply *port = link_field(member, "port", REDIS_REPLY_INTEGER);
    struct link link = {.tls = args->tls, .user = args->user};

    if (host == NULL || port == NULL)
        return error_set(error, LOOM_E_INVALID, "unexpected reply: a member has no address");
    int rc = link_open(&link, host->str, (uint16_t)port->integer, args->password, error);

    if (rc != 0) return rc;
    rc = swap_at_node(&link, args, error);
    link_close(&link);
    return rc;
}

int plugin_run_swap(struct link *link, const struct ctl_args *args, struct error *error)
{
    if (strcasecmp(args->words[0], "eviction") == 0) return swap_policy(link, args, error);
    redisReply *members = NULL;
    int rc = link_ask(link, WORDS("LOOM.CLUSTER", "MEMBERS"), &members, error);
    bool is_cluster = rc == 0 && members->type == REDIS_REPLY_ARRAY && members->elements > 1;
    /* The other members do not have the rights of this socket. */
    bool is_alone = !is_cluster || *link->where == '/';

    if (is_alone) rc = swap_at_node(link, args, error);
    if (is_alone && is_cluster && rc == 0)
        puts("The other members are unchanged. Repeat this command on the socket of each.");
    for (size_t i = 0; !is_alone && rc == 0 && i < members->elements; i++) {
        if (slice_is(link_text(members->element[i], "state"), "removed")) continue;
        if ((rc = swap_at_member(members->element[i], args, error)) != 0)
            error_wrap(error, "swap stopped, and the members not listed above are unchanged");
    }
    freeReplyObject(members);
    if (rc == 0)
        printf("The swap lasts until a restart. To keep it, run%s: loomctl config rewrite\n",
               is_cluster ? " for each member" : "");
    return rc;
}
