/* This file implements the confirmation and the dry run that confirm.h describes. */
#include "tools/loomctl/cli/confirm.h"

#include <strings.h>
#include <unistd.h>

#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"

bool confirm_is_wanted(const struct ctl_args *args)
{
    return args->dry_run || (!args->yes && isatty(STDIN_FILENO));
}

static void print_effects(FILE *out, struct loom_slice effects)
{
    while (effects.len > 0) {
        struct loom_slice line = slice_cut(&effects, '\n');

        fprintf(out, "- %.*s\n", (int)line.len, line.data);
    }
}

static int print_dry_run(struct loom_slice effects, bool json)
{
    if (json) {
        json_t *list = json_array();

        while (effects.len > 0) json_push(&list, json_of_text(slice_cut(&effects, '\n')));
        print_json(JSON_OF({"dry_run", json_true()}, {"effects", list}));
    } else {
        puts("This is a dry run, so nothing was changed. Without --dry-run:");
        print_effects(stdout, effects);
    }
    return CONFIRM_DRY_RUN;
}

static int ask_operator(const struct confirmation *confirmation, struct error *error)
{
    const char *word = confirmation->word;
    char answer[32] = "";

    if (!isatty(STDIN_FILENO))
        return error_set(error, LOOM_E_CANCELLED,
                         "%scannot ask for confirmation, because standard input is not a terminal; "
                         "nothing was changed. Use --yes to confirm",
                         confirmation->danger);
    print_effects(stderr, text_bytes(&confirmation->effects));
    if (word != NULL) fprintf(stderr, "This cannot be undone. To continue, type: %s\n", word);
    else fputs("This cannot be undone. Continue? [y/N] ", stderr);
    if (fgets(answer, sizeof answer, stdin) == NULL) *answer = '\0';
    answer[strcspn(answer, "\n")] = '\0';
    bool agrees = word != NULL ? strcmp(answer, word) == 0
                               : strcasecmp(answer, "y") == 0 || strcasecmp(answer, "yes") == 0;

    if (agrees && !interrupt_is_noted()) return 0;
    return error_set(error, LOOM_E_CANCELLED, "cancelled; nothing was changed");
}

int confirm_effects(struct confirmation *confirmation, const struct ctl_args *args,
                    struct error *error)
{
    bool asks = !confirmation->is_harmless && !args->yes &&
                (confirmation->needs_yes || isatty(STDIN_FILENO));
    int rc = 0;

    if (args->dry_run && confirmation->needs_yes && !args->yes)
        text_add(&confirmation->effects, "Without a terminal, the command will need --yes.\n");
    if (confirmation->effects.failed)
        rc = error_set(error, LOOM_E_NOMEM, "cannot describe the effects: out of memory");
    else if (args->dry_run) rc = print_dry_run(text_bytes(&confirmation->effects), args->json);
    else if (asks) rc = ask_operator(confirmation, error);
    text_free(&confirmation->effects);
    return rc;
}
