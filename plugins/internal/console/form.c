/* This file parses the parameters of a request (see form.h). */
#include "plugins/internal/console/form.h"

static int form_digit(char c)
{
    if (c >= '0' && c <= '9') return c - '0';
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'f' ? (c | 0x20) - 'a' + 10 : -1;
}

/* form_byte() returns the value of two hexadecimal digits at offset i, or -1. */
static int form_byte(struct loom_slice text, size_t i)
{
    if (i + 2 > text.len || form_digit(text.data[i]) < 0 || form_digit(text.data[i + 1]) < 0)
        return -1;
    return form_digit(text.data[i]) * 16 + form_digit(text.data[i + 1]);
}

static bool form_decode(struct loom_slice text, char **to, struct loom_slice *ret)
{
    char *start = *to;

    for (size_t i = 0; i < text.len; i++) {
        int c = text.data[i] == '%' ? form_byte(text, i + 1) : (unsigned char)text.data[i];

        if (c < 0) return false;
        *(*to)++ = text.data[i] == '+' ? ' ' : (char)c;
        if (text.data[i] == '%') i += 2;
    }
    *ret = slice_of(start, (size_t)(*to - start));
    return true;
}

bool form_parse(struct loom_slice text, struct form *ret)
{
    char *to = ret->decoded;

    ret->n = 0;
    if (text.len > sizeof ret->decoded) return false;
    while (text.len > 0) {
        struct loom_slice value = slice_cut(&text, '&'), name = slice_cut(&value, '=');
        struct form_field field;

        if (name.len == 0) continue;
        if (ret->n == FORM_FIELDS_MAX || !form_decode(name, &to, &field.name) ||
            !form_decode(value, &to, &field.value))
            return false;
        for (uint32_t i = 0; i < ret->n; i++)
            if (slice_equal(ret->fields[i].name, field.name)) return false;
        ret->fields[ret->n++] = field;
    }
    return true;
}

struct loom_slice form_get(const struct form *form, const char *name, const char *preset)
{
    for (uint32_t i = 0; i < form->n; i++)
        if (slice_equal_text(form->fields[i].name, name)) return form->fields[i].value;
    return preset != NULL ? slice_of_text(preset) : (struct loom_slice){0};
}

void form_unescape(struct form *form, const char *name)
{
    for (struct form_field *field = form->fields; field < form->fields + form->n; field++) {
        if (!slice_equal_text(field->name, name)) continue;
        struct loom_slice text = field->value;
        char *to = form->decoded + (text.data - form->decoded);
        size_t n = 0;

        for (size_t i = 0; i < text.len; i++) {
            bool is_escape = text.data[i] == '\\' && i + 1 < text.len && text.data[i + 1] == 'x';
            int c = is_escape ? form_byte(text, i + 2) : -1;

            to[n++] = c < 0 ? text.data[i] : (char)c;
            if (c >= 0) i += 3;
        }
        field->value.len = n;
    }
}
