/* A command that cannot be undone describes its effects before it changes anything:
 *
 * | Situation                    | Behavior                                               |
 * |------------------------------|--------------------------------------------------------|
 * | --dry-run                    | The effects are printed, and the command ends.         |
 * | --yes                        | The command proceeds.                                  |
 * | Standard input is a terminal | The effects are printed, and the operator must agree.  |
 * | Otherwise, as in a script    | The command proceeds, or fails if needs_yes is true.   | */
#ifndef TOOLS_LOOMCTL_CLI_CONFIRM_H
#define TOOLS_LOOMCTL_CLI_CONFIRM_H

#include "core/base/text.h"
#include "tools/loomctl/cli/args.h"

/* This result ends a command like an error, but main() exits with CTL_OK. */
#define CONFIRM_DRY_RUN 1

struct confirmation {
    struct text effects; /* Complete sentences. Each effect ends with a newline. */
    const char *word;    /* The word that the operator must type. NULL means "y" or "yes". */
    char danger[320];    /* It begins the error for a script that lacks --yes, and may be empty. */
    bool needs_yes;
    bool is_harmless; /* True if only --dry-run shows the effects. */
};

/* confirm_is_wanted() returns true for --dry-run, and if the operator would be asked. Otherwise a
 * command need not determine its effects, unless they may set needs_yes. */
bool confirm_is_wanted(const struct ctl_args *args);
/* confirm_effects() acts as the table says, and frees the effects. It returns 0 to proceed,
 * CONFIRM_DRY_RUN, LOOM_E_CANCELLED or LOOM_E_NOMEM. */
int confirm_effects(struct confirmation *confirmation, const struct ctl_args *args,
                    struct error *error);

#endif
