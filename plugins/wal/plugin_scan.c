/* This file scans a data directory for data that needs a missing plugin (see plugin_scan.h). It
 * must choose the same snapshot and the same log entries as recovery does
 * (replica/recovery/recover.c). */
#include "plugins/wal/plugin_scan.h"

#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/plugin/bundled.h"
#include "core/store/checkpoint_record.h"
#include "core/store/metadata.h"
#include "plugins/common/rdb.h"
#include "plugins/wal/files/recover.h"
#include "plugins/wal/files/snapshot.h"
#include "plugins/wal/record.h"
#include "plugins/wal/replica/placement/members.h"
#include "plugins/wal/replica/raft/raft.h"
#include "plugins/wal/replica/state/dedup.h"

#define ONCE_WORDS 2u      /* LOOM.ONCE and its token precede the wrapped command. */
#define RESTORE_PAYLOAD 3u /* Index of the payload in "RESTORE key ttl payload". */

struct scan {
    const char *dir;
    struct plugin_need *need;
    uint64_t position;                       /* The WAL is read from this position. */
    uint64_t snapshot_index[WAL_GROUPS_MAX]; /* The snapshot holds the entries up to this one. */
    struct record_reader reader;
    struct epochs epochs; /* Command-set versions (epoch.h) of the entry that is being read. */
};

static int found_need(struct scan *scan, enum need_kind kind, const char *evidence,
                      struct slice name)
{
    struct plugin_need *need = scan->need;

    need->kind = kind;
    snprintf(need->name, sizeof need->name, "%.*s", CMD_SHOWN(name, sizeof need->name - 1));
    snprintf(need->evidence, sizeof need->evidence, "%.60s %s", evidence,
             PRINTABLE(sizeof need->name, need->name));
    return LOOM_E_CONFIG;
}

/* ---- the snapshot ---------------------------------------------------------------------------- */

/* type_name_in_record() returns the type name in a record that checkpoint_record_parse() has
 * rejected, or an empty slice if the record has none. */
static struct slice type_name_in_record(struct unpack record)
{
    uint8_t kind = unpack_u8(&record), flags = unpack_u8(&record);
    uint64_t key_bytes, value_bytes;

    unpack_u8(&record); /* Skip the database number. */
    if (kind < CHECKPOINT_PACKED || kind > CHECKPOINT_OBJECT_CHUNK ||
        !varint_take(&record.at, record.end, &key_bytes) ||
        !varint_take(&record.at, record.end, &value_bytes))
        return slice_of("", 0);
    if (flags & CHECKPOINT_RECORD_EXPIRES) unpack_u64(&record);
    struct slice name = unpack_slice(&record, unpack_u8(&record));

    return record.bad ? slice_of("", 0) : name;
}

static int scan_value(struct scan *scan, struct unpack *rest)
{
    const struct unpack start = *rest;
    struct checkpoint_record record;

    if (checkpoint_record_parse(rest, &record) == NULL) return 0;
    struct slice name = type_name_in_record(start);

    if (name.bytes == 0) return LOOM_E_CORRUPT;
    const struct loom_type *type = types_find(name);

    /* A replacement plugin may have a type of this name and still be unable to read the value. */
    if (type != NULL && command_api_set_of_type(type) == EPOCH_OWN_SET) return LOOM_E_CORRUPT;
    return found_need(scan, NEED_TYPE, "its snapshot holds a value of type", name);
}

static int scan_section(struct scan *scan, struct unpack *rest)
{
    const struct bundled_entry *scripting = bundled_find("scripting");
    struct slice section;

    if (checkpoint_other_parse(rest, &section) != NULL) return LOOM_E_CORRUPT;
    bool is_code = section.bytes >= 2 && section.at[0] == METADATA_TAG &&
                   (uint8_t)section.at[1] < METADATA_KINDS;

    if (!is_code || !bundled_is_left_out(scripting)) return 0;
    return found_need(scan, NEED_PLUGIN, "its snapshot holds scripts or functions for plugin",
                      slice_of_text(scripting->name));
}

