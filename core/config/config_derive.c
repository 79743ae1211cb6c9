/* This file computes the settings whose value is "auto" or a percentage, and keeps them up to date
 * when the settings that they depend on change (see automatic() in config_table.h). */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "core/config/config_private.h"

#define AUTO "auto"

/* percent_of() returns the number of a text such as "10%", or -1 if the text has another form. */
static int percent_of(const char *text)
{
    size_t n = strspn(text, "0123456789");
    long percent = n >= 1 && n <= 3 && strcmp(text + n, "%") == 0 ? strtol(text, NULL, 10) : -1;

    return percent <= 100 ? (int)percent : -1;
}

const char *config_derived_form(const struct config_def *def, const char *text)
{
    if (def->automatic == NULL) return NULL;
    if (strcasecmp(text, AUTO) == 0) return AUTO;
    return def->takes_percent && percent_of(text) >= 0 ? text : NULL;
}

bool config_is_derived(const struct config_key *key)
{
    return config_derived_form(&key->def, key->text) != NULL;
}

void config_resolve(const struct config *config, struct config_change *change)
{
    const struct config_def *def = &change->key->def;

    if (config_derived_form(def, change->text) == NULL) return;
    int percent = percent_of(change->text);

    change->value.as.integer = percent < 0
                                   ? def->automatic(config)
                                   : config->storage.max_memory_bytes * (uint64_t)percent / 100;
}

static void derive_key(struct config *config, struct config_key *key)
{
    const struct config_state *state = config->state;
    struct config_change change = {key, key->value, key->text};

    if (state->is_loaded && key->def.apply == NULL) return;
    config_resolve(config, &change);
    if (!config_is_derived(key) || option_equal(&change.value, &key->value)) return;
    config_swap(&change);
    if (state->server != NULL) key->def.apply(state->server, NULL);
}

void config_derive(struct config *config)
{
    struct config_key *first = config_find(config, "storage.max_memory");

    if (first != NULL) derive_key(config, first); /* The other keys depend on this one. */
    for (size_t i = 0; i < config->state->n_defs; i++) derive_key(config, &config->state->keys[i]);
}
