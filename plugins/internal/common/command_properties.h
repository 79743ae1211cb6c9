/* These properties describe the commands of internal plugins to other internal plugins, so that no
 * plugin has to know another's commands by name. The core only stores them in struct command.
 *
 * A property that a third-party command may need belongs in loomcache/command.h instead. */
#ifndef PLUGINS_INTERNAL_COMMON_COMMAND_PROPERTIES_H
#define PLUGINS_INTERNAL_COMMON_COMMAND_PROPERTIES_H

#include "core/command/command.h"

/* `properties` in struct command has these bits beside those of enum loom_command_flag. */
enum command_property {
    /* The read has the same result on every replica, so a follower may run it. That is not true for
     * SCAN and OBJECT. */
    PROPERTY_RUNS_AT_FOLLOWER = 1 << 24,
    PROPERTY_NO_ACCESS = 1 << 25, /* The read is no access for the eviction policy, like TTL. */
    PROPERTY_MOVES = 1 << 26,     /* The write moves a value to another key or database. */
    PROPERTY_RESTORES = 1 << 27,  /* The write stores a copy that was made earlier. */
    /* That copy comes from a backup, which also contains the dead letters of sources. */
    PROPERTY_RESTORES_BACKUP = 1 << 28,
    PROPERTY_MATCHES_KEYS = 1 << 29 /* Argument 1 is a pattern for the keys in the reply. */
};

/* `flags` in struct loom_command_option has these bits beside those of enum loom_arg_flag. */
enum option_property {
    ARG_REPLACES_KEY = 1 << 24, /* The option gives the call LOOM_CMD_NO_LOAD. */
    ARG_MATCHES_KEYS = 1 << 25, /* Its value is a pattern for the keys in the reply. */
    /* Its value names keys to read, with each element in place of a '*', as in SORT. */
    ARG_READS_PATTERN = 1 << 26,
    ARG_NEEDS_STAR = 1 << 27, /* For ACL rules, that value is no pattern unless it has a '*'. */
    ARG_STORES_KEY = 1 << 28, /* Its value is a key that the command overwrites. */
    ARG_NAMES_DB = 1 << 29,   /* Its value is a second database. */
    ARG_KEYS_FOLLOW = 1 << 30 /* Its values are the keys. */
};

/* A cluster splits a command into parts in one of these ways (cluster/forwarding/scatter.h).
 * SPLIT_BY_ALL_GROUPS covers every Raft group even for a cluster-aware client. */
enum split_by { SPLIT_NEVER, SPLIT_BY_KEYS, SPLIT_BY_GROUPS, SPLIT_BY_ALL_GROUPS, SPLIT_BY_CURSOR };

/* It combines the replies of the parts in one of these ways. */
enum gather_kind {
    GATHER_OK,      /* Each part replies +OK, and so does the command. */
    GATHER_NUMBERS, /* Each part replies with an integer, and the result is the sum. */
    /* Each part replies with an array, and the elements are merged in the order of the keys. */
    GATHER_VALUES,
    GATHER_LISTS, /* Each part replies with an array, and the arrays are concatenated. */
    /* The parts are pairs of a value and its weight. The result is a random non-null value, or
     * null. */
    GATHER_ANY,
    /* Each part replies with an array of 0 and 1. An element of the result is 1 if it is 1 in all
     * parts. */
    GATHER_EVERY,
    GATHER_SAME /* All parts reply the same, and the first part's reply is used. */
};

/* CMD_SPLIT(KEYS, NUMBERS) is used in CMD_DEF(). */
#define CMD_SPLIT(by_, gather_) .split = {SPLIT_BY_##by_, GATHER_##gather_}

/* command_is_flush() returns true if the command deletes all keys of one or all databases. */
static inline bool command_is_flush(const struct command *command)
{
    return command->first_key == 0 && (command->properties & LOOM_CMD_DELETES);
}

/* command_option_flags() returns the union of the flags of a call's options. */
static inline uint32_t command_option_flags(const struct command *command, uint32_t argc,
                                            const struct loom_slice *argv)
{
    uint32_t flags = 0;

    for (struct option_cursor at = {0}; command_next_option(command, argc, argv, &at);)
        flags |= at.option->flags;
    return flags;
}

/* command_option_value() returns the index of the first value of the last option that has `flag`,
 * or 0 if the call has none. */
static inline uint32_t command_option_value(const struct command *command, uint32_t argc,
                                            const struct loom_slice *argv, uint32_t flag)
{
    uint32_t found = 0;

    for (struct option_cursor at = {0}; command_next_option(command, argc, argv, &at);)
        if ((at.option->flags & flag) && at.value < argc) found = at.value;
    return found;
}

#endif
