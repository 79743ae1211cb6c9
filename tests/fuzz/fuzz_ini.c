/* This fuzz target tests the INI parser. Any input must parse or produce an error message. A parsed file must survive
 * being written and parsed again, and so must every value that an option accepts. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/plugin/ini.h"
#include "core/plugin/options.h"

#define INPUT_MAX (64u << 10)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ANY(key_, type_, preset_, min_, max_)                                                                          \
    {.struct_size = sizeof(struct loom_option),                                                                        \
     .type = type_,                                                                                                    \
     .key = key_,                                                                                                      \
     .default_value = preset_,                                                                                         \
     .min = min_,                                                                                                      \
     .max = max_}

static const struct loom_option any[] = {ANY("u32", LOOM_OPT_U32, "0", 0, 0),
                                         ANY("size", LOOM_OPT_SIZE, "0", 0, 0),
                                         ANY("ms", LOOM_OPT_MS, "0", 0, 0),
                                         ANY("bool", LOOM_OPT_BOOL, "0", 0, 0),
                                         ANY("str", LOOM_OPT_STR, "", 0, 0),
                                         ANY("float", LOOM_OPT_FLOAT, "0", 0, 0),
                                         ANY("ranged", LOOM_OPT_SIZE, "1", 1, 4096),
                                         ANY("us", OPTION_US, "off", 0, 0),
                                         LOOM_OPTION_END};

static void check_values(const struct ini_entry *entry)
{
    char text[OPTION_TEXT_MAX];
    struct option_value value, again;
    struct error error = {0};
    size_t n = options_count(any);

    for (size_t i = 0; i < n; i++) {
        if (option_parse(&any[i], entry->value, &value, &error) != 0) {
            ASSERT(error.text[0] != '\0');
            option_wrap(&error, "place", entry->section, entry->key, entry->value);
            ASSERT(strchr(error.text, '\n') == NULL);
            continue;
        }
        option_format(&value, text, sizeof text);
        ASSERT(option_parse(&any[i], text, &again, &error) == 0);
        ASSERT(option_equal(&value, &again));
    }
}

/* Written out plainly, the same entries are read. */
static void check_again(const struct ini *ini, size_t size)
{
    size_t capacity = size + ini->n * (INI_NAME_MAX + 10) + 1, used = 0;
    char *text = malloc(capacity);
    struct error error = {0};
    struct ini again;

    ASSERT(text != NULL);
    for (size_t i = 0; i < ini->n; i++) {
        const struct ini_entry *entry = &ini->entries[i];
        /* A value with both kinds of quotes cannot have been quoted. */
        const char *quote = !strchr(entry->value, '"') ? "\"" : !strchr(entry->value, '\'') ? "'" : "";

        used += (size_t)snprintf(text + used, capacity - used, "[%s]\n%s=%s%s%s\n", entry->section, entry->key, quote,
                                 entry->value, quote);
    }
    ASSERT(used < capacity);
    ASSERT(ini_load_text("again.ini", text, used, &again, &error) == 0);
    ASSERT(again.n == ini->n);
    for (size_t i = 0; i < ini->n; i++) {
        ASSERT(strcmp(ini->entries[i].section, again.entries[i].section) == 0);
        ASSERT(strcmp(ini->entries[i].key, again.entries[i].key) == 0);
        ASSERT(strcmp(ini->entries[i].value, again.entries[i].value) == 0);
    }
    ini_free(&again);
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct error error = {0};
    struct ini ini;

    if (size > INPUT_MAX) return 0;
    if (ini_load_text("fuzz.ini", data, size, &ini, &error) != 0) {
        ASSERT(error.code == LOOM_E_CONFIG);
        ASSERT(strncmp(error.text, "fuzz.ini:", 9) == 0);
        ASSERT(strchr(error.text, '\n') == NULL);
        return 0;
    }
    for (size_t i = 0; i < ini.n; i++) check_values(&ini.entries[i]);
    check_again(&ini, size);
    ini_free(&ini);
    return 0;
}
