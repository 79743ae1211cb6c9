/* This file lends the store's checkpoint to a dump (see dump_api.h).
 *
 * A dump must write each object in one piece, and collects no pre-images during that time. So it
 * only keeps references to large objects, and writes them after the checkpoint has ended. */
#include <lz4.h>
#include <sys/param.h>
#include <time.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/transaction.h"
#include "core/server/conn_requests.h"
#include "core/store/object.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "plugins/internal/wal/snapshot/bound.h"
#include "plugins/internal/wal/snapshot/capture.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/wal_plugin.h"

#define STEP_BYTES (256u << 10)
#define STEP_BUDGET_US 100
#define YIELD_NS 50000
#define RETRY_NS 10000000
#define LARGE_OBJECT_BYTES (16u << 20)
#define LZ4_HEAD_BYTES 4u
#define DUMP_FLUSH_MS 60000
/* A dump fails after it has made writes wait this long. It is less than WRITE_WAIT_MS. */
#define STALL_MS 1500u

struct reading {
    struct server *server;
    struct dump_reader *reader;
    struct error *error;
    struct metadata_copy metadata;
    struct checkpoint_records records;
    struct checkpoint_object *large;
    uint64_t read_bytes, expected_bytes;
    int rc; /* The result of begin_checkpoint(). */
};

/* ---- keys ------------------------------------------------------------------------------------ */

static int lack_memory(struct reading *r)
{
    return error_set(r->error, LOOM_E_NOMEM,
                     "not enough free memory to copy a value. Delete the largest key, or enlarge "
                     "the container");
}

static int visit_compressed(struct reading *r, struct dump_key *key)
{
    const struct loom_slice packed = key->bytes;
    size_t bytes = le_get(packed.data, LZ4_HEAD_BYTES);
    bool is_large = bytes > MEM_LARGE_BYTES;

    if (is_large && !mem_prepay(bytes, HEADROOM_WAIT_MS)) return lack_memory(r);
    char *at = mem_alloc(MEM_CHECKPOINT, bytes);

    if (is_large) mem_prepay_end();
    if (at == NULL) return lack_memory(r);
    key->bytes = slice_of(at, bytes);
    int rc = LZ4_decompress_safe(packed.data + LZ4_HEAD_BYTES, at,
                                 (int)(packed.len - LZ4_HEAD_BYTES), (int)bytes) == (int)bytes
                 ? r->reader->key(r->reader, key)
                 : error_set(r->error, LOOM_E_CORRUPT, "a compressed value is damaged");

    mem_free(MEM_CHECKPOINT, at);
    return rc;
}

static int visit_record(struct reading *r, const struct checkpoint_record *record,
                        const struct object *object)
{
    struct dump_key key = {record->db,   record->key, record->expires_ms,
                           record->type, object,      record->value};

    r->read_bytes += record->key.len + (object != NULL ? object->charge : record->value.len);
    if (record->expires_ms != 0 && record->expires_ms <= r->reader->now_ms) return 0;
    /* The record's time may be that of the last element, which is no TTL of the key. */
    if (record->ends_ms != 0) key.expires_ms = record->key_expires_ms;
    return record->kind == ENTRY_TYPE_STRING_LZ4 ? visit_compressed(r, &key)
                                                 : r->reader->key(r->reader, &key);
}

static int visit_records(struct reading *r, struct loom_slice records)
{
    struct unpack rest = unpack_of(records);
    int rc = 0;

    while (rc == 0 && unpack_left(&rest) > 0) {
        struct checkpoint_record record;
        const char *why = checkpoint_record_parse(&rest, &record);

        rc = why != NULL ? error_set(r->error, LOOM_E_CORRUPT, "cannot read a key: %s", why)
                         : visit_record(r, &record, NULL);
    }
    return rc;
}

static int visit_chunk(struct reading *r, const struct checkpoint_chunk *chunk)
{
    const struct checkpoint_record last = checkpoint_chunk_last(chunk);
    int rc = visit_records(r, slice_of(chunk->at, chunk->bytes - chunk->last.head_bytes));

    return rc != 0 ? rc : visit_record(r, &last, NULL);
}

