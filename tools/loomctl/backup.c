/* This file implements `loomctl backup FILE`, which backs up a running node. FILE appears only when
 * it is complete.
 *
 * The node's LOOM.BACKUP command (plugins/wal/cmd_backup.h) takes a snapshot, pins it and serves
 * its files. loomctl writes them as an archive (tools/loomctl/archive.h) to FILE.part, verifies and
 * syncs that file, and then renames it. */
#include "tools/loomctl/commands.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "tools/loomctl/archive.h"
#include "tools/loomctl/backup_check.h"
#include "tools/loomctl/interrupt.h"
#include "tools/loomctl/link.h"
#include "tools/loomctl/part_file.h"
#include "tools/loomctl/print.h"
#include "tools/loomctl/progress_bar.h"

/* Size of each read request. The node serves one in a fraction of a millisecond. */
#define READ_BYTES "524288"
#define POLL_MS 100
#define STUCK_MS 600000 /* The backup fails if the snapshot makes no progress for this long. */

struct backup {
    struct link *link;
    bool partial;
    struct progress_bar progress;
    redisReply *begun;       /* The final reply to LOOM.BACKUP BEGIN. */
    const redisReply *files; /* The pairs of file name and size within that reply. */
    uint64_t all_bytes, done_bytes;
    struct part_file file;
    struct archive_writer writer;
    struct archive_totals totals;
};

/* ---- replies --------------------------------------------------------------------------------- */

static int unexpected(const struct backup *backup, struct error *error)
{
    return link_unexpected(backup->link, "LOOM.BACKUP", error);
}

/* The file names go into the archive, so take_files() rejects names that a restore would reject. */
static int take_files(struct backup *backup, const redisReply *list, struct error *error)
{
    if (list == NULL || list->elements == 0 || list->elements > ARCHIVE_MEMBERS_MAX)
        return unexpected(backup, error);
    for (size_t i = 0; i < list->elements; i++) {
        const redisReply *pair = list->element[i];
        const redisReply *name, *bytes;

        if (pair->type != REDIS_REPLY_ARRAY || pair->elements != 2)
            return unexpected(backup, error);
        name = pair->element[0];
        bytes = pair->element[1];
        if (name->type != REDIS_REPLY_STRING || bytes->type != REDIS_REPLY_INTEGER ||
            bytes->integer < 0 || !archive_name_is_valid(bulk_of(name)))
            return unexpected(backup, error);
        backup->all_bytes += (uint64_t)bytes->integer;
    }
    backup->files = list;
    return 0;
}

/* ---- the snapshot ---------------------------------------------------------------------------- */

/* poll_once() asks once for the snapshot's progress. It sets *ret_percent to -1 if the snapshot is
 * ready. */
static int poll_once(struct backup *backup, int64_t *ret_percent, struct error *error)
{
    const redisReply *state, *percent;
    redisReply *reply = NULL;
    int rc =
        link_ask(backup->link, WORDS("LOOM.BACKUP", "BEGIN", backup->partial ? "PARTIAL" : NULL),
                 &reply, error);

    if (rc != 0) return rc;
    state = link_field(reply, "state", REDIS_REPLY_STRING);
    percent = link_field(reply, "percent", REDIS_REPLY_INTEGER);
    if (state != NULL && strcmp(state->str, "ready") == 0) {
        backup->begun = reply;
        *ret_percent = -1;
        return take_files(backup, link_field(reply, "files", REDIS_REPLY_ARRAY), error);
    }
    if (state == NULL || percent == NULL || percent->integer < 0) rc = unexpected(backup, error);
    else *ret_percent = percent->integer;
    freeReplyObject(reply);
    return rc;
}

static int wait_ready(struct backup *backup, struct error *error)
{
    uint64_t moved_ns = clock_monotonic_ns();
    int64_t percent = 0, last = 0;
    int rc = 0;

    progress_bar_begin(&backup->progress, "waiting for the snapshot");
    while (rc == 0 && percent >= 0) {
        rc = poll_once(backup, &percent, error);
        if (rc != 0 || percent < 0) break;
        progress_bar_percent(&backup->progress, (unsigned)percent);
        if (percent != last) moved_ns = clock_monotonic_ns();
        last = percent;
        rc = interrupt_check(error);
        if (rc == 0 && clock_monotonic_ns() - moved_ns > STUCK_MS * 1000000ull)
            rc = error_set(error, LOOM_E_TIMEOUT,
                           "backup timed out: the snapshot on %s has made no progress for %d s",
                           backup->link->where, STUCK_MS / 1000);
        if (rc == 0) usleep(POLL_MS * 1000);
    }
    progress_bar_clear(&backup->progress);
    return rc;
}

