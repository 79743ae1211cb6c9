/* This file implements `stats`. The counters of commands cover the memcached clients of this node.
 * The other values come from INFO and DBSIZE. A statistic without a true value is left out. */
#include <time.h>

#include "memcached.h"

#define N_STRIPES 16u

/* Each thread counts in one stripe, so that threads rarely share a cache line. */
static _Alignas(64) uint64_t counts[N_STRIPES][MC_N_ACTIONS][MC_N_OUTCOMES];

uint32_t mc_stats_stripe(void)
{
    static _Thread_local uint32_t thread_number;
    static uint32_t n_threads;

    if (thread_number == 0) thread_number = __atomic_add_fetch(&n_threads, 1, __ATOMIC_RELAXED);
    return thread_number % N_STRIPES;
}

void mc_stats_count(uint32_t stripe, enum mc_action action, enum mc_outcome outcome)
{
    __atomic_fetch_add(&counts[stripe][action][outcome], 1, __ATOMIC_RELAXED);
}

#define ONLY(value) (1u << (value))
#define ANY UINT32_MAX
#define STORES (ONLY(MC_DO_STORE) | ONLY(MC_DO_CAS))

/* Each counter is the sum over some actions and outcomes. */
static const struct {
    const char *name;
    uint32_t actions, outcomes;
} counters[] = {
    {"cmd_get", ONLY(MC_DO_GET), ANY},
    {"cmd_set", STORES, ANY},
    {"cmd_flush", ONLY(MC_DO_FLUSH), ANY},
    {"cmd_touch", ONLY(MC_DO_TOUCH), ANY},
    {"get_hits", ONLY(MC_DO_GET), ONLY(MC_DONE)},
    {"get_misses", ONLY(MC_DO_GET), ONLY(MC_NOT_FOUND)},
    {"delete_misses", ONLY(MC_DO_DELETE), ONLY(MC_NOT_FOUND)},
    {"delete_hits", ONLY(MC_DO_DELETE), ONLY(MC_DONE)},
    {"incr_misses", ONLY(MC_DO_INCR), ONLY(MC_NOT_FOUND)},
    {"incr_hits", ONLY(MC_DO_INCR), ONLY(MC_DONE)},
    {"decr_misses", ONLY(MC_DO_DECR), ONLY(MC_NOT_FOUND)},
    {"decr_hits", ONLY(MC_DO_DECR), ONLY(MC_DONE)},
    {"cas_misses", ONLY(MC_DO_CAS), ONLY(MC_NOT_FOUND)},
    {"cas_hits", ONLY(MC_DO_CAS), ONLY(MC_DONE)},
    {"cas_badval", ONLY(MC_DO_CAS), ONLY(MC_EXISTS)},
    {"touch_hits", ONLY(MC_DO_TOUCH), ONLY(MC_DONE)},
    {"touch_misses", ONLY(MC_DO_TOUCH), ONLY(MC_NOT_FOUND)},
    {"store_too_large", ONLY(MC_DO_REFUSE), ONLY(MC_TOO_LARGE)},
    {"store_no_memory", STORES | ONLY(MC_DO_REFUSE), ONLY(MC_NO_MEMORY)},
    {"auth_cmds", ONLY(MC_DO_LOGIN), ANY},
    {"auth_errors", ONLY(MC_DO_LOGIN), ~ONLY(MC_DONE)},
    {"total_items", STORES, ONLY(MC_DONE)},
};

/* These tables have pairs of the name in memcached and the field of INFO. */
static const char *const general_fields[][2] = {
    {"pid", "process_id"},
    {"uptime", "uptime_in_seconds"},
    {"loomcache_version", "loomcache_version"},
    {"pointer_size", "arch_bits"},
    {"rusage_user", "used_cpu_user"},
    {"rusage_system", "used_cpu_sys"},
    {"max_connections", "maxclients"},
    {"curr_connections", "connected_clients"},
    {"limit_maxbytes", "maxmemory"},
    {"threads", "io_threads"},
    {"bytes", "used_memory"},
    {NULL, NULL},
};
static const char *const settings_fields[][2] = {
    {"maxbytes", "maxmemory"},
    {"maxconns", "maxclients"},
    {"num_threads", "io_threads"},
    {NULL, NULL},
};

/* These counters of INFO also cover Redis clients, so `stats reset` only remembers their values. */
enum { TOTAL_EVICTIONS, TOTAL_RECLAIMED, N_TOTALS = 6 };
static const char *const total_fields[N_TOTALS][2] = {
    [TOTAL_EVICTIONS] = {"evictions", "evicted_keys"},
    [TOTAL_RECLAIMED] = {"reclaimed", "expired_keys"},
    {"total_connections", "total_connections_received"},
    {"rejected_connections", "rejected_connections"},
    {"bytes_read", "total_net_input_bytes"},
    {"bytes_written", "total_net_output_bytes"},
};
static uint64_t totals_at_reset[N_TOTALS];

