/* This file defines the module "hotkeys": its settings, its statistics and its hooks. */
#include "core/base/clock.h"
#include "core/server/loop.h"
#include "plugins/internal/hotkeys/hotkeys.h"

#define CONFIG_VALUES struct hotkeys_config
/* clang-format off */
static const struct config_def hotkeys_settings[] = {
    CONFIG_DEF("hotkeys", "sketches", BOOL, sketches, "true", 0, 0,
        "Whether the node keeps the figures for LOOM.TOP and loomctl top: hot keys, big keys and "
        "key prefixes. HOTKEYS does not need them."),
    CONFIG_DEF("hotkeys", "half_life", MS, half_life_ms, "30s", 100, DAY_MS,
        "The time after which an access counts half in the rates of LOOM.TOP. It should be equal "
        "on all nodes."),
    CONFIG_DEF("hotkeys", "separators", STR, separators, ":", 0, 0,
        "The characters that can end the prefix of a key. They should be equal on all nodes."),
    CONFIG_DEF("hotkeys", "prefix_depth", U32, prefix_depth, "1", 1, 8,
        "The maximum number of separators in a prefix. With 2, the key shop:cart:17 has the prefix "
        "shop:cart: instead of shop:. It should be equal on all nodes."),
    {0},
};
/* clang-format on */

static int hotkeys_prepare(struct server *server, struct error *error)
{
    struct hotkeys *h = hotkeys_of(server);

    (void)error;
    pthread_mutex_init(&h->lock, NULL);
    measurer_init(&h->measurer, server);
    return 0;
}

static int hotkeys_open(struct server *server, struct error *error)
{
    const struct hotkeys_config *own = config_values(server->config, hotkeys_module.options);
    struct hotkeys *h = hotkeys_of(server);

    h->half_life_ms = own->half_life_ms;
    if (!own->sketches) return 0;
    for (const char *at = own->separators; *at != '\0'; at++)
        h->rule.is_separator[(uint8_t)*at] = true;
    h->rule.depth = own->prefix_depth;
    random_entropy(&h->rule.seed, sizeof h->rule.seed);
    h->traffic = traffic_open(server->store, &h->rule, own->half_life_ms, clock_boot_ms());
    h->sizes = sizes_open(server->store, &h->rule, clock_boot_ms());
    if (h->traffic != NULL && h->sizes != NULL) return 0;
    return error_set(error, LOOM_E_NOMEM,
                     "cannot allocate the sketches of hot keys. Give the node more memory, or set "
                     "[hotkeys] sketches = false");
}

static void hotkeys_close(struct server *server)
{
    struct hotkeys *h = hotkeys_of(server);

    traffic_close(h->traffic);
    sizes_close(h->sizes);
    measurer_free(&h->measurer);
    h->traffic = NULL;
    h->sizes = NULL;
}

struct sizes_input hotkeys_input(struct server *server)
{
    struct sizes_input input = {.write_mark = traffic_write_mark(hotkeys_of(server)->traffic),
                                .boot_ms = clock_boot_ms(),
                                .now_ms = LOAD_RELAXED(server->loops[0]->now_ms)};

    for (uint32_t i = 0; i < store_n_partitions(server->store); i++)
        if (server->cluster == NULL ||
            server->broadcast->leads(server->cluster, store_partition(server->store, i)))
            partition_set_add(&input.led, i);
    return input;
}

static void hotkeys_tick(struct server *server, uint64_t every_ms)
{
    struct hotkeys *h = hotkeys_of(server);

    measurer_tick(&h->measurer);
    if (h->traffic == NULL || !LOAD_RELAXED(server->serving) ||
        pthread_mutex_trylock(&h->lock) != 0)
        return;
    uint64_t boot_ms = clock_boot_ms();

    traffic_tick(h->traffic, boot_ms, server->loops[0]->now_ms);
    if (sizes_is_due(h->sizes, boot_ms)) {
        struct sizes_input input = hotkeys_input(server);

        sizes_tick(h->sizes, &input, every_ms);
    }
    pthread_mutex_unlock(&h->lock);
}

static void hotkeys_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    struct unpack u = unpack_of(question);
    uint8_t format = unpack_u8(&u), kind = unpack_u8(&u);

    if (u.bad || format != HOTKEYS_FORMAT || kind > ASK_RESET) return;
    text_add_bytes(answer, &format, 1);
    if (kind == ASK_TOP) top_answer(server, &u, answer);
    else hotkeys_answer(server, kind, &u, answer);
    if (u.bad) answer->used = 0;
}

const char *hotkeys_open_answer(const struct survey_answer *answer, struct unpack *ret)
{
    *ret = unpack_of(answer->bytes);
    if (answer->failure != NULL) return answer->failure;
    return unpack_u8(ret) == HOTKEYS_FORMAT && unpack_left(ret) > 0 ? NULL : "unsupported";
}

static void hotkeys_measured(const struct call *call, const struct command_outcome *outcome)
{
    measurer_add(&hotkeys_of(server_of(call))->measurer, call, outcome->db, outcome->took_ns,
                 outcome->reply_bytes);
}

const struct command_filter measurer_filter = {.after = hotkeys_measured};

static void hotkeys_statistics(struct statistics_reader *f)
{
    STATISTIC(f, "hotkeys-tracking-active", LOAD_RELAXED(hotkeys_of(f->server)->measurer.is_active),
              GAUGE("loomcache_hotkeys_tracking",
                    "1 between HOTKEYS START and the end of the measurement, which slows commands "
                    "down, and otherwise 0."));
}

const struct module hotkeys_module = {
    .name = "hotkeys",
    .state_bytes = sizeof(struct hotkeys),
    .options = &(const struct config_table){hotkeys_settings,
                                            .values_bytes = sizeof(struct hotkeys_config)},
    .commands = (const struct command *const[]){command_defs_hotkeys, command_defs_top, NULL},
    .statistics =
        (const struct statistics_source[]){
            {.section = STATISTICS_HOTKEYS, .report = hotkeys_statistics}, {0}},
    .start = {[MODULE_PREPARE] = hotkeys_prepare, [MODULE_OPEN] = hotkeys_open},
    .stop = {[MODULE_CLOSE] = hotkeys_close},
    .tick = hotkeys_tick,
    .surveyed = hotkeys_surveyed,
    .filters = {&measurer_filter},
};
