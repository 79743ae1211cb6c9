/* These checks apply to every kind of plugin. An instance must start, and must free all its memory
 * when it stops, even if any one allocation fails. */
#include <inttypes.h>

#include "core/base/mem.h"
#include "core/store/compact.h"
#include "plugins/internal/common/stub_host.h"
#include "tools/check/conformance.h"

#define ALLOCATIONS_MAX 1000u

/* start_and_stop() runs one instance while the k-th allocation fails. It sets *ret_reached if the
 * plugin made that many allocations. */
static int start_and_stop(const struct subject *s, uint64_t k, bool *ret_reached,
                          struct error *error)
{
    struct plugin_instance *instance;

    if (stub_host_open(s->plugin, s->settings, s->n_settings, &instance, error) != 0)
        return error->code;
    int64_t before = instance->used_bytes;

    conformance_progress();
    mem_fail_at(k);
    int rc = stub_host_start(instance);

    *ret_reached = k != 0 && mem_count() >= k;
    mem_fail_at(0);
    if (rc != 0 && !*ret_reached) {
        plugin_instance_failed(instance, rc, error);
        return error_wrap(error, "init() failed with options that validate_options() accepted");
    }
    if (rc == 0) plugin_instance_stop(instance);
    if (instance->used_bytes != before)
        return error_set(error, LOOM_E_STATE,
                         "memory leak: %" PRId64 " bytes are still allocated after %s",
                         instance->used_bytes - before, rc == 0 ? "fini()" : "a failed init()");
    plugin_instance_destroy(instance);
    return 0;
}

static int try_lifecycle(const struct subject *subject, struct error *error)
{
    bool reached;

    return start_and_stop(subject, 0, &reached, error);
}

static int try_allocation_failures(const struct subject *subject, struct error *error)
{
    bool reached = true;

    for (uint64_t k = 1; reached && k <= ALLOCATIONS_MAX; k++)
        if (start_and_stop(subject, k, &reached, error) != 0)
            return error_wrap(error, "after allocation %" PRIu64 " failed", k);
    return 0;
}

const struct conformance_check instance_checks[] = {
    {"starts, and frees its memory when it stops", try_lifecycle, false},
    {"frees its memory when any allocation fails", try_allocation_failures, false},
    {0},
};

int conformance_check_options(const struct subject *s, const char *host_keys, struct error *error)
{
    for (size_t i = 0; i < options_count(s->plugin->options); i++)
        if (option_lists_word(host_keys, s->plugin->options[i].key))
            return error_set(error, LOOM_E_CONFIG,
                             "the key %s of a %s's section belongs to the host: rename the option",
                             s->plugin->options[i].key, plugin_kind_noun(s->plugin->kind));
    return 0;
}

struct store *conformance_store_open(const struct subject *s, const char *policy,
                                     uint64_t max_items, uint64_t seed, struct error *error)
{
    const struct store_settings settings = {
        .n_partitions = 1, .max_items = max_items, .inline_max = 1024, .hash_seed = seed};
    struct store_policy choice = {s->plugin, s->settings, s->n_settings, false};

    if (policy != NULL || s->plugin->kind != PLUGIN_EVICTION) {
        choice.n_settings = 0;
        if (registry_find(s->plugin->registry, PLUGIN_EVICTION, policy != NULL ? policy : "lru",
                          &choice.plugin, error) != 0)
            return NULL;
    }
    return store_open(&settings, &choice, error);
}

void conformance_compact(struct store *store, uint64_t now_ms)
{
    if (now_ms % 256 != 128) return;
    store_set_compact(store, STORE_COMPACT_EAGER);
    /* The store starts at most one pass per second, so its clock runs faster. */
    store_compact(store, 0, 1, now_ms * 4);
    store_set_compact(store, STORE_COMPACT_OFF);
}
