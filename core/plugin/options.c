/* This file parses, validates and formats option values (see options.h). */
#include "core/plugin/options.h"

#include <ctype.h>
#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "core/base/bytes.h"

/* A smaller number without a unit, as in "max_memory = 512", is unlikely to mean bytes. */
#define BARE_SIZE_MIN 65536
#define DIGITS "0123456789"

struct unit {
    const char *name;
    uint64_t factor;
};
/* The units for output come first, from largest to smallest, because option_format() uses the first
 * unit that divides the value. As in Redis, k, m and g are powers of 1000, and kb, mb and gb are
 * powers of 1024. */
static const struct unit size_units[] = {{"TiB", 1ull << 40},
                                         {"GiB", 1ull << 30},
                                         {"MiB", 1ull << 20},
                                         {"KiB", 1ull << 10},
                                         {"B", 1},
                                         {"", 1},
                                         {"Ti", 1ull << 40},
                                         {"Gi", 1ull << 30},
                                         {"Mi", 1ull << 20},
                                         {"Ki", 1ull << 10},
                                         {"tb", 1ull << 40},
                                         {"gb", 1ull << 30},
                                         {"mb", 1ull << 20},
                                         {"kb", 1ull << 10},
                                         {"t", 1000000000000},
                                         {"g", 1000000000},
                                         {"m", 1000000},
                                         {"k", 1000},
                                         {NULL, 0}};
static const struct unit ms_units[] = {{"d", 86400000}, {"h", 3600000}, {"min", 60000}, {"s", 1000},
                                       {"ms", 1},       {"m", 60000},   {NULL, 0}};
static const struct unit us_units[] = {{"d", 86400000000}, {"h", 3600000000}, {"min", 60000000},
                                       {"s", 1000000},     {"ms", 1000},      {"us", 1},
                                       {"m", 60000000},    {NULL, 0}};
static const struct unit no_units[] = {{"", 1}, {NULL, 0}};

/* --- text to value ---------------------------------------------------------------------------- */

/* parse_with_unit() parses a decimal number followed by one of the given units. The value 0 needs
 * no unit. Only a size is rounded, down to whole bytes, and never to 0. */
static bool parse_with_unit(const char *text, const struct unit *units, uint64_t *ret)
{
    const struct unit *unit = units;
    size_t n = strspn(text, DIGITS), n_decimals = text[n] == '.' ? strspn(text + n + 1, DIGITS) : 0;
    const char *name = text + n + (n_decimals > 0 ? n_decimals + 1 : 0);
    uint64_t part = 0, scale = 1;

    if (!bytes_to_u64(slice_of(text, n), ret) || n_decimals > 6) return false;
    for (size_t i = 1; i <= n_decimals; i++, scale *= 10)
        part = part * 10 + (uint64_t)(text[n + i] - '0');
    name += strspn(name, " ");
    while (unit->name != NULL && strcasecmp(name, unit->name) != 0) unit++;
    if (unit->name == NULL) return *ret == 0 && part == 0 && *name == '\0';
    part *= unit->factor;
    if (part % scale != 0 && (units != size_units || part < scale)) return false;
    return !__builtin_mul_overflow(*ret, unit->factor, ret) &&
           !__builtin_add_overflow(*ret, part / scale, ret);
}

/* lacks_unit() is true for a plain number as a time, or as a small limit of memory or disk. */
static bool lacks_unit(const struct loom_option *option, const char *text)
{
    double number = text[strspn(text, DIGITS ". ")] == '\0' ? strtod(text, NULL) : 0;

    if (option->type == LOOM_OPT_SIZE)
        return number > 0 && number < BARE_SIZE_MIN && option->max > UINT32_MAX + 1.0;
    return number > 0 && (option->type == LOOM_OPT_MS || option->type == OPTION_US);
}

static bool parse_boolean(const char *text, bool *ret)
{
    static const char *const words[] = {"true", "false", "yes", "no", "on", "off", "1", "0"};

    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        *ret = i % 2 == 0;
        if (strcasecmp(text, words[i]) == 0) return true;
    }
    return false;
}

/* parse_real() accepts only decimal numbers. strtod() alone would also accept "0x1p3", "inf" and
 * leading whitespace. */
static bool parse_real(const char *text, double *ret)
{
    char *end;
    double value;

    if (*text == '\0' || text[strspn(text, "0123456789+-.eE")] != '\0') return false;
    value = strtod(text, &end);
    if (*end != '\0' || !isfinite(value)) return false;
    *ret = value;
    return true;
}

