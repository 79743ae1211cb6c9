/* This file parses the command line of loomctl.
 *
 * The parser, the help, the shell completion, the manual page and the reference all read one table,
 * ctl_commands in commands.c. A new command needs only a row there. A new option also needs a row
 * in ctl_flags, and a member of struct ctl_args. */
#ifndef TOOLS_LOOMCTL_CLI_ARGS_H
#define TOOLS_LOOMCTL_CLI_ARGS_H

#include <stdint.h>
#include <stdio.h>

#include "core/base/error.h"
#include "tools/loomctl/client/link.h"

#define CTL_OK 0
#define CTL_FAILED 1 /* The node is unreachable or refused the command, or files are damaged. */
#define CTL_USAGE 2  /* The command line is invalid. */

#define CTL_WORDS_MAX 8   /* Maximum number of operands of a command. */
#define CTL_OPTIONS_MAX 8 /* Maximum number of options that a command lists. */
#define CTL_EXAMPLES_MAX 4

struct ctl_args;

/* One command of loomctl. */
struct ctl_command {
    const char *name;     /* One word, or two words such as "config get". */
    const char *operands; /* The text after the name in the usage line. */
    const char *summary;  /* One line for the list of commands. */
    int n_min, n_max;     /* Minimum and maximum number of operands. */
    /* run() prints its results to standard output. It returns 0, CONFIRM_DRY_RUN (confirm.h), or a
     * negative code with error set. */
    int (*run)(struct link *link, const struct ctl_args *args, struct error *error);
    /* check() finds usage errors before loomctl connects. It may be NULL. */
    int (*check)(const struct ctl_args *args, struct error *error);
    const char *heading; /* If this is not NULL, the command begins a group in the help. */
    const char *details; /* A paragraph for the command's own help, or NULL. */
    /* The options of the command, apart from --json and the connection options. If help is NULL,
     * the text in ctl_flags applies. */
    struct ctl_option {
        const char *name, *help;
    } options[CTL_OPTIONS_MAX];
    const char *examples[CTL_EXAMPLES_MAX]; /* Shell commands. There must be at least one. */
    const char *choices; /* The words that the shell offers for the first operand, or NULL. */
    /* True if the command needs no node. Its link is then NULL. With offline_operands, it needs no
     * node if it has that many operands. */
    bool offline;
    int offline_operands;
    bool has_no_json;
    /* For a command that only forwards its operands: the server command and subcommand to send, and
     * the text to print on success. */
    const char *server_command[2], *done;
};
extern const struct ctl_command ctl_commands[]; /* The array ends with a NULL name. */

/* One option of loomctl. The same name has the same type in every command. */
struct ctl_flag {
    const char *name;
    const char *value;    /* The value's name in the help. Without a value, the flag sets a bool. */
    const char *help;     /* This is NULL if each command has its own text. */
    size_t offset, bytes; /* Location of the flag's member in struct ctl_args. */
    const char *brief;
    enum { CTL_FLAG_TEXT, CTL_FLAG_NUMBER, CTL_FLAG_DURATION, CTL_FLAG_ADDRESS } type;
    uint64_t min, max; /* Range of a number, or of a duration in milliseconds. */
    bool connects;     /* True for a connection option. */
    bool implies_tls;
};
extern const struct ctl_flag ctl_flags[]; /* The array ends with a NULL name. */

struct ctl_args {
    struct link_address node;
    uint16_t port;               /* The value of --port, or 0. node.port includes it. */
    const char *user, *password; /* These are NULL if not given. */
    struct link_tls tls;
    bool json, help, version;
    uint32_t count;                    /* Number of refreshes; 0 means no limit. */
    uint64_t limit;                    /* Number of rows; 0 means the command's default. */
    uint32_t interval_ms, duration_ms; /* 0 means the command's default. */
    const char *truncate_at;           /* SEGMENT:OFFSET for `wal repair`, or NULL. */
    bool yes, dry_run;                 /* See confirm.h. */
    bool all;                          /* True if --all was given. */
    bool local;                        /* True if --local was given to `top`. */
    bool unsafe;                       /* True if --unsafe was given to `cluster recover`. */
    bool force;          /* True if --force was given to `config set` or `config reset`. */
    bool partial;        /* True to accept an incomplete result instead of failing. */
    bool unconfirmed;    /* True if a backup does not count as successful before confirm-backup. */
    int32_t group;       /* Raft group for `wal show`; -1 means all groups. */
    uint32_t groups;     /* The value of --groups for `restore`, or 0. */
    bool verify, finish; /* The options of `import`. */
    bool evict;          /* True if the target of `restore`, `import` or `copy` may evict keys. */
    uint64_t start;      /* First position for `wal show`. */
    /* The target of `copy`, or the value of --from. Its host is empty if there is none. */
    struct link_address other;
    const char *key_file, *anchor; /* Options of `audit verify`, or NULL. */
    const char *source, *channel;  /* Options of the `source` commands, or NULL. */
    bool stranded;                 /* True if --stranded was given to `source discard`. */
    const struct ctl_command *command;
    const char *words[CTL_WORDS_MAX]; /* The operands that follow the command's name. */
    int n_words;
    /* True if the line names no command, or only a first word such as "cluster". */
    bool lacks_command;
};

/* ctl_args_parse() parses the command line, and returns LOOM_E_CONFIG for a usage error. A request
 * for help, and a line that lacks a command, become the command `help`. The result borrows argv,
 * and the caller frees nothing. A password in argv is overwritten, so that it does not stay visible
 * in the process list. Without -a, the password comes from LOOMCTL_PASSWORD. */
int ctl_args_parse(int argc, char **argv, struct ctl_args *ret, struct error *error);
/* ctl_is_offline() returns true if the command needs no connection with these operands. */
bool ctl_is_offline(const struct ctl_args *args);

/* ctl_command_find() returns the command with the longest name that the words begin with, or NULL.
 * ctl_command_unknown() returns LOOM_E_CONFIG for the NULL, and suggests a command. */
const struct ctl_command *ctl_command_find(const char *const *words, size_t n_words);
int ctl_command_unknown(const char *const *words, size_t n_words, struct error *error);
static inline size_t ctl_command_words(const struct ctl_command *command)
{
    return strchr(command->name, ' ') != NULL ? 2 : 1;
}
/* ctl_subcommand() returns the second word of the command's name if the first word is `first`, and
 * otherwise NULL. ctl_has_subcommands() returns true if there is such a command. */
const char *ctl_subcommand(const struct ctl_command *command, const char *first);
bool ctl_has_subcommands(const char *first);

/* ctl_flag_find() returns the flag of a word such as "-p", "--port" or "--port=1", or NULL. */
const struct ctl_flag *ctl_flag_find(const char *word);
/* ctl_flag_help() returns the flag's meaning for a command, or NULL if the flag does not apply. */
const char *ctl_flag_help(const struct ctl_flag *flag, const struct ctl_command *command);

#endif
