/* This file tests the command definitions of the admin module, HELP and the server commands. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem_limit.h"
#include "core/server/module.h"
#include "plugins/internal/admin/introspect_syntax.h"
#include "tests/unit/core/server/cmd_kit.h"

#define WRONG_ARGS(name) "-ERR wrong number of arguments for '" name "' command\r\n"
#define NOT_INTEGER "-ERR value is not an integer or out of range\r\n"
#define NO_CLUSTER "-ERR This instance has cluster support disabled\r\n"
#define NO_BACKUP "-ERR cannot back up: persistence is off. Set server.persistence_enabled = true\r\n"
#define NO_SAVE "-ERR cannot save: persistence is off. Set server.persistence_enabled = true\r\n"

/* ---- the table ------------------------------------------------------------------------------- */

static void check_def(const struct command *def, const char *parent)
{
    size_t n = parent ? strlen(parent) : 0;

    cr_expect_not_null(def->run, "%s", def->name);
    cr_expect_neq(def->arity, 0, "%s", def->name);
    cr_expect(def->group && *def->group && def->since && *def->since, "%s", def->name);
    cr_assert_not_null(def->syntax, "%s", def->name);
    cr_expect(syntax_is_valid(def->syntax), "%s: %s", def->name, def->syntax);
    cr_assert_not_null(def->summary, "%s", def->name);
    cr_expect_eq(def->summary[strlen(def->summary) - 1], '.', "%s", def->name);
    cr_expect_eq(def->children != NULL, (def->flags & COMMAND_SUBCOMMANDS) != 0, "%s", def->name);
    if (parent != NULL) cr_expect(strncmp(def->name, parent, n) == 0 && def->name[n] == '|', "%s", def->name);
    for (const struct command *c = def->children; c != NULL && c->name != NULL; c++) check_def(c, def->name);
}

Test(cmd_server, defs)
{
    MODULES_EACH (module)
        for (size_t i = 0; module->commands != NULL && module->commands[i] != NULL; i++)
            for (const struct command *c = module->commands[i]; c->name != NULL; c++) check_def(c, NULL);
}

/* Every container explains itself: a line, then two for each subcommand. */
Test(cmd_server, help)
{
    static const char config[] = "*15\r\n+CONFIG <subcommand> [<arg> [value] [opt] ...]. "
                                 "Subcommands are:\r\n+FORCE <SET parameter value ";
    struct cmd_kit kit;
    char line[64], head[96];
    size_t n_containers = 0;

    cmd_kit_open(&kit, NULL);
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *def = command_at(i);
        size_t n = 0;

        if (def->children == NULL || strcmp(def->name, "object") == 0 || strcmp(def->name, "command") == 0) continue;
        while (def->children[n].name != NULL) n++;
        snprintf(line, sizeof line, "%s HELP", def->name);
        snprintf(head, sizeof head, "*%zu\r\n+", 1 + 2 * n);
        const char *reply = cmd_say(&kit, line);

        cr_expect_eq(strncmp(reply, head, strlen(head)), 0, "%s: %.40s", line, reply);
        cr_expect_not_null(strstr(reply, "\r\n+HELP\r\n+    Lists the subcommands.\r\n"), "%s", line);
        n_containers++;
    }
    cr_expect_eq(n_containers, 23);
    cr_expect_eq(strncmp(cmd_say(&kit, "CONFIG help"), config, strlen(config)), 0);
    cmd_kit_close(&kit);
}

/* ---- what is there, and what is not ---------------------------------------------------------- */

Test(cmd_server, clock)
{
    struct cmd_kit kit;
    unsigned long long s = 0, us = 1u << 30;

    cmd_kit_open(&kit, NULL);
    cmd_say(&kit, "TIME");
    cr_expect_eq(sscanf(kit.text, "*2\r\n$10\r\n%llu\r\n$%*u\r\n%llu\r\n", &s, &us), 2);
    cr_expect_gt(s, 1700000000ull);
    cr_expect_lt(us, 1000000u);
    CMD_STEPS(&kit, {"LASTSAVE", ":1700000000\r\n"}, {"TIME x", WRONG_ARGS("time")},
              {"ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"});
    cr_expect_not_null(strstr(cmd_body(&kit, "LOLWUT"), "Redis ver. 7.2.4"));
    cmd_kit_close(&kit);
}

