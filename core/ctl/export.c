/* export.c - every key of a node or cluster into an RDB file that Redis and Valkey load.
 *
 * It is not one moment's copy (walk.h).  The file has the oldest version that holds its values; it
 * is written as FILE.part, read back, synced and then named.  Memory: at most 64 bytes per key of
 * a database, since SCAN may bring a key twice, and a file that has one twice is not loaded.
 */
#include "core/ctl/commands.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/disk.h"
#include "core/base/pack.h"
#include "core/command/rdb.h"
#include "core/ctl/interrupt.h"
#include "core/ctl/part_file.h"
#include "core/ctl/print.h"
#include "core/ctl/rdb_file.h"
#include "core/ctl/walk.h"

#define WRITE_BYTES (1u << 20)
#define CHECKSUM_BYTES 8

struct written { /* a key, by where it lies in the file; offset 0: a free slot */
    uint64_t hash, offset;
};

struct export
{
    struct part_file file;
    struct error *error;
    struct text pending, scratch; /* what belongs at offset; a key that is read back */
    uint64_t offset, n_keys;
    unsigned version, db;
    struct written *slots; /* of this database; open addressing */
    size_t n_slots, n_used;
};

/* ---- bytes ----------------------------------------------------------------------------------- */

static int write_at(struct export *e, struct slice bytes, uint64_t offset)
{
    int rc = disk_write_all(disk_real(), e->file.fd, offset, bytes.at, bytes.bytes);

    if (rc == 0) return 0;
    return error_set(e->error, LOOM_E_IO, "%s: cannot be written: %s", e->file.part, strerror(-rc));
}

static int write_pending(struct export *e)
{
    if (e->pending.failed) return error_set(e->error, LOOM_E_NOMEM, "out of memory");
    int rc = write_at(e, text_bytes(&e->pending), e->offset);

    e->offset += e->pending.used;
    e->pending.used = 0;
    return rc;
}

static void put_little_endian(struct export *e, uint64_t value, size_t bytes)
{
    char *at = text_extend(&e->pending, bytes);

    if (at != NULL) le_put(at, value, bytes);
}

/* ---- keys that came before ------------------------------------------------------------------- */

static size_t first_slot(uint64_t hash, size_t n_slots)
{
    return (size_t)((hash * 0x9e3779b97f4a7c15ull) >> (64 - __builtin_ctzll(n_slots)));
}

static int grow_slots(struct export *e)
{
    size_t n = e->n_slots > 0 ? 2 * e->n_slots : 1024;
    struct written *slots = calloc(n, sizeof *slots);

    if (slots == NULL) return error_set(e->error, LOOM_E_NOMEM, "out of memory");
    for (size_t i = 0; i < e->n_slots; i++) {
        size_t k = first_slot(e->slots[i].hash, n);

        if (e->slots[i].offset == 0) continue;
        while (slots[k].offset != 0) k = (k + 1) & (n - 1);
        slots[k] = e->slots[i];
    }
    free(e->slots);
    e->slots = slots;
    e->n_slots = n;
    return 0;
}

/* 1: the file has these bytes there; 0: others; negative: a failure. */
static int lies_at(struct export *e, struct slice stored, uint64_t offset)
{
    int rc = write_pending(e);

    e->scratch.used = 0;
    char *at = text_extend(&e->scratch, stored.bytes);

    if (rc != 0) return rc;
    if (at == NULL) return error_set(e->error, LOOM_E_NOMEM, "out of memory");
    ssize_t n = pread(e->file.fd, at, stored.bytes, (off_t)offset);

    if (n < 0)
        return error_set(e->error, LOOM_E_IO, "%s: cannot be read: %s", e->file.part,
                         strerror(errno));
    return slice_equal(slice_of(at, (size_t)n), stored);
}

/* stored: a key as the file has it.  1: it is there; 0: *ret is the free slot for it. */
static int find_written(struct export *e, struct slice stored, struct written **ret)
{
    uint64_t hash = rdb_crc64(0, stored.at, stored.bytes);
    int rc = e->n_used >= e->n_slots / 4 * 3 ? grow_slots(e) : 0;

    if (rc != 0) return rc;
    size_t k = first_slot(hash, e->n_slots);

    for (; e->slots[k].offset != 0; k = (k + 1) & (e->n_slots - 1))
        if (e->slots[k].hash == hash && (rc = lies_at(e, stored, e->slots[k].offset)) != 0)
            return rc;
    e->slots[k].hash = hash;
    *ret = &e->slots[k];
    return 0;
}

/* ---- the file -------------------------------------------------------------------------------- */

static void begin_database(struct export *e, unsigned db)
{
    put_little_endian(e, RDB_OPCODE_SELECT, 1);
    put_little_endian(e, db, 1);
    e->db = db;
    free(e->slots);
    e->slots = NULL;
    e->n_slots = e->n_used = 0;
}