static int scan_block(void *scan, uint16_t group, struct slice records, uint64_t n,
                      struct error *error)
{
    struct unpack rest = unpack_of(records);
    int rc = 0;

    (void)group, (void)error;
    for (; rc == 0 && n > 0; n--) {
        bool is_section = unpack_left(&rest) > 0 && (uint8_t)*rest.at == CHECKPOINT_OTHER;

        rc = is_section ? scan_section(scan, &rest) : scan_value(scan, &rest);
    }
    return rc;
}

/* In a snapshot of two groups, the second holds either data or the membership table.
 * scan_second_of_two() distinguishes them by their content. */
static int scan_second_of_two(void *scan, uint16_t group, struct slice records, uint64_t n,
                              struct error *error)
{
    struct members *members = mem_zalloc(MEM_OTHER, sizeof *members);

    if (members == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot scan a snapshot: out of memory");
    bool is_membership = n == 1 && members_decode(records, members, NULL) == 0;

    mem_free(MEM_OTHER, members);
    return is_membership ? 0 : scan_block(scan, group, records, n, error);
}

static int scan_snapshot(struct scan *scan, const struct snapshot_found *found, struct error *error)
{
    const struct snapshot_cut *cut = &found->cut;
    uint32_t n = cut->n_groups;

    /* The groups are in ascending order. */
    if (n == 0 || n > WAL_GROUPS_MAX || cut->groups[n - 1].group != n - 1) return LOOM_E_CORRUPT;
    /* The number of data groups is a power of two. A cluster's backup has one more group for the
     * membership table. */
    if ((n & (n - 1)) != 0) n--;
    for (uint16_t i = 0; i < n; i++) {
        int rc = snapshot_load(disk_real(), scan->dir, found, i,
                               i == 1 && n == 2 ? scan_second_of_two : scan_block, scan, error);

        if (rc != 0) return rc;
    }
    for (uint32_t i = 0; i < cut->n_groups; i++) scan->snapshot_index[i] = cut->groups[i].index;
    scan->position = cut->position;
    return 0;
}

static void ignore_bad_manifest(void *arg, const char *message) { (void)arg, (void)message; }

/* scan_newest_snapshot() silently skips corrupt snapshots. Recovery skips them too and reports
 * them. */
static int scan_newest_snapshot(struct scan *scan, struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;
    int rc = snapshot_list(disk_real(), scan->dir, found, &n, ignore_bad_manifest, NULL, error);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        rc = scan_snapshot(scan, &found[i], error);
        if (rc != LOOM_E_CORRUPT && rc != LOOM_E_IO) break;
        rc = 0;
    }
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    return rc;
}

/* ---- the WAL --------------------------------------------------------------------------------- */

/* entry_has_set() returns true if the node that wrote the current entry had the given command set.
 * A node without a replacement plugin ran the bundled plugin instead. */
static bool entry_has_set(const struct scan *scan, uint32_t set)
{
    return set == EPOCH_OWN_SET || scan->epochs.of[set] != 0;
}

static int scan_restore(struct scan *scan, struct slice payload)
{
    const char *name = rdb_type_name(payload);

    if (name == NULL) return 0;
    const struct loom_type *type = types_find(slice_of_text(name));

    if ((type != NULL && entry_has_set(scan, command_api_set_of_type(type))) ||
        !rdb_verify(payload))
        return 0;
    return found_need(scan, NEED_TYPE, "its WAL holds a RESTORE of type", slice_of_text(name));
}

/* A script may call any command, so scan_script() checks every replaced plugin.
 * plugin_check_config() ensures that none is disabled. */
static int scan_script(struct scan *scan)
{
    for (uint32_t set = EPOCH_OWN_SET + 1; epoch_set_at(set) != NULL; set++) {
        const struct bundled_entry *replaced = bundled_find(epoch_set_at(set)->name);

        if (replaced != NULL && (replaced->flags & BUNDLED_COMMANDS) && !entry_has_set(scan, set))
            return found_need(scan, NEED_PLUGIN, "its WAL holds a script or SORT that may call",
                              slice_of_text(replaced->name));
    }
    return 0;
}

