/* This file implements the test helpers that command_examples.h declares. */
#include "tests/kit/command_examples.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LETTERS "abcdefghijklmnopqrstuvwxyz"

static struct example examples[4096];
static struct definition { /* A line "@name = commands" or "$name = text". */
    const char *name;
    struct example value;
} definitions[256];
static size_t n_examples, n_definitions;

static const struct example *definition_of(const char *name)
{
    for (size_t i = 0; i < n_definitions; i++)
        if (strcmp(definitions[i].name, name) == 0) return &definitions[i].value;
    fprintf(stderr, "%s uses %s, but does not define it\n", EXAMPLES_FILE, name);
    abort();
}

/* name_length() returns the length of the key or placeholder at the start of the text, or 0. */
static size_t name_length(const char *at)
{
    size_t n = *at == '@' || *at == '$' ? 1 + strspn(at + 1, LETTERS) : 0;

    return *at == '@' ? n + (at[n] == '2') : n > 1 ? n : 0;
}

/* cut() ends *rest at the separator and returns it. *rest becomes the remainder, or NULL. */
static char *cut(char **rest, const char *separator)
{
    char *first = *rest, *end = strstr(first, separator);

    *rest = end != NULL ? end + strlen(separator) : NULL;
    if (end != NULL) *end = '\0';
    return first;
}

/* The result's text and commands share one allocation. */
static struct example parse(const char *text, const char *section)
{
    char *copies = malloc(2 * (strlen(text) + 1));
    struct example example = {.text = copies, .section = section};

    for (char *rest = strcpy(stpcpy(copies, text) + 1, text); rest != NULL;) {
        const char *command = cut(&rest, "; ");

        ASSERT(example.n_commands < EXAMPLE_PARTS_MAX);
        if (*command != '@') example.commands[example.n_commands++] = command;
    }
    return example;
}

static const struct command *resolve(const char *command)
{
    const char *name = command + strspn(command, "<"), *end = name + strcspn(name, " ");
    const struct loom_slice argv[] = {slice_of(name, (size_t)(end - name)),
                                      slice_of(end + (*end != '\0'), *end != '\0' ? strcspn(end + 1, " ") : 0)};
    const struct command *found = command_find(argv[0]);

    for (const struct command *child = found != NULL ? found->children : NULL; child != NULL; child++)
        if (child->name == NULL || slice_is(argv[1], strchr(child->name, '|') + 1)) return child->name ? child : NULL;
    return found;
}

static void add_example(const char *text, const char *section, const char *remark)
{
    struct example example = parse(text, section);

    example.has_no_effect = strcmp(remark, "no effect)") == 0;
    example.is_random = strcmp(remark, "random)") == 0;
    for (uint32_t i = 0; i < example.n_commands; i++)
        if ((example.subject = resolve(example.commands[i])) == NULL) {
            free((char *)example.text);
            return;
        }
    for (const char *at = text; (at = strchr(at, '@')) != NULL; at++) {
        char *name = strndup(at, name_length(at)), kind[32];
        bool is_known = strcmp(name, "@new") == 0 || strcmp(name, "@new2") == 0;

        for (uint32_t i = 0; i < example.n_keys; i++) is_known |= strcmp(example.keys[i].name, name) == 0;
        snprintf(kind, sizeof kind, "%.*s", (int)strcspn(name, "2"), name);
        ASSERT(example.n_keys < EXAMPLE_PARTS_MAX);
        if (is_known) free(name);
        else example.keys[example.n_keys++] = (struct example_key){name, definition_of(kind)};
    }
    ASSERT(n_examples + 1 < sizeof examples / sizeof *examples);
    examples[n_examples++] = example;
}

static void add_examples(char *text, const char *section)
{
    char *open = strrchr(text, '('), line[512];
    bool has_remark = open != NULL && open[-1] == ' ' && strcmp(open + 1 + strspn(open + 1, LETTERS " "), ")") == 0;

    if (has_remark) open[-1] = '\0';
    for (const char *kind = definition_of("@any")->text; *kind != '\0'; kind += strspn(kind, " ")) {
        size_t bytes = strcspn(kind, " ");
        char *to = line;

        for (const char *at = text; *at != '\0'; at++) {
            ASSERT(to + bytes + 2 < line + sizeof line);
            if (strncmp(at, "@any", 4) == 0) to += sprintf(to, "@%.*s", (int)bytes, kind), at += 3;
            else *to++ = *at;
        }
        *to = '\0';
        add_example(line, section, has_remark ? open + 1 : "");
        if (strcmp(line, text) == 0) break;
        kind += bytes;
    }
}