static int export_key(void *arg, const struct walk_key *key)
{
    static char dump[RDB_HEAD_MAX + UINT16_MAX + RDB_TAIL_BYTES];
    struct export *e = arg;
    struct slice payload = key->payload;
    struct written *slot = NULL;

    if (key->name.bytes > UINT16_MAX || payload.bytes <= RDB_TAIL_BYTES ||
        !(rdb_verify(payload) || rdb_is_newer(payload)))
        return error_set(e->error, LOOM_E_CORRUPT, "the node sent a damaged key or value");
    /* A key is spelled as a string's value is. */
    struct slice stored = slice_of(dump + 1, rdb_dump(dump, key->name) - 1 - RDB_TAIL_BYTES);
    unsigned version = (unsigned)le_get(payload.at + payload.bytes - RDB_TAIL_BYTES, 2);

    if (key->db != e->db) begin_database(e, key->db);
    int rc = find_written(e, stored, &slot);

    if (slot == NULL) return rc < 0 ? rc : 0;
    if (key->expiry_ms != 0) {
        put_little_endian(e, RDB_OPCODE_EXPIRES_MS, 1);
        put_little_endian(e, (uint64_t)key->expiry_ms, 8);
    }
    text_add_bytes(&e->pending, payload.at, 1);
    slot->offset = e->offset + e->pending.used;
    text_add_bytes(&e->pending, stored.at, stored.bytes);
    text_add_bytes(&e->pending, payload.at + 1, payload.bytes - 1 - RDB_TAIL_BYTES);
    if (version > e->version) e->version = version;
    e->n_used++;
    e->n_keys++;
    return e->pending.used >= WRITE_BYTES || e->pending.failed ? write_pending(e) : 0;
}

/* A payload of FUNCTION DUMP is the file's records of libraries, and a tail. */
static int export_libraries(struct export *e, struct walk *walk)
{
    redisReply *reply;
    int rc = walk_libraries(walk, &reply);

    if (reply == NULL) return rc;
    text_add_bytes(&e->pending, reply->str, reply->len - RDB_TAIL_BYTES);
    e->version = RDB_VERSION_LIBRARY;
    freeReplyObject(reply);
    return 0;
}

/* The checksum covers the head, which is known last; so it comes of reading the file back. */
static int read_back(struct export *e, uint64_t *ret_crc)
{
    struct input input = {.fd = e->file.fd};
    struct rdb_file file;
    struct rdb_record record;
    struct meter meter;
    uint64_t n_keys = 0;
    int rc = rdb_file_open(&file, &input, e->error);

    meter_begin(&meter, "reading back");
    while (rc == 0 && (rc = rdb_file_next(&file, &record)) == 0 && record.kind != RDB_RECORD_END) {
        meter_show(&meter, record.offset, e->offset);
        rc = interrupt_check(e->error);
        n_keys += record.kind == RDB_RECORD_KEY;
    }
    meter_clear(&meter);
    *ret_crc = file.crc;
    rdb_file_close(&file);
    if (rc == 0 && (n_keys != e->n_keys || input.offset != e->offset))
        rc = error_set(e->error, LOOM_E_CORRUPT, "it does not hold what was written");
    return rc == 0 ? 0 : error_wrap(e->error, "%s", e->file.part);
}

static int finish_file(struct export *e)
{
    char head[24];
    uint64_t crc = 0;
    int rc;

    put_little_endian(e, RDB_OPCODE_END, 1);
    put_little_endian(e, 0, CHECKSUM_BYTES);
    snprintf(head, sizeof head, e->version >= RDB_FILE_VALKEY ? "VALKEY%03u" : "REDIS%04u",
             e->version);
    rc = write_pending(e);
    if (rc == 0) rc = write_at(e, slice_of(head, RDB_FILE_HEAD_BYTES), 0);
    if (rc == 0) rc = read_back(e, &crc);
    if (rc != 0) return rc;
    e->offset -= CHECKSUM_BYTES;
    put_little_endian(e, crc, CHECKSUM_BYTES);
    return write_pending(e);
}

int export_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct export e = {.file = {.name = args->words[0], .fd = -1},
                       .error = error,
                       .offset = RDB_FILE_HEAD_BYTES,
                       .version = RDB_VERSION_WRITTEN,
                       .db = WALK_DATABASES};
    struct walk walk = {
        .from = link, .absolute = true, .visit = export_key, .arg = &e, .error = error};
    int rc = link_prepare_bulk(link, error);

    interrupt_watch();
    if (rc == 0) rc = part_file_open(&e.file, error);
    if (rc == 0) rc = walk_count(&walk);
    if (rc == 0) rc = export_libraries(&e, &walk);
    if (rc == 0) rc = walk_run(&walk, "exporting");
    if (rc == 0) rc = finish_file(&e);
    if (rc == 0) rc = part_file_commit(&e.file, error);
    part_file_close(&e.file);
    text_free(&e.pending);
    text_free(&e.scratch);
    free(e.slots);
    if (rc != 0) return rc;
    if (args->json)
        printf("{\"keys\":%" PRIu64 ",\"bytes\":%" PRIu64 ",\"version\":%u}\n", e.n_keys, e.offset,
               e.version);
    else
        printf("%s: %" PRIu64
               " keys, %s, RDB version %u; read key by key, so not one moment's copy\n",
               e.file.name, e.n_keys, print_bytes(e.offset).text, e.version);
    return 0;
}