static int scan_command(struct scan *scan, uint32_t argc, const struct slice *argv)
{
    const struct command *command = command_find(argv[0]);

    if (command != NULL && dedup_is_command(command) && argc > ONCE_WORDS) {
        argc -= ONCE_WORDS;
        argv += ONCE_WORDS;
        command = command_find(argv[0]);
    }
    if (command == NULL || !entry_has_set(scan, command->set))
        return found_need(scan, NEED_COMMAND, "its WAL holds the command", argv[0]);
    if (argc > RESTORE_PAYLOAD && strcmp(command->name, "restore") == 0)
        return scan_restore(scan, argv[RESTORE_PAYLOAD]);
    const struct command *resolved = command_resolve(argc, argv);

    return resolved != NULL && (resolved->flags & COMMAND_SCRIPT) ? scan_script(scan) : 0;
}

static int scan_transaction(struct scan *scan, uint32_t n_watched, struct error *error)
{
    struct record inner;
    uint64_t fingerprint;
    uint32_t n_commands = 0;
    int rc = 0;

    for (; rc == 0 && n_watched > 0; n_watched--)
        rc = record_read_watched(&scan->reader, &inner.db, &inner.key, &fingerprint, error);
    if (rc == 0) rc = record_read_count(&scan->reader, &n_commands, error);
    for (; rc == 0 && n_commands > 0; n_commands--) {
        rc = record_read_inner(&scan->reader, &inner, error);
        if (rc == 0) rc = scan_command(scan, inner.argc, inner.argv);
    }
    return rc;
}

static int scan_frame(void *arg, const struct wal_frame *frame, uint64_t position, bool last,
                      struct error *error)
{
    struct scan *scan = arg;
    struct record record;

    (void)position, (void)last;
    if (frame->kind != WAL_ENTRY || frame->type != RAFT_COMMAND || frame->group >= WAL_GROUPS_MAX ||
        frame->index <= scan->snapshot_index[frame->group])
        return 0;
    int rc = record_read_begin(&scan->reader, frame->payload, error);

    if (rc == 0) rc = record_read_epochs(&scan->reader, &scan->epochs, error);
    while (rc == 0 && (rc = record_read(&scan->reader, &record, error)) == 1) {
        if (record.kind == RECORD_COMMAND) rc = scan_command(scan, record.argc, record.argv);
        else if (record.kind == RECORD_EXEC) rc = scan_transaction(scan, record.n_watched, error);
        else rc = 0;
    }
    return rc == LOOM_E_CORRUPT ? error_wrap(error, "data directory %.160s", scan->dir) : rc;
}

/* read_node_uuid() takes the node's UUID from the first segment. The scan need not check that the
 * WAL belongs to this node, because recovery does. */
static int read_node_uuid(struct wal_settings *settings, struct error *error)
{
    struct segment first = {0};
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(settings->disk, settings->dir, &numbers, &n, error);

    if (rc == 0 && n > 0)
        rc = segment_read_header(settings->disk, settings->dir, numbers[0], &first, error);
    memcpy(settings->node_uuid, first.node_uuid, sizeof settings->node_uuid);
    mem_free(MEM_BUFFER, numbers);
    return rc;
}

static int scan_wal_entries(struct scan *scan, struct error *error)
{
    struct wal_settings settings = {.disk = disk_real(), .dir = scan->dir};
    const struct wal_recovery reading = {.from = scan->position, .each = scan_frame, .arg = scan};
    struct wal_report report = {0};
    struct recovered recovered;
    int rc = read_node_uuid(&settings, error);

    if (rc == 0) rc = recover_read(&settings, &reading, &recovered, &report, error);
    if (rc == 0) recover_free(&recovered);
    return rc;
}

int plugin_scan(const char *dir, struct plugin_need *ret, struct error *error)
{
    struct scan scan = {.dir = dir, .need = ret};

    *ret = (struct plugin_need){.kind = NEED_NOTHING};
    int rc = scan_newest_snapshot(&scan, error);

    if (rc == 0) rc = scan_wal_entries(&scan, error);
    record_reader_free(&scan.reader);
    return rc;
}
