/* This file implements `loomctl export`, which writes all keys of a node or cluster to an RDB file
 * that Redis and Valkey can load.
 *
 * The export is not a snapshot (see walk.h). The file uses the oldest RDB version that can
 * represent its values. It is written as FILE.part, verified, synced and renamed. SCAN may return a
 * key twice, and Redis rejects a file with a duplicate key, so the export keeps up to 64 bytes of
 * memory per key of the current database. */
#include "tools/loomctl/commands.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/hash.h"
#include "core/base/index.h"
#include "plugins/common/pack.h"
#include "plugins/internal/common/rdb_writer.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/part_file.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/transfer/rdb_file.h"
#include "tools/loomctl/transfer/target.h"
#include "tools/loomctl/transfer/walk.h"

struct written {            /* A key that has been written, identified by its offset in the file. */
    struct index_node node; /* This must be the first member. */
    struct written *older;
    uint64_t offset;
};

struct export {
    struct part_file file;
    struct error *error;
    struct rdb_writer writer;
    struct text scratch; /* A key that was read from the file. */
    uint64_t n_keys, n_plugin_values, n_module_values;
    bool partial;
    unsigned db;
    struct index keys; /* The keys written for the current database. */
    struct written *newest;
};

static int check_writer(struct export *e)
{
    if (e->writer.rc == 0) return 0;
    return error_set(e->error, LOOM_E_IO, "cannot write %s: %s", e->file.part,
                     strerror(-e->writer.rc));
}

/* ---- duplicate keys -------------------------------------------------------------------------- */

static void forget_written(struct export *e)
{
    for (struct written *key; (key = e->newest) != NULL; free(key)) {
        e->newest = key->older;
        index_remove(&e->keys, &key->node);
    }
}

/* file_matches() returns 1 if the file has the bytes `stored` at offset, 0 if it has other bytes,
 * or a negative error code. */
static int file_matches(struct export *e, struct loom_slice stored, uint64_t offset)
{
    rdb_writer_flush(&e->writer);
    int rc = check_writer(e);

    e->scratch.used = 0;
    char *at = text_extend(&e->scratch, stored.len);

    if (rc != 0) return rc;
    if (at == NULL) return error_set(e->error, LOOM_E_NOMEM, "out of memory");
    ssize_t n = pread(e->file.fd, at, stored.len, (off_t)offset);

    if (n < 0)
        return error_set(e->error, LOOM_E_IO, "cannot read %s: %s", e->file.part, strerror(errno));
    return slice_equal(slice_of(at, (size_t)n), stored);
}

/* note_written() looks up a key in its RDB encoding. It returns 1 if the key was already written.
 * Otherwise it adds the key as e->newest, whose offset the caller sets, and returns 0. */
static int note_written(struct export *e, struct loom_slice stored)
{
    uint64_t hash = hash_key(stored.data, stored.len, 0, 0);
    struct written *key;
    int rc;

    for (struct index_node *at = index_chain(&e->keys, hash); at != NULL; at = at->next)
        if (at->hash == hash && (rc = file_matches(e, stored, ((struct written *)at)->offset)) != 0)
            return rc;
    if ((key = malloc(sizeof *key)) != NULL)
        *key = (struct written){.node.hash = hash, .older = e->newest};
    if (key == NULL || index_add(&e->keys, &key->node) != 0) {
        free(key);
        return error_set(e->error, LOOM_E_NOMEM, "out of memory");
    }
    e->newest = key;
    return 0;
}

/* ---- the file -------------------------------------------------------------------------------- */

static int export_key(void *arg, const struct walk_key *key)
{
    static char encoded[RDB_HEAD_MAX + UINT16_MAX];
    struct export *e = arg;
    struct loom_slice payload = key->payload;
    bool is_valid_payload =
        payload.len > RDB_TAIL_BYTES && (rdb_verify(payload) || rdb_is_newer(payload));

    if (key->name.len > UINT16_MAX || !is_valid_payload)
        return error_set(e->error, LOOM_E_CORRUPT,
                         "export failed: the node sent an invalid key or value");
    size_t head_bytes = rdb_put_length(encoded, key->name.len);
    struct loom_slice stored = slice_of(encoded, head_bytes + key->name.len);
    unsigned version = (unsigned)le_get(payload.data + payload.len - RDB_TAIL_BYTES, 2);

    memcpy(encoded + head_bytes, key->name.data, key->name.len);
    if (key->db != e->db) forget_written(e);
    e->db = key->db;
    int rc = note_written(e, stored);

    if (rc != 0) return rc < 0 ? rc : 0;
    rdb_writer_key(&e->writer, (uint8_t)key->db, key->name, (uint64_t)key->expiry_ms);
    e->writer.value.write(&e->writer.value, payload.data, payload.len - RDB_TAIL_BYTES);
    e->newest->offset = e->writer.key_offset;
    if (version >= RDB_FILE_VALKEY && e->writer.version < RDB_FILE_VALKEY)
        fprintf(stderr,
                "warning: Redis cannot load this file, which needs Valkey 9: database %u, key "
                "\"%s\" is the first hash with expiring fields. HPERSIST removes their TTLs\n",
                key->db, PLAIN(80, key->name));
    rdb_writer_require(&e->writer, version);
    e->n_keys++;
    e->n_plugin_values += rdb_is_plugin_value(payload);
    e->n_module_values += payload.data[0] == RDB_TYPE_MODULE;
    return check_writer(e);
}

