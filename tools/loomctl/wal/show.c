/* This file implements `loomctl wal show`, which prints the WAL frame by frame. It prints kinds of
 * changes but no keys or values, because people copy the output into bug reports. */
#include <inttypes.h>
#include <stdio.h>

#include "core/base/text.h"
#include "plugins/internal/wal/files/format.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/records/raft_config.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/wal/scan.h"
#include "tools/loomctl/wal/wal_commands.h"

#define DEFAULT_LIMIT 100
#define SUMMARY_BYTES 64
#define ENOUGH 1 /* This result ends a scan without an error. */

struct show {
    const struct ctl_args *args;
    uint64_t left;
    struct text parts[WAL_GROUPS_MAX]; /* The parts so far of each group's large payload. */
};

/* ---- summary of an entry --------------------------------------------------------------------- */

static const char *name_of(const struct effect_record *record)
{
    switch ((enum effect_kind)record->kind) {
    case EFFECT_STRING:
    case EFFECT_PACKED:
    case EFFECT_OBJECT:
    case EFFECT_LINK:
    case EFFECT_NAMED: return "write";
    case EFFECT_DELTA:
    case EFFECT_SPLICE:
    case EFFECT_PATCH:
    case EFFECT_PATCH_END: return "edit";
    case EFFECT_DELETE:
        return record->number == EFFECT_EXPIRED   ? "expire"
               : record->number == EFFECT_EVICTED ? "evict"
               : record->number == EFFECT_ABSENT  ? "create"
                                                  : "delete";
    case EFFECT_EXPIRY: return "set expiry time";
    case EFFECT_SWAP: return "swap databases";
    case EFFECT_FLUSH: return "flush";
    case EFFECT_METADATA_ADD:
    case EFFECT_METADATA_REMOVE: return "scripts or users";
    case EFFECT_WAITER_ADD:
    case EFFECT_WAITER_RETRY:
    case EFFECT_WAITER_REMOVE: return "blocked client";
    case EFFECT_UPLOAD_CHUNK:
    case EFFECT_UPLOAD: return "upload";
    case EFFECT_TOKEN: return "token";
    default: return "(not readable)";
    }
}

static bool has_flush(struct loom_slice payload)
{
    struct effect_record record = {0};
    struct loom_slice rest;
    uint64_t timestamp_ms;

    if (!log_entry_peek(payload, &timestamp_ms, &rest) || !log_entry_cut_notes(&rest)) return false;
    while (log_entry_next(&rest, &record, NULL) == 1)
        if (record.kind == EFFECT_FLUSH) return true;
    return false;
}

/* summarize_entry() describes an entry by its first record, as in "write" or "write and more". It
 * also names a later flush, because operators search for that. `whole` is the payload that the
 * entry completes. */
static void summarize_entry(const struct scan_frame *f, struct loom_slice whole,
                            char at[SUMMARY_BYTES])
{
    const char *name = "(not readable)";
    struct effect_record record = {0};
    struct loom_slice rest = {0};
    uint64_t timestamp_ms;

    if (f->continues) {
        name = "(continued)";
    } else if (f->has_header && f->frame.type == RAFT_PART) {
        name = "(start of a large entry)";
    } else if (f->has_header) {
        log_entry_peek(f->frame.payload, &timestamp_ms, &rest);
        int rc = log_entry_cut_notes(&rest) ? log_entry_next(&rest, &record, NULL) : -1;

        if (rc == 1 && record.kind == EFFECT_EPOCH) rc = log_entry_next(&rest, &record, NULL);
        if (rc >= 0) name = rc == 0 ? "(no change)" : name_of(&record);
        if (rc != 1) rest.len = 0;
    }
    const char *more = rest.len > 0 ? " and more" : "";

    if (record.kind != EFFECT_FLUSH && has_flush(whole)) more = " and flush";
    snprintf(at, SUMMARY_BYTES, "%s%s", name, more);
}

static const char *kind_of(const struct scan_frame *f, struct loom_slice whole,
                           char at[SUMMARY_BYTES])
{
    static const char *const types[] = {"entry", "entry", "barrier", "config", "part"};
    const struct wal_frame *frame = &f->frame;

    *at = '\0';
    if (frame->kind == WAL_META) {
        snprintf(at, SUMMARY_BYTES, "term %" PRIu64 ", vote %" PRIu64, frame->term, frame->index);
        return "meta";
    }
    if (frame->kind == WAL_RESET) return "reset";
    if (frame->kind == WAL_COMMIT) return "commit";
    if (frame->kind != WAL_ENTRY || frame->type >= sizeof types / sizeof *types) return "unknown";
    if (frame->type == RAFT_COMMAND || frame->type == RAFT_PART) summarize_entry(f, whole, at);
    return types[frame->type];
}

