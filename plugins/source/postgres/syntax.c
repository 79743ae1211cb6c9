/* This file splits an SQL statement into words, and reads its parse tree (syntax.h). */
#include "syntax.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool is_word_byte(char c) { return isalnum((unsigned char)c) || c == '_' || (c & 0x80); }

static const char *skip_block_comment(const char *at)
{
    int depth = 0;

    do {
        int step = (strncmp(at, "/*", 2) == 0) - (strncmp(at, "*/", 2) == 0);

        depth += step;
        at += step != 0 ? 2 : 1;
    } while (depth > 0 && *at != '\0');
    return at;
}

static const char *skip_quotes(const char *at, bool has_escapes)
{
    const char quote = *at++;

    while (*at != '\0' && (*at != quote || at[1] == quote))
        at += at[1] != '\0' && (*at == quote || (has_escapes && *at == '\\')) ? 2 : 1;
    return at + (*at != '\0');
}

static const char *skip_dollar_quotes(const char *at)
{
    size_t tag_bytes = 1;

    while (is_word_byte(at[tag_bytes])) tag_bytes++;
    if (at[tag_bytes++] != '$') return at + 1;
    const char *end = memmem(at + tag_bytes, strlen(at + tag_bytes), at, tag_bytes);

    return end != NULL ? end + tag_bytes : at + strlen(at);
}

/* next_token() moves *text to the next word or parameter, and returns its length or 0. */
static size_t next_token(const char **text)
{
    const char *at = *text;
    size_t bytes = 0;

    while (*at != '\0' && bytes == 0) {
        if (strncmp(at, "--", 2) == 0) at += strcspn(at, "\n");
        else if (strncmp(at, "/*", 2) == 0) at = skip_block_comment(at);
        else if (*at == '\'' || *at == '"') at = skip_quotes(at, false);
        else if (strncasecmp(at, "e'", 2) == 0) at = skip_quotes(at + 1, true);
        else if (*at == '$' && !isdigit((unsigned char)at[1])) at = skip_dollar_quotes(at);
        else if (*at != '$' && !is_word_byte(*at)) at++;
        else
            while (at[bytes] == '$' || is_word_byte(at[bytes])) bytes++;
    }
    *text = at;
    return bytes;
}

bool pg_sql_begins_with(const char *sql, const char *keyword)
{
    size_t bytes = next_token(&sql);

    return bytes == strlen(keyword) && strncasecmp(sql, keyword, bytes) == 0;
}

bool pg_sql_has_token(const char *sql, const char *token)
{
    for (size_t bytes; (bytes = next_token(&sql)) != 0; sql += bytes)
        if (pg_sql_begins_with(sql, token)) return true;
    return false;
}

void pg_sql_blank_tokens(char *sql)
{
    const char *at = sql;

    for (size_t bytes; (bytes = next_token(&at)) != 0; at += bytes)
        memset(sql + (at - sql), ' ', bytes);
}

bool pg_is_row_command(const char *text)
{
    return pg_sql_begins_with(text, "INSERT") || pg_sql_begins_with(text, "UPDATE") ||
           pg_sql_begins_with(text, "DELETE") || pg_sql_begins_with(text, "MERGE");
}

/* ---- the parse tree -------------------------------------------------------------------------- */

/* An item is a word, a node such as {VAR :varno 1 :varattno 2}, or a list of items in parentheses.
 * next_item() skips one item. It stops at the bracket that ends the enclosing item. */
static const char *next_item(const char *at)
{
    for (int depth = 0; *at != '\0' && (depth > 0 || strchr(" )}", *at) == NULL); at++) {
        if (*at == '\\' && at[1] != '\0') at++;
        else depth += (*at == '(' || *at == '{') - (*at == ')' || *at == '}');
    }
    return at + strspn(at, " ");
}

static bool is_word(const char *at, const char *word)
{
    return strncmp(at, word, strlen(word)) == 0 && at[strlen(word)] == ' ';
}

/* field_of() returns the value of a field, or "" if the item is not a node that has the field. */
static const char *field_of(const char *node, const char *name)
{
    if (*node != '{') return "";
    for (const char *at = node + 1; strchr(")}", *at) == NULL; at = next_item(at))
        if (is_word(at, name)) return next_item(at);
    return "";
}

