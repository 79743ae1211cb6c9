/* This file generates the documentation of commands from their definitions. It produces the reply
 * to COMMAND DOCS, which redis-cli uses for its hints, and the command reference in Markdown. */
#include <ctype.h>
#include <string.h>

#include "plugins/internal/admin/introspect.h"
#include "plugins/internal/admin/introspect_syntax.h"
#include "plugins/internal/common/reply_helpers.h"

/* ---- COMMAND DOCS ---------------------------------------------------------------------------- */

/* argument_type() infers an argument's type from its name. */
static const char *argument_type(enum syntax_kind kind, const char *name)
{
    static const char keys[] = " key key1 key2 newkey source destkey destination ";
    static const char integers[] = " seconds milliseconds increment decrement offset start end "
                                   "count cursor bit index timeout db numkeys min-match-len ";
    char word[72];

    if (kind == SYNTAX_TOKEN) return "pure-token";
    if (kind != SYNTAX_ARGUMENT) return kind == SYNTAX_ONE_OF ? "oneof" : "block";
    snprintf(word, sizeof word, " %s ", name);
    if (strstr(keys, word) != NULL) return "key";
    if (strstr(integers, word) != NULL) return "integer";
    if (strncmp(name, "unix-time-", 10) == 0) return "unix-time";
    return strcmp(name, "pattern") == 0 ? "pattern" : "string";
}

/* argument_name() writes a node's name in lowercase. A group takes the name of its first member. */
static void argument_name(struct syntax_node node, char *ret, size_t bytes)
{
    struct syntax_node first;

    while (node.token.len == 0 && syntax_next(&node, &first)) node = first;
    struct loom_slice name = node.name.len != 0 ? node.name : node.token;

    snprintf(ret, bytes, "%.*s", (int)name.len, name.data);
    for (; *ret != '\0'; ret++) *ret = (char)tolower((unsigned char)*ret);
}

static void reply_arguments(struct reply *reply, struct syntax_node parent)
{
    struct syntax_node node;
    size_t header_at, n = 0;
    char name[64];

    reply_text(reply, "arguments");
    for (header_at = reply_later(reply); syntax_next(&parent, &node); n++) {
        argument_name(node, name, sizeof name);
        const char *type = argument_type(node.kind, name);
        bool key = strcmp(type, "key") == 0, flags = node.optional || node.multiple;

        reply_map(reply, 2u + key + (node.token.len != 0) + flags + (node.children.len != 0));
        reply_pair_text(reply, "name", name);
        reply_pair_text(reply, "type", type);
        if (key) reply_pair_int(reply, "key_spec_index", 0);
        if (node.token.len != 0) {
            reply_text(reply, "token");
            reply_bulk(reply, node.token.data, node.token.len);
        }
        if (flags) {
            reply_text(reply, "flags");
            reply_set(reply, (uint64_t)node.optional + node.multiple);
            if (node.optional) reply_simple(reply, "optional");
            if (node.multiple) reply_simple(reply, "multiple");
        }
        if (node.children.len != 0) reply_arguments(reply, node);
    }
    reply_array_at(reply, header_at, n);
}

void introspect_reply_docs(struct reply *reply, const struct command *command)
{
    struct syntax_node all = {.kind = SYNTAX_BLOCK,
                              .children = {command->syntax, strlen(command->syntax)}};
    size_t n_children = introspect_n_children(command);
    bool arguments = *command->syntax != '\0' && syntax_is_valid(command->syntax);

    reply_text(reply, command->name);
    reply_map(reply, 3u + arguments + (n_children != 0));
    reply_pair_text(reply, "summary", command->summary);
    reply_pair_text(reply, "since", command->since);
    reply_pair_text(reply, "group", command->group);
    if (arguments) reply_arguments(reply, all);
    if (n_children != 0) {
        reply_text(reply, "subcommands");
        reply_map(reply, n_children);
        for (size_t i = 0; i < n_children; i++) introspect_reply_docs(reply, &command->children[i]);
    }
}

/* ---- docs/reference/commands.md -------------------------------------------------------------- */

/* Markdown would read < and > as tags, and | as the end of a table cell. */
static void print_escaped(FILE *to, const char *text)
{
    for (; *text != '\0'; text++) {
        if (strchr("<>|[]*_\\", *text) != NULL) fputc('\\', to);
        fputc(*text, to);
    }
}

/* The name config|get is printed as CONFIG GET, and spaces between names become commas. */
static void print_names(FILE *to, const char *names)
{
    for (const char *c = names; *c != '\0'; c++) {
        if (*c == ' ') fputc(',', to);
        fputc(*c == '|' ? ' ' : toupper((unsigned char)*c), to);
    }
}

