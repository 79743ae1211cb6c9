/* This file implements `loomctl backup FILE`, which backs up a running node or cluster. FILE
 * appears only when it is complete.
 *
 * Each source (backup_source.h) takes a snapshot, pins it and serves its files. loomctl writes one
 * file for each range of slots (backup_pieces.h) as an archive (archive.h) to FILE.part, verifies
 * and syncs that file, and then renames it. If FILE is "-", the archive goes to standard output. */
#include "tools/loomctl/commands.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "tools/loomctl/backup/backup_check.h"
#include "tools/loomctl/backup/backup_pieces.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/part_file.h"
#include "tools/loomctl/cli/print.h"

#define BACKUP_ATTEMPTS_MAX 6u
#define BACKUP_PAUSE_MS 200 /* The pause doubles after each attempt. */

struct backup {
    struct backup_sources sources;
    struct backup_pieces pieces;
    struct part_file file;
    bool is_pipe;
    bool has_written;
    struct archive_totals totals;
};

static int fetch(struct backup *backup, struct error *error)
{
    struct archive_fd to = {.fd = backup->file.fd, .name = backup->file.part};
    int rc = backup_sources_open(&backup->sources, error);

    if (rc == 0)
        rc = backup_pieces_choose(&backup->sources, backup->sources.args->partial, &backup->pieces,
                                  error);
    if (rc != 0) return rc;
    if (backup->is_pipe) to = (struct archive_fd){.fd = STDOUT_FILENO, .name = "standard output"};
    backup->has_written = true;
    return backup_pieces_write(&backup->sources, &backup->pieces,
                               &(struct archive_sink){archive_fd_put, &to}, &backup->totals, error);
}

/* may_retry() returns true if a group has moved or split, or if a member other than the connected
 * node has failed. The operator chose the connected node, so its errors are final. */
static bool may_retry(const struct backup *backup, int rc)
{
    const struct backup_sources *sources = &backup->sources;

    if (backup->is_pipe && backup->has_written) return false;
    for (uint32_t i = 0; i < sources->n; i++)
        if (sources->all[i].is_failed) return sources->all[i].link != sources->link;
    return rc == LOOM_E_BUSY;
}

static int fetch_with_retries(struct backup *backup, struct error *error)
{
    for (unsigned attempt = 1;; attempt++) {
        int rc = fetch(backup, error);
        bool is_retried = rc != 0 && attempt < BACKUP_ATTEMPTS_MAX && may_retry(backup, rc);

        backup_sources_close(&backup->sources);
        if (!is_retried) return rc;
        fprintf(stderr, "backup attempt %u of %u failed: %s\n", attempt, BACKUP_ATTEMPTS_MAX,
                error->text);
        for (unsigned i = 0; i < 1u << (attempt - 1); i++) {
            if ((rc = interrupt_check(error)) != 0) return rc;
            usleep(BACKUP_PAUSE_MS * 1000);
        }
        if (!backup->has_written) continue;
        part_file_close(&backup->file);
        if ((rc = part_file_open(&backup->file, error)) != 0) return rc;
    }
}

static void report(const struct backup *backup, bool json)
{
    const struct backup_pieces *p = &backup->pieces;

    if (json) {
        print_json(JSON_OF({"file", json_of_string(backup->file.name)},
                           {"bytes", json_of_u64(backup->totals.stream_bytes)},
                           {"members", json_of_u64(backup->totals.n_members)},
                           {"items", json_of_u64(p->n_records)},
                           {"snapshot", json_of_u64(p->cut.sequence)},
                           {"taken_ms", json_of_u64(p->taken_ms)}));
        return;
    }
    fprintf(backup->is_pipe ? stderr : stdout,
            "backup written%s: %s, %" PRIu64 " records, %s, taken at %s\n",
            backup->is_pipe ? "" : " and verified",
            backup->is_pipe ? "standard output" : backup->file.name, p->n_records,
            print_bytes(backup->totals.stream_bytes).text, print_time(p->taken_ms).text);
}

static int backup_to_file(struct backup *backup, struct error *error)
{
    struct snapshot_found found = {0};
    int rc = part_file_open(&backup->file, error);

    if (rc == 0) rc = fetch_with_retries(backup, error);
    if (rc == 0) rc = backup_check(backup->file.fd, backup->file.part, &found, error);
    if (rc == 0) rc = part_file_commit(&backup->file, error);
    part_file_close(&backup->file);
    snapshot_found_free(&found);
    return rc;
}

static int record_success(struct link *link, struct error *error)
{
    return link_run(link, WORDS("LOOM.BACKUP", "END", "SUCCEEDED"), error);
}

int backup_confirm(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = record_success(link, error);

    return rc == 0 ? print_done(args->json, "OK. The time of the last backup is recorded.") : rc;
}

int backup_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    bool is_pipe = strcmp(args->words[0], "-") == 0;

    if (is_pipe && (args->json || isatty(STDOUT_FILENO)))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid arguments: loomctl backup - writes binary data to standard "
                         "output. Redirect it to a pipe, and do not use --json");
    struct backup *backup = mem_zalloc(MEM_OTHER, sizeof *backup);

    if (backup == NULL) return error_set(error, LOOM_E_NOMEM, "cannot back up: out of memory");
    backup->sources.args = args;
    backup->sources.link = link;
    backup->file = (struct part_file){.name = args->words[0], .fd = -1};
    backup->is_pipe = is_pipe;
    interrupt_watch();
    int rc = is_pipe ? fetch_with_retries(backup, error) : backup_to_file(backup, error);

    /* This only sets a metric, so a failure does not fail the backup. */
    if (rc == 0 && !args->partial && !args->unconfirmed) record_success(link, &(struct error){0});
    if (rc == 0) report(backup, args->json);
    mem_free(MEM_OTHER, backup);
    return rc;
}