static bool parse_text(const char *text)
{
    size_t n = 0;

    for (; text[n] != '\0'; n++)
        if (n >= OPTION_TEXT_MAX - 1 || (unsigned char)text[n] < 0x20 || text[n] == 0x7f)
            return false;
    return true;
}

static bool parse_us(const char *text, int64_t *ret)
{
    uint64_t whole;

    if (strcasecmp(text, "off") == 0) {
        *ret = -1;
        return true;
    }
    if (!parse_with_unit(text, us_units, &whole) || whole > INT64_MAX) return false;
    *ret = (int64_t)whole;
    return true;
}

static bool parse_choice(const char *const *choices, const char *text, struct option_value *ret)
{
    for (size_t i = 0; i < OPTION_CHOICES_MAX && choices[i] != NULL; i++) {
        ret->as.integer = i;
        ret->choice = choices[i];
        if (strcasecmp(choices[i], text) == 0) return true;
    }
    return false;
}

static bool parse_any(const struct loom_option *option, const char *text, struct option_value *ret)
{
    switch (option->type) {
    case LOOM_OPT_CHOICE: return parse_choice(option->choices, text, ret);
    case LOOM_OPT_U32:
        return parse_with_unit(text, no_units, &ret->as.integer) && ret->as.integer <= UINT32_MAX;
    case LOOM_OPT_SIZE: return parse_with_unit(text, size_units, &ret->as.integer);
    case LOOM_OPT_MS:
        return parse_with_unit(text, ms_units, &ret->as.integer) && ret->as.integer <= UINT32_MAX;
    case LOOM_OPT_BOOL: return parse_boolean(text, &ret->as.boolean);
    case LOOM_OPT_FLOAT: return parse_real(text, &ret->as.real);
    case LOOM_OPT_STR: ret->as.text = text; return parse_text(text);
    case OPTION_US: return parse_us(text, &ret->as.us);
    default: return false;
    }
}

static bool in_range(const struct loom_option *option, const struct option_value *value)
{
    double number;

    if (option->min == option->max) return true;
    switch (option->type) {
    case LOOM_OPT_U32:
    case LOOM_OPT_SIZE:
    case LOOM_OPT_MS: number = (double)value->as.integer; break;
    case LOOM_OPT_FLOAT: number = value->as.real; break;
    case OPTION_US: number = (double)value->as.us; break;
    case LOOM_OPT_STR: number = (double)strlen(value->as.text); break;
    default: return true;
    }
    return number >= option->min && number <= option->max;
}

int option_parse(const struct loom_option *option, const char *text, struct option_value *ret,
                 struct error *error)
{
    struct option_value value = {.type = option->type};
    char form[160];

    if (lacks_unit(option, text))
        return error_set(error, LOOM_E_CONFIG, "expected a unit after the number: %s",
                         option->type == LOOM_OPT_SIZE ? "B, KiB, MiB, GiB or TiB"
                                                       : "ms, s, m, h or d");
    if (!parse_any(option, text, &value) || !in_range(option, &value))
        return error_set(error, LOOM_E_CONFIG, "expected %s",
                         option_accepts(option, form, sizeof form));
    *ret = value;
    return 0;
}

char *option_printable(const char *text, char *at, size_t bytes)
{
    size_t n = 0;

    for (; text[n] != '\0' && n + 1 < bytes; n++) {
        unsigned char c = (unsigned char)text[n];
        at[n] = c < 0x20 || c == 0x7f ? '?' : (char)c;
    }
    at[n] = '\0';
    if (text[n] != '\0') memcpy(at + bytes - 4, "...", 4);
    return at;
}

/* mask_span() replaces the bytes from `from` to `end` with at most three stars. */
static void mask_span(char *from, const char *end)
{
    size_t n = end - from < 3 ? (size_t)(end - from) : 3;

    memmove((char *)memset(from, '*', n) + n, end, strlen(end) + 1);
}

char *option_mask(char *text)
{
    char *scheme = strstr(text, "://"), *at = strrchr(text, '@'), *word = at;

    while (word != NULL && word > text && word[-1] != ' ') word--;
    if (scheme != NULL && at != NULL && scheme < at) mask_span(scheme + 3, at);
    else if (at != NULL && memchr(word, ':', (size_t)(at - word)) != NULL) mask_span(word, at);
    char *query = strchr(text, '?');

    if (query != NULL && memchr(query, '=', strcspn(query, " ")) != NULL)
        mask_span(query + 1, query + strcspn(query, " "));
    return text;
}