/* visit_step() passes on the result of checkpoint_step(), and empties r->records. */
static int visit_step(struct reading *r)
{
    struct checkpoint_records *records = &r->records;
    int rc = visit_records(r, slice_of(records->at, records->bytes));

    for (const struct checkpoint_chunk *c = records->large; c != NULL && rc == 0; c = c->next)
        rc = visit_chunk(r, c);
    checkpoint_chunks_free(records->large);
    records->large = NULL;
    records->bytes = records->n = 0;
    for (struct checkpoint_object *held; rc == 0 && (held = records->objects) != NULL;) {
        if (held->object->charge > LARGE_OBJECT_BYTES) {
            records->objects = held->next;
            held->next = r->large;
            r->large = held;
            continue;
        }
        rc = visit_record(r, &held->record, held->object);
        checkpoint_object_pop(&records->objects);
    }
    if (records->capacity > 2 * MEM_LARGE_BYTES) checkpoint_records_free(records);
    return rc;
}

/* ---- the checkpoint -------------------------------------------------------------------------- */

static int poll_reader(struct reading *r)
{
    return r->reader->poll(r->reader, (uint32_t)MIN(99, r->read_bytes * 100 / r->expected_bytes));
}

static void begin_checkpoint(void *arg)
{
    struct reading *r = arg;
    struct store *store = r->server->store;
    struct partition_set all = {0};

    r->reader->now_ms = clock_steady_ms(server_clock(r->server), clock_monotonic_ns() / 1000000);
    partition_set_all(&all, store);
    partition_set_lock(&all, store, r->reader->now_ms);
    const struct metadata *metadata = store_partition(store, 0)->metadata;

    r->rc = metadata_copy(metadata, &r->metadata);
    if (r->rc == 0) checkpoint_begin_locked(store);
    partition_set_unlock(&all, store);
}

/* wait_for_checkpoint() returns 0 if the checkpoint has begun. */
static int wait_for_checkpoint(struct reading *r)
{
    struct wal_node *w = r->server->wal_node;
    int rc;

    while ((rc = poll_reader(r)) == 0 && w != NULL && !snapshotter_lend(w))
        nanosleep(&(struct timespec){.tv_nsec = RETRY_NS}, NULL);
    if (rc != 0) return rc;
    while (!checkpoint_tidy(r->server->store, STEP_BUDGET_US, clock_unix_ms())) continue;
    if (w == NULL) begin_checkpoint(r);
    while (w != NULL && !capture_while_paused(w, begin_checkpoint, r) && (rc = poll_reader(r)) == 0)
        nanosleep(&(struct timespec){.tv_nsec = RETRY_NS}, NULL);
    if (r->rc != 0) rc = lack_memory(r);
    if (rc != 0 && w != NULL) snapshotter_take_back(w);
    return rc;
}

static void wake_writers(struct server *server)
{
    if (server->wal_node != NULL) bound_wake_writers(server->wal_node);
    else requests_wake(server);
}

/* read_step() returns 1 if the partition has more keys, 0 if it has none, or an error. */
static int read_step(struct reading *r, uint32_t partition)
{
    struct server *server = r->server;
    bool was_full = checkpoint_full(server->store);
    int more = checkpoint_step(server->store, partition, &r->records, STEP_BYTES, STEP_BUDGET_US,
                               clock_unix_ms());

    STORE_RELAXED(wal_plugin_of(server)->lending.stepped_ms, clock_boot_ms());
    if (more == LOOM_E_NOMEM) return lack_memory(r);
    if (more == LOOM_E_TIMEOUT)
        return error_set(r->error, more, "the disk is so slow that writes had to wait. Check it");
    if (more < 0) return error_set(r->error, more, "cannot read a value: %s", error_name(more));
    if (was_full && !checkpoint_full(server->store)) wake_writers(server);
    int rc = visit_step(r);

    if (rc == 0) rc = poll_reader(r);
    /* A thread that sleeps between its steps is rarely preempted while it holds a lock. */
    if (!was_full && !LOAD_RELAXED(server->stopping))
        nanosleep(&(struct timespec){.tv_nsec = YIELD_NS}, NULL);
    return rc != 0 ? rc : more;
}

static int read_checkpoint(struct reading *r)
{
    uint32_t n = store_n_partitions(r->server->store), n_left = n;
    bool is_done[STORE_PARTITIONS_MAX] = {false};
    int rc = poll_reader(r);

    for (size_t i = 0; rc == 0 && i < r->metadata.n_items; i++)
        if (r->metadata.items[i]->kind == METADATA_LIBRARY)
            rc = r->reader->library(r->reader, r->metadata.items[i]->body);
    for (uint32_t i = 0; rc >= 0 && n_left > 0; i = (i + 1) % n)
        if (!is_done[i] && (rc = read_step(r, i)) == 0) is_done[i] = true, n_left--;
    return MIN(rc, 0);
}

