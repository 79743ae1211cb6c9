/* This file parses the command line of loomctl. */
#ifndef TOOLS_LOOMCTL_ARGS_H
#define TOOLS_LOOMCTL_ARGS_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "core/base/error.h"
#include "tools/loomctl/link.h"

#define CTL_OK 0
#define CTL_FAILED 1 /* The node is unreachable or refused the command, or files are damaged. */
#define CTL_USAGE 2  /* The command line is invalid. */

#define CTL_WORDS_MAX 3 /* Maximum number of operands of a command. */

struct ctl_args;

/* One command of loomctl. */
struct ctl_command {
    const char *name, *operands, *help; /* operands is the text shown in the usage message. */
    int n_min, n_max;                   /* Minimum and maximum number of operands. */
    bool offline; /* True if the command works on files. Its link is then NULL. */
    /* run() prints its results to standard output. It returns 0, or a negative code with error
     * set. */
    int (*run)(struct link *link, const struct ctl_args *args, struct error *error);
    /* For a command that only forwards its operands: the server command and subcommand to send, and
     * the text to print on success. */
    const char *server_command[2], *done;
};
extern const struct ctl_command ctl_commands[]; /* The array ends with a NULL name. */

struct ctl_args {
    const char *host, *user, *password; /* user and password are NULL if not given. */
    uint16_t port;
    struct link_tls tls;
    bool json, help, version;
    uint32_t count;          /* Number of refreshes for `watch` and `top`; 0 means no limit. */
    const char *truncate_at; /* SEGMENT:OFFSET for `wal repair`, or NULL. */
    /* True to skip the confirmation, or to let `import` write to a node that has keys. */
    bool yes;
    bool local;       /* True if --local was given to `top`. */
    bool unsafe;      /* True if --unsafe was given to `cluster recover`. */
    bool partial;     /* True to accept an incomplete result instead of failing. */
    bool unconfirmed; /* True if a backup does not count as successful before confirm-backup. */
    int32_t group;    /* Raft group for `wal show`; -1 means all groups. */
    uint32_t groups;  /* The value of --groups for `restore`, or 0. */
    bool evict;       /* True if the target of `restore`, `import` or `copy` may evict keys. */
    /* First position and number of frames for `wal show`. A limit of 0 means the default. */
    uint64_t from, limit;
    const char *source;            /* The value of --from, or NULL. */
    const char *key_file, *anchor; /* Options of `audit verify`, or NULL. */
    const struct ctl_command *command;
    const char *words[CTL_WORDS_MAX]; /* The operands that follow the command's name. */
    int n_words;
};

/* ctl_args_parse() parses the command line, and returns LOOM_E_CONFIG for a usage error. The result
 * borrows argv, and the caller frees nothing. A password in argv is overwritten, so that it does
 * not stay visible in the process list. Without -a, the password comes from LOOMCTL_PASSWORD. */
int ctl_args_parse(int argc, char **argv, struct ctl_args *ret, struct error *error);
/* ctl_is_offline() returns true if the command needs no connection with these operands. */
bool ctl_is_offline(const struct ctl_args *args);
void ctl_usage(FILE *out);
/* ctl_parse_seconds() returns true if the word is a number from 1 to max_s, and stores it in
 * *ret. */
static inline bool ctl_parse_seconds(const char *word, uint64_t max_s, uint64_t *ret)
{
    return bytes_to_u64(slice_of_text(word), ret) && *ret >= 1 && *ret <= max_s;
}

#endif
