/* cmd_help.c - CONFIG HELP and its like, written from the table's rows. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "core/server/cmd_rows.h"

#define LINE_BYTES 320
#define WORD_BYTES 32

/* upper - a name, up to its bar. */
static const char *upper(const char *name, char ret[WORD_BYTES])
{
    snprintf(ret, WORD_BYTES, "%.*s", (int)strcspn(name, "|"), name);
    for (char *c = ret; *c != '\0'; c++) *c = (char)toupper((unsigned char)*c);
    return ret;
}

static void reply_child(struct reply *reply, const struct command *child)
{
    const char *bar = strchr(child->name, '|');
    const char *name = bar ? bar + 1 : child->name;
    char line[LINE_BYTES], word[WORD_BYTES];

    snprintf(line, sizeof line, "%s%s%s", upper(name, word), *child->syntax ? " " : "",
             child->syntax);
    reply_simple(reply, line);
    snprintf(line, sizeof line, "    %s", child->summary);
    reply_simple(reply, line);
}

void cmd_help(struct call *call)
{
    const char *name = call->command->name;
    const struct command *parent = command_find(slice_of(name, strcspn(name, "|")));
    size_t n = 0;
    char line[LINE_BYTES], word[WORD_BYTES];

    LOOM_ASSERT(parent != NULL && parent->children != NULL);
    while (parent->children[n].name != NULL) n++;
    snprintf(line, sizeof line,
             "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", upper(name, word));
    reply_array(call->reply, 1 + 2 * n);
    reply_simple(call->reply, line);
    for (size_t i = 0; i < n; i++) reply_child(call->reply, &parent->children[i]);
}
