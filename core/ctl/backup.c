/* backup.c - `loomctl backup FILE`: from a node that runs into a file that is whole or not there.
 *
 * LOOM.BACKUP of the node (modules/durable/cmd_backup.h) takes a snapshot, pins it and hands out
 * its files; here they become an archive (core/journal/archive.h) under FILE.part, which is read
 * back, synced, and then gets its name.
 */
#include "core/ctl/backup.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/ctl/backup_check.h"
#include "core/ctl/interrupt.h"
#include "core/ctl/link.h"
#include "core/ctl/meter.h"
#include "core/ctl/part_file.h"
#include "core/ctl/print.h"
#include "core/journal/archive.h"

#define READ_BYTES "524288" /* of each question: a fraction of a millisecond for the node */
#define POLL_MS 100
#define STUCK_MS 600000 /* the snapshot's percentage did not move for so long */

struct backup_file {
    const char *name; /* borrowed from the reply */
    uint64_t bytes;
};
struct backup {
    struct link *link;
    bool partial;
    struct meter meter;
    redisReply *begun; /* what BEGIN said in the end */
    struct backup_file *files;
    uint32_t n_files;
    uint64_t all_bytes, done_bytes;
    struct part_file file;
    struct archive_writer writer;
    struct archive_totals totals;
};

/* ---- what the node says ---------------------------------------------------------------------- */

static int unexpected(const struct backup *backup, struct error *error)
{
    return error_set(error, LOOM_E_INVALID,
                     "%s: the reply to LOOM.BACKUP is not as expected; are "
                     "loomctl and the node of the same version?",
                     backup->link->where);
}

