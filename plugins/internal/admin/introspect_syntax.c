/* This file implements the parser of syntax strings that introspect_syntax.h describes. */
#include "plugins/internal/admin/introspect_syntax.h"

#include <ctype.h>
#include <string.h>

/* syntax_take() returns the text before the first separator outside brackets. It also consumes that
 * separator and any following spaces. */
static struct loom_slice syntax_take(struct loom_slice *rest, char separator)
{
    struct loom_slice taken = slice_of(rest->data, 0);
    size_t n = 0;

    for (int depth = 0; n < rest->len && (depth > 0 || rest->data[n] != separator); n++) {
        depth += (strchr("[<", rest->data[n]) != NULL) - (strchr("]>", rest->data[n]) != NULL);
        if (rest->data[n] != ' ') taken.len = n + 1;
    }
    while (n < rest->len && (rest->data[n] == separator || rest->data[n] == ' ')) n++;
    *rest = slice_of(rest->data + n, rest->len - n);
    return taken;
}

/* syntax_take_repeated() consumes "x [x ...]" and returns x. It returns an empty slice if the text
 * does not begin that way. */
static struct loom_slice syntax_take_repeated(struct loom_slice *rest)
{
    for (struct loom_slice after = *rest; after.len > 0;) {
        struct loom_slice item = syntax_take(&after, ' ');
        if (item.data == rest->data) continue;
        struct loom_slice x = slice_of(rest->data, (size_t)(item.data - rest->data) - 1);
        if (item.len != x.len + strlen("[ ...]") || memcmp(item.data + 1, x.data, x.len) != 0 ||
            item.data[item.len - 2] != '.')
            continue;
        *rest = after;
        return x;
    }
    return slice_of("", 0);
}

/* syntax_group() returns one node for the whole text. */
static struct syntax_node syntax_group(struct loom_slice text)
{
    struct loom_slice rest = text, repeated = syntax_take_repeated(&rest);
    bool multiple = repeated.len > 0 && rest.len == 0;
    struct syntax_node node = {.kind = SYNTAX_BLOCK, .children = multiple ? repeated : text};
    struct syntax_node others = node, only;

    rest = node.children;
    syntax_take(&rest, '|');
    if (rest.len > 0) node.kind = SYNTAX_ONE_OF;
    else if (syntax_next(&others, &only) && others.children.len == 0) node = only;
    node.multiple |= multiple;
    return node;
}

/* syntax_take_arguments() parses a keyword and the arguments after it, as in "GET", "EX seconds" or
 * "GET encoding offset". */
static struct syntax_node syntax_take_arguments(struct loom_slice token, struct loom_slice *rest)
{
    struct loom_slice words = slice_of(rest->data, 0);
    size_t n = 0;

    for (; rest->len > 0 && islower((unsigned char)*rest->data); n++) {
        /* "ID id [id ...]" is reported as "ID id". */
        struct loom_slice word = syntax_take_repeated(rest);
        if (word.len == 0) word = syntax_take(rest, ' ');
        words.len = (size_t)(word.data + word.len - words.data);
    }
    if (n > 1) return (struct syntax_node){.kind = SYNTAX_BLOCK, .token = token, .children = words};
    return (struct syntax_node){
        .kind = n ? SYNTAX_ARGUMENT : SYNTAX_TOKEN, .token = token, .name = words};
}

bool syntax_next(struct syntax_node *parent, struct syntax_node *ret)
{
    struct loom_slice *rest = &parent->children, item;

    if (rest->len == 0) return false;
    if (parent->kind == SYNTAX_ONE_OF) {
        *ret = syntax_group(syntax_take(rest, '|'));
    } else if ((item = syntax_take_repeated(rest)).len > 0) {
        *ret = syntax_group(item);
        ret->multiple = true;
    } else if (*rest->data == '[' || *rest->data == '<') {
        item = syntax_take(rest, ' ');
        *ret = syntax_group(slice_of(item.data + 1, item.len - 2));
        ret->optional |= *item.data == '[';
    } else if (isupper((unsigned char)*rest->data)) {
        *ret = syntax_take_arguments(syntax_take(rest, ' '), rest);
    } else {
        *ret = (struct syntax_node){.kind = SYNTAX_ARGUMENT, .name = syntax_take(rest, ' ')};
    }
    if (rest->len > 0 && *rest->data == '.') { /* This handles the form "x ...". */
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