Test(cmd_server, no_replicas_no_disk_no_cluster)
{
    struct cmd_kit kit;

    cmd_kit_open(&kit, NULL);
    CMD_STEPS(&kit, {"WAIT 1 100000", ":0\r\n"}, {"WAIT a 1", NOT_INTEGER},
              {"WAIT 0 a", "-ERR timeout is not an integer or out of range\r\n"},
              {"WAIT 0 -1", "-ERR timeout is negative\r\n"}, {"WAITAOF 0 1 0", "*2\r\n:0\r\n:0\r\n"},
              {"WAITAOF 1 0 0", "-ERR WAITAOF cannot be used when numlocal is set but appendonly "
                                "is disabled.\r\n"},
              {"WAITAOF 2 0 0", "-ERR value is out of range, value must between 0 and 1\r\n"}, {"REPLICAOF NO ONE", OK},
              {"SLAVEOF no one", OK},
              {"REPLICAOF host 6379", "-ERR REPLICAOF is not supported: a standalone node is always a master\r\n"},
              {"SAVE", NO_SAVE}, {"BGSAVE", NO_SAVE}, {"BGREWRITEAOF", NO_SAVE}, {"LOOM.BACKUP BEGIN", NO_BACKUP},
              {"LOOM.BACKUP READ x 0 1", NO_BACKUP}, {"LOOM.BACKUP END", NO_BACKUP}, {"BGSAVE SCHEDULE", NO_SAVE},
              {"BGSAVE now", SYNTAX}, {"BGSAVE SCHEDULE now", SYNTAX}, {"CLUSTER INFO", NO_CLUSTER},
              {"CLUSTER MYID", NO_CLUSTER}, {"READONLY", NO_CLUSTER}, {"READWRITE", NO_CLUSTER},
              {"MODULE LIST", "*2\r\n*8\r\n$4\r\nname\r\n$2\r\nbf\r\n$3\r\nver\r\n:20600\r\n"
                              "$4\r\npath\r\n$0\r\n\r\n$4\r\nargs\r\n*0\r\n"
                              "*8\r\n$4\r\nname\r\n$6\r\nReJSON\r\n$3\r\nver\r\n:20600\r\n"
                              "$4\r\npath\r\n$0\r\n\r\n$4\r\nargs\r\n*0\r\n"},
              {"ACL WHOAMI", "$7\r\ndefault\r\n"}, {"ACL USERS", "*1\r\n$7\r\ndefault\r\n"},
              {"ACL CAT nosuch", "-ERR Unknown category 'nosuch'\r\n"},
              {"PSYNC x", "-ERR unknown command 'PSYNC', with args beginning with: 'x' \r\n"});
    cr_expect_not_null(strstr(cmd_say(&kit, "ACL CAT"), "$6\r\nstring\r\n"));
    cr_expect_not_null(strstr(cmd_say(&kit, "ACL CAT connection"), "$14\r\nclient|setname\r\n"));
    cr_expect_null(strstr(cmd_say(&kit, "ACL CAT connection"), "$3\r\nget\r\n"));
    cmd_kit_close(&kit);
}

/* ---- while data are being loaded ------------------------------------------------------------- */

#define LOADING "-LOADING LoomCache is loading the dataset in memory\r\n"

/* The flags are Redis': what it refuses while loading is refused here, and what it answers. */
Test(cmd_server, refused_while_loading)
{
    static const char *const refused[] = {"PING",           "GET a",
                                          "SET a 1",        "DEL a",
                                          "MGET a b",       "DBSIZE",
                                          "KEYS *",         "SCAN 0",
                                          "FLUSHALL",       "EXISTS a",
                                          "MEMORY USAGE a", "MEMORY STATS",
                                          "MEMORY DOCTOR",  "OBJECT ENCODING a",
                                          "RANDOMKEY",      "SWAPDB 0 1",
                                          "SAVE",           "BGSAVE",
                                          "BGREWRITEAOF",   "WAIT 0 0",
                                          "LOLWUT",         "REPLICAOF NO ONE"};
    static const char *const answered[] = {"INFO",
                                           "CONFIG GET port",
                                           "CONFIG SET maxclients 99",
                                           "COMMAND COUNT",
                                           "CLIENT ID",
                                           "CLIENT LIST",
                                           "CLIENT SETNAME x",
                                           "TIME",
                                           "LASTSAVE",
                                           "ROLE",
                                           "ECHO x",
                                           "SELECT 1",
                                           "SLOWLOG LEN",
                                           "LATENCY LATEST",
                                           "MEMORY HELP",
                                           "ACL WHOAMI",
                                           "HELLO 2",
                                           "RESET"};
    struct cmd_kit kit;

    cmd_kit_open(&kit, NULL);
    STORE_RELAXED(kit.loop.executor.loading, 1);
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++)
        cr_expect_str_eq(cmd_say(&kit, refused[i]), LOADING, "%s: %s", refused[i], kit.text);
    for (size_t i = 0; i < sizeof answered / sizeof *answered; i++)
        cr_expect_neq(*cmd_say(&kit, answered[i]), '-', "%s: %s", answered[i], kit.text);
    /* Names and numbers of arguments are looked at before. */
    CMD_STEPS(&kit, {"GET", WRONG_ARGS("get")},
              {"NOSUCH", "-ERR unknown command 'NOSUCH', with args beginning with: \r\n"}, {"MULTI", OK},
              {"GET a", LOADING}, {"EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n"});
    STORE_RELAXED(kit.loop.executor.loading, 0);
    CMD_STEPS(&kit, {"PING", "+PONG\r\n"}, {"SET a 1", OK}, {"GET a", "$1\r\n1\r\n"});
    cmd_kit_close(&kit);
}

