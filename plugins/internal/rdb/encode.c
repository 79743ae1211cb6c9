/* This file writes the keys of a checkpoint as an RDB file (see rdb.h). */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "core/base/pause_point.h"
#include "core/base/version.h"
#include "core/server/loop.h"
#include "plugins/internal/common/disk.h"
#include "plugins/internal/common/rdb_writer.h"
#include "plugins/internal/common/source_state_type.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/rdb/rdb.h"

/* A sync of the WAL may have to wait for the unsynced data of other files. */
#define UNSYNCED_MAX_BYTES (8u << 20)
#define SHOWN_KEY_BYTES 80

struct encoder {
    struct rdb_writer writer; /* This member must be first. */
    struct dump_reader reader;
    struct rdb *rdb;
    struct rdb_job *job;
    int64_t skew_ms;
    uint64_t synced_bytes;
};

static struct encoder *encoder_of(struct dump_reader *reader)
{
    return (struct encoder *)(void *)((char *)reader - offsetof(struct encoder, reader));
}

/* ---- the disk -------------------------------------------------------------------------------- */

int encode_check_space(struct rdb *rdb, const struct rdb_job *job, uint64_t bytes,
                       struct error *error)
{
    int64_t free_bytes = disk_real()->ops->free_bytes(disk_real(), ".");
    /* No snapshot follows the last dump, without which there would be no way back to Redis. */
    uint64_t needed_bytes = rdb->checkpoints->needed_bytes(
        rdb->server, job->purposes & RDB_FINAL ? UINT64_MAX : job->freed_bytes);

    if (free_bytes < 0 || needed_bytes == 0 || (uint64_t)free_bytes >= bytes + needed_bytes)
        return 0;
    return error_set(error, LOOM_E_NOSPACE,
                     "not enough disk space: the WAL needs the last %" PRIu64
                     " MiB. Enlarge the volume, or delete old files, such as "
                     "redis-originals and " REDIS_DATA_DIR ".replaced",
                     (needed_bytes >> 20) + 1);
}

static int note_activity(struct rdb_job *job)
{
    STORE_RELAXED(job->active_ms, clock_boot_ms());
    if (!LOAD_RELAXED(job->is_canceled)) return 0;
    return error_set(&job->error, LOOM_E_CANCELLED, "the node is shutting down");
}

/* The file is dropped from the page cache, which counts toward a container's memory. */
static int sync_written(struct encoder *e)
{
    int rc = disk_real()->ops->sync(disk_real(), e->writer.fd);

    posix_fadvise(e->writer.fd, 0, 0, POSIX_FADV_DONTNEED);
    e->synced_bytes = e->writer.offset;
    return rc;
}

static int before_write(struct rdb_writer *writer, size_t bytes)
{
    struct encoder *e = (struct encoder *)(void *)writer;

    PAUSE_POINT("pause-dump-write");
    if (note_activity(e->job) != 0 ||
        encode_check_space(e->rdb, e->job, bytes, &e->job->error) != 0)
        return -ECANCELED;
    return writer->offset - e->synced_bytes >= UNSYNCED_MAX_BYTES ? sync_written(e) : 0;
}

static int writer_result(struct encoder *e)
{
    if (e->writer.rc == 0 || e->job->error.code != 0) return e->job->error.code;
    return error_set(&e->job->error, LOOM_E_IO, "cannot write to %s: %s",
                     config_working_dir(e->rdb->server->config), strerror(-e->writer.rc));
}

/* ---- the records ----------------------------------------------------------------------------- */

static const char *describe_key(const struct dump_key *key, char *ret, size_t capacity)
{
    char name[SHOWN_KEY_BYTES + 1] = "";

    for (size_t i = 0; i < key->name.len && i < SHOWN_KEY_BYTES; i++)
        name[i] = key->name.data[i] >= ' ' && key->name.data[i] <= '~' ? key->name.data[i] : '?';
    snprintf(ret, capacity, "key \"%s\" of type %s in database %u", name, key->type->name, key->db);
    return ret;
}

