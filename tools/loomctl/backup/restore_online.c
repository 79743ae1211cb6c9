/* This file implements `loomctl restore FILE`, which sends a backup to a running node or cluster.
 * Every key goes to its own group, so no node has to hold more than its share.
 *
 * Each record (plugins/internal/wal/records/checkpoint.h) becomes a LOOM.RESTORE. loomctl loads no
 * data types, so it passes their bytes on in the format of plugins/internal/keyspace/dump_plugin.c.
 * The chunks of an object lie between other records, and the last one is not marked. A first pass
 * therefore counts them. It also sends the scripts and the function libraries.
 *
 * A key that has grown through many writes may not fit into one, so it is sent in parts. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <lz4.h>
#include <search.h>
#include <stdlib.h>
#include <unistd.h>

#include "plugins/common/rdb.h"
#include "plugins/internal/common/metadata.h"
#include "plugins/internal/common/source_state_type.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "tools/loomctl/backup/archive.h"
#include "tools/loomctl/backup/archive_disk.h"
#include "tools/loomctl/backup/backup_check.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/commands.h"
#include "tools/loomctl/transfer/feed.h"
#include "tools/loomctl/transfer/source_state.h"

#define PART_BYTES (256u << 10)
/* A string is split only above this fraction of the target's memory, because a string that arrives
 * in parts is not compressed, and may move to the storage tier and back between them. */
#define WHOLE_STRING_PARTS 16
#define PLACEMENT_POLLS 300
#define PLACEMENT_PAUSE_US 100000

/* This is a key of several chunks or parts, or a script or library that has been sent. */
struct named_item {
    uint32_t space; /* A database, or STORE_DBS plus the kind of the metadata. */
    struct loom_slice name;
    uint64_t n_chunks; /* The number of chunks that are still to come. */
    uint64_t expires_ms, ends_ms;
    size_t head_bytes;  /* The beginning of the payload that all parts share, or 0 for no parts. */
    bool is_incomplete; /* True if the target may have only some of the parts. */
    struct text payload;
};

enum restore_pass {
    RESTORE_CHECKS, /* This pass runs only if the target has reserved a database. */
    RESTORE_COUNTS,
    RESTORE_KEYS,
    /* The state of sources comes last, because it reserves its database. A pending write may become
     * a dead letter at once, and the restored stream must not replace that letter. */
    RESTORE_LETTERS,
    RESTORE_PENDING_WRITES
};

struct online_restore {
    struct feed feed;
    struct progress_bar progress;
    enum restore_pass pass;
    uint32_t sealed_dbs; /* A mask of the databases whose dead letters belong to sources. */
    bool has_pending_writes, has_misplaced_state;
    uint64_t done_bytes, all_bytes;
    uint64_t process_bytes; /* The target's server.process_memory_max, or 0. */
    void *items;            /* A tsearch() tree of struct named_item. */
    struct text payload, users;
};

static int restore_no_memory(struct error *error)
{
    return error_set(error, LOOM_E_NOMEM, "cannot read the backup: out of memory");
}

static int restore_bad_record(struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT, "invalid record in the backup. Restore another backup");
}

/* ---- items ----------------------------------------------------------------------------------- */

static int named_item_compare(const void *left, const void *right)
{
    const struct named_item *a = left, *b = right;

    if (a->space != b->space) return a->space < b->space ? -1 : 1;
    if (a->name.len != b->name.len) return a->name.len < b->name.len ? -1 : 1;
    return memcmp(a->name.data, b->name.data, a->name.len);
}

static struct named_item *named_item_find(struct online_restore *r, uint32_t space,
                                          struct loom_slice name)
{
    struct named_item **found =
        tfind(&(struct named_item){.space = space, .name = name}, &r->items, named_item_compare);

    return found != NULL ? *found : NULL;
}

static struct named_item *named_item_add(struct online_restore *r, uint32_t space,
                                         struct loom_slice name)
{
    struct named_item *item = malloc(sizeof *item + name.len);

    if (item == NULL) return NULL;
    *item = (struct named_item){.space = space,
                                .name = {memcpy(item + 1, name.data, name.len), name.len}};
    if (tsearch(item, &r->items, named_item_compare) != NULL) return item;
    free(item);
    return NULL;
}

