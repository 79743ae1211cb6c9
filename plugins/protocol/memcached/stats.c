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
    {"store_no_memory", STORES, ONLY(MC_NO_MEMORY)},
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
    {"total_connections", "total_connections_received"},
    {"rejected_connections", "rejected_connections"},
    {"bytes_read", "total_net_input_bytes"},
    {"bytes_written", "total_net_output_bytes"},
    {"limit_maxbytes", "maxmemory"},
    {"threads", "io_threads"},
    {"bytes", "used_memory"},
    {"evictions", "evicted_keys"},
    {"reclaimed", "expired_keys"},
    {NULL, NULL},
};
static const char *const settings_fields[][2] = {
    {"maxbytes", "maxmemory"},
    {"maxconns", "maxclients"},
    {"num_threads", "io_threads"},
    {NULL, NULL},
};

bool mc_stats_submit(struct mc_request *r, struct loom_slice group)
{
    /* There are no slab classes, so these groups are empty. */
    if (MC_IS(group, "items") || MC_IS(group, "slabs") || MC_IS(group, "sizes")) {
        if (r->note.form == MC_FORM_TEXT) mc_note_add(r, MC_WORD("END\r\n"));
        mc_submit(r);
        return true;
    }
    if (group.len > 0 && !MC_IS(group, "settings")) return false;
    if (group.len == 0) {
        r->note.action = MC_DO_COUNT;
        mc_arg(r, MC_WORD("DBSIZE"));
        mc_submit(r);
    }
    r->note.action = group.len == 0 ? MC_DO_STATS : MC_DO_SETTINGS;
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

void mc_stats_render(const struct mc_settings *settings, const struct mc_connection *connection,
                     const struct mc_note *note, struct loom_slice info, struct loom_writer *out)
{
    const char *const(*field)[2] = note->action == MC_DO_STATS ? general_fields : settings_fields;

    for (; (*field)[0] != NULL; field++)
        mc_stat_text(note, (*field)[0], mc_info_field(info, (*field)[1]), out);
    if (note->action == MC_DO_STATS) {
        mc_stat_number(note, "time", (uint64_t)time(NULL), out);
        mc_stat_text(note, "version", MC_WORD(MC_VERSION), out);
        mc_stat_number(note, "curr_items", (uint64_t)connection->n_keys, out);
        for (size_t i = 0; i < sizeof counters / sizeof counters[0]; i++)
            mc_stat_number(note, counters[i].name,
                           mc_stats_sum(counters[i].actions, counters[i].outcomes), out);
    } else {
        struct loom_slice policy = mc_info_field(info, "eviction_policy");

        mc_stat_text(note, "evictions", MC_IS(policy, "none") ? MC_WORD("off") : MC_WORD("on"),
                     out);
        mc_stat_number(note, "item_size_max", settings->max_item_bytes, out);
        mc_stat_text(note, "udpport", MC_WORD("0"), out);
        mc_stat_text(note, "cas_enabled", MC_WORD("yes"), out);
        mc_stat_text(note, "binding_protocol", MC_WORD("auto-negotiate"), out);
    }
    if (note->form == MC_FORM_BINARY) mc_binary_render_stat(note, MC_WORD(""), MC_WORD(""), out);
    else mc_write(out, MC_WORD("END\r\n"));
}