Test(cmd_server, loading_is_reported_after_authentication)
{
    struct cmd_kit kit;

    cmd_kit_open(&kit, "server.requirepass=secret");
    STORE_RELAXED(kit.loop.executor.loading, 1);
    CMD_STEPS(&kit, {"GET a", "-NOAUTH Authentication required.\r\n"}, {"AUTH secret", OK}, {"GET a", LOADING});
    cmd_kit_close(&kit);
}

/* SHUTDOWN itself stops the process: here what is refused. */
Test(cmd_server, shutdown_refused)
{
    struct cmd_kit kit;

    cmd_kit_open(&kit, NULL);
    CMD_STEPS(&kit, {"SHUTDOWN foo", SYNTAX}, {"SHUTDOWN SAVE NOSAVE", SYNTAX}, {"SHUTDOWN ABORT NOW", SYNTAX},
              {"SHUTDOWN ABORT", "-ERR No shutdown in progress.\r\n"},
              {"SHUTDOWN SAVE", "-ERR SHUTDOWN SAVE failed: persistence is off "
                                "(server.persistence_enabled)\r\n"});
    cr_expect_eq(kit.server.stopping, 0);
    cr_expect(!kit.conn.session.close_after_reply);
    cmd_kit_close(&kit);
}

/* ---- PLUGIN, MEMORY -------------------------------------------------------------------------- */

Test(cmd_server, plugins)
{
    struct cmd_kit kit;
    const char *reply;

    cmd_kit_open(&kit, "eviction.policy=s3fifo");
    reply = cmd_say(&kit, "PLUGIN LIST");
    cr_expect_not_null(strstr(reply, "$4\r\nname\r\n$6\r\ns3fifo\r\n$4\r\nkind\r\n$8\r\neviction"
                                     "\r\n"),
                       "%s", reply);
    reply = cmd_say(&kit, "PLUGIN INFO eviction.s3fifo");
    cr_expect_not_null(strstr(reply, "$9\r\ninstances\r\n:4\r\n"), "%s", reply);
    cr_expect_not_null(strstr(reply, "$11\r\nsmall_ratio\r\n$3\r\n0.1\r\n"), "%s", reply);
    cr_expect_not_null(strstr(reply, "$10\r\nghost_hits\r\n:0\r\n"), "%s", reply);
    /* Loaded, but without an instance here: the presets. */
    reply = cmd_say(&kit, "PLUGIN INFO static");
    cr_expect_not_null(strstr(reply, "$9\r\ninstances\r\n:0\r\n"), "%s", reply);
    cr_expect_not_null(strstr(reply, "$7\r\noptions\r\n"), "%s", reply);
    CMD_STEPS(&kit, {"PLUGIN INFO nosuch", "-ERR No such plugin 'nosuch'\r\n"},
              {"PLUGIN FOO", "-ERR unknown subcommand 'FOO'. Try PLUGIN HELP.\r\n"});
    cmd_kit_close(&kit);
}

Test(cmd_server, memory)
{
    struct cmd_kit kit;
    const char *reply;

    cmd_kit_open(&kit, NULL);
    cmd_say(&kit, "SET k v");
    reply = cmd_say(&kit, "MEMORY STATS");
    cr_expect_not_null(strstr(reply, "$10\r\nkeys.count\r\n:1\r\n"), "%s", reply);
    reply = cmd_say(&kit, "MEMORY USAGE k SAMPLES 0");
    cr_expect_eq(*reply, ':');
    cr_expect_gt(atoi(reply + 1), 2);
    cr_expect_gt(strlen(cmd_body(&kit, "MEMORY MALLOC-STATS")), 100);
    CMD_STEPS(&kit, {"MEMORY USAGE nosuch", "$-1\r\n"}, {"MEMORY PURGE", OK},
              {"MEMORY DOCTOR", "$31\r\nNo memory problems were found.\n\r\n"});
    mem_limit_set(1, 0);
    cr_expect_not_null(strstr(cmd_body(&kit, "MEMORY DOCTOR"), "server.process_memory_max"));
    cr_expect_gt(cmd_failures(&kit, "MEMORY DOCTOR"), 0);
    cmd_kit_close(&kit);
}
