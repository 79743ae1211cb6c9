/* This file generates the replies of HELP subcommands, such as CONFIG HELP, from the command
 * definitions. It also writes the errors for unknown commands and subcommands, with the same texts
 * as Valkey. */
#include <stdio.h>
#include <string.h>

#include "core/command/call.h"

#define LINE_BYTES 320
#define WORD_BYTES 32

/* upper_word() copies a command name up to its '|' to ret[] in uppercase, and returns ret. */
static const char *upper_word(const char *name, char ret[WORD_BYTES])
{
    size_t n = 0;

    for (; n < WORD_BYTES - 1 && name[n] != '\0' && name[n] != '|'; n++)
        ret[n] = (char)(name[n] >= 'a' && name[n] <= 'z' ? name[n] - 32 : name[n]);
    ret[n] = '\0';
    return ret;
}

static void help_reply_command(struct reply *reply, const char *word, const struct command *def)
{
    char line[LINE_BYTES];

    snprintf(line, sizeof line, "%s%s%s", word, *def->syntax ? " " : "", def->syntax);
    reply_simple(reply, line);
    snprintf(line, sizeof line, "    %s", def->summary);
    reply_simple(reply, line);
}

void cmd_help(struct call *call)
{
    const struct command *parent = command_at(command_index(call->command));
    bool runs_itself = parent->arity == -1;
    char line[LINE_BYTES], word[WORD_BYTES];
    size_t n_children = 0;

    while (parent->children[n_children].name != NULL) n_children++;
    snprintf(line, sizeof line, "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
             upper_word(parent->name, word));
    reply_array(call->reply, 1 + 2 * (runs_itself + n_children));
    reply_simple(call->reply, line);
    if (runs_itself) help_reply_command(call->reply, "(no subcommand)", parent);
    for (const struct command *child = parent->children; child->name != NULL; child++)
        help_reply_command(call->reply, upper_word(strchr(child->name, '|') + 1, word), child);
}

bool call_unknown(struct call *call)
{
    char with[160] = "";

    if (call->command != NULL)
        return call_error(call, "unknown subcommand '%.*s'. Try %s HELP.",
                          CMD_SHOWN(call->argv[1], 128), upper_word(call->command->name, with));
    for (size_t i = 1, n = 0; i < call->argc && n < 128; i++)
        n += (size_t)snprintf(with + n, sizeof with - n, "'%.*s' ",
                              CMD_SHOWN(call->argv[i], 128 - n));
    return call_error(call, "unknown command '%.*s', with args beginning with: %s",
                      CMD_SHOWN(call->argv[0], 128), with);
}
