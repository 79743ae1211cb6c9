/* This file implements the import of files that import.h describes. */
#include "tools/loomctl/import/import.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "plugins/common/rdb.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/import/aof.h"
#include "tools/loomctl/transfer/evictions.h"
#include "tools/loomctl/transfer/rdb_file.h"

static int take_key(struct feed *feed, struct hold *hold, struct feed_key key)
{
    int rc = hold != NULL ? target_check_name(key.name, feed->error) : 0;

    if (rc == 0 && hold != NULL) rc = hold_payload(hold, &key.payload, feed->error);
    if (rc == 0 && hold != NULL && key.expiry_ms != 0)
        rc = hold_time(hold, false, &key.expiry_ms, feed->error);
    return rc == 0 ? feed_restore(feed, &key) : error_wrap(feed->error, "%s", key.origin);
}

static int take_record(struct feed *feed, struct hold *hold, const struct rdb_record *record)
{
    char origin[RDB_DESCRIPTION_BYTES];

    rdb_record_describe(record, origin);
    if (record->kind == RDB_RECORD_EMPTY) {
        feed_skip(feed, origin, "an empty collection");
        return 0;
    }
    if (record->kind == RDB_RECORD_KEY)
        return take_key(feed, hold,
                        (struct feed_key){record->db, record->key, record->payload,
                                          record->expires_ms, true, origin});
    if (record->kind == RDB_RECORD_LIBRARY) return feed_libraries(feed, record->payload, origin);
    if (!feed->partial)
        return error_set(feed->error, LOOM_E_UNSUPPORTED,
                         "%s: cannot import %s. Use --partial to skip it", origin,
                         record->unsupported);
    feed_skip(feed, origin, record->unsupported);
    return 0;
}

int import_keys(struct input *input, uint64_t all_bytes, struct feed *feed, struct hold *hold,
                uint64_t *ret_stream_db)
{
    struct rdb_file file;
    struct rdb_record record;
    int rc = rdb_file_open(&file, input, feed->error);

    progress_bar_begin(feed->progress, "importing");
    while (rc == 0 && (rc = rdb_file_next(&file, &record)) == 0 && record.kind != RDB_RECORD_END) {
        rc = take_record(feed, hold, &record);
        if (rc == 0 && interrupt_is_noted())
            rc = error_set(feed->error, LOOM_E_CANCELLED, "interrupted");
        progress_bar_show(feed->progress, record.offset, all_bytes);
    }
    if (rc == 0) rc = feed_flush(feed);
    progress_bar_clear(feed->progress);
    *ret_stream_db = file.stream_db;
    rdb_file_close(&file);
    return rc;
}

/* ---- checking an RDB file -------------------------------------------------------------------- */

#define MODULE_TYPES_MAX 64u

/* This struct remembers which types of modules and plugins the node can read. */
struct module_types {
    size_t n;
    uint64_t ids[MODULE_TYPES_MAX];
    char reasons[MODULE_TYPES_MAX][200]; /* A reason is "" if the type is readable. */
};

static uint64_t module_type_id(struct loom_slice payload)
{
    size_t bytes = RDB_HEAD_MAX;

    if (rdb_is_plugin_value(payload))
        bytes = RDB_PLUGIN_HEAD_BYTES + 1 + (uint8_t)payload.data[RDB_PLUGIN_HEAD_BYTES];
    return hash_key(payload.data, bytes < payload.len ? bytes : payload.len, 0, 0);
}

/* check_module_value() marks the record as unsupported if no plugin of the node reads its type.
 * Only RESTORE can find that out, so the first value of each type is restored as an expired key. */
static int check_module_value(struct feed *feed, struct module_types *known,
                              struct rdb_record *record)
{
    const struct loom_slice words[] = {slice_of_text("RESTORE"),
                                       slice_of_text("loomctl:import:probe"), slice_of_text("1"),
                                       record->payload, slice_of_text("ABSTTL")};
    uint64_t id = module_type_id(record->payload);
    size_t i = 0;

    while (i < known->n && known->ids[i] != id) i++;
    if (i == MODULE_TYPES_MAX) return 0; /* The import itself reports any further types. */
    if (i == known->n) {
        redisReply *reply = NULL;
        int rc = link_send(feed->link, 5, words, feed->error);

        if (rc == 0) rc = link_receive_any(feed->link, &reply, feed->error);
        if (rc != 0) return rc;
        known->ids[known->n++] = id;
        if (refusal_of(reply) & REFUSAL_BAD_DATA)
            snprintf(known->reasons[i], sizeof *known->reasons, "%s",
                     refusal_detail(reply).len > 0
                         ? PLAIN(180, refusal_detail(reply))
                         : "a value of a module or plugin that the node does not have");
        freeReplyObject(reply);
    }
    if (*known->reasons[i] == '\0') return 0;
    record->kind = RDB_RECORD_UNSUPPORTED;
    record->unsupported = known->reasons[i];
    return 0;
}

/* check_rdb() verifies the file, and reports all unsupported records. With --partial, import_keys()
 * reports them instead. */
