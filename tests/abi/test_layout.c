/* Sizes, offsets and numbers of version 1, as plugins have them compiled in.  No line here ever changes: a field that
 * is added at the end of a struct that may grow adds one. */
#include <criterion/criterion.h>

#include <loomcache/command.h>
#include <loomcache/discovery.h>
#include <loomcache/entry.h>
#include <loomcache/eviction.h>
#include <loomcache/exporter.h>
#include <loomcache/http.h>
#include <loomcache/loop.h>
#include <loomcache/plugin.h>
#include <loomcache/type.h>

struct golden {
    const char *what;
    long is, was;
    bool may_grow;
};
#define SIZE(s, was) {"sizeof(struct " #s ")", sizeof(struct s), was, false}
#define GROWS(s, was) {"sizeof(struct " #s ")", sizeof(struct s), was, true}
#define AT(s, field, was) {"struct " #s ", " #field, offsetof(struct s, field), was, false}
#define IS(name, was) {#name, name, was, false}

/* clang-format off */
static const struct golden all[] = {
    GROWS(loom_option, 64),
    AT(loom_option, struct_size, 0), AT(loom_option, type, 4), AT(loom_option, flags, 6), AT(loom_option, key, 8),
    AT(loom_option, preset, 16), AT(loom_option, help, 24), AT(loom_option, offset, 32), AT(loom_option, min, 40),
    AT(loom_option, max, 48), AT(loom_option, choices, 56),
    GROWS(loom_host, 88),
    AT(loom_host, struct_size, 0), AT(loom_host, partition, 4), AT(loom_host, version, 8), AT(loom_host, now_ms, 16),
    AT(loom_host, log, 24), AT(loom_host, fail, 32), AT(loom_host, alloc, 40), AT(loom_host, free, 48),
    AT(loom_host, charge, 56), AT(loom_host, counter, 64), AT(loom_host, gauge, 72), AT(loom_host, extension, 80),
    GROWS(loom_offer, 40),
    AT(loom_offer, struct_size, 0), AT(loom_offer, kind, 8), AT(loom_offer, name, 16), AT(loom_offer, about, 24),
    AT(loom_offer, ops, 32),
    GROWS(loom_plugin, 40),
    AT(loom_plugin, struct_size, 0), AT(loom_plugin, abi, 4), AT(loom_plugin, vendor, 8),
    AT(loom_plugin, version, 16), AT(loom_plugin, license, 24), AT(loom_plugin, offers, 32),
    SIZE(loom_entry, 16),
    AT(loom_entry, size_flags, 0), AT(loom_entry, key_bytes, 4), AT(loom_entry, kind, 6), AT(loom_entry, touch, 7),
    AT(loom_entry, word, 8),
    SIZE(loom_space, 8),
    AT(loom_space, base, 0),
    SIZE(loom_list, 12),
    AT(loom_list, newest, 0), AT(loom_list, oldest, 4), AT(loom_list, n, 8),
    GROWS(loom_eviction_env, 80),
    AT(loom_eviction_env, struct_size, 0), AT(loom_eviction_env, reserved, 4), AT(loom_eviction_env, space, 8),
    AT(loom_eviction_env, clock, 16), AT(loom_eviction_env, n_items, 24), AT(loom_eviction_env, used_bytes, 32),
    AT(loom_eviction_env, capacity_bytes, 40), AT(loom_eviction_env, capacity_items, 48),
    AT(loom_eviction_env, sample, 56), AT(loom_eviction_env, hash, 64), AT(loom_eviction_env, charged, 72),
    GROWS(loom_room, 40),
    AT(loom_room, struct_size, 0), AT(loom_room, refusable, 4), AT(loom_room, refuse, 5), AT(loom_room, bytes, 8),
    AT(loom_room, items, 16), AT(loom_room, newcomer_hash, 24), AT(loom_room, newcomer_bytes, 32),
    GROWS(loom_eviction_ops, 160),
    AT(loom_eviction_ops, struct_size, 0), AT(loom_eviction_ops, instance_size, 4), AT(loom_eviction_ops, needs, 8),
    AT(loom_eviction_ops, hints, 12), AT(loom_eviction_ops, options, 16), AT(loom_eviction_ops, check, 24),
    AT(loom_eviction_ops, changed, 32), AT(loom_eviction_ops, spare, 40), AT(loom_eviction_ops, touch, 56),
    AT(loom_eviction_ops, init, 64), AT(loom_eviction_ops, fini, 72), AT(loom_eviction_ops, inserted, 80),
    AT(loom_eviction_ops, removed, 88), AT(loom_eviction_ops, evict, 96), AT(loom_eviction_ops, restored, 104),
    AT(loom_eviction_ops, accessed, 112), AT(loom_eviction_ops, missed, 120), AT(loom_eviction_ops, moved, 128),
    AT(loom_eviction_ops, cleared, 136), AT(loom_eviction_ops, resized, 144), AT(loom_eviction_ops, verify, 152),
    GROWS(loom_peer, 24),
    AT(loom_peer, struct_size, 0), AT(loom_peer, port, 4), AT(loom_peer, cluster_port, 6), AT(loom_peer, name, 8),
    AT(loom_peer, host, 16),
    GROWS(loom_discovery_sink, 32),
    AT(loom_discovery_sink, struct_size, 0), AT(loom_discovery_sink, found, 8), AT(loom_discovery_sink, failed, 16),
    AT(loom_discovery_sink, to, 24),
    GROWS(loom_discovery_ops, 80),
    AT(loom_discovery_ops, struct_size, 0), AT(loom_discovery_ops, instance_size, 4),
    AT(loom_discovery_ops, needs, 8), AT(loom_discovery_ops, hints, 12), AT(loom_discovery_ops, options, 16),
    AT(loom_discovery_ops, check, 24), AT(loom_discovery_ops, changed, 32), AT(loom_discovery_ops, spare, 40),
    AT(loom_discovery_ops, init, 56), AT(loom_discovery_ops, fini, 64), AT(loom_discovery_ops, refresh, 72),
    GROWS(loom_metric, 72),
    AT(loom_metric, struct_size, 0), AT(loom_metric, kind, 4), AT(loom_metric, name, 8), AT(loom_metric, help, 16),
    AT(loom_metric, labels, 24), AT(loom_metric, value, 32), AT(loom_metric, count, 40), AT(loom_metric, bounds, 48),
    AT(loom_metric, buckets, 56), AT(loom_metric, n_buckets, 64),
    GROWS(loom_metrics_source, 24),
    AT(loom_metrics_source, struct_size, 0), AT(loom_metrics_source, sample, 8), AT(loom_metrics_source, from, 16),
    GROWS(loom_exporter_ops, 72),
    AT(loom_exporter_ops, struct_size, 0), AT(loom_exporter_ops, instance_size, 4), AT(loom_exporter_ops, needs, 8),
    AT(loom_exporter_ops, hints, 12), AT(loom_exporter_ops, options, 16), AT(loom_exporter_ops, check, 24),
    AT(loom_exporter_ops, changed, 32), AT(loom_exporter_ops, spare, 40), AT(loom_exporter_ops, init, 56),
    AT(loom_exporter_ops, fini, 64),
    SIZE(loom_sink, 16),
    AT(loom_sink, write, 0), AT(loom_sink, to, 8),
    GROWS(loom_http, 16),
    AT(loom_http, struct_size, 0), AT(loom_http, serve, 8),
    GROWS(loom_loop, 40),
    AT(loom_loop, struct_size, 0), AT(loom_loop, timer, 8), AT(loom_loop, watch, 16), AT(loom_loop, cancel, 24),
    AT(loom_loop, post, 32),
    SIZE(loom_keys, 16),
    AT(loom_keys, access, 0), AT(loom_keys, first, 1), AT(loom_keys, last, 2), AT(loom_keys, count_at, 3),
    AT(loom_keys, half, 4), AT(loom_keys, search_from, 5), AT(loom_keys, after, 8),
    GROWS(loom_command, 104),
    AT(loom_command, name, 0), AT(loom_command, run, 8), AT(loom_command, arity, 16), AT(loom_command, flags, 20),
    AT(loom_command, keys, 24), AT(loom_command, since, 72), AT(loom_command, syntax, 80),
    AT(loom_command, summary, 88), AT(loom_command, children, 96),
    GROWS(loom_command_ops, 112),
    AT(loom_command_ops, struct_size, 0), AT(loom_command_ops, instance_size, 4), AT(loom_command_ops, needs, 8),
    AT(loom_command_ops, hints, 12), AT(loom_command_ops, options, 16), AT(loom_command_ops, check, 24),
    AT(loom_command_ops, changed, 32), AT(loom_command_ops, spare, 40), AT(loom_command_ops, epoch, 56),
    AT(loom_command_ops, epoch_least, 60), AT(loom_command_ops, row_size, 64), AT(loom_command_ops, commands, 72),
    AT(loom_command_ops, type, 80), AT(loom_command_ops, group, 88), AT(loom_command_ops, init, 96),
    AT(loom_command_ops, fini, 104),
    GROWS(loom_call, 64),
    AT(loom_call, struct_size, 0), AT(loom_call, resp3, 4), AT(loom_call, host, 8), AT(loom_call, name, 16),
    AT(loom_call, argc, 24), AT(loom_call, n_keys, 28), AT(loom_call, argv, 32), AT(loom_call, now_ms, 40),
    AT(loom_call, self, 48), AT(loom_call, epoch, 56),
    SIZE(loom_held, 24),
    AT(loom_held, packed, 0), AT(loom_held, object, 16),
    SIZE(loom_object, 16),
    AT(loom_object, at, 0), AT(loom_object, heap, 8),
    SIZE(loom_wait, 40),
    AT(loom_wait, timeout_ms, 0), AT(loom_wait, line, 8), AT(loom_wait, n_keys, 16), AT(loom_wait, on_removal, 20),
    AT(loom_wait, argc, 24), AT(loom_wait, argv, 32),
    GROWS(loom_call_host, 200),
    AT(loom_call_host, struct_size, 0), AT(loom_call_host, reply_bytes, 8), AT(loom_call_host, reply_int, 16),
    AT(loom_call_host, reply_double, 24), AT(loom_call_host, reply_null, 32), AT(loom_call_host, reply_begin, 40),
    AT(loom_call_host, reply_later, 48), AT(loom_call_host, reply_end, 56), AT(loom_call_host, reply_full, 64),
    AT(loom_call_host, reply_error, 72), AT(loom_call_host, reply_nomem, 80), AT(loom_call_host, look, 88),
    AT(loom_call_host, has, 96), AT(loom_call_host, write, 104), AT(loom_call_host, change, 112),
    AT(loom_call_host, create, 120), AT(loom_call_host, adopt, 128), AT(loom_call_host, end_at, 136),
    AT(loom_call_host, remove, 144), AT(loom_call_host, to_int, 152), AT(loom_call_host, random, 160),
    AT(loom_call_host, scratch, 168), AT(loom_call_host, block, 176), AT(loom_call_host, clock_skew_ms, 184),
    AT(loom_call_host, notify, 192),
    SIZE(loom_span, 16),
    AT(loom_span, at, 0), AT(loom_span, bytes, 8),
    GROWS(loom_heap, 32),
    AT(loom_heap, struct_size, 0), AT(loom_heap, alloc, 8), AT(loom_heap, free, 16), AT(loom_heap, disown, 24),
    GROWS(loom_writer, 16),
    AT(loom_writer, struct_size, 0), AT(loom_writer, write, 8),
    GROWS(loom_type, 96),
    AT(loom_type, struct_size, 0), AT(loom_type, version, 4), AT(loom_type, name, 8), AT(loom_type, check, 16),
    AT(loom_type, object_size, 24), AT(loom_type, encode, 32), AT(loom_type, decode, 40), AT(loom_type, release, 48),
    AT(loom_type, share, 56), AT(loom_type, fingerprint, 64), AT(loom_type, encoding, 72), AT(loom_type, dump, 80),
    AT(loom_type, restore, 88),
    IS(LOOM_OPT_U32, 1), IS(LOOM_OPT_SIZE, 2), IS(LOOM_OPT_MS, 3), IS(LOOM_OPT_BOOL, 4), IS(LOOM_OPT_STR, 5),
    IS(LOOM_OPT_FLOAT, 6), IS(LOOM_OPT_CHOICE, 7), IS(LOOM_REQUIRED, 1), IS(LOOM_SECRET, 2), IS(LOOM_LIVE, 4),
    IS(LOOM_CLUSTER, 8), IS(LOOM_LOG_DEBUG, 0), IS(LOOM_LOG_INFO, 1), IS(LOOM_LOG_WARN, 2), IS(LOOM_LOG_ERROR, 3),
    IS(LOOM_TOUCH_NONE, 0), IS(LOOM_TOUCH_COUNT, 1), IS(LOOM_TOUCH_STAMP, 2), IS(LOOM_TOUCH_CALL, 3),
    IS(LOOM_EVICTED, 1), IS(LOOM_EXPIRED, 2), IS(LOOM_DELETED, 3), IS(LOOM_CLEARED, 4), IS(LOOM_COUNTER, 1),
    IS(LOOM_GAUGE, 2), IS(LOOM_HISTOGRAM, 3), IS(LOOM_KEY_READ, 1), IS(LOOM_KEY_UPDATE, 2), IS(LOOM_KEY_OVERWRITE, 3),
    IS(LOOM_CMD_FAST, 1), IS(LOOM_CMD_GROWS, 2), IS(LOOM_CMD_BLOCKS, 4), IS(LOOM_CMD_AT_S, 8), IS(LOOM_CMD_AT_MS, 16),
    IS(LOOM_CMD_AT_OPTION, 32), IS(LOOM_BULK, 36), IS(LOOM_STATUS, 43), IS(LOOM_DIGITS, 44), IS(LOOM_ARRAY, 42),
    IS(LOOM_MAP, 37), IS(LOOM_SET, 126), IS(LOOM_EVENT_GENERIC, 1), IS(LOOM_EVENT_STRING, 2), IS(LOOM_EVENT_LIST, 4),
    IS(LOOM_EVENT_SET, 8), IS(LOOM_EVENT_HASH, 16), IS(LOOM_EVENT_SORTED_SET, 32), IS(LOOM_EVENT_STREAM, 64),
    IS(LOOM_EVENT_MODULE, 128), IS(LOOM_E_NOMEM, -1), IS(LOOM_E_CONFIG, -2), IS(LOOM_E_UNSUPPORTED, -3),
    IS(LOOM_E_NOSPACE, -4), IS(LOOM_E_IO, -5), IS(LOOM_E_CORRUPT, -6), IS(LOOM_E_BUSY, -7), IS(LOOM_E_INVALID, -8),
    IS(LOOM_E_LIMIT, -9), IS(LOOM_E_TIMEOUT, -10), IS(LOOM_E_CANCELLED, -11), IS(LOOM_E_STATE, -12),
    IS(LOOM_NODE_WIDE, 4294967295), IS(LOOM_ENTRY_VALUE_MASK, 16777215), IS(LOOM_ENTRY_FIELDS, 50331648),
    IS(LOOM_TOUCH_COUNT_MASK, 15), IS(LOOM_HINT_UNORDERED, 1), IS(LOOM_HINT_BY_EXPIRY, 2), IS(LOOM_KEY_GROUPS, 3),
    IS(LOOM_CMD_SINCE(1), 16777216),
};
/* clang-format on */

Test(layout, everything_is_where_and_what_it_was)
{
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        cr_expect(all[i].is == all[i].was || (all[i].may_grow && all[i].is > all[i].was), "%s is %ld, was %ld",
                  all[i].what, all[i].is, all[i].was);
}