int option_wrap(struct error *error, const char *location, const char *section, const char *key,
                const char *value)
{
    char *shown = MASKED(value != NULL ? value : "");
    char *next = strchr(shown + strcspn(shown, " "), '=');

    /* A missing line break may have joined another setting to the value. */
    if (next != NULL) mask_span(next + 1, next + strlen(next));
    if (error != NULL) option_mask(error->text);
    /* No key has capital letters, but the second line of an encoded secret looks like one. */
    if (!value && strlen(key) >= 8 && strpbrk(key, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")) key = "***";
    return error_wrap(error, "%.160s: [%.100s] %s%s%s", location, section,
                      PRINTABLE(OPTION_KEY_MAX + 4, key), value != NULL ? " = " : "",
                      PRINTABLE(64, shown));
}

char *option_env_name(const char *section, const char *key, char *at, size_t bytes)
{
    snprintf(at, bytes, "LOOMCACHE_%s_%s", section, key);
    for (char *c = at; *c != '\0'; c++) *c = *c == '.' ? '_' : (char)toupper((unsigned char)*c);
    return at;
}

/* --- value to field --------------------------------------------------------------------------- */

static size_t field_bytes(uint32_t type)
{
    switch (type) {
    case LOOM_OPT_U32:
    case LOOM_OPT_CHOICE:
    case LOOM_OPT_MS: return sizeof(uint32_t);
    case LOOM_OPT_SIZE: return sizeof(uint64_t);
    case LOOM_OPT_BOOL: return sizeof(bool);
    case LOOM_OPT_STR: return sizeof(const char *);
    case LOOM_OPT_FLOAT: return sizeof(double);
    case OPTION_US: return sizeof(int64_t);
    default: return 0;
    }
}

/* A field has the same representation as the corresponding member of value->as, except that a
 * 32-bit field corresponds to the 64-bit integer member. */
void option_store(const struct loom_option *option, void *instance,
                  const struct option_value *value)
{
    char *field = (char *)instance + option->offset;
    uint32_t narrow = (uint32_t)value->as.integer;

    if (field_bytes(option->type) == sizeof(uint32_t)) memcpy(field, &narrow, sizeof narrow);
    else memcpy(field, &value->as, field_bytes(option->type));
}

void option_load(const struct loom_option *option, const void *instance, struct option_value *ret)
{
    const void *field = (const char *)instance + option->offset;

    *ret = (struct option_value){.type = option->type};
    if (field_bytes(option->type) == sizeof(uint32_t)) ret->as.integer = *(const uint32_t *)field;
    else memcpy(&ret->as, field, field_bytes(option->type));
    if (option->type == LOOM_OPT_CHOICE) ret->choice = option->choices[ret->as.integer];
}

bool option_equal(const struct option_value *a, const struct option_value *b)
{
    if (a->type != b->type) return false;
    switch (a->type) {
    case LOOM_OPT_BOOL: return a->as.boolean == b->as.boolean;
    case LOOM_OPT_FLOAT: return a->as.real == b->as.real;
    case LOOM_OPT_STR: return strcmp(a->as.text, b->as.text) == 0;
    case OPTION_US: return a->as.us == b->as.us;
    default: return a->as.integer == b->as.integer;
    }
}

/* --- value to text ---------------------------------------------------------------------------- */

static void format_with_unit(uint64_t value, const struct unit *units, char *at, size_t bytes)
{
    while (units->factor > 1 && (value == 0 || value % units->factor != 0)) units++;
    bool is_bare = value == 0 || (*units->name == 'B' && value >= BARE_SIZE_MIN);

    snprintf(at, bytes, "%" PRIu64 "%s", value / units->factor, is_bare ? "" : units->name);
}

static void format_real(double value, char *at, size_t bytes)
{
    for (int digits = 1; digits <= DBL_DECIMAL_DIG; digits++) {
        snprintf(at, bytes, "%.*g", digits, value);
        if (strtod(at, NULL) == value) return;
    }
}

char *option_format(const struct option_value *value, char *at, size_t bytes)
{
    switch (value->type) {
    case LOOM_OPT_U32: snprintf(at, bytes, "%" PRIu64, value->as.integer); break;
    case LOOM_OPT_SIZE: format_with_unit(value->as.integer, size_units, at, bytes); break;
    case LOOM_OPT_MS: format_with_unit(value->as.integer, ms_units, at, bytes); break;
    case LOOM_OPT_BOOL: snprintf(at, bytes, "%s", value->as.boolean ? "true" : "false"); break;
    case LOOM_OPT_FLOAT: format_real(value->as.real, at, bytes); break;
    case LOOM_OPT_STR: snprintf(at, bytes, "%s", value->as.text); break;
    case LOOM_OPT_CHOICE: snprintf(at, bytes, "%s", value->choice); break;
    case OPTION_US:
        if (value->as.us < 0) snprintf(at, bytes, "off");
        else format_with_unit((uint64_t)value->as.us, us_units, at, bytes);
        break;
    default: ASSERT(!"an option value comes from option_parse() or option_load()");
    }
    return at;
}

static void format_bound(uint32_t type, double bound, char *at, size_t bytes)
{
    struct option_value value = {.type = type, .as.real = bound};

    if (type == OPTION_US) value.as.us = (int64_t)bound;
    else if (type != LOOM_OPT_FLOAT) value.as.integer = (uint64_t)bound;
    option_format(&value, at, bytes);
}

static char *list_choices(const char *const *choices, char *at, size_t bytes)
{
    *at = '\0';
    for (size_t i = 0, used = 0; i < OPTION_CHOICES_MAX && choices[i] != NULL && used < bytes; i++)
        used += (size_t)snprintf(at + used, bytes - used, "%s%s",
                                 i == 0                   ? ""
                                 : choices[i + 1] != NULL ? ", "
                                                          : " or ",
                                 choices[i]);
    return at;
}

char *option_accepts(const struct loom_option *option, char *at, size_t bytes)
{
    char range[80] = "", low[32], high[32];
    const char *example = option->default_value;

    if (option->type == LOOM_OPT_CHOICE) return list_choices(option->choices, at, bytes);
    if (option->type == LOOM_OPT_BOOL) {
        snprintf(at, bytes, "true or false (or yes, no, on, off, 1, 0)");
        return at;
    }
    if (option->type == LOOM_OPT_STR) {
        snprintf(at, bytes, "text of %.0f to %.0f bytes without control characters",
                 option->min == option->max ? 0 : option->min,
                 option->min == option->max ? OPTION_TEXT_MAX - 1 : option->max);
        return at;
    }
    if (option->min != option->max) {
        format_bound(option->type, option->min, low, sizeof low);
        format_bound(option->type, option->max, high, sizeof high);
        snprintf(range, sizeof range, " from %s to %s", low, high);
    }
    /* The value 0 is not used as the example, because it has no unit. */
    if (example == NULL || example[strspn(example, "0")] == '\0')
        example = range[0] ? high : option->type == LOOM_OPT_SIZE ? "64MiB" : "250ms";
    switch (option->type) {
    case LOOM_OPT_U32: snprintf(at, bytes, "a whole number%s", range); break;
    case LOOM_OPT_FLOAT: snprintf(at, bytes, "a number%s", range); break;
    case LOOM_OPT_SIZE:
    case LOOM_OPT_MS:
        snprintf(at, bytes, "a %s%s%s such as %s", option->type == LOOM_OPT_SIZE ? "size" : "time",
                 range, range[0] ? "," : "", example);
        break;
    default: snprintf(at, bytes, "a time such as 500us or 10ms, or off");
    }
    return at;
}

/* --- tables ----------------------------------------------------------------------------------- */

size_t options_count(const struct loom_option *table)
{
    size_t n = 0;

    while (table != NULL && n <= OPTIONS_MAX && table[n].key != NULL) n++;
    return n;
}

const struct loom_option *options_find(const struct loom_option *table, const char *key)
{
    size_t n = options_count(table);

    for (size_t i = 0; i < n; i++)
        if (strcmp(table[i].key, key) == 0) return &table[i];
    return NULL;
}

int options_unknown(const struct loom_option *table, const char *key, struct error *error)
{
    char known[300] = "", near[OPTION_KEY_MAX] = "";
    size_t n = options_count(table), used = 0;

    for (size_t i = 0; i < n; i++) {
        int more = snprintf(known + used, sizeof known - used, "%s%s", i ? ", " : "", table[i].key);

        used = more > 0 && used + (size_t)more < sizeof known ? used + (size_t)more : used;
        bytes_suggest(key, table[i].key, near, sizeof near);
    }
    if (*near) return error_set(error, LOOM_E_CONFIG, "unknown key; did you mean %s?", near);
    if (n == 0) return error_set(error, LOOM_E_CONFIG, "unknown key; this section has no settings");
    return error_set(error, LOOM_E_CONFIG, "unknown key; the valid keys are %s", known);
}

static int verify_option(const struct loom_option *option, size_t instance_bytes,
                         struct error *error)
{
    size_t bytes = field_bytes(option->type), length = strnlen(option->key, OPTION_KEY_MAX);
    struct option_value value;

    if (length == 0 || length == OPTION_KEY_MAX ||
        option->key[strspn(option->key, "abcdefghijklmnopqrstuvwxyz0123456789_")] != '\0')
        return error_set(error, LOOM_E_CONFIG,
                         "invalid key: it must have 1 to %d characters from a-z, 0-9 and _",
                         OPTION_KEY_MAX - 1);
    if (bytes == 0 || option->type == OPTION_US)
        return error_set(error, LOOM_E_CONFIG, "the option type %u is unknown", option->type);
    if (option->offset % bytes != 0 || option->offset > instance_bytes ||
        instance_bytes - option->offset < bytes)
        return error_set(error, LOOM_E_CONFIG,
                         "the field at offset %" PRIu64
                         " is misaligned or lies outside the instance of %zu bytes",
                         option->offset, instance_bytes);
    if (option->type == LOOM_OPT_CHOICE && option->choices == NULL)
        return error_set(error, LOOM_E_CONFIG, "the type is LOOM_OPT_CHOICE, but .choices is NULL");
    if (!(option->min <= option->max))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid range: the minimum is greater than the maximum");
    if (option->default_value == NULL || option->help == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "the default value (.default_value) or the description (.help) is NULL");
    if (option_parse(option, option->default_value, &value, error) != 0)
        return error_wrap(error, "invalid default value \"%.60s\"", option->default_value);
    return 0;
}

int options_verify(const struct loom_option *table, size_t instance_bytes, struct error *error)
{
    size_t n = options_count(table);

    if (n > OPTIONS_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "the table has more than %d options, or does not end with LOOM_OPTION_END",
                         OPTIONS_MAX);
    for (size_t i = 0; i < n; i++) {
        if (verify_option(&table[i], instance_bytes, error) != 0)
            return error_wrap(error, "option %.*s", OPTION_KEY_MAX, table[i].key);
        if (options_find(table, table[i].key) != &table[i])
            return error_set(error, LOOM_E_CONFIG, "option %s is defined twice", table[i].key);
    }
    return 0;
}

const struct option_setting *option_setting_find(const struct option_setting *settings, size_t n,
                                                 const char *key)
{
    while (n-- > 0)
        if (strcmp(settings[n].key, key) == 0) return &settings[n];
    return NULL;
}

int options_apply(const struct loom_option *table, const char *section,
                  const struct option_setting *settings, size_t n_settings, void *instance,
                  struct error *error)
{
    struct option_value value;
    size_t n = options_count(table);

    for (size_t i = 0; i < n; i++) {
        int rc = option_parse(&table[i], table[i].default_value, &value, error);
        if (rc != 0)
            return option_wrap(error, "preset", section, table[i].key, table[i].default_value);
        if (instance != NULL) option_store(&table[i], instance, &value);
    }
    for (size_t i = 0; i < n_settings; i++) {
        const struct option_setting *s = &settings[i];
        const struct loom_option *option = options_find(table, s->key);
        int rc = option ? option_parse(option, s->value, &value, error)
                        : options_unknown(table, s->key, error);
        if (rc != 0) {
            option_wrap(error, s->location, section, s->key,
                        option ? option_shown(option, s->value) : NULL);
            return rc;
        }
        if (instance != NULL) option_store(option, instance, &value);
    }
    for (size_t i = 0; instance != NULL && i < n; i++)
        if ((table[i].flags & LOOM_OPTION_REQUIRED) &&
            !option_setting_find(settings, n_settings, table[i].key))
            return error_set(error, LOOM_E_CONFIG, "missing required setting [%s] %s: %s", section,
                             table[i].key, table[i].help);
    return 0;
}

bool option_next_word(const char **rest, char *ret, size_t bytes)
{
    const char *word = *rest + strspn(*rest, ", ");
    size_t n = strcspn(word, ",");

    *rest = word + n;
    while (n > 0 && word[n - 1] == ' ') n--;
    snprintf(ret, bytes, "%.*s", (int)n, word);
    return n > 0;
}

bool option_lists_word(const char *list, const char *word)
{
    char listed[OPTION_TEXT_MAX];

    while (option_next_word(&list, listed, sizeof listed))
        if (strcmp(listed, word) == 0) return true;
    return false;
}
