/* This file implements the import of RDB files that import.h describes. */
#include "tools/loomctl/import.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "plugins/common/rdb.h"
#include "tools/loomctl/evictions.h"
#include "tools/loomctl/interrupt.h"
#include "tools/loomctl/print.h"
#include "tools/loomctl/rdb_file.h"

static int take_record(struct feed *feed, const struct rdb_record *record)
{
    char origin[RDB_DESCRIPTION_BYTES];

    rdb_record_describe(record, origin);
    if (record->kind == RDB_RECORD_EMPTY) {
        feed_skip(feed, origin, "an empty collection");
        return 0;
    }
    if (record->kind == RDB_RECORD_KEY)
        return feed_restore(feed, &(struct feed_key){record->db, record->key, record->payload,
                                                     record->expires_ms, true, origin});
    if (record->kind == RDB_RECORD_LIBRARY) return feed_libraries(feed, record->payload, origin);
    if (!feed->partial)
        return error_set(feed->error, LOOM_E_UNSUPPORTED,
                         "%s: cannot import %s. Use --partial to skip it", origin,
                         record->unsupported);
    feed_skip(feed, origin, record->unsupported);
    return 0;
}

int import_keys(struct input *input, uint64_t all_bytes, struct feed *feed, uint64_t *ret_stream_db)
{
    struct rdb_file file;
    struct rdb_record record;
    int rc = rdb_file_open(&file, input, feed->error);

    progress_bar_begin(feed->progress, "importing");
    while (rc == 0 && (rc = rdb_file_next(&file, &record)) == 0 && record.kind != RDB_RECORD_END) {
        rc = take_record(feed, &record);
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

/* ---- a file ---------------------------------------------------------------------------------- */

#define MODULE_TYPES_MAX 64u

/* This struct remembers which types of modules and plugins the node can read. */
struct module_types {
    size_t n;
    uint64_t ids[MODULE_TYPES_MAX];
    bool is_unreadable[MODULE_TYPES_MAX];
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
        known->is_unreadable[i] =
            reply->type == REDIS_REPLY_ERROR && slice_begins(bulk_of(reply), "ERR Bad data format");
        freeReplyObject(reply);
    }
    if (!known->is_unreadable[i]) return 0;
    record->kind = RDB_RECORD_UNSUPPORTED;
    record->unsupported = "a value of a module or plugin that the node does not have";
    return 0;
}

/* check_rdb() verifies the file, and reports all unsupported records. With --partial, import_keys()
 * reports them instead. */
static int check_rdb(struct input *input, uint64_t all_bytes, struct feed *feed)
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
        if (record.kind == RDB_RECORD_KEY && record.payload.data[0] == RDB_TYPE_MODULE &&
            !feed->partial)
            rc = check_module_value(feed, &known, &record);
        if (record.kind != RDB_RECORD_UNSUPPORTED || feed->partial) continue;
        progress_bar_clear(feed->progress);
        fprintf(stderr, "unsupported record: %s: %s\n", rdb_record_describe(&record, origin),
                record.unsupported);
        n_unsupported++;
    }
    progress_bar_clear(feed->progress);
    rdb_file_close(&file);
    if (rc == 0 && input->offset < all_bytes)
        return error_set(feed->error, LOOM_E_CORRUPT,
                         "unexpected data after the end of the RDB file, at offset %" PRIu64
                         ". Append-only files are not supported",
                         input->offset);
    if (rc != 0 || n_unsupported == 0) return rc;
    return error_set(feed->error, LOOM_E_UNSUPPORTED,
                     "%" PRIu64 " of its records are unsupported. Use --partial to skip them",
                     n_unsupported);
}

static int import_file(int fd, const char *name, struct feed *feed, const struct ctl_args *args)
{
    struct input input = {.fd = fd};
    struct stat about;

    if (fstat(fd, &about) != 0 || !S_ISREG(about.st_mode))
        return error_set(feed->error, LOOM_E_IO,
                         "cannot import %s: expected a regular file, because it is read twice",
                         name);
    if (check_rdb(&input, (uint64_t)about.st_size, feed) != 0)
        return error_wrap(feed->error, "cannot import %s, so nothing was imported", name);
    if (lseek(fd, 0, SEEK_SET) != 0)
        return error_set(feed->error, LOOM_E_IO, "cannot seek in %s: %s", name, strerror(errno));
    input = (struct input){.fd = fd};
    if (feed_confirm(feed, args, FEED_MERGES) != 0 || feed_begin(feed, args) != 0)
        return feed->error->code;
    interrupt_watch();
    if (import_keys(&input, (uint64_t)about.st_size, feed, &(uint64_t){0}) == 0)
        return feed_check(feed);
    return error_wrap(feed->error, "import of %s failed after %" PRIu64 " keys", name,
                      feed->n_done);
}

int import_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *name = args->words[0];
    struct progress_bar progress;
    struct feed feed = {
        .link = link, .error = error, .progress = &progress, .partial = args->partial};
    int fd, rc = link_prepare_bulk(link, error);

    if (rc != 0) return rc;
    fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) return error_set(error, LOOM_E_IO, "cannot open %s: %s", name, strerror(errno));
    rc = import_file(fd, name, &feed, args);
    if (rc == 0 && args->dry_run) rc = feed_report_dry_run(&feed, args, FEED_MERGES);
    close(fd);
    feed_close(&feed);
    if (rc != 0) return rc;
    if (args->json)
        print_json(
            evictions_json(&feed.evictions, JSON_OF({"keys", json_of_u64(feed.n_done)},
                                                    {"left_out", json_of_u64(feed.n_skipped)})));
    else
        printf("%" PRIu64 " keys imported into %s, %" PRIu64 " skipped%s\n", feed.n_done,
               link->where, feed.n_skipped, evictions_suffix(&feed.evictions).text);
    return 0;
}