/* The groups up to GROUP_SLABS need the number of keys. */
enum {
    GROUP_GENERAL,
    GROUP_ITEMS,
    GROUP_SLABS,
    GROUP_SETTINGS,
    GROUP_SIZES,
    GROUP_RESET,
    N_GROUPS
};
static const char *const group_names[N_GROUPS] = {"",         "items", "slabs",
                                                  "settings", "sizes", "reset"};

bool mc_stats_submit(struct mc_request *r, struct loom_slice group)
{
    uint8_t i = 0;

    while (!loom_slice_equal(group, loom_slice_of(group_names[i], strlen(group_names[i]))))
        if (++i == N_GROUPS) return false;
    r->note.status = i;
    if (i <= GROUP_SLABS) {
        r->note.action = MC_DO_COUNT;
        mc_arg(r, MC_WORD("DBSIZE"));
        mc_submit(r);
    }
    r->note.action = MC_DO_STATS;
    mc_command(r, MC_WORD("INFO"), MC_WORD("server"));
    mc_arg(r, MC_WORD("clients"));
    mc_arg(r, MC_WORD("memory"));
    mc_arg(r, MC_WORD("stats"));
    mc_arg(r, MC_WORD("cpu"));
    mc_arg(r, MC_WORD("loomcache"));
    mc_submit(r);
    return true;
}

/* mc_info_field() returns the value of a field of INFO, which is empty if the field is missing. */
static struct loom_slice mc_info_field(struct loom_slice info, const char *name)
{
    const char *end = info.data + info.len;
    size_t len = strlen(name);

    for (const char *line = info.data, *stop; line < end; line = stop + 1) {
        if ((stop = memchr(line, '\n', (size_t)(end - line))) == NULL) break;
        if ((size_t)(stop - line) > len + 1 && line[len] == ':' && memcmp(line, name, len) == 0)
            return loom_slice_of(line + len + 1, (size_t)(stop - line) - len - 2);
    }
    return MC_WORD("");
}

static void mc_stat_text(const struct mc_note *note, const char *name, struct loom_slice value,
                         struct loom_writer *out)
{
    if (value.len == 0) return;
    if (note->form == MC_FORM_BINARY) {
        mc_binary_render_stat(note, loom_slice_of(name, strlen(name)), value, out);
        return;
    }
    mc_write(out, MC_WORD("STAT "));
    out->write(out, name, strlen(name));
    mc_write(out, MC_WORD(" "));
    mc_write(out, value);
    mc_write(out, MC_WORD("\r\n"));
}

static void mc_stat_number(const struct mc_note *note, const char *name, uint64_t n,
                           struct loom_writer *out)
{
    char digits[MC_DIGITS_MAX];

    mc_stat_text(note, name, loom_slice_of(digits, (size_t)(mc_put_number(digits, n) - digits)),
                 out);
}

static uint64_t mc_stats_sum(uint32_t actions, uint32_t outcomes)
{
    uint64_t sum = 0;

    for (unsigned action = 0; action < MC_N_ACTIONS; action++)
        for (unsigned outcome = 0; outcome < MC_N_OUTCOMES; outcome++)
            for (unsigned i = 0; (actions >> action & outcomes >> outcome & 1) && i < N_STRIPES;
                 i++)
                sum += __atomic_load_n(&counts[i][action][outcome], __ATOMIC_RELAXED);
    return sum;
}

static uint64_t mc_info_number(struct loom_slice info, const char *name)
{
    uint64_t n;

    return mc_word_to_number(mc_info_field(info, name), UINT64_MAX, &n) ? n : 0;
}

/* mc_stat_total() writes total_fields[i] under `name`. CONFIG RESETSTAT may have lowered it. */
static void mc_stat_total(const struct mc_note *note, const char *name, struct loom_slice info,
                          size_t i, struct loom_writer *out)
{
    uint64_t n = mc_info_number(info, total_fields[i][1]);
    uint64_t at_reset = __atomic_load_n(&totals_at_reset[i], __ATOMIC_RELAXED);

    if (mc_info_field(info, total_fields[i][1]).len > 0)
        mc_stat_number(note, name, n >= at_reset ? n - at_reset : n, out);
}

