/* This file splits an SQL statement into words (syntax.h). */
#include "syntax.h"

#include <ctype.h>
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

bool pg_is_row_command(const char *text)
{
    return pg_sql_begins_with(text, "INSERT") || pg_sql_begins_with(text, "UPDATE") ||
           pg_sql_begins_with(text, "DELETE") || pg_sql_begins_with(text, "MERGE");
}
