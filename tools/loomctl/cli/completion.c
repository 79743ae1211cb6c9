/* This file implements the completion for bash and zsh. The scripts only pass the words of the line
 * to `loomctl __complete`, so both shells offer the same words, and never those of another version.
 * The words go through standard input, because they may include a password. */
#include "tools/loomctl/commands.h"

#define COMPLETION_WORDS_MAX 64
#define COMPLETION_WORD_BYTES 4096
#define COMPLETION_FILES ":files" /* This reply makes the shell complete a file name. */

/* COMP_WORDS is not used, because bash splits it at the colon of HOST:PORT. */
static const char bash_script[] =
    "# This is the bash completion for loomctl, as `loomctl completion bash` prints it.\n"
    "_loomctl()\n"
    "{\n"
    "    local line=${COMP_LINE:0:COMP_POINT} word words\n"
    "    # The x keeps an empty last word. A backslash must go on quoting a blank.\n"
    "    # shellcheck disable=SC2162\n"
    "    IFS=$' \\t' read -a words <<<\"${line}x\"\n"
    "    words[-1]=${words[-1]%x}\n"
    "    COMPREPLY=()\n"
    "    while IFS=$'\\t' read -r word _; do\n"
    "        if [[ $word == " COMPLETION_FILES " ]]; then\n"
    "            compopt -o default\n"
    "        else\n"
    "            COMPREPLY+=(\"$word\")\n"
    "        fi\n"
    "    done < <(printf '%s\\n' \"${words[@]:1}\" | \"${1/#\\~/$HOME}\" __complete 2>/dev/null)\n"
    "}\n"
    "complete -F _loomctl loomctl\n";

static const char zsh_script[] =
    "#compdef loomctl\n"
    "# This is the zsh completion for loomctl, as `loomctl completion zsh` prints it.\n"
    "_loomctl()\n"
    "{\n"
    "    local -a offers\n"
    "    offers=(${(f)\"$(print -rl -- \"${(@Q)words[2,CURRENT-1]}\" \"$PREFIX\" |\n"
    "        ${~words[1]} __complete 2>/dev/null)\"})\n"
    "    if [[ $offers[1] == " COMPLETION_FILES " ]]; then\n"
    "        compset -P '--*='\n"
    "        _files\n"
    "    else\n"
    "        offers=(\"${(@)offers/$'\\t'/:}\")\n"
    "        _describe loomctl offers\n"
    "    fi\n"
    "}\n"
    "if [[ $funcstack[1] == _loomctl ]]; then _loomctl \"$@\"; else compdef _loomctl loomctl; fi\n";

int completion_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    bool is_bash = strcmp(args->words[0], "bash") == 0;

    (void)link;
    if (!is_bash && strcmp(args->words[0], "zsh") != 0)
        return error_set(error, LOOM_E_CONFIG, "invalid shell: expected bash or zsh, not %.40s",
                         args->words[0]);
    fputs(is_bash ? bash_script : zsh_script, stdout);
    return 0;
}

static void offer_word(const char *typed, struct loom_slice word, const char *description)
{
    if (!slice_begins(word, typed)) return;
    printf("%.*s%s%s\n", (int)word.len, word.data, description != NULL ? "\t" : "",
           description != NULL ? description : "");
}

static void offer_first_words(const char *typed)
{
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        const struct ctl_command *earlier = ctl_commands;
        size_t n = strcspn(c->name, " ");

        while (strcspn(earlier->name, " ") != n || strncmp(earlier->name, c->name, n) != 0)
            earlier++;
        if (earlier == c)
            offer_word(typed, slice_of(c->name, n), c->name[n] == '\0' ? c->summary : NULL);
    }
}

/* offer_flags() offers the connection options as long as the command is unknown. */
static void offer_flags(const char *typed, const struct ctl_command *command)
{
    for (const struct ctl_flag *flag = ctl_flags; flag->name != NULL; flag++) {
        bool is_common = flag->connects || strcmp(flag->name, "--json") == 0 ||
                         strcmp(flag->name, "--version") == 0;
        const char *help = command != NULL ? ctl_flag_help(flag, command) : NULL;

        if (strcmp(flag->name, "--help") == 0 || (command == NULL && is_common)) help = flag->help;
        if (help != NULL) offer_word(typed, slice_of_text(flag->name), help);
    }
}

static void offer_words(const char *typed, const char *const *words, size_t n_words)
{
    bool is_help = n_words > 0 && strcmp(words[0], "help") == 0;

    words += is_help, n_words -= is_help;
    const struct ctl_command *command = ctl_command_find(words, n_words);

    if (n_words == 0) offer_first_words(typed);
    for (const struct ctl_command *c = ctl_commands; n_words == 1 && c->name != NULL; c++)
        if (ctl_subcommand(c, words[0]) != NULL)
            offer_word(typed, slice_of_text(ctl_subcommand(c, words[0])), c->summary);
    if (command == NULL || is_help) return;
    size_t n_operands = n_words - ctl_command_words(command);

    if (n_operands >= (size_t)command->n_max) return;
    if (strstr(command->operands, "FILE") != NULL || strstr(command->operands, "DIR") != NULL)
        puts(COMPLETION_FILES);
    if (n_operands > 0 || command->choices == NULL) return;
    for (struct loom_slice rest = slice_of_text(command->choices); rest.len > 0;)
        offer_word(typed, slice_cut(&rest, ' '), NULL);
}

void completion_offer(void)
{
    static char lines[COMPLETION_WORDS_MAX][COMPLETION_WORD_BYTES];
    const char *words[COMPLETION_WORDS_MAX] = {NULL};
    const struct ctl_flag *awaiting = NULL; /* The option whose value is the next word. */
    size_t n_lines = 0, n_words = 0;

    for (; n_lines < COMPLETION_WORDS_MAX && fgets(lines[n_lines], sizeof *lines, stdin); n_lines++)
        lines[n_lines][strcspn(lines[n_lines], "\n")] = '\0';
    if (n_lines == 0 || n_lines == COMPLETION_WORDS_MAX) return;
    for (size_t i = 0; i + 1 < n_lines; i++) {
        const struct ctl_flag *flag = awaiting == NULL ? ctl_flag_find(lines[i]) : NULL;

        if (flag == NULL && awaiting == NULL) words[n_words++] = lines[i];
        awaiting = flag != NULL && flag->value != NULL && !strchr(lines[i], '=') ? flag : NULL;
    }
    const char *typed = lines[n_lines - 1];

    if (awaiting == NULL && strchr(typed, '=') != NULL) awaiting = ctl_flag_find(typed);
    if (awaiting != NULL) {
        if (awaiting->value != NULL && strcmp(awaiting->value, "FILE") == 0) puts(COMPLETION_FILES);
    } else if (*typed == '-') {
        offer_flags(typed, ctl_command_find(words, n_words));
    } else {
        offer_words(typed, words, n_words);
    }
}