static void named_item_free(void *item)
{
    text_free(&((struct named_item *)item)->payload);
    free(item);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static uint64_t unpack_record_length(struct unpack *u)
{
    uint64_t length = 0;

    u->bad |= !varint_take(&u->at, u->end, &length);
    return length;
}

/* unpack_record() reads a record after its kind. No type is loaded, so every type is "missing". */
static struct checkpoint_record unpack_record(struct unpack *u, uint8_t kind)
{
    uint8_t flags = unpack_u8(u);
    struct checkpoint_record record = {.kind = kind, .db = unpack_u8(u)};
    uint64_t key_bytes = unpack_record_length(u), value_bytes = unpack_record_length(u);

    if (flags != 0) record.expires_ms = unpack_u64(u);
    if (kind >= CHECKPOINT_PACKED) {
        record.missing_type = unpack_slice(u, unpack_u8(u));
        record.missing_version = unpack_u8(u);
    }
    if (kind == CHECKPOINT_OBJECT) {
        record.generation = unpack_u64(u);
        record.ends_ms = unpack_u64(u);
        record.key_expires_ms = unpack_u64(u);
        if (record.ends_ms != 0) record.expires_ms = record.key_expires_ms;
    }
    record.key = unpack_slice(u, key_bytes);
    record.value = unpack_slice(u, value_bytes);
    u->bad |= kind > CHECKPOINT_OBJECT_CHUNK || flags > CHECKPOINT_RECORD_EXPIRES ||
              record.db >= STORE_DBS;
    return record;
}

static void payload_add_head(struct text *to, char tag, size_t bytes)
{
    char head[RDB_HEAD_MAX] = {tag};

    text_add_bytes(to, head, 1 + rdb_put_length(head + 1, bytes));
}

static void payload_add_tagged(struct text *to, struct loom_slice bytes)
{
    payload_add_head(to, RDB_PLUGIN_HEAD[RDB_PLUGIN_HEAD_BYTES - 1], bytes.len);
    text_add_bytes(to, bytes.data, bytes.len);
}

/* payload_add_type() ends with the 8 bytes of ends_ms. */
static void payload_add_type(struct text *to, const struct checkpoint_record *record)
{
    char metadata[10] = {(char)record->missing_version, record->kind == CHECKPOINT_OBJECT};

    le_put(metadata + 2, record->ends_ms, 8);
    text_add_bytes(to, RDB_PLUGIN_HEAD, RDB_PLUGIN_HEAD_BYTES - 1);
    payload_add_tagged(to, record->missing_type);
    payload_add_tagged(to, slice_of(metadata, sizeof metadata));
}

/* payload_add_record() returns false if the value is invalid. */
static bool payload_add_record(struct text *to, const struct checkpoint_record *record)
{
    struct unpack u = unpack_of(record->value);

    if (record->kind >= CHECKPOINT_PACKED) {
        payload_add_tagged(to, record->value);
        return true;
    }
    size_t bytes = record->kind == ENTRY_TYPE_STRING_LZ4 ? unpack_u32(&u) : record->value.len;

    if (u.bad || bytes > STORE_VALUE_MAX) return false;
    payload_add_head(to, RDB_TYPE_STRING, bytes);
    if (record->kind == ENTRY_TYPE_STRING) {
        text_add_bytes(to, u.at, bytes);
        return true;
    }
    char *at = text_extend(to, bytes);

    return at == NULL ||
           LZ4_decompress_safe(u.at, at, (int)unpack_left(&u), (int)bytes) == (int)bytes;
}

/* send_payload() seals and sends a payload, and empties it. It sets the member `key` of `part`. */
static int send_payload(struct online_restore *r, const struct checkpoint_record *record,
                        struct text *payload, struct feed_record part)
{
    char origin[FEED_ORIGIN_BYTES];

    if (record->kind >= CHECKPOINT_PACKED) text_add_bytes(payload, "", 1);
    if (text_extend(payload, RDB_TAIL_BYTES) == NULL || payload->failed)
        return restore_no_memory(r->feed.error);
    rdb_seal(payload->at, payload->used - RDB_TAIL_BYTES, 0);
    snprintf(origin, sizeof origin, "database %u, key \"%s\"", record->db, PLAIN(80, record->key));
    part.key = (struct feed_key){
        record->db, record->key, text_bytes(payload), (int64_t)record->expires_ms, true, origin};
    part.may_end_early = record->ends_ms != 0;
    int rc = (r->pass == RESTORE_LETTERS ? feed_source_state : feed_record)(&r->feed, &part);

    payload->used = 0;
    return rc;
}

static int send_part(struct online_restore *r, const struct checkpoint_record *record,
                     struct named_item *item, struct feed_record part)
{
    bool is_sent = !feed_is_full(&r->feed);

    part.continues = item->is_incomplete;
    item->is_incomplete |= is_sent && part.has_more;
    int rc = send_payload(r, record, &item->payload, part);

    if (part.has_more) return rc;
    if (rc == 0 && !feed_is_full(&r->feed)) item->is_incomplete = false;
    text_free(&item->payload);
    return rc;
}

/* remove_incomplete() ignores errors, because an incomplete key also expires. */
static void remove_incomplete(const void *node, VISIT visit, void *link)
{
    const struct named_item *item = *(struct named_item *const *)node;
    struct error error;
    redisReply *reply = NULL;
    char db[12];

    if ((visit != postorder && visit != leaf) || !item->is_incomplete) return;
    snprintf(db, sizeof db, "%u", item->space);
    if (link_run(link, WORDS("SELECT", db), &error) == 0 &&
        link_send(link, 2, (struct loom_slice[]){slice_of_text("DEL"), item->name}, &error) == 0)
        link_receive(link, &reply, &error);
    freeReplyObject(reply);
}

static int restore_large_string(struct online_restore *r, const struct checkpoint_record *record)
{
    struct named_item *item = named_item_add(r, record->db, record->key);
    int rc = item != NULL ? 0 : restore_no_memory(r->feed.error);

    for (size_t end = record->value.len, offset; item != NULL && rc == 0 && end > 0; end = offset) {
        offset = end > PART_BYTES ? end - PART_BYTES : 0;
        payload_add_head(&item->payload, RDB_TYPE_STRING, end - offset);
        text_add_bytes(&item->payload, record->value.data + offset, end - offset);
        rc = send_part(
            r, record, item,
            (struct feed_record){.has_more = offset > 0, .has_offset = true, .offset = offset});
    }
    return rc;
}

static int restore_chunk(struct online_restore *r, struct checkpoint_record record,
                         struct named_item *object)
{
    struct text *payload = &object->payload;
    bool has_more = object->n_chunks-- > 0;

    if (record.kind == CHECKPOINT_OBJECT) {
        payload_add_type(payload, &record);
        object->expires_ms = record.expires_ms;
        object->ends_ms = record.ends_ms;
        /* Only the bundled types, whose ids name no vendor, can be continued. */
        if (memchr(record.missing_type.data, '@', record.missing_type.len) == NULL)
            object->head_bytes = payload->used;
    }
    payload_add_tagged(payload, record.value);
    if (payload->failed) return restore_no_memory(r->feed.error);
    if (has_more && (object->head_bytes == 0 || payload->used < PART_BYTES)) return 0;
    record.expires_ms = object->expires_ms;
    record.ends_ms = has_more ? 0 : object->ends_ms;
    if (object->head_bytes != 0) le_put(payload->at + object->head_bytes - 8, record.ends_ms, 8);
    int rc = send_part(r, &record, object, (struct feed_record){.has_more = has_more});

    if (has_more) payload->used = object->head_bytes;
    return rc;
}

static void warn_if_misplaced(struct online_restore *r, const struct checkpoint_record *record)
{
    if (record->db == r->feed.state_db || r->has_misplaced_state) return;
    r->has_misplaced_state = true;
    fprintf(stderr,
            "warning: database %u of the backup has pending writes or dead letters of sources. The "
            "target ignores them unless it starts with source.state_database = %u\n",
            record->db, record->db);
}

/* restore_state() leaves out the records with an expiry time. They only save loads, or answer the
 * clients of the former node. The target makes its own seal when it adopts the stream. */
static int restore_state(struct online_restore *r, const struct checkpoint_record *record)
{
    bool is_seal = slice_equal_text(record->key, SOURCE_STATE_SEAL);
    char origin[FEED_ORIGIN_BYTES];

    if (record->expires_ms != 0) return 0;
    if (r->pass == RESTORE_COUNTS) warn_if_misplaced(r, record);
    if (is_seal && record->db < STORE_DBS) r->sealed_dbs |= 1u << record->db;
    r->has_pending_writes |= !is_seal;
    if (is_seal || r->pass != RESTORE_PENDING_WRITES) return 0;
    snprintf(origin, sizeof origin, "database %u, key \"%s\"", record->db, PLAIN(80, record->key));
    return feed_source_state(
        &r->feed,
        &(struct feed_record){.key = {record->db, record->key, record->value, .origin = origin}});
}

static int restore_record(struct online_restore *r, const struct checkpoint_record *record)
{
    struct named_item *object =
        record->kind >= CHECKPOINT_OBJECT ? named_item_find(r, record->db, record->key) : NULL;

    if (r->pass == RESTORE_CHECKS) return feed_check_database(&r->feed, record->db);
    if (record->kind == CHECKPOINT_PACKED &&
        slice_equal_text(record->missing_type, SOURCE_STATE_TYPE))
        return restore_state(r, record);
    if (r->pass == RESTORE_COUNTS) {
        if (record->kind != CHECKPOINT_OBJECT_CHUNK) return 0;
        if (object == NULL) object = named_item_add(r, record->db, record->key);
        if (object == NULL) return restore_no_memory(r->feed.error);
        object->n_chunks++;
        return 0;
    }
    bool is_letters = record->db < STORE_DBS && (r->sealed_dbs >> record->db & 1) &&
                      slice_equal_text(record->key, SOURCE_STATE_LETTERS);

    if (r->pass != (is_letters ? RESTORE_LETTERS : RESTORE_KEYS)) return 0;
    if (object != NULL) return restore_chunk(r, *record, object);
    if (record->kind == ENTRY_TYPE_STRING && !is_letters && r->process_bytes != 0 &&
        record->value.len > PART_BYTES + r->process_bytes / WHOLE_STRING_PARTS)
        return restore_large_string(r, record);
    if (record->kind >= CHECKPOINT_PACKED) payload_add_type(&r->payload, record);
    if (!payload_add_record(&r->payload, record)) return restore_bad_record(r->feed.error);
    return send_payload(r, record, &r->payload, (struct feed_record){0});
}

/* ---- scripts, functions and users ------------------------------------------------------------ */

/* restore_section() ignores uploads, saved replies and the tokens of LOOM.ONCE, which serve only
 * the requests that were in progress. Every group has its own copy of scripts and libraries. */
static int restore_section(struct online_restore *r, struct loom_slice section)
{
    struct unpack u = unpack_of(section);

    if (unpack_u8(&u) != METADATA_TAG) return 0;
    uint8_t kind = unpack_u8(&u);
    struct loom_slice name = unpack_slice(&u, unpack_u16(&u)), body = unpack_rest(&u);
    const struct loom_slice script[] = {slice_of_text("SCRIPT"), slice_of_text("LOAD"), body};
    const struct loom_slice library[] = {slice_of_text("FUNCTION"), slice_of_text("LOAD"),
                                         slice_of_text("REPLACE"), body};

    if (u.bad) return restore_bad_record(r->feed.error);
    if (kind == METADATA_USERS) text_add_bytes(&r->users, body.data, body.len);
    if (kind > METADATA_LIBRARY || named_item_find(r, STORE_DBS + kind, name) != NULL) return 0;
    if (named_item_add(r, STORE_DBS + kind, name) == NULL) return restore_no_memory(r->feed.error);
    return kind == METADATA_LIBRARY ? feed_run(&r->feed, 4, library, "a function library")
                                    : feed_run(&r->feed, 3, script, "a script");
}

static struct loom_slice cut_at(struct loom_slice *rest, char separator)
{
    const char *end = memchr(rest->data, separator, rest->len);
    struct loom_slice head =
        slice_of(rest->data, end != NULL ? (size_t)(end - rest->data) : rest->len);

    *rest = slice_of(rest->data + head.len + (end != NULL), rest->len - head.len - (end != NULL));
    return head;
}

/* restore_users() sends either the user of this connection or all others. A line has the form
 * "VERSION NAME RULE ..." (plugins/internal/acl/users.h). */
static int restore_users(struct online_restore *r, bool own)
{
    const char *self = r->feed.link->user != NULL ? r->feed.link->user : "default";
    int rc = r->users.failed ? restore_no_memory(r->feed.error) : 0;

    for (struct loom_slice rest = text_bytes(&r->users); rc == 0 && rest.len > 0;) {
        struct loom_slice line = cut_at(&rest, '\n');
        struct text words = {0};
        char origin[FEED_ORIGIN_BYTES];

        cut_at(&line, ' ');
        const struct loom_slice head[] = {slice_of_text("ACL"), slice_of_text("SETUSER"),
                                          cut_at(&line, ' '), slice_of_text("reset")};

        if (slice_equal(head[2], slice_of_text(self)) != own) continue;
        snprintf(origin, sizeof origin, "ACL user \"%s\"", PLAIN(80, head[2]));
        text_add_bytes(&words, head, sizeof head);
        while (line.len > 0) {
            struct loom_slice rule = cut_at(&line, ' ');

            text_add_bytes(&words, &rule, sizeof rule);
        }
        rc = words.failed ? restore_no_memory(r->feed.error)
                          : feed_run(&r->feed, words.used / sizeof *head, (void *)words.at, origin);
        text_free(&words);
    }
    return rc;
}

/* ---- the backup ------------------------------------------------------------------------------ */

static int restore_block(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                         struct error *error)
{
    struct online_restore *r = arg;
    struct unpack u = unpack_of(records);
    int rc = interrupt_check(error);

    (void)group;
    for (; rc == 0 && n > 0 && !u.bad; n--) {
        uint8_t kind = unpack_u8(&u);

        if (kind == CHECKPOINT_OTHER) {
            struct loom_slice section = unpack_slice(&u, unpack_record_length(&u));

            if (!u.bad && r->pass == RESTORE_COUNTS) rc = restore_section(r, section);
        } else {
            struct checkpoint_record record = unpack_record(&u, kind);

            if (!u.bad) rc = restore_record(r, &record);
        }
    }
    if (r->pass == RESTORE_KEYS)
        progress_bar_show(&r->progress, r->done_bytes += records.len, r->all_bytes);
    return rc == 0 && (u.bad || unpack_left(&u) > 0) ? restore_bad_record(error) : rc;
}

static int restore_snapshot(struct online_restore *r, struct disk *disk, const char *file,
                            const struct snapshot_found *found)
{
    const struct snapshot_cut *cut = &found->cut;
    int rc = 0;

    r->all_bytes = found->totals.raw_bytes;
    progress_bar_begin(&r->progress, "restoring");
    for (r->pass = r->feed.is_reserved ? RESTORE_CHECKS : RESTORE_COUNTS;
         rc == 0 && r->pass <= RESTORE_PENDING_WRITES; r->pass++) {
        if (r->pass == RESTORE_LETTERS && r->sealed_dbs == 0) continue;
        if (r->pass == RESTORE_PENDING_WRITES && !r->has_pending_writes) continue;
        if (r->pass > RESTORE_KEYS) rc = feed_flush(&r->feed);
        for (uint32_t i = 0; rc == 0 && i < cut->n_groups; i++)
            if (cut->membership_id == 0 || cut->groups[i].group != cut->membership_id)
                rc = snapshot_load(disk, file, found, cut->groups[i].group, restore_block, r,
                                   r->feed.error);
    }
    progress_bar_clear(&r->progress);
    if (rc == 0) rc = feed_check(&r->feed);
    if (rc != 0 && !r->feed.is_dry_run) twalk_r(r->items, remove_incomplete, r->feed.link);
    /* The user of this connection comes last, because it may lose its permissions. */
    if (rc == 0) rc = restore_users(r, false);
    if (rc == 0) rc = restore_users(r, true);
    return rc == 0
               ? 0
               : error_wrap(r->feed.error, "restore failed after %" PRIu64 " keys", r->feed.n_done);
}

int restore_spool(int fd, const char *file, struct error *error)
{
    if (lseek(fd, 0, SEEK_CUR) == 0) return 0;
    const char *dir = getenv("TMPDIR");
    char path[4096], chunk[1 << 16];

    snprintf(path, sizeof path, "%s/loomctl-XXXXXX", dir != NULL ? dir : "/var/tmp");
    struct archive_fd from = {fd, file}, to = {mkostemp(path, O_CLOEXEC), path};
    int rc = 0;

    if (to.fd < 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot create %.200s: %s. Set TMPDIR to a directory with space for the backup", path,
            strerror(errno));
    unlink(path);
    for (ssize_t n; rc == 0 && (n = archive_fd_get(&from, chunk, sizeof chunk, error)) != 0;)
        rc = n < 0 ? (int)n : archive_fd_put(&to, chunk, (size_t)n, error);
    if (rc == 0 && dup3(to.fd, fd, O_CLOEXEC) < 0)
        rc = error_set(error, LOOM_E_IO, "cannot read %.200s: %s", path, strerror(errno));
    close(to.fd);
    return rc;
}

/* await_placement() gives a new cluster time to spread its groups, because its first nodes cannot
 * hold all keys. It is safe to go on in any case, since a full node refuses the keys. */
static int await_placement(struct link *link, struct error *error)
{
    bool is_moving = true;

    for (int n = 0; is_moving && n < PLACEMENT_POLLS && !interrupt_is_noted(); n++) {
        redisReply *status = NULL;

        if (n > 0) usleep(PLACEMENT_PAUSE_US);
        is_moving = link_ask(link, WORDS("LOOM.CLUSTER", "STATUS"), &status, error) == 0
                        ? link_text(status, "progress").len > 0
                        : (link->refusal & REFUSAL_LOADING) != 0;
        freeReplyObject(status);
    }
    return interrupt_check(error);
}

int restore_online(int fd, const char *file, struct link *link, const struct ctl_args *args,
                   struct error *error)
{
    struct online_restore r = {.feed = {.link = link, .error = error, .progress = &r.progress}};
    struct snapshot_found found = {0};
    struct archive_disk *archive = NULL;
    int rc = restore_spool(fd, file, error);

    if (rc == 0) rc = backup_check(fd, file, &found, error);
    if (rc == 0) rc = archive_disk_open(fd, file, &archive, error);
    if (rc == 0) rc = await_placement(link, error);
    if (rc == 0) rc = link_prepare_bulk(link, error);
    if (rc == 0) rc = feed_check_target(&r.feed, args);
    if (rc == 0) rc = link_ask_info(link, "memory", "process_memory_max", &r.process_bytes, error);
    if (rc == 0) rc = feed_confirm(&r.feed, args, FEED_MIRRORS_USERS);
    if (rc == 0) rc = feed_begin(&r.feed, args);
    if (rc == 0) rc = restore_snapshot(&r, archive_disk_of(archive), file, &found);
    if (rc == 0 && args->dry_run) rc = feed_report_dry_run(&r.feed, args, FEED_MIRRORS_USERS);
    if (rc == 0 && args->json)
        print_json(
            evictions_json(&r.feed.evictions, JSON_OF({"keys", json_of_u64(r.feed.n_done)},
                                                      {"taken_ms", json_of_u64(found.taken_ms)})));
    else if (rc == 0)
        printf("backup verified and restored: %s, %" PRIu64 " keys%s, taken at %s\n", link->where,
               r.feed.n_done, evictions_suffix(&r.feed.evictions).text,
               print_time(found.taken_ms).text);
    feed_close(&r.feed);
    tdestroy(r.items, named_item_free);
    text_free(&r.payload);
    text_free(&r.users);
    archive_disk_close(archive);
    snapshot_found_free(&found);
    return rc;
}
