/* This file implements the parser of syntax strings that introspect_syntax.h describes. */
#include "plugins/internal/admin/introspect_syntax.h"

#include <ctype.h>
#include <string.h>

/* syntax_take() returns the text before the first separator outside brackets. It also consumes that
 * separator and any following spaces. */
static struct slice syntax_take(struct slice *rest, char separator)
{
    struct slice taken = slice_of(rest->at, 0);
    size_t n = 0;

    for (int depth = 0; n < rest->bytes && (depth > 0 || rest->at[n] != separator); n++) {
        depth += (strchr("[<", rest->at[n]) != NULL) - (strchr("]>", rest->at[n]) != NULL);
        if (rest->at[n] != ' ') taken.bytes = n + 1;
    }
    while (n < rest->bytes && (rest->at[n] == separator || rest->at[n] == ' ')) n++;
    *rest = slice_of(rest->at + n, rest->bytes - n);
    return taken;
}

/* syntax_take_repeated() consumes "x [x ...]" and returns x. It returns an empty slice if the text
 * does not begin that way. */
static struct slice syntax_take_repeated(struct slice *rest)
{
    for (struct slice after = *rest; after.bytes > 0;) {
        struct slice item = syntax_take(&after, ' ');
        if (item.at == rest->at) continue;
        struct slice x = slice_of(rest->at, (size_t)(item.at - rest->at) - 1);
        if (item.bytes != x.bytes + strlen("[ ...]") || memcmp(item.at + 1, x.at, x.bytes) != 0 ||
            item.at[item.bytes - 2] != '.')
            continue;
        *rest = after;
        return x;
    }
    return slice_of("", 0);
}

/* syntax_group() returns one node for the whole text. */
static struct syntax_node syntax_group(struct slice text)
{
    struct slice rest = text, repeated = syntax_take_repeated(&rest);
    bool multiple = repeated.bytes > 0 && rest.bytes == 0;
    struct syntax_node node = {.kind = SYNTAX_BLOCK, .children = multiple ? repeated : text};
    struct syntax_node others = node, only;

    rest = node.children;
    syntax_take(&rest, '|');
    if (rest.bytes > 0) node.kind = SYNTAX_ONE_OF;
    else if (syntax_next(&others, &only) && others.children.bytes == 0) node = only;
    node.multiple |= multiple;
    return node;
}

/* syntax_take_arguments() parses a keyword and the arguments after it, as in "GET", "EX seconds" or
 * "GET encoding offset". */
static struct syntax_node syntax_take_arguments(struct slice token, struct slice *rest)
{
    struct slice words = slice_of(rest->at, 0);
    size_t n = 0;

    for (; rest->bytes > 0 && islower((unsigned char)*rest->at); n++) {
        /* "ID id [id ...]" is reported as "ID id". */
        struct slice word = syntax_take_repeated(rest);
        if (word.bytes == 0) word = syntax_take(rest, ' ');
        words.bytes = (size_t)(word.at + word.bytes - words.at);
    }
    if (n > 1) return (struct syntax_node){.kind = SYNTAX_BLOCK, .token = token, .children = words};
    return (struct syntax_node){
        .kind = n ? SYNTAX_ARGUMENT : SYNTAX_TOKEN, .token = token, .name = words};
}

bool syntax_next(struct syntax_node *parent, struct syntax_node *ret)
{
    struct slice *rest = &parent->children, item;

    if (rest->bytes == 0) return false;
    if (parent->kind == SYNTAX_ONE_OF) {
        *ret = syntax_group(syntax_take(rest, '|'));
    } else if ((item = syntax_take_repeated(rest)).bytes > 0) {
        *ret = syntax_group(item);
        ret->multiple = true;
    } else if (*rest->at == '[' || *rest->at == '<') {
        item = syntax_take(rest, ' ');
        *ret = syntax_group(slice_of(item.at + 1, item.bytes - 2));
        ret->optional |= *item.at == '[';
    } else if (isupper((unsigned char)*rest->at)) {
        *ret = syntax_take_arguments(syntax_take(rest, ' '), rest);
    } else {
        *ret = (struct syntax_node){.kind = SYNTAX_ARGUMENT, .name = syntax_take(rest, ' ')};
    }
    if (rest->bytes > 0 && *rest->at == '.') { /* This handles the form "x ...". */
        syntax_take(rest, ' ');
        ret->multiple = true;
    }
    return true;
}

bool syntax_is_valid(const char *line)
{
    char closers[8] = "";
    size_t depth = 0;

    for (; *line != '\0'; line++) {
        if (strchr("|]>", *line) != NULL && depth == 0) return false;
        if (strchr("]>", *line) != NULL && closers[--depth] != *line) return false;
        if (strchr("[<", *line) == NULL) continue;
        if (depth == sizeof closers) return false;
        closers[depth++] = *line == '[' ? ']' : '>';
    }
    return depth == 0;
}
