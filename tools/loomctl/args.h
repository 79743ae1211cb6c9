/* args.h - the command line of loomctl, taken apart. */
#ifndef TOOLS_LOOMCTL_ARGS_H
#define TOOLS_LOOMCTL_ARGS_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "core/base/error.h"
#include "tools/loomctl/link.h"

#define CTL_OK 0
#define CTL_FAILED 1 /* the node cannot be reached, or refused; files are damaged */
#define CTL_USAGE 2  /* the command line is not acceptable */

#define CTL_WORDS_MAX 3 /* operands of one command */

struct ctl_args;

/* One command of loomctl. */
struct ctl_command {
    const char *name, *operands, *help; /* operands: as shown in the usage */
    int n_min, n_max;                   /* words after the name */
    bool offline;                       /* about files: there is no link, it is NULL */
    /* Prints to standard output.  0, or negative with a sentence. */
    int (*run)(struct link *link, const struct ctl_args *args, struct error *error);
    const char *tell[2], *done; /* of one that only passes its operands on: before them; on OK */
};
extern const struct ctl_command ctl_commands[]; /* ends with a NULL name */

struct ctl_args {
    const char *host, *user, *password; /* the latter two: NULL if not given */
    uint16_t port;
    struct link_tls tls;
    bool json, help, version;
    uint32_t count;          /* watch: 0: for ever */
    const char *truncate_at; /* wal repair: SEGMENT:OFFSET as given; NULL: not given */
    bool yes;             /* wal repair, cluster recover: do not ask; import: keys may be there */
    bool unsafe;          /* cluster recover: it is meant */
    bool partial;         /* without groups that the node lacks, or keys that it cannot hold */
    int32_t group;        /* wal show: -1: all */
    uint64_t from, limit; /* wal show: a position; how many frames, 0: as it likes */
    const char *source;   /* import: --from as given; NULL: not given */
    const char *key_file, *anchor; /* audit verify; NULL: not given */
    const struct ctl_command *command;
    const char *words[CTL_WORDS_MAX]; /* what stands behind the command's name */
    int n_words;
};

/* ctl_args_parse - LOOM_E_CONFIG: a usage error.  Borrows argv; a password in there is taken out,
 * so that it does not stay in the list of processes.  The caller frees nothing; the environment's
 * LOOMCTL_PASSWORD is the password unless -a is given. */
int ctl_args_parse(int argc, char **argv, struct ctl_args *ret, struct error *error);
void ctl_usage(FILE *out);

#endif
