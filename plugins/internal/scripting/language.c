/* This file implements the registry of script languages and runs a script in its language. */
#include "plugins/internal/scripting/language.h"

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyz0123456789_"
#define NAME_BYTES_MAX 31u

static struct language all[EPOCH_SETS_MAX];
static size_t n_languages;

int language_register(const struct loom_language *ops, uint8_t set)
{
    if (ops->struct_size < COMMAND_API_LANGUAGE_BYTES_1_0 || ops->name == NULL ||
        ops->run == NULL || ops->compile == NULL)
        return LOOM_E_INVALID;
    const struct loom_slice name = slice_of(ops->name, strlen(ops->name));

    if (name.len == 0 || name.len > NAME_BYTES_MAX || strspn(name.data, NAME_LETTERS) != name.len ||
        language_find(name, epochs_newest()) != NULL)
        return LOOM_E_INVALID;
    if (n_languages == EPOCH_SETS_MAX) return LOOM_E_LIMIT;
    all[n_languages++] = (struct language){ops, set};
    return 0;
}

const struct language *language_find(struct loom_slice name, const struct epochs *epochs)
{
    for (const struct language *at = all; at < all + n_languages; at++)
        if (slice_is(name, at->ops->name))
            return at->set == EPOCH_OWN_SET || LOAD_RELAXED(epochs->of[at->set]) != 0 ? at : NULL;
    return NULL;
}

struct entering {
    bool (*function)(struct loom_call *call, const struct loom_script_code *source);
    const struct loom_script_code *source;
    bool compiled;
};

static void language_enter(struct loom_call *call, void *arg)
{
    struct entering *e = arg;

    e->compiled = e->function(call, e->source);
}

bool language_run(const struct language *language, struct call *call,
                  const struct loom_script_code *source, struct script_options options)
{
    const struct loom_language *ops = language->ops;
    struct entering e = {options.only_compiles ? ops->compile : ops->run, source, false};
    struct script_run run;

    if (!script_begin(&run, call, language->set, options)) return false;
    if (language->set == EPOCH_OWN_SET) language_enter(&run.api_call.public, &e);
    else
        command_api_plugin_guard(&run.api_call, language->set, !options.only_compiles,
                                 language_enter, &e);
    if (!e.compiled && !run.api_call.failed)
        loom_reply_error(&run.api_call.public,
                         "ERR Error compiling script: language %s failed without an error message",
                         ops->name);
    script_end(&run);
    return e.compiled && !(options.only_compiles && run.api_call.failed);
}

static const void *language_self(const struct language *language)
{
    return language->set != EPOCH_OWN_SET ? command_api_plugin_self(language->set) : NULL;
}

uint64_t languages_cached_bytes(void)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < n_languages; i++)
        if (all[i].ops->cached_bytes != NULL)
            bytes += all[i].ops->cached_bytes(language_self(&all[i]));
    return bytes;
}

void languages_drop_caches(void)
{
    for (size_t i = 0; i < n_languages; i++)
        if (all[i].ops->drop_cache != NULL) all[i].ops->drop_cache(language_self(&all[i]));
}