static void print_equivalents(FILE *to, const struct command *command)
{
    const char *names = command->acl.redis_commands;

    if (names == NULL) names = command_at(command_index(command))->acl.redis_commands;
    if (names == NULL) return;
    fputs(" Redis equivalents: ", to);
    if (*names == '\0') fputs("none", to);
    print_names(to, names);
    fputc('.', to);
}

static void print_command(FILE *to, const struct command *command)
{
    fputs("| **", to);
    print_names(to, command->name);
    fputs("**", to);
    if (command->syntax[0] != '\0') fputc(' ', to);
    print_escaped(to, command->syntax);
    fputs(" | ", to);
    print_escaped(to, command->summary);
    print_equivalents(to, command);
    fprintf(to, " | %s |\n", command->since);
}

static void print_group(FILE *to, const char *group)
{
    fprintf(to, "\n## %c%s\n\n| Command | Description | Since Redis |\n|---|---|---|\n",
            group[0] - 32, group + 1);
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *command = command_at(i);
        if (strcmp(command->group, group) != 0) continue;
        if (introspect_n_children(command) == 0 || command->arity == -1) print_command(to, command);
        for (size_t j = 0; j < introspect_n_children(command); j++)
            print_command(to, &command->children[j]);
    }
}

/* These commands of Valkey 9.1 are not implemented. test_unsupported_commands.py checks
 * the list. */
static const struct {
    const char *names, *why;
} missing[] = {
    {"SCRIPT DEBUG",
     "There is no script debugger, because a paused script would block its whole Raft group."},
    {"RESTORE-ASKING", "Slots never move key by key. MIGRATE sends RESTORE."},
    {"PSYNC, FAILOVER, CLIENT IMPORT-SOURCE",
     "Nodes replicate with Raft instead of Valkey's protocol. LOOM.CLUSTER TRANSFER moves the "
     "leadership."},
    {"CLUSTER MIGRATESLOTS, CLUSTER CANCELSLOTMIGRATIONS, CLUSTER GETSLOTMIGRATIONS, "
     "CLUSTER SYNCSLOTS, CLUSTER FLUSHSLOT",
     "Slots stay in their Raft group. LOOM.CLUSTER REBALANCE moves whole groups."},
    {"CLUSTER SLOT-STATS", "There are no per-slot statistics."},
    {"CLUSTERSCAN", "Not implemented. Use SCAN."},
    {"MODULE LOAD, MODULE LOADEX, MODULE UNLOAD",
     "Valkey modules are not supported. Plugins are selected in the configuration."},
    {"COMMANDLOG",
     "Not implemented. SLOWLOG records slow commands, but large commands are not recorded."},
    {"LATENCY GRAPH", "Not implemented. LATENCY HISTORY returns the same data."},
    {"PFDEBUG, PFSELFTEST", "These commands exist only for Valkey's own tests."},
};

static void print_missing(FILE *to)
{
    fputs("\n## Unsupported commands\n\nLoomCache does not implement these commands of Valkey "
          "9.1.\n\n| Commands | Reason |\n|---|---|\n",
          to);
    for (size_t i = 0; i < sizeof missing / sizeof *missing; i++) {
        fputs("| ", to);
        print_escaped(to, missing[i].names);
        fprintf(to, " | %s |\n", missing[i].why);
    }
    fputs("\nOf the commands that only Redis 8.8 has, DELEX, DIGEST, INCREX, XDELEX and "
          "XACKDEL are implemented.\nXNACK, XCFGSET and the option IDMP of XADD are not. Arrays, "
          "vector sets, search and time series\nare not planned.\n",
          to);
}

/* next_group() returns the next group in alphabetical order, or NULL. Sorting makes the order of
 * the sections independent of the order in which plugins are loaded. */
static const char *next_group(const char *previous)
{
    const char *next = NULL;

    for (size_t i = 0; i < command_count(); i++) {
        const char *group = command_at(i)->group;

        if (strcmp(group, previous) > 0 && (next == NULL || strcmp(group, next) < 0)) next = group;
    }
    return next;
}

void command_document(FILE *to)
{
    fputs("# Commands\n\nThis page is generated by `loomcache --commands`. Do not edit it.\nThe "
          "last column is the Redis version that introduced the command.\n",
          to);
    for (const char *group = next_group(""); group != NULL; group = next_group(group))
        print_group(to, group);
    print_missing(to);
}
