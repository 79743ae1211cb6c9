/* This file scans a data directory for data that this node cannot recover (see plugin_scan.h).
 * It must choose the same snapshot and the same log entries as recovery does
 * (recovery/recover.c). */
#include "plugins/internal/wal/plugin_scan.h"

#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/plugin/bundled.h"
#include "core/store/metadata.h"
#include "plugins/internal/wal/files/recover.h"
#include "plugins/internal/wal/files/snapshot.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "plugins/internal/wal/records/raft_config.h"
#include "plugins/internal/wal/records/redo.h"
#include "plugins/internal/wal/recovery/identity.h"

#define SCAN_ENOUGH 1 /* This result ends the reading of the WAL without an error. */

struct scan {
    const char *dir;
    struct plugin_need *need;
    uint64_t position;                       /* The WAL is read from this position. */
    uint64_t snapshot_index[WAL_GROUPS_MAX]; /* The snapshot holds the entries up to this one. */
    uint64_t n_read[WAL_GROUPS_MAX]; /* The number of entries after the snapshot that were read. */
    uint32_t n_groups;               /* The number of data groups at the first start. */
    bool is_brief; /* True if only the version of the first entry is of interest. */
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
    const struct loom_type *type = types_find_id(name);

    /* A replacement plugin may have a type of this name and still be unable to read the value. */
    if (type != NULL && command_api_set_of_type(type) == EPOCH_OWN_SET) return LOOM_E_CORRUPT;
    return found_need(scan, NEED_TYPE, "its snapshot holds a value of type", name);
}

static int scan_metadata(struct scan *scan, struct slice section)
{
    const struct bundled_entry *scripting = bundled_find("scripting");
    bool is_code = section.bytes >= 2 && section.at[0] == METADATA_TAG &&
                   (uint8_t)section.at[1] < METADATA_KINDS;

    if (!is_code || !bundled_is_left_out(scripting)) return 0;
    return found_need(scan, NEED_PLUGIN, "it holds scripts or functions for plugin",
                      slice_of_text(scripting->name));
}

static int scan_section(struct scan *scan, struct unpack *rest)
{
    struct slice section;

    return checkpoint_other_parse(rest, &section) == NULL ? scan_metadata(scan, section)
                                                          : LOOM_E_CORRUPT;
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
    return snapshot_is_membership(records, n) ? 0 : scan_block(scan, group, records, n, error);
}

static int scan_snapshot(struct scan *scan, const struct snapshot_found *found, struct error *error)
{
    const struct snapshot_cut *cut = &found->cut;
    uint32_t n = cut->n_groups;

    /* The groups are in ascending order. */
    if (n == 0 || cut->groups[n - 1].group >= WAL_GROUPS_MAX) return LOOM_E_CORRUPT;
    /* The first number of data groups is a power of two. A cluster has one more group for the
     * membership table, and the groups that splits have added follow that one. */
    uint32_t membership_id = (n & (n - 1)) != 0 ? n - 1 : n;

    if (scan->n_groups != 0 && n > scan->n_groups + 1) membership_id = scan->n_groups;
    else if (cut->groups[n - 1].group != n - 1) return LOOM_E_CORRUPT;
    for (uint32_t i = 0; !scan->is_brief && i < n; i++) {
        if (i == membership_id) continue;
        int rc = snapshot_load(disk_real(), scan->dir, found, cut->groups[i].group,
                               i == 1 && membership_id == 2 ? scan_second_of_two : scan_block, scan,
                               error);

        if (rc != 0) return rc;
    }
    for (uint32_t i = 0; i < cut->n_groups; i++)
        scan->snapshot_index[cut->groups[i].group] = cut->groups[i].index;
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

static int scan_record(struct scan *scan, const struct effect_record *record)
{
    struct slice name = redo_needs(record);

    if (record->kind == EFFECT_METADATA_ADD) return scan_metadata(scan, record->body);
    if (name.bytes == 0) return 0;
    return types_find_id(name) != NULL
               ? 0
               : found_need(scan, NEED_TYPE, "its WAL holds a value of type", name);
}

/* is_replayed() returns true if the frame is an entry of a data group that continues the group's
 * log after the snapshot. */
static bool is_replayed(struct scan *scan, const struct wal_frame *frame)
{
    if (frame->kind != WAL_ENTRY || scan->n_groups == 0 || frame->group == scan->n_groups)
        return false;
    uint64_t before = scan->snapshot_index[frame->group];

    if (frame->index <= before || frame->index - before > scan->n_read[frame->group] + 1)
        return false;
    scan->n_read[frame->group] = frame->index - before;
    return true;
}

/* No build writes after an entry that it cannot read, so the first entry decides for all. */
static int scan_version(struct scan *scan, const struct wal_frame *frame)
{
    uint64_t timestamp_ms;
    struct slice rest;
    uint8_t version = log_entry_peek(frame->payload, &timestamp_ms, &rest);

    if (version > 0 && version < LOG_ENTRY_VERSION) scan->need->kind = NEED_EARLIER_RELEASE;
    return SCAN_ENOUGH;
}

static int scan_frame(void *arg, const struct wal_frame *frame, uint64_t position, bool last,
                      struct error *error)
{
    struct scan *scan = arg;
    struct effect_record record = {0};
    struct log_entry entry;

    (void)position, (void)last;
    if (!is_replayed(scan, frame)) return 0;
    /* Only a member writes parts. It has every type, and a standalone node refuses its WAL. */
    if (frame->type == RAFT_PART) return SCAN_ENOUGH;
    if (frame->type != RAFT_COMMAND) return 0;
    if (scan->is_brief) return scan_version(scan, frame);
    int rc = log_entry_parse(frame->payload, &entry, error);

    if (rc != 0) return error_wrap(error, "data directory %.160s", scan->dir);
    /* Recovery reports a malformed record. */
    while (rc == 0 && log_entry_next(&entry.records, &record, NULL) == 1)
        rc = scan_record(scan, &record);
    return rc;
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
    struct recovered recovered = {0};
    int rc = read_node_uuid(&settings, error);

    if (rc == 0) rc = recover_read(&settings, &reading, &recovered, &report, error);
    if (rc == 0) recover_free(&recovered);
    return rc == SCAN_ENOUGH ? 0 : rc;
}

static int scan_directory(struct scan *scan, struct error *error)
{
    *scan->need = (struct plugin_need){.kind = NEED_NOTHING};
    scan->n_groups = identity_peek_groups(disk_real(), scan->dir);
    int rc = scan_newest_snapshot(scan, error);

    return rc != 0 ? rc : scan_wal_entries(scan, error);
}

int plugin_scan(const char *dir, struct plugin_need *ret, struct error *error)
{
    return scan_directory(&(struct scan){.dir = dir, .need = ret}, error);
}

bool plugin_scan_finds_commands(const char *dir)
{
    struct plugin_need need = {.kind = NEED_NOTHING};
    struct error ignored;

    scan_directory(&(struct scan){.dir = dir, .need = &need, .is_brief = true}, &ignored);
    return need.kind == NEED_EARLIER_RELEASE;
}