static int check_rdb(struct input *input, uint64_t all_bytes, struct feed *feed,
                     bool *ret_is_aof_base)
{
    char origin[RDB_DESCRIPTION_BYTES];
    struct rdb_file file;
    struct rdb_record record;
    struct module_types known = {0};
    uint64_t n_unsupported = 0;
    int rc = rdb_file_open(&file, input, feed->error);

    progress_bar_begin(feed->progress, "checking");
    while (rc == 0 && (rc = rdb_file_next(&file, &record)) == 0 && record.kind != RDB_RECORD_END) {
        progress_bar_show(feed->progress, record.offset, all_bytes);
        if (record.kind == RDB_RECORD_KEY) rc = feed_check_database(feed, record.db);
        if (rc == 0 && record.kind == RDB_RECORD_KEY && record.payload.data[0] == RDB_TYPE_MODULE &&
            !feed->partial)
            rc = check_module_value(feed, &known, &record);
        if (record.kind != RDB_RECORD_UNSUPPORTED || feed->partial) continue;
        progress_bar_clear(feed->progress);
        fprintf(stderr, "unsupported record: %s: %s\n", rdb_record_describe(&record, origin),
                record.unsupported);
        n_unsupported++;
    }
    progress_bar_clear(feed->progress);
    *ret_is_aof_base = file.is_aof_base;
    rdb_file_close(&file);
    if (rc != 0 || n_unsupported == 0) return rc;
    return error_set(feed->error, LOOM_E_UNSUPPORTED,
                     "%" PRIu64 " of its records are unsupported. Use --partial to skip them",
                     n_unsupported);
}

/* ---- files ----------------------------------------------------------------------------------- */

struct import {
    struct aof_files files;
    struct feed feed;
    struct progress_bar progress;
    struct input input;
    struct input_command command;
    bool has_commands;
};

/* open_input() returns 1 if the file begins with RDB data, and 0 if it has only commands. */
static int open_input(struct import *import, const struct aof_file *file)
{
    struct error *error = import->feed.error;

    if (lseek(file->fd, 0, SEEK_SET) != 0)
        return error_set(error, LOOM_E_IO, "cannot seek: %s", strerror(errno));
    import->input = (struct input){.fd = file->fd};
    if (aof_has_suffix(file->name, ".rdb")) return 1;
    if (file->bytes == 0 && (import->files.has_manifest || aof_has_suffix(file->name, ".aof")))
        return 0;
    int first = input_peek(&import->input, error);

    return first < 0 ? first : first != '*' && first != '#';
}

/* read_commands() passes the rest of a file to the replay. *ret_end is the end of the last complete
 * command or transaction. */
static int read_commands(struct import *import, const struct aof_file *file, struct replay *replay,
                         uint64_t *ret_end)
{
    struct input *input = &import->input;
    struct input_command *command = &import->command;
    struct error *error = import->feed.error;
    int rc = 0;

    replay->file = file->name;
    replay->db = 0;
    *ret_end = input->offset;
    while (rc == 0 && input->offset < file->bytes) {
        const uint64_t offset = input->offset;
        const bool is_annotation = input_peek(input, error) == '#';

        command->bytes.used = 0;
        rc = is_annotation ? input_line(input, &command->bytes, &(struct loom_slice){0}, error)
                           : input_command(input, command, error);
        if (rc != 0) error_wrap(error, "%s, offset %" PRIu64, file->name, offset);
        if (rc == 0 && !is_annotation) rc = replay_command(replay, command, offset);
        if (rc == 0 && !replay->in_transaction) *ret_end = input->offset;
        if (rc == 0 && interrupt_is_noted()) rc = error_set(error, LOOM_E_CANCELLED, "interrupted");
        progress_bar_show(&import->progress, input->offset, file->bytes);
    }
    progress_bar_clear(&import->progress);
    return rc;
}

/* A damaged length can reach beyond the end of the file, and then resembles an incomplete command.
 * Unlike that, it covers the beginning of another command, and the end of a line. */
static bool hides_commands(struct loom_slice tail)
{
    const char *at = tail.data, *end = tail.data + tail.len;

    if (tail.len < 2 || memcmp(end - 2, "\r\n", 2) != 0) return false;
    while ((at = memmem(at, (size_t)(end - at), "\r\n*", 3)) != NULL) {
        const char *digits = at += 3;

        while (at < end && *at >= '0' && *at <= '9') at++;
        if (at > digits && end - at > 3 && memcmp(at, "\r\n$", 3) == 0) return true;
    }
    return false;
}

/* check_commands() shortens the last file if it ends inside a command or a transaction, as Redis
 * does with aof-load-truncated. */