/* ---- the file -------------------------------------------------------------------------------- */

static int fetch_file(struct backup *backup, const char *name, uint64_t bytes, struct error *error)
{
    char offset[24];
    const char *const *words = WORDS("LOOM.BACKUP", "READ", name, offset, READ_BYTES);
    int rc = archive_member(&backup->writer, name, bytes, error);

    for (uint64_t at = 0; rc == 0 && at < bytes;) {
        redisReply *chunk = NULL;

        snprintf(offset, sizeof offset, "%" PRIu64, at);
        rc = interrupt_check(error);
        if (rc == 0) rc = link_ask(backup->link, words, &chunk, error);
        if (rc != 0) break;
        if (chunk->type != REDIS_REPLY_STRING || chunk->len == 0 || chunk->len > bytes - at)
            rc = unexpected(backup, error);
        else rc = archive_data(&backup->writer, chunk->str, chunk->len, error);
        at += chunk->len;
        backup->done_bytes += chunk->len;
        freeReplyObject(chunk);
        if (rc == 0) progress_bar_show(&backup->progress, backup->done_bytes, backup->all_bytes);
    }
    return rc;
}

static int fetch(struct backup *backup, struct error *error)
{
    struct archive_fd to = {.fd = backup->file.fd, .name = backup->file.part};
    int rc = archive_begin(&backup->writer, &(struct archive_sink){archive_fd_put, &to},
                           (uint32_t)backup->files->elements, backup->all_bytes, error);

    progress_bar_begin(&backup->progress, "fetching");
    for (size_t i = 0; i < backup->files->elements && rc == 0; i++) {
        redisReply *const *pair = backup->files->element[i]->element;

        rc = fetch_file(backup, pair[0]->str, (uint64_t)pair[1]->integer, error);
    }
    if (rc == 0) rc = archive_end(&backup->writer, &backup->totals, error);
    progress_bar_clear(&backup->progress);
    return rc;
}

/* ---- the command ----------------------------------------------------------------------------- */

static void report(const struct backup *backup, const struct snapshot_found *found, bool json)
{
    if (json) {
        print_json_text("{\"file\":", slice_of_text(backup->file.name));
        printf(",\"bytes\":%" PRIu64 ",\"members\":%" PRIu32 ",\"items\":%" PRIu64
               ",\"snapshot\":%" PRIu64 ",\"taken_ms\":%" PRIu64 "}\n",
               backup->totals.stream_bytes, backup->totals.n_members, found->totals.n_records,
               found->cut.sequence, found->taken_ms);
        return;
    }
    printf("backup written and verified: %s, %" PRIu64 " records, %s, taken at %s\n",
           backup->file.name, found->totals.n_records,
           print_bytes(backup->totals.stream_bytes).text, print_time(found->taken_ms).text);
}

int backup_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct backup backup = {
        .link = link, .partial = args->partial, .file = {.name = args->words[0], .fd = -1}};
    struct snapshot_found found = {0};
    int rc;

    interrupt_watch();
    rc = part_file_open(&backup.file, error);
    if (rc == 0) rc = wait_ready(&backup, error);
    if (rc == 0) rc = fetch(&backup, error);
    /* END unpins the snapshot. A failure is harmless, because a closed connection unpins it too. */
    if (rc == 0) link_run(link, WORDS("LOOM.BACKUP", "END"), &(struct error){0});
    if (rc == 0) rc = backup_check(backup.file.fd, backup.file.part, &found, error);
    if (rc == 0) rc = part_file_commit(&backup.file, error);
    part_file_close(&backup.file);
    freeReplyObject(backup.begun);
    if (rc == 0) report(&backup, &found, args->json);
    snapshot_found_free(&found);
    return rc;
}