static int encode_typed(struct encoder *e, const struct dump_key *key)
{
    struct rdb_job *job = e->job;
    struct error error;
    const struct detached_value value = {.store = e->rdb->server->store,
                                         .name = key->name,
                                         .type = key->type,
                                         .object = key->object,
                                         .packed = key->bytes,
                                         .expires_ms = key->expires_ms,
                                         .now_ms = e->reader.now_ms,
                                         .skew_ms = e->skew_ms,
                                         .server = e->rdb->format};
    int version = dump_detached(&value, &e->writer.value, &error);
    char name[sizeof job->own_values.first];

    if (version >= 0 && e->writer.key.data != NULL)
        version = error_set(&error, LOOM_E_INVALID, "the type has written nothing");
    if (version < 0)
        return error_set(&job->error, LOOM_E_UNSUPPORTED, "cannot encode %s: %.250s",
                         describe_key(key, name, sizeof name), error.text);
    rdb_writer_require(&e->writer, (unsigned)version);
    struct rdb_named_values *named = key->type->dump == NULL             ? &job->own_values
                                     : e->writer.type == RDB_TYPE_MODULE ? &job->module_values
                                                                         : NULL;

    if (named != NULL && named->n++ == 0) describe_key(key, named->first, sizeof name);
    return 0;
}

static int encode_key(struct dump_reader *reader, const struct dump_key *key)
{
    struct encoder *e = encoder_of(reader);

    /* No server could load the state of sources, and only loomctl backup copies it. */
    if (key->type != NULL && strcmp(key->type->name, SOURCE_STATE_TYPE) == 0) return 0;
    uint64_t expires_ms = key->expires_ms != 0 ? key->expires_ms - (uint64_t)e->skew_ms : 0;

    if (key->expires_ms != 0 && expires_ms > INT64_MAX) expires_ms = INT64_MAX;
    rdb_writer_key(&e->writer, key->db, key->name, expires_ms);
    e->job->n_keys++;
    if (key->type == NULL) rdb_writer_string(&e->writer, key->bytes);
    else if (encode_typed(e, key) != 0) return e->job->error.code;
    return writer_result(e);
}

static int encode_library(struct dump_reader *reader, struct loom_slice code)
{
    rdb_writer_library(&encoder_of(reader)->writer, code);
    return writer_result(encoder_of(reader));
}

static int encode_poll(struct dump_reader *reader, uint32_t percent)
{
    STORE_RELAXED(encoder_of(reader)->job->percent, percent);
    STORE_RELAXED(encoder_of(reader)->job->has_begun, reader->now_ms != 0);
    return note_activity(encoder_of(reader)->job);
}

/* The launcher finds the format and the author of a file in these fields. */
static void encode_aux(struct encoder *e)
{
    char text[24];

    snprintf(text, sizeof text, "%s-ver", e->rdb->format);
    rdb_writer_aux(&e->writer, text, SERVER_REDIS_VERSION);
    rdb_writer_aux(&e->writer, REDIS_AUX_DUMP, LOOM_VERSION);
    snprintf(text, sizeof text, "%" PRIu64, clock_unix_ms() / 1000);
    rdb_writer_aux(&e->writer, "ctime", text);
}

int encode_dump(struct rdb *rdb, struct rdb_job *job)
{
    struct encoder e = {
        .reader = {.library = encode_library, .key = encode_key, .poll = encode_poll},
        .rdb = rdb,
        .job = job,
        .skew_ms = executor_clock_skew_s(&rdb->server->loops[0]->executor) * 1000};

    rdb_writer_open(&e.writer, job->fd);
    e.writer.may_write = before_write;
    encode_aux(&e);
    int rc = rdb->checkpoints->read(rdb->server, &e.reader, &job->error);

    if (rc == 0 && rdb_writer_finish(&e.writer) == 0) e.writer.rc = sync_written(&e);
    job->bytes = e.writer.offset;
    job->version = e.writer.version;
    rdb_writer_close(&e.writer);
    job->is_written = rc == 0 && writer_result(&e) == 0;
    return job->error.code;
}
