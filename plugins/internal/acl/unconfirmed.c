/* This file lists the commands that remain available without a majority (see unconfirmed.h). */
#include "plugins/internal/acl/unconfirmed.h"

#include <string.h>

/* A name that ends with "|" stands for all subcommands. */
/* clang-format off */
static const char *const diagnosis_commands[] = {
    "ping", "echo", "select", "time", "role", "info", "acl|whoami", "command", "command|",
    "client|getname", "client|id", "client|setinfo", "client|setname",
    "cluster|info", "cluster|links", "cluster|myid", "cluster|nodes", "cluster|shards",
    "cluster|slots",
    "config|get", /* It masks the password. */
    "latency|doctor", "latency|histogram", "latency|history", "latency|latest",
    "loom.advisor|report", "loom.advisor|show",
    "loom.cluster|check", /* It withholds the evidence. */
    "loom.cluster|members", "loom.cluster|status",
    "loom.config", "loom.doctor", "loom.figures",
    "memory|doctor", "memory|stats",
    "plugin|info", "plugin|list",
    NULL};

static const char *const recovery_commands[] = {
    "loom.backup|", "loom.cluster|recover", "loom.cluster|remove", "loom.cluster|restart-lost",
    NULL};
/* clang-format on */

static bool is_listed(const char *const *names, const char *name)
{
    for (; *names != NULL; names++) {
        size_t n = strlen(*names);

        if (strncmp(name, *names, n) == 0 && (name[n] == '\0' || name[n - 1] == '|')) return true;
    }
    return false;
}

enum unconfirmed_use unconfirmed_use_of(const struct command *command)
{
    if (is_listed(diagnosis_commands, command->name)) return UNCONFIRMED_DIAGNOSIS;
    return is_listed(recovery_commands, command->name) ? UNCONFIRMED_RECOVERY : UNCONFIRMED_NEVER;
}