static int skip_undumpable(void *arg, const struct walk_key *key, const char *reason)
{
    struct export *e = arg;

    if (!e->partial)
        return error_set(e->error, LOOM_E_UNSUPPORTED,
                         "export failed: database %u, key \"%s\": %.200s. Use --partial to skip it",
                         key->db, PLAIN(80, key->name), reason);
    fprintf(stderr, "skipped: database %u, key \"%s\": %s\n", key->db, PLAIN(80, key->name),
            PLAIN(200, slice_of_text(reason)));
    return 0;
}

/* The payload of FUNCTION DUMP consists of the RDB records for the libraries, followed by a
 * trailer. */
static int export_libraries(struct export *e, struct walk *walk)
{
    redisReply *reply;
    int rc = walk_libraries(walk, &reply);

    if (reply == NULL) return rc;
    e->writer.value.write(&e->writer.value, reply->str, reply->len - RDB_TAIL_BYTES);
    rdb_writer_require(&e->writer, RDB_VERSION_LIBRARY);
    freeReplyObject(reply);
    return 0;
}

static int read_back(struct export *e)
{
    struct input input = {.fd = e->file.fd};
    struct rdb_file file;
    struct rdb_record record;
    struct progress_bar progress;
    uint64_t n_keys = 0;
    int rc = rdb_file_open(&file, &input, e->error);

    progress_bar_begin(&progress, "verifying");
    while (rc == 0 && (rc = rdb_file_next(&file, &record)) == 0 && record.kind != RDB_RECORD_END) {
        progress_bar_show(&progress, record.offset, e->writer.offset);
        rc = interrupt_check(e->error);
        n_keys += record.kind == RDB_RECORD_KEY;
    }
    progress_bar_clear(&progress);
    rdb_file_close(&file);
    if (rc == 0 && (n_keys != e->n_keys || input.offset != e->writer.offset))
        rc = error_set(e->error, LOOM_E_CORRUPT,
                       "verification failed: the file differs from the data written");
    return rc == 0 ? 0 : error_wrap(e->error, "%s", e->file.part);
}

int export_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct export e = {.file = {.name = args->words[0], .fd = -1},
                       .error = error,
                       .partial = args->partial,
                       .db = WALK_DATABASES};
    struct walk walk = {.from = link,
                        .absolute = true,
                        .visit = export_key,
                        .undumpable = skip_undumpable,
                        .arg = &e,
                        .error = error};
    int rc = link_prepare_bulk(link, error);

    interrupt_watch();
    if (rc == 0 && target_has_marker(link))
        rc = error_set(error, LOOM_E_STATE, "cannot export: %s", TARGET_UNFINISHED);
    if (rc == 0) rc = part_file_open(&e.file, error);
    rdb_writer_open(&e.writer, e.file.fd);
    if (rc == 0) rc = walk_count(&walk);
    if (rc == 0) rc = walk_skip_sources(&walk, args);
    if (rc == 0) rc = export_libraries(&e, &walk);
    if (rc == 0) rc = walk_run(&walk, "exporting");
    if (rc == 0) rc = rdb_writer_finish(&e.writer) == 0 ? read_back(&e) : check_writer(&e);
    if (rc == 0) rc = part_file_commit(&e.file, error);
    part_file_close(&e.file);
    rdb_writer_close(&e.writer);
    text_free(&e.scratch);
    forget_written(&e);
    if (rc != 0) return rc;
    if (e.n_plugin_values > 0)
        fprintf(stderr,
                "warning: only LoomCache can load this file: %" PRIu64
                " keys have a type without a Redis encoding\n",
                e.n_plugin_values);
    else if (e.n_module_values > 0)
        fprintf(stderr,
                "warning: Redis and Valkey need a module to load this file: %" PRIu64
                " keys have a module's type, such as JSON\n",
                e.n_module_values);
    if (args->json)
        print_json(JSON_OF({"keys", json_of_u64(e.n_keys)}, {"bytes", json_of_u64(e.writer.offset)},
                           {"version", json_of_u64(e.writer.version)}));
    else
        printf("%s: %" PRIu64 " keys, %s, RDB version %u. Keys were read one by one, so this is "
               "not a point-in-time snapshot.\n",
               e.file.name, e.n_keys, print_bytes(e.writer.offset).text, e.writer.version);
    return 0;
}
