/* This file implements the parser for lists of keys and values (pairs.h). */
#ifndef _DEFAULT_SOURCE
#define _DEFAULT_SOURCE 1 /* An author's copy needs strtok_r() with -std=c23 too. */
#endif
#include "pairs.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEY_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

static char *without_spaces(char *text)
{
    char *end = text + strlen(text);

    while (end > text && end[-1] == ' ') *--end = '\0';
    return text + strspn(text, " ");
}

static bool percent_decode(char *text)
{
    for (const char *from = text; *from != '\0'; from++, text++) {
        if (from[0] != '%') *text = *from;
        else if (!isxdigit((unsigned char)from[1]) || !isxdigit((unsigned char)from[2]))
            return false;
        else {
            *text = (char)strtoul((const char[]){from[1], from[2], '\0'}, NULL, 16);
            from += 2;
        }
        if (iscntrl((unsigned char)*text)) return false;
    }
    *text = '\0';
    return true;
}

bool pairs_parse(struct pairs *ret, const char *list)
{
    char *rest;

    ret->n = 0;
    if (snprintf(ret->text, sizeof ret->text, "%s", list) >= PAIRS_TEXT_BYTES) return false;
    for (char *key = strtok_r(ret->text, ",", &rest); key; key = strtok_r(NULL, ",", &rest)) {
        char *value = strchr(key, '=');

        if (value == NULL || ret->n == PAIRS_MAX) return false;
        *value = '\0';
        key = without_spaces(key);
        value = without_spaces(value + 1);
        if (*key == '\0' || key[strspn(key, KEY_LETTERS)] != '\0') return false;
        if (*value == '\0' || !percent_decode(value)) return false;
        ret->keys[ret->n] = key;
        ret->values[ret->n++] = value;
    }
    return true;
}