static int dump_read(struct server *server, struct dump_reader *reader, struct error *error)
{
    struct lending *lending = &wal_plugin_of(server)->lending;
    struct reading r = {
        .server = server,
        .reader = reader,
        .error = error,
        .records = {.wait_ms = HEADROOM_WAIT_MS, .takes_large = true, .takes_objects = true},
        .expected_bytes = store_used_bytes(server->store) + 1};
    int rc = wait_for_checkpoint(&r);

    if (rc != 0) return rc;
    STORE_RELAXED(lending->stepped_ms, clock_boot_ms());
    if (server->wal_node == NULL) server_enable_filter(server, &dump_filter, true);
    rc = read_checkpoint(&r);
    pthread_mutex_lock(&lending->lock);
    STORE_RELAXED(lending->stepped_ms, 0);
    pthread_mutex_unlock(&lending->lock);
    checkpoint_end(server->store);
    if (server->wal_node == NULL) server_enable_filter(server, &dump_filter, false);
    else snapshotter_take_back(server->wal_node);
    wake_writers(server);
    checkpoint_records_free(&r.records);
    metadata_copy_drop(&r.metadata);
    for (; r.large != NULL; checkpoint_object_pop(&r.large))
        if (rc == 0 && (rc = poll_reader(&r)) == 0)
            rc = visit_record(&r, &r.large->record, r.large->object);
    /* The WAL outranks the dump at the next start, so it must not have less. */
    if (rc == 0 && server->wal_node != NULL)
        rc = wal_node_flush(server->wal_node, DUMP_FLUSH_MS, error);
    return rc;
}

/* ---- protecting writes ----------------------------------------------------------------------- */

/* Without a WAL, nothing else makes writes wait while the pre-images exceed their bound. */
static bool dump_admits(struct call *call, bool again)
{
    if (again || !filter_is_enabled(call, &dump_filter)) return true;
    return !((call->command->flags | transaction_flags(call->session)) & COMMAND_WRITE) ||
           !checkpoint_full(call->store);
}

const struct command_filter dump_filter = {.before = dump_admits};

void dump_read_tick(struct server *server, uint64_t every_ms)
{
    struct lending *lending = &wal_plugin_of(server)->lending;

    (void)every_ms;
    if (LOAD_RELAXED(lending->stepped_ms) == 0) return;
    pthread_mutex_lock(&lending->lock);
    uint64_t now_ms = clock_boot_ms(), stepped_ms = LOAD_RELAXED(lending->stepped_ms);

    if (stepped_ms == 0 || !checkpoint_full(server->store)) lending->unhindered_ms = now_ms;
    else if (now_ms > MAX(stepped_ms, lending->unhindered_ms) + STALL_MS) {
        checkpoint_fail(server->store, LOOM_E_TIMEOUT);
        wake_writers(server);
    }
    pthread_mutex_unlock(&lending->lock);
}

static uint64_t dump_needed_bytes(struct server *server, uint64_t freed_bytes)
{
    const struct wal_node *w = server->wal_node;
    struct wal_node_status status;

    if (w == NULL) return 0;
    wal_node_status(w, &status);
    uint64_t wal_bytes = wal_position(w->log) - wal_oldest(w->log);
    uint64_t snapshot_bytes =
        MIN(status.snapshot_last_bytes + wal_bytes, store_used_bytes(server->store));

    return w->settings.reserve_bytes + 2 * w->settings.segment_bytes + snapshot_bytes -
           MIN(snapshot_bytes, freed_bytes);
}

static uint64_t dump_count_recovered(struct server *server)
{
    struct wal_node_status status = {0};

    if (server->wal_node != NULL) wal_node_status(server->wal_node, &status);
    return status.replayed_entries + (status.snapshot_last_ms != 0);
}

static int dump_open(struct server *server, struct error *error)
{
    if (checkpoint_attach(server->store) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot prepare for dumps: out of memory");
    checkpoint_set_bound(server->store, wal_config(server->config)->snapshot.memory_bytes);
    return 0;
}

const struct checkpoint_service dump_checkpoints = {dump_open, dump_read, dump_needed_bytes,
                                                    dump_count_recovered};