/* An example may use data that a later line defines, so the first pass reads only the definitions. */
static void read_table(char *rest, bool is_first_pass)
{
    const char *section = "";

    while (rest != NULL) {
        char *line = cut(&rest, "\n");
        size_t n = name_length(line);

        if (*line == '[') {
            section = cut(&line, "]") + 1;
        } else if (n > 0 && strncmp(line + n, " = ", 3) == 0) {
            ASSERT(n_definitions < sizeof definitions / sizeof *definitions);
            line[n] = '\0';
            if (is_first_pass) definitions[n_definitions++] = (struct definition){line, parse(line + n + 3, section)};
        } else if (!is_first_pass && *line != '#' && *line != '\0') {
            while (line != NULL) add_examples(cut(&line, " | "), section);
        }
    }
}

const struct example *examples_all(void)
{
    static char text[2][128 << 10];

    if (n_definitions > 0) return examples;
    FILE *file = fopen(SOURCE_DIRECTORY "/" EXAMPLES_FILE, "r");

    ASSERT(file != NULL && fread(text[0], 1, sizeof text[0], file) < sizeof text[0]);
    fclose(file);
    for (char *at; (at = strstr(text[0], "\n ")) != NULL;) {
        const char *next = at + strspn(at, "\n ");

        *at = ' ';
        memmove(at + 1, next, strlen(next) + 1);
    }
    strcpy(text[1], text[0]);
    read_table(text[0], true);
    read_table(text[1], false);
    return examples;
}

bool examples_cover(const struct command *command)
{
    size_t bytes = strlen(command->name);

    for (const struct example *e = examples_all(); e->text != NULL; e++)
        if (strncmp(e->subject->name, command->name, bytes) == 0 && strchr("|", e->subject->name[bytes]) != NULL)
            return true;
    return false;
}

/* ---- expansion ------------------------------------------------------------------------------- */

static struct {
    char line[1 << 20], *to;
    uint32_t index;
    bool is_repeating;
} out;

/* put_reply() writes the first integer or the first string of the reply, or 0 if it has none. */
static void put_reply(struct loom_slice reply, bool wants_cursor)
{
    const char *at = reply.len > 0 ? memchr(reply.data, wants_cursor ? ':' : '$', reply.len) : NULL;
    int n = at != NULL ? atoi(at + 1) : 0;

    if (wants_cursor || n <= 0) {
        out.to += sprintf(out.to, "%d", wants_cursor ? n : 0);
        return;
    }
    ASSERT(out.to + 4 * n < out.line + sizeof out.line - 16);
    *out.to++ = '"';
    for (at = strchr(at, '\n') + 1; n > 0; n--) out.to += sprintf(out.to, "\\x%02x", (uint8_t)*at++);
    *out.to++ = '"';
}

static void put_text(const char *at, const char *end, const struct example_values *values)
{
    for (size_t n; at < end; at += n) {
        char name[32];

        ASSERT(out.to < out.line + sizeof out.line - sizeof name);
        if ((n = name_length(at)) == 0) {
            *out.to++ = *at++;
            continue;
        }
        snprintf(name, sizeof name, "%.*s", n == 1 ? (int)strlen(values->key) : (int)n, n == 1 ? values->key : at);
        const char *text = values->lookup(name, values->arg);

        if (text == NULL && name[0] == '@') text = name + 1;
        if (text != NULL) put_text(text, strchr(text, '\0'), values);
        else if (strcmp(name, "$i") == 0 || strcmp(name, "$j") == 0)
            out.to += sprintf(out.to, "%u", out.is_repeating ? out.index : out.index++);
        else if (strcmp(name, "$many") == 0) out.to += sprintf(out.to, "%u", values->n_repeats);
        else if (strcmp(name, "$reply") == 0 || strcmp(name, "$cursor") == 0) put_reply(values->reply, name[1] == 'c');
        else text = definition_of(name)->text, put_text(text, strchr(text, '\0'), values);
    }
}

char *example_expand(const char *command, const struct example_values *values)
{
    const char *end = strchr(command, '\0'), *open = example_is_repeated(command) ? command : strstr(command, " <");

    out.to = out.line;
    out.index = values->index;
    put_text(command, open != NULL ? open : end, values);
    if (open != NULL) {
        const char *inside = open + strspn(open, " <"), *close = strchr(inside, '>');

        out.is_repeating = true;
        for (uint32_t i = 0; i < (open == command ? 1 : values->n_repeats); i++) {
            if (open != command) *out.to++ = ' ';
            out.index = values->index + i;
            put_text(inside, close, values);
        }
        out.is_repeating = false;
        put_text(close + strspn(close, ">"), end, values);
    }
    *out.to = '\0';
    return out.line;
}
