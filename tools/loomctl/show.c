/* This file implements `loomctl wal show`, which prints the WAL frame by frame. It prints command
 * names but no keys or values, because people copy the output into bug reports. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "plugins/wal/record.h"
#include "tools/loomctl/files.h"
#include "tools/loomctl/print.h"
#include "tools/loomctl/scan.h"

#define DEFAULT_LIMIT 100
#define SUMMARY_BYTES 64
#define ENOUGH 1 /* This result ends a scan without an error. */

struct show {
    const struct ctl_args *args;
    uint64_t left;
};

/* ---- summary of an entry --------------------------------------------------------------------- */

static void name_of(const struct record *record, char at[SUMMARY_BYTES])
{
    switch (record->kind) {
    case RECORD_COMMAND:
        if (record->argc > 0) print_plain(at, 24, record->argv[0]);
        return;
    case RECORD_EVICT: snprintf(at, SUMMARY_BYTES, "(evict)"); return;
    case RECORD_EXPIRE: snprintf(at, SUMMARY_BYTES, "(expire)"); return;
    case RECORD_EXEC: snprintf(at, SUMMARY_BYTES, "EXEC"); return;
    case RECORD_CHUNK: snprintf(at, SUMMARY_BYTES, "(chunk)"); return;
    case RECORD_UPLOAD: snprintf(at, SUMMARY_BYTES, "(upload)"); return;
    case RECORD_PART: snprintf(at, SUMMARY_BYTES, "(part of group %u)", record->group); return;
    }
}

/* summarize_entry() describes an entry by its first record, as in "SET" or "SET and more". */
static void summarize_entry(struct slice payload, char at[SUMMARY_BYTES])
{
    struct record_reader reader = {0};
    struct record record;

    snprintf(at, SUMMARY_BYTES, "(not readable)");
    if (record_read_begin(&reader, payload, NULL) == 0) {
        int rc = record_read(&reader, &record, NULL);
        if (rc == 0) snprintf(at, SUMMARY_BYTES, "(nothing)");
        if (rc == 1) name_of(&record, at);
        if (rc == 1 && record.kind != RECORD_EXEC && reader.at < reader.end)
            strncat(at, " and more", SUMMARY_BYTES - strlen(at) - 1);
    }
    record_reader_free(&reader);
}

static const char *kind_of(const struct wal_frame *frame, char at[SUMMARY_BYTES])
{
    static const char *const types[] = {"entry", "entry", "barrier", "config"};

    *at = '\0';
    if (frame->kind == WAL_META) {
        snprintf(at, SUMMARY_BYTES, "term %" PRIu64 ", vote %" PRIu64, frame->term, frame->index);
        return "meta";
    }
    if (frame->kind == WAL_RESET) return "reset";
    if (frame->kind == WAL_COMMIT) return "commit";
    if (frame->kind != WAL_ENTRY || frame->type >= sizeof types / sizeof *types) return "unknown";
    if (frame->type == 1) summarize_entry(frame->payload, at);
    return types[frame->type];
}

/* ---- lines ----------------------------------------------------------------------------------- */

static void print_frame_json(const struct scan_frame *f, const char *kind, const char *summary)
{
    printf("{\"position\":%" PRIu64 ",\"segment\":\"%" PRIx64 "\",\"offset\":%" PRIu64
           ",\"group\":%u,\"index\":%" PRIu64 ",\"term\":%" PRIu64
           ",\"kind\":\"%s\",\"bytes\":%" PRIu64 ",\"payload_bytes\":%zu,\"last\":%s,\"stamp_ms\":",
           f->position, f->segment, f->offset, f->frame.group, f->frame.index, f->frame.term, kind,
           f->bytes, f->frame.payload.bytes, f->last ? "true" : "false");
    if (f->timestamp_ms != 0) printf("%" PRIu64, f->timestamp_ms);
    else fputs("null", stdout);
    print_json_text(",\"what\":", slice_of_text(summary));
    puts("}");
}

#define HEADING                                                                                    \
    "    POSITION  SEGMENT:OFFSET     GROUP       INDEX  TERM  KIND        BYTES  TIME"            \
    "                  CONTENT"

static void print_frame_text(const struct scan_frame *f, const char *kind, const char *summary)
{
    char location[40];

    snprintf(location, sizeof location, "%" PRIx64 ":%" PRIu64, f->segment, f->offset);
    printf("%12" PRIu64 "  %-17s  %5u  %10" PRIu64 "  %4" PRIu64 "  %-7s  %8zu  %-20s  %s%s\n",
           f->position, location, f->frame.group, f->frame.index, f->frame.term, kind,
           f->frame.payload.bytes, f->timestamp_ms != 0 ? print_time(f->timestamp_ms).text : "-",
           summary, f->last ? "" : " +");
}

static int on_frame(void *arg, const struct scan_frame *f, struct error *error)
{
    struct show *show = arg;
    const struct ctl_args *args = show->args;
    char summary[SUMMARY_BYTES];
    const char *kind;

    (void)error;
    if (f->position < args->from) return 0;
    if (args->group >= 0 && f->frame.group != args->group) return 0;
    if (show->left-- == 0) {
        fprintf(stderr, "More frames follow. Use --from %" PRIu64 ", or a larger --limit.\n",
                f->position);
        return ENOUGH;
    }
    kind = kind_of(&f->frame, summary);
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

int files_show(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct show show = {args, args->limit != 0 ? args->limit : DEFAULT_LIMIT};
    const struct scan_visitor visitor = {
        .each = on_frame, .end = on_end, .arg = &show, .from = args->from};
    int rc;

    (void)link;
    if (!args->json) puts(HEADING);
    rc = scan_wal(disk_real(), files_dir(args), 0, 0, &visitor, error);
    return rc == ENOUGH ? 0 : rc;
}
