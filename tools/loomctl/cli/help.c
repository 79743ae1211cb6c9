/* This file implements `loomctl help`. With --json, it prints the table from which scripts/generate
 * writes the manual page and the reference. */
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/commands.h"

#define HELP_COLUMNS 80
#define HELP_TERM_COLUMNS 27 /* The descriptions in a list begin after this column. */
#define HELP_TERM_BYTES 96

/* help_wrap() prints text, of which every line begins at the column `indent`. The first line is
 * already indented. */
static void help_wrap(const char *text, int indent)
{
    int column = indent;

    for (struct loom_slice rest = slice_of_text(text); rest.len > 0;) {
        struct loom_slice word = slice_cut(&rest, ' ');

        if (column > indent && column + 1 + (int)word.len > HELP_COLUMNS)
            column = printf("\n%*s", indent, "") - 1;
        column += printf("%s%.*s", column > indent ? " " : "", (int)word.len, word.data);
    }
    putchar('\n');
}

static void help_item(const char *term, const char *text)
{
    int column = printf("  %s", term);

    if (column + 2 > HELP_TERM_COLUMNS) printf("\n%*s", HELP_TERM_COLUMNS, "");
    else printf("%*s", HELP_TERM_COLUMNS - column, "");
    help_wrap(text, HELP_TERM_COLUMNS);
}

static char *help_flag_term(const struct ctl_flag *flag, char at[HELP_TERM_BYTES])
{
    snprintf(at, HELP_TERM_BYTES, "%s%s%s%s%s", flag->brief != NULL ? flag->brief : "",
             flag->brief != NULL ? ", " : "", flag->name, flag->value != NULL ? " " : "",
             flag->value != NULL ? flag->value : "");
    return at;
}

static char *help_command_term(const struct ctl_command *c, char at[HELP_TERM_BYTES])
{
    snprintf(at, HELP_TERM_BYTES, "%s%s%s", c->name, *c->operands != '\0' ? " " : "", c->operands);
    return at;
}

/* help_flags() lists either the connection options of a command, or its other options. */
static void help_flags(const struct ctl_command *c, bool connects)
{
    const char *title = connects ? "\nConnection options:\n" : "\nOptions:\n";
    char term[HELP_TERM_BYTES];

    for (const struct ctl_flag *flag = ctl_flags; flag->name != NULL; flag++) {
        if (flag->connects != connects || ctl_flag_help(flag, c) == NULL) continue;
        fputs(title, stdout);
        title = "";
        help_item(help_flag_term(flag, term), ctl_flag_help(flag, c));
    }
}

static void help_command(const struct ctl_command *c)
{
    char term[HELP_TERM_BYTES];

    printf("Usage: loomctl %s [OPTION...]\n\n  ", help_command_term(c, term));
    help_wrap(c->summary, 2);
    if (c->details != NULL) {
        putchar('\n');
        help_wrap(c->details, 0);
    }
    puts("\nExamples:");
    for (size_t i = 0; i < CTL_EXAMPLES_MAX && c->examples[i] != NULL; i++)
        printf("  %s\n", c->examples[i]);
    help_flags(c, false);
    help_flags(c, true);
}

/* help_list() lists the subcommands of `first`, or all commands if that is NULL. */
static void help_list(const char *first)
{
    const char *heading = NULL;
    char term[HELP_TERM_BYTES];

    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (c->heading != NULL) heading = c->heading;
        if (first != NULL && ctl_subcommand(c, first) == NULL) continue;
        if (heading != NULL) printf("\n%s:\n", heading);
        heading = NULL;
        help_item(help_command_term(c, term), c->summary);
    }
}

static void help_overview(const char *first)
{
    const char *prefix = first != NULL ? first : "", *blank = first != NULL ? " " : "";
    char term[HELP_TERM_BYTES];

    printf("Usage: loomctl %s%sCOMMAND [OPTION...]\n", prefix, blank);
    help_list(first);
    if (first == NULL) {
        puts("\nCommon options:");
        for (const char *const *name = WORDS("--host", "--json", "--help", "--version");
             *name != NULL; name++)
            help_item(help_flag_term(ctl_flag_find(*name), term), ctl_flag_find(*name)->help);
    }
    printf("\nFor the options and examples of a command, run: loomctl help %s%sCOMMAND\n", prefix,
           blank);
}

static void help_json(const struct ctl_command *c, const char *heading)
{
    json_t *options = json_array(), *examples = json_array();
    char term[HELP_TERM_BYTES];

    for (const struct ctl_flag *flag = ctl_flags; flag->name != NULL; flag++)
        if (ctl_flag_help(flag, c) != NULL)
            json_push(&options, JSON_OF({"name", json_of_string(flag->name)},
                                        {"usage", json_of_string(help_flag_term(flag, term))},
                                        {"help", json_of_string(ctl_flag_help(flag, c))},
                                        {"connection", json_boolean(flag->connects)}));
    for (size_t i = 0; i < CTL_EXAMPLES_MAX && c->examples[i] != NULL; i++)
        json_push(&examples, json_of_string(c->examples[i]));
    print_json(JSON_OF({"name", json_of_string(c->name)}, {"group", json_of_string(heading)},
                       {"usage", json_of_string(help_command_term(c, term))},
                       {"summary", json_of_string(c->summary)},
                       {"details", json_of_string(c->details != NULL ? c->details : "")},
                       {"options", options}, {"examples", examples}));
}

int help_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    size_t n_words = (size_t)args->n_words;
    const struct ctl_command *named = ctl_command_find(args->words, n_words);
    const char *first = n_words == 1 && ctl_has_subcommands(args->words[0]) ? args->words[0] : NULL;
    const char *heading = "";

    (void)link;
    if (n_words > 0 && named == NULL && first == NULL)
        return ctl_command_unknown(args->words, n_words, error);
    if (args->json) {
        for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
            if (c->heading != NULL) heading = c->heading;
            if (n_words == 0 || c == named || (first != NULL && ctl_subcommand(c, first) != NULL))
                help_json(c, heading);
        }
    } else if (named != NULL) {
        help_command(named);
        if (first != NULL) help_list(first);
    } else {
        help_overview(first);
    }
    fflush(stdout);
    return args->lacks_command ? error_set(error, LOOM_E_CONFIG, "missing command") : 0;
}