static int check_commands(struct import *import, struct aof_file *file)
{
    struct replay replay = {.feed = &import->feed};
    struct error *error = import->feed.error;
    uint64_t end;

    progress_bar_begin(&import->progress, "checking");
    int rc = replay_end(&replay, read_commands(import, file, &replay, &end));

    import->feed.n_commands += replay.n_commands;
    if (rc != 0 && !import->input.ended) return rc;
    if (rc != 0 && hides_commands(text_bytes(&import->command.bytes)))
        return error_wrap(error, "a length is damaged, because other commands follow it");
    if (end < file->bytes && file != &import->files.at[import->files.n - 1])
        return error_set(error, LOOM_E_CORRUPT,
                         "%s is truncated after offset %" PRIu64 ", and is not the last file",
                         file->name, end);
    if (end < file->bytes)
        fprintf(stderr,
                "warning: %s is truncated. As in Redis, the incomplete %s at offset %" PRIu64
                " is ignored (%" PRIu64 " bytes)\n",
                file->name, replay.in_transaction ? "transaction" : "command", end,
                file->bytes - end);
    file->bytes = end;
    return 0;
}

static int check_import_file(struct import *import, struct aof_file *file)
{
    bool is_aof_base = false;
    int rc = open_input(import, file);

    if (rc > 0 && file != import->files.at)
        rc = error_set(import->feed.error, LOOM_E_CORRUPT, "offset 0: expected a command");
    if (rc > 0) rc = check_rdb(&import->input, file->bytes, &import->feed, &is_aof_base);
    if (rc != 0)
        return import->files.has_manifest ? error_wrap(import->feed.error, "%s", file->name) : rc;
    const uint64_t commands_at = import->input.offset;

    if (is_aof_base && !import->files.has_manifest && commands_at == file->bytes)
        fprintf(stderr,
                "warning: %s is the base of an append-only file, and lacks all later writes. To "
                "import these too, give the directory with the manifest\n",
                file->name);
    rc = check_commands(import, file);
    import->has_commands |= file->bytes > commands_at;
    return rc;
}

static int import_file(struct import *import, const struct aof_file *file, struct replay *replay)
{
    int rc = file->bytes > 0 ? open_input(import, file) : 0;

    if (rc > 0) {
        rc = import_keys(&import->input, file->bytes, &import->feed,
                         replay != NULL ? &replay->hold : NULL, &(uint64_t){0});
        if (rc == 0 && replay != NULL) rc = replay_check(replay);
    }
    if (rc != 0 || replay == NULL || file->bytes == 0) return rc;
    progress_bar_begin(&import->progress, "replaying");
    rc = read_commands(import, file, replay, &(uint64_t){0});
    return rc != 0 ? rc : replay_send(replay);
}

static int import_files(struct import *import, const struct ctl_args *args, uint64_t *ret_commands)
{
    const enum feed_kind kind = import->has_commands ? FEED_MIRRORS : FEED_MERGES;
    const bool replays = import->has_commands && !args->dry_run;
    struct feed *feed = &import->feed;
    struct replay replay = {.feed = feed};

    if (feed_confirm(feed, args, kind) != 0 || feed_begin(feed, args) != 0)
        return feed->error->code;
    interrupt_watch();
    int rc = replays ? replay_begin(&replay, args) : 0;

    for (size_t i = 0; rc == 0 && i < import->files.n; i++)
        rc = import_file(import, &import->files.at[i], replays ? &replay : NULL);
    if (rc != 0)
        error_wrap(feed->error, "import of %s failed after %" PRIu64 " keys", args->words[0],
                   feed->n_done);
    else if (!replays) rc = feed_check(feed);
    *ret_commands = replay.n_commands;
    rc = replay_end(&replay, rc);
    return rc == 0 && args->dry_run ? feed_report_dry_run(feed, args, kind) : rc;
}

int import_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct import import = {
        .feed = {
            .link = link, .error = error, .progress = &import.progress, .partial = args->partial}};
    const struct feed *feed = &import.feed;
    uint64_t n_commands = 0;
    char commands[48] = "";
    int rc = link_prepare_bulk(link, error);

    if (rc == 0) rc = feed_check_target(&import.feed, args);
    if (rc != 0) return rc;
    rc = aof_open(&import.files, args->words[0], args->partial, error);
    for (size_t i = 0; rc == 0 && i < import.files.n; i++)
        rc = check_import_file(&import, &import.files.at[i]);
    if (rc != 0) error_wrap(error, "cannot import %s, so nothing was imported", args->words[0]);
    else rc = import_files(&import, args, &n_commands);
    aof_close(&import.files);
    input_command_free(&import.command);
    feed_close(&import.feed);
    if (rc != 0) return rc;
    if (args->json) {
        json_t *summary = JSON_OF({"keys", json_of_u64(feed->n_done)},
                                  {"left_out", json_of_u64(feed->n_skipped)});

        if (import.has_commands) json_put(&summary, "commands", json_of_u64(n_commands));
        print_json(evictions_json(&feed->evictions, summary));
        return 0;
    }
    if (import.has_commands)
        snprintf(commands, sizeof commands, " and %" PRIu64 " commands", n_commands);
    printf("%" PRIu64 " keys%s imported into %s, %" PRIu64 " skipped%s\n", feed->n_done, commands,
           link->where, feed->n_skipped, evictions_suffix(&feed->evictions).text);
    return 0;
}