/* ---- lines ----------------------------------------------------------------------------------- */

static void print_frame_json(const struct scan_frame *f, const char *kind, const char *summary)
{
    print_json(JSON_OF(
        {"position", json_of_u64(f->position)}, {"segment", json_sprintf("%" PRIx64, f->segment)},
        {"offset", json_of_u64(f->offset)}, {"group", json_of_u64(f->frame.group)},
        {"index", json_of_u64(f->frame.index)}, {"term", json_of_u64(f->frame.term)},
        {"kind", json_of_string(kind)}, {"bytes", json_of_u64(f->bytes)},
        {"payload_bytes", json_of_u64(f->frame.payload.len)}, {"last", json_boolean(f->last)},
        {"stamp_ms", f->timestamp_ms != 0 ? json_of_u64(f->timestamp_ms) : json_null()},
        {"what", json_of_string(summary)}));
}

#define HEADING                                                                                    \
    "    POSITION  SEGMENT:OFFSET     GROUP       INDEX  TERM  KIND        BYTES  TIME"            \
    "                  CONTENT"

static void print_frame_text(const struct scan_frame *f, const char *kind, const char *summary)
{
    uint64_t index = f->frame.kind == WAL_META ? 0 : f->frame.index; /* Its vote is in `summary`. */
    char location[40];

    snprintf(location, sizeof location, "%" PRIx64 ":%" PRIu64, f->segment, f->offset);
    printf("%12" PRIu64 "  %-17s  %5u  %10" PRIu64 "  %4" PRIu64 "  %-7s  %8zu  %-20s  %s%s\n",
           f->position, location, f->frame.group, index, f->frame.term, kind, f->frame.payload.len,
           f->timestamp_ms != 0 ? print_time(f->timestamp_ms).text : "-", summary,
           f->last ? "" : " +");
}

/* join_payload() sets *ret to the payload that the frame completes, which may be empty. */
static int join_payload(struct show *show, const struct scan_frame *f, struct loom_slice *ret,
                        struct error *error)
{
    bool is_last = f->frame.type == RAFT_COMMAND;

    *ret = is_last ? f->frame.payload : slice_of("", 0);
    if (is_last ? !f->continues : f->frame.type != RAFT_PART) return 0;
    if (f->frame.group >= WAL_GROUPS_MAX) return 0;
    struct text *parts = &show->parts[f->frame.group];

    if (!f->continues) text_free(parts);
    text_add_bytes(parts, f->frame.payload.data, f->frame.payload.len);
    if (parts->failed)
        return error_set(error, LOOM_E_NOMEM, "cannot read a large log entry: out of memory");
    if (is_last) *ret = text_bytes(parts);
    return 0;
}

static int on_frame(void *arg, const struct scan_frame *f, struct error *error)
{
    struct show *show = arg;
    const struct ctl_args *args = show->args;
    char summary[SUMMARY_BYTES];
    struct loom_slice whole;
    const char *kind;
    int rc = join_payload(show, f, &whole, error);

    if (rc != 0) return rc;
    if (f->position < args->start) return 0;
    if (args->group >= 0 && f->frame.group != args->group) return 0;
    if (show->left-- == 0) {
        fprintf(stderr, "More frames follow. Use --start %" PRIu64 ", or a larger --limit.\n",
                f->position);
        return ENOUGH;
    }
    kind = kind_of(f, whole, summary);
    if (args->json) print_frame_json(f, kind, summary);
    else print_frame_text(f, kind, summary);
    return ferror(stdout) ? ENOUGH : 0;
}

static void on_end(void *arg, uint64_t segment, uint64_t offset, const char *fault)
{
    (void)arg;
    if (fault != NULL)
        fprintf(stderr, "%016" PRIx64 ".dat: offset %" PRIu64 ": %s\n", segment, offset, fault);
}

int wal_run_show(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct show show = {.args = args, .left = args->limit != 0 ? args->limit : DEFAULT_LIMIT};
    const struct scan_visitor visitor = {
        .each = on_frame, .end = on_end, .arg = &show, .from = args->start};
    int rc = format_check_directory(disk_real(), wal_dir_of_args(args), error);

    (void)link;
    if (rc != 0) return rc;
    if (!args->json) puts(HEADING);
    rc = scan_wal(disk_real(), wal_dir_of_args(args), 0, 0, &visitor, error);
    for (size_t i = 0; i < WAL_GROUPS_MAX; i++) text_free(&show.parts[i]);
    return rc == ENOUGH ? 0 : rc;
}