static void mc_stats_reset(struct loom_slice info)
{
    for (size_t i = 0; i < N_TOTALS; i++)
        __atomic_store_n(&totals_at_reset[i], mc_info_number(info, total_fields[i][1]),
                         __ATOMIC_RELAXED);
    for (unsigned i = 0; i < N_STRIPES; i++)
        for (unsigned action = 0; action < MC_N_ACTIONS; action++)
            for (unsigned outcome = 0; outcome < MC_N_OUTCOMES; outcome++)
                __atomic_store_n(&counts[i][action][outcome], 0, __ATOMIC_RELAXED);
}

static void mc_stats_render_general(uint64_t n_keys, const struct mc_note *note,
                                    struct loom_slice info, struct loom_writer *out)
{
    for (const char *const(*field)[2] = general_fields; (*field)[0] != NULL; field++)
        mc_stat_text(note, (*field)[0], mc_info_field(info, (*field)[1]), out);
    for (size_t i = 0; i < N_TOTALS; i++) mc_stat_total(note, total_fields[i][0], info, i, out);
    mc_stat_number(note, "time", (uint64_t)time(NULL), out);
    mc_stat_text(note, "version", MC_WORD(MC_VERSION), out);
    mc_stat_number(note, "curr_items", n_keys, out);
    for (size_t i = 0; i < sizeof counters / sizeof counters[0]; i++)
        mc_stat_number(note, counters[i].name,
                       mc_stats_sum(counters[i].actions, counters[i].outcomes), out);
}

static void mc_stats_render_settings(const struct mc_settings *settings, const struct mc_note *note,
                                     struct loom_slice info, struct loom_writer *out)
{
    struct loom_slice policy = mc_info_field(info, "eviction_policy");

    for (const char *const(*field)[2] = settings_fields; (*field)[0] != NULL; field++)
        mc_stat_text(note, (*field)[0], mc_info_field(info, (*field)[1]), out);
    mc_stat_text(note, "evictions", MC_IS(policy, "none") ? MC_WORD("off") : MC_WORD("on"), out);
    mc_stat_number(note, "item_size_max", settings->max_item_bytes, out);
    mc_stat_text(note, "udpport", MC_WORD("0"), out);
    mc_stat_text(note, "cas_enabled", MC_WORD("yes"), out);
    mc_stat_text(note, "binding_protocol", MC_WORD("auto-negotiate"), out);
}

/* Clients look for slab classes before they list keys, so all items form the class 1. Its chunks
 * have their average size, and its pages have 1 MiB. */
static void mc_stats_render_class(uint64_t n_keys, const struct mc_note *note,
                                  struct loom_slice info, struct loom_writer *out)
{
    uint64_t bytes = mc_info_number(info, "used_memory");

    if (n_keys > 0 && note->status == GROUP_ITEMS) {
        mc_stat_number(note, "items:1:number", n_keys, out);
        mc_stat_total(note, "items:1:evicted", info, TOTAL_EVICTIONS, out);
        mc_stat_total(note, "items:1:reclaimed", info, TOTAL_RECLAIMED, out);
        mc_stat_number(note, "items:1:outofmemory", mc_stats_sum(ANY, ONLY(MC_NO_MEMORY)), out);
    } else if (n_keys > 0) {
        mc_stat_number(note, "1:chunk_size", bytes / n_keys, out);
        mc_stat_number(note, "1:total_pages", (bytes >> 20) + 1, out);
        mc_stat_number(note, "1:total_chunks", n_keys, out);
        mc_stat_number(note, "1:used_chunks", n_keys, out);
    }
    if (note->status == GROUP_ITEMS) return;
    mc_stat_number(note, "active_slabs", n_keys > 0, out);
    mc_stat_number(note, "total_malloced", bytes, out);
}

void mc_stats_render(const struct mc_settings *settings, const struct mc_connection *connection,
                     const struct mc_note *note, struct loom_slice info, struct loom_writer *out)
{
    switch (note->status) {
    case GROUP_GENERAL:
        mc_stats_render_general((uint64_t)connection->n_keys, note, info, out);
        break;
    case GROUP_SETTINGS: mc_stats_render_settings(settings, note, info, out); break;
    case GROUP_SIZES: mc_stat_text(note, "sizes_status", MC_WORD("disabled"), out); break;
    case GROUP_RESET: mc_stats_reset(info); break;
    default: mc_stats_render_class((uint64_t)connection->n_keys, note, info, out);
    }
    if (note->form == MC_FORM_BINARY) mc_binary_render_stat(note, MC_WORD(""), MC_WORD(""), out);
    else mc_write(out, note->status == GROUP_RESET ? MC_WORD("RESET\r\n") : MC_WORD("END\r\n"));
}
