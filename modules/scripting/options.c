/* options.c - see options.h. */
#include "modules/scripting/options.h"

#include "core/command/busy.h"
#include "core/server/server.h"

struct scripting_config {
    uint32_t busy_after_ms;
};

int scripting_apply_options(struct server *server, struct error *error)
{
    const struct scripting_config *own = config_values(server->config, &scripting_options);

    (void)error;
    busy_set_threshold(own->busy_after_ms);
    return 0;
}

static int set_milliseconds(const char *value, struct config_translation *ret, struct error *error)
{
    uint64_t n;

    if (!bytes_to_u64(slice_of(value, strlen(value)), &n))
        return error_set(error, LOOM_E_CONFIG, "expected a whole number of milliseconds");
    snprintf(ret->text, sizeof ret->text, "%llums", (unsigned long long)n);
    return 0;
}

#define CONFIG_VALUES struct scripting_config
/* clang-format off */
static const struct config_row rows[] = {
    CONFIG_ROW("server", "script_busy_after", MS, busy_after_ms, "5s", 0, DAY_MS,
        "While a script runs for longer, other clients are answered -BUSY; 0: they wait.",
        .apply = scripting_apply_options, .redis = "busy-reply-threshold",
        .redis_before = "lua-time-limit", .set = set_milliseconds),
    {0},
};
/* clang-format on */

const struct config_table scripting_options = {.rows = rows,
                                               .values_bytes = sizeof(struct scripting_config)};