/* NULL: not there, or of another type. */
/* A name becomes part of an archive that others unpack: what they would refuse is refused here. */
static int take_files(struct backup *backup, const redisReply *list, struct error *error)
{
    backup->files = calloc(list->elements + 1, sizeof *backup->files);
    if (backup->files == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    for (size_t i = 0; i < list->elements; i++) {
        const redisReply *pair = list->element[i];
        const redisReply *name, *bytes;
        if (pair->type != REDIS_REPLY_ARRAY || pair->elements != 2)
            return unexpected(backup, error);
        name = pair->element[0];
        bytes = pair->element[1];
        if (name->type != REDIS_REPLY_STRING || bytes->type != REDIS_REPLY_INTEGER ||
            bytes->integer < 0 || !archive_name_good(slice_of(name->str, (size_t)name->len)))
            return unexpected(backup, error);
        backup->files[i] = (struct backup_file){name->str, (uint64_t)bytes->integer};
        backup->all_bytes += (uint64_t)bytes->integer;
    }
    backup->n_files = (uint32_t)list->elements;
    return 0;
}

static int take_ready(struct backup *backup, const redisReply *map, struct error *error)
{
    const redisReply *files = link_field(map, "files", REDIS_REPLY_ARRAY);

    if (files == NULL || files->elements == 0 || files->elements > ARCHIVE_MEMBERS_MAX)
        return unexpected(backup, error);
    return take_files(backup, files, error);
}

/* ---- the snapshot ---------------------------------------------------------------------------- */

/* One question.  *ret_percent -1: it is there. */
static int poll_once(struct backup *backup, int64_t *ret_percent, struct error *error)
{
    const char *words[] = {"LOOM.BACKUP", "BEGIN", "PARTIAL"};
    const redisReply *state, *percent;
    redisReply *reply = NULL;
    int rc = link_ask(backup->link, backup->partial ? 3 : 2, words, &reply, error);

    if (rc != 0) return rc;
    state = link_field(reply, "state", REDIS_REPLY_STRING);
    percent = link_field(reply, "percent", REDIS_REPLY_INTEGER);
    if (state != NULL && strcmp(state->str, "ready") == 0) {
        backup->begun = reply;
        *ret_percent = -1;
        return take_ready(backup, reply, error);
    }
    if (state == NULL || percent == NULL || percent->integer < 0) rc = unexpected(backup, error);
    else *ret_percent = percent->integer;
    freeReplyObject(reply);
    return rc;
}

static int wait_ready(struct backup *backup, struct error *error)
{
    const struct timespec pause = {0, POLL_MS * 1000000L};
    uint64_t moved_ns = clock_monotonic_ns();
    int64_t percent = 0, last = 0;
    int rc = 0;

    meter_begin(&backup->meter, "the node takes a snapshot");
    while (rc == 0 && percent >= 0) {
        rc = poll_once(backup, &percent, error);
        if (rc != 0 || percent < 0) break;
        meter_percent(&backup->meter, (unsigned)percent);
        if (percent != last) moved_ns = clock_monotonic_ns();
        last = percent;
        rc = interrupt_check(error);
        if (rc == 0 && clock_monotonic_ns() - moved_ns > STUCK_MS * 1000000ull)
            rc = error_set(error, LOOM_E_TIMEOUT, "%s: the snapshot has not advanced for %d s",
                           backup->link->where, STUCK_MS / 1000);
        if (rc == 0) nanosleep(&pause, NULL);
    }
    meter_clear(&backup->meter);
    return rc;
}

/* ---- the file -------------------------------------------------------------------------------- */

static int fetch_piece(struct backup *backup, const struct backup_file *file, uint64_t at,
                       uint64_t *ret_n, struct error *error)
{
    char offset[24];
    const char *words[] = {"LOOM.BACKUP", "READ", file->name, offset, READ_BYTES};
    redisReply *reply = NULL;
    int rc;

    snprintf(offset, sizeof offset, "%" PRIu64, at);
    rc = link_ask(backup->link, 5, words, &reply, error);
    if (rc != 0) return rc;
    if (reply->type != REDIS_REPLY_STRING || reply->len == 0 ||
        (uint64_t)reply->len > file->bytes - at)
        rc = unexpected(backup, error);
    if (rc == 0) rc = archive_data(&backup->writer, reply->str, (size_t)reply->len, error);
    if (rc == 0) *ret_n = (uint64_t)reply->len;
    freeReplyObject(reply);
    return rc;
}

static int fetch_file(struct backup *backup, const struct backup_file *file, struct error *error)
{
    uint64_t at = 0, n = 0;
    int rc = archive_member(&backup->writer, file->name, file->bytes, error);

    while (rc == 0 && at < file->bytes) {
        rc = interrupt_check(error);
        if (rc == 0) rc = fetch_piece(backup, file, at, &n, error);
        if (rc != 0) break;
        at += n;
        backup->done_bytes += n;
        meter_show(&backup->meter, backup->done_bytes, backup->all_bytes);
    }
    return rc;
}

static int fetch(struct backup *backup, struct error *error)
{
    struct archive_fd to = {.fd = backup->file.fd, .name = backup->file.part};
    int rc = archive_begin(&backup->writer, &(struct archive_sink){archive_fd_put, &to},
                           backup->n_files, backup->all_bytes, error);

    meter_begin(&backup->meter, "fetching");
    for (uint32_t i = 0; i < backup->n_files && rc == 0; i++)
        rc = fetch_file(backup, &backup->files[i], error);
    if (rc == 0) rc = archive_end(&backup->writer, &backup->totals, error);
    meter_clear(&backup->meter);
    return rc;
}

/* ---- all of it ------------------------------------------------------------------------------- */

static void report(const struct backup *backup, const struct snapshot_found *found, bool json)
{
    char size[32], when[32];

    if (json) {
        fputs("{\"file\":", stdout);
        print_json_text(stdout, slice_of(backup->file.name, strlen(backup->file.name)));
        printf(",\"bytes\":%" PRIu64 ",\"members\":%" PRIu32 ",\"items\":%" PRIu64
               ",\"snapshot\":%" PRIu64 ",\"taken_ms\":%" PRIu64 "}\n",
               backup->totals.stream_bytes, backup->totals.n_members, found->totals.n_records,
               found->cut.sequence, found->taken_ms);
        return;
    }
    printf("%s: %" PRIu64 " items, %s, the node as of %s; read back, every block is sound\n",
           backup->file.name, found->totals.n_records,
           print_bytes(size, sizeof size, backup->totals.stream_bytes),
           print_time(when, sizeof when, found->taken_ms));
}

int backup_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *end_words[] = {"LOOM.BACKUP", "END"};
    struct backup backup = {
        .link = link, .partial = args->partial, .file = {.name = args->words[0], .fd = -1}};
    struct snapshot_found found;
    bool checked = false;
    int rc;

    interrupt_watch();
    rc = part_file_open(&backup.file, error);
    if (rc == 0) rc = wait_ready(&backup, error);
    if (rc == 0) rc = fetch(&backup, error);
    /* The node keeps nothing for us any more; if it has gone, that is settled as well. */
    if (rc == 0) link_tell(link, 2, end_words, &(struct error){0});
    if (rc == 0) rc = backup_check(backup.file.fd, backup.file.part, &found, error);
    checked = rc == 0;
    if (rc == 0) rc = part_file_commit(&backup.file, error);
    part_file_close(&backup.file);
    freeReplyObject(backup.begun);
    free(backup.files);
    if (rc == 0) report(&backup, &found, args->json);
    if (checked) snapshot_forget(&found);
    return rc;
}