/* number_of() returns -1 if the field is missing. */
static long long number_of(const char *node, const char *name)
{
    const char *value = field_of(node, name);

    return *value != '\0' ? strtoll(value, NULL, 10) : -1;
}

static const char *first_of(const char *node, const char *list_name)
{
    const char *list = field_of(node, list_name);

    return *list == '(' ? list + 1 : "";
}

/* A RELABELTYPE is a cast that keeps the bytes of the value, such as varchar to text. */
static const char *without_relabeling(const char *node)
{
    while (is_word(node, "{RELABELTYPE")) node = field_of(node, ":arg");
    return node;
}

struct tree_filter {
    const char *comparison, *column, *parameter;
};

/* find_filter() searches a conjunction for a comparison of $1 with a column of the relation that
 * has this position in the range table. PostgreSQL has limited the depth of the recursion. */
static bool find_filter(const char *condition, int position, struct tree_filter *ret)
{
    const char *first = first_of(condition, ":args");

    if (is_word(condition, "{BOOLEXPR") && is_word(field_of(condition, ":boolop"), "and"))
        for (const char *arg = first; *arg == '{'; arg = next_item(arg))
            if (find_filter(arg, position, ret)) return true;
    if (!is_word(condition, "{OPEXPR")) return false;
    const char *left = without_relabeling(first), *right = without_relabeling(next_item(first));

    *ret = is_word(left, "{VAR") ? (struct tree_filter){condition, left, right}
                                 : (struct tree_filter){condition, right, left};
    return number_of(ret->column, ":varno") == position &&
           number_of(ret->column, ":varlevelsup") == 0 &&
           number_of(ret->parameter, ":paramkind") == 0 &&
           number_of(ret->parameter, ":paramid") == 1;
}

/* find_join_filter() searches a FROMEXPR or a JOINEXPR, and the joins in it. The condition of an
 * outer join drops only rows of its optional side, and that of a full join drops none. */
static bool find_join_filter(const char *join, int position, struct tree_filter *ret)
{
    enum { JOIN_INNER = 0, JOIN_LEFT = 1, JOIN_RIGHT = 3 };
    const char *left = field_of(join, ":larg"), *right = field_of(join, ":rarg");
    long long type = is_word(join, "{FROMEXPR") ? JOIN_INNER : number_of(join, ":jointype");
    const char *optional = type == JOIN_LEFT ? right : type == JOIN_RIGHT ? left : "";

    if (type < 0) return false;
    if ((type == JOIN_INNER ||
         (is_word(optional, "{RANGETBLREF") && number_of(optional, ":rtindex") == position)) &&
        find_filter(field_of(join, ":quals"), position, ret))
        return true;
    for (const char *at = first_of(join, ":fromlist"); *at == '{'; at = next_item(at))
        if (find_join_filter(at, position, ret)) return true;
    return find_join_filter(left, position, ret) || find_join_filter(right, position, ret);
}

static void print_filters(FILE *out, const char *query)
{
    int position = 1;

    for (const char *at = first_of(query, ":rtable"); *at == '{'; at = next_item(at), position++) {
        struct tree_filter filter;

        if (number_of(at, ":relid") <= 0) continue;
        fprintf(out, "%s{\"rel\":%lld", ftell(out) > 1 ? "," : "", number_of(at, ":relid"));
        if (find_join_filter(field_of(query, ":jointree"), position, &filter))
            fprintf(out, ",\"attno\":%lld,\"op\":%lld,\"coll\":%lld,\"param\":%lld",
                    number_of(filter.column, ":varattno"),
                    number_of(filter.comparison, ":opfuncid"),
                    number_of(filter.comparison, ":inputcollid"),
                    number_of(filter.parameter, ":paramtype"));
        fputc('}', out);
    }
}

bool pg_tree_filters(const char *tree, char ret[PG_FILTERS_BYTES])
{
    FILE *out = fmemopen(ret, PG_FILTERS_BYTES, "w");

    if (out == NULL) return false;
    fputc('[', out);
    /* A name cannot imitate a node, because a backslash precedes each of its spaces. */
    for (const char *at = tree; (at = strstr(at, "{QUERY :commandType ")) != NULL; at++)
        print_filters(out, at);
    fputc(']', out);
    bool fits = fflush(out) == 0 && !ferror(out) && ftell(out) < PG_FILTERS_BYTES - 1;

    return fclose(out) == 0 && fits;
}
