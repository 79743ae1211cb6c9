/* This file assembles one snapshot from the files of several members (backup_pieces.h). */
#include "tools/loomctl/backup/backup_pieces.h"

#include <inttypes.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/text.h"
#include "plugins/internal/wal/files/snapshot_private.h"
#include "tools/loomctl/cli/progress_bar.h"

#define SLOTS_MIN (HASH_SLOTS / BACKUP_PIECES_MAX) /* The width of the narrowest group. */

/* ---- choosing -------------------------------------------------------------------------------- */

/* offer_piece() records an element of a source's groups in `widest`, which is indexed by the first
 * slot. It ignores a file that lacks the required entry. */
static void offer_piece(struct backup_source *source, const redisReply *offer,
                        struct backup_piece *widest)
{
    if (offer->elements != 4) return;
    long long id = offer->element[0]->integer, first = offer->element[1]->integer;
    long long n = offer->element[2]->integer, index = offer->element[3]->integer;
    bool is_valid_size = n >= SLOTS_MIN && n <= HASH_SLOTS && (n & (n - 1)) == 0;
    bool is_valid_range = is_valid_size && first >= 0 && first < HASH_SLOTS && first % n == 0;

    if (!is_valid_range || index <= 0 || n <= widest[first / SLOTS_MIN].n_slots) return;
    for (uint32_t i = 0; i < source->snapshot.cut.n_groups; i++) {
        const struct snapshot_group *group = &source->snapshot.cut.groups[i];

        if (group->group == id && group->index >= (uint64_t)index)
            widest[first / SLOTS_MIN] = (struct backup_piece){source, group, (uint32_t)n};
    }
}

static void take_whole(struct backup_source *source, struct backup_pieces *ret)
{
    ret->cut = source->snapshot.cut;
    ret->taken_ms = source->snapshot.taken_ms;
    for (uint32_t i = 0; i < ret->cut.n_groups; i++)
        ret->all[i] = (struct backup_piece){.source = source, .group = &ret->cut.groups[i]};
}

/* number_pieces() builds the snapshot from the chosen pieces. `model` gives the empty files a valid
 * Raft position. */
static void number_pieces(const struct backup_piece *chosen, const struct backup_piece *model,
                          uint32_t narrowest, struct backup_pieces *ret)
{
    const struct snapshot_cut *first = &model->source->snapshot.cut;

    ret->cut = (struct snapshot_cut){.sequence = first->sequence,
                                     .position = first->position,
                                     .n_groups = HASH_SLOTS / narrowest,
                                     .groups = ret->groups};
    memcpy(ret->cut.node_uuid, first->node_uuid, sizeof first->node_uuid);
    for (uint32_t i = 0; i < ret->cut.n_groups; i++) {
        ret->all[i] = chosen[i * narrowest / SLOTS_MIN];
        const struct backup_piece *piece = ret->all[i].source != NULL ? &ret->all[i] : model;
        const struct snapshot_found *found = &piece->source->snapshot;

        ret->groups[i] = (struct snapshot_group){.group = (uint16_t)i,
                                                 .index = piece->group->index,
                                                 .term = piece->group->term,
                                                 .config_index = piece->group->config_index,
                                                 .config = piece->group->config,
                                                 .current_term = piece->group->current_term};
        if (found->cut.timestamp_ms > ret->cut.timestamp_ms)
            ret->cut.timestamp_ms = found->cut.timestamp_ms;
        if (found->taken_ms > ret->taken_ms) ret->taken_ms = found->taken_ms;
    }
}

static int slots_missing(const struct backup_piece *widest, uint32_t first, struct error *error)
{
    uint32_t end = first + 1;

    while (end < BACKUP_PIECES_MAX && widest[end].source == NULL) end++;
    return error_set(error, LOOM_E_BUSY,
                     "backup incomplete: no member supplied slots %u to %u. Check with `loomctl "
                     "cluster status`, as the same user, that their groups have a leader, or use "
                     "--partial to back up only the data on this node",
                     first * SLOTS_MIN, end * SLOTS_MIN - 1);
}

int backup_pieces_choose(struct backup_sources *sources, bool partial, struct backup_pieces *ret,
                         struct error *error)
{
    struct backup_piece widest[BACKUP_PIECES_MAX] = {0}, chosen[BACKUP_PIECES_MAX] = {0};
    const struct backup_piece *model = NULL;
    uint32_t narrowest = HASH_SLOTS;

    memset(ret, 0, sizeof *ret);
    for (struct backup_source *s = sources->all; s < sources->all + sources->n; s++) {
        if (s->groups == NULL) {
            take_whole(s, ret);
            return 0;
        }
        for (size_t i = 0; i < s->groups->elements; i++)
            offer_piece(s, s->groups->element[i], widest);
    }
    /* Two ranges are either disjoint or nested, so the widest ones cover all that any can. */
    for (uint32_t i = 0; i < BACKUP_PIECES_MAX;) {
        if (widest[i].source == NULL && !partial) return slots_missing(widest, i, error);
        chosen[i] = widest[i];
        if (chosen[i].source != NULL && chosen[i].n_slots <= narrowest) {
            narrowest = chosen[i].n_slots;
            if (model == NULL) model = &chosen[i];
        }
        i += chosen[i].source != NULL ? chosen[i].n_slots / SLOTS_MIN : 1;
    }
    if (model == NULL)
        return error_set(error, LOOM_E_STATE, "cannot back up %s: it holds no group",
                         sources->link->where);
    number_pieces(chosen, model, narrowest, ret);
    return 0;
}

/* ---- copying one file ------------------------------------------------------------------------ */

/* A file's CRCs depend on its header, which names the node and the group. Each CRC is therefore
 * verified and then computed again for the new header. The sizes do not change. */
struct piece_copy {
    struct backup_sources *sources;
    struct archive_writer writer;
    struct progress_bar progress;
    struct error *error;
    struct backup_source *source;
    char name[SNAPSHOT_FILE_NAME_BYTES];
    struct text input;
    size_t used;     /* The bytes of `input` that have been copied. */
    uint64_t offset; /* The offset in the file of the first byte that has not been copied. */
    uint32_t old_crc, new_crc;
};

/* peek_piece() points *ret to the next n bytes of the file. */
static int peek_piece(struct piece_copy *c, size_t n, uint8_t **ret)
{
    while (c->input.used - c->used < n) {
        redisReply *chunk = NULL;

        if (c->used > 0) memmove(c->input.at, c->input.at + c->used, c->input.used - c->used);
        c->input.used -= c->used;
        c->used = 0;
        int rc = backup_source_read(c->sources, c->source, c->name, c->offset + c->input.used,
                                    &chunk, c->error);

        if (rc != 0) return rc;
        text_add_bytes(&c->input, chunk->str, chunk->len);
        freeReplyObject(chunk);
        if (c->input.failed)
            return error_set(c->error, LOOM_E_NOMEM, "cannot read %s: out of memory", c->name);
        progress_bar_show(&c->progress, c->writer.bytes, c->writer.declared_bytes);
    }
    *ret = (uint8_t *)c->input.at + c->used;
    return 0;
}

static int pass_piece(struct piece_copy *c, const uint8_t *at, size_t n)
{
    c->used += n;
    c->offset += n;
    return archive_data(&c->writer, at, n, c->error);
}

static int piece_corrupt(struct piece_copy *c, const char *why)
{
    c->source->is_failed = true;
    return error_set(c->error, LOOM_E_CORRUPT,
                     "corrupt snapshot file %s on %s: offset %" PRIu64 ": %s", c->name,
                     c->source->link->where, c->offset, why);
}

static int copy_block(struct piece_copy *c, uint64_t end)
{
    struct snapshot_block block;
    const char *why;
    uint8_t *at = NULL;
    int rc = peek_piece(c, SNAPSHOT_BLOCK_HEAD_BYTES, &at);

    if (rc != 0) return rc;
    if (snapshot_block_decode(at, &block, &why) != 0) return piece_corrupt(c, why);
    size_t bytes = SNAPSHOT_BLOCK_HEAD_BYTES + block.stored_bytes;

    if (bytes > end - c->offset) return piece_corrupt(c, "a block extends into the footer");
    if ((rc = peek_piece(c, bytes, &at)) != 0) return rc;
    if (!snapshot_block_check(&block, c->old_crc, at))
        return piece_corrupt(c, "the CRC of a block does not match");
    c->old_crc = block.crc;
    snapshot_block_encode(&block, c->new_crc, at + SNAPSHOT_BLOCK_HEAD_BYTES, at);
    c->new_crc = block.crc;
    return pass_piece(c, at, bytes);
}

static int copy_piece(struct piece_copy *c, const struct snapshot_file *from,
                      struct snapshot_file *to)
{
    struct snapshot_footer footer;
    const char *why;
    uint8_t *at = NULL;

    snapshot_file_name(from, c->name);
    c->offset = c->used = c->input.used = 0;
    if (from->file_bytes < SNAPSHOT_HEAD_BYTES + SNAPSHOT_FOOTER_BYTES)
        return piece_corrupt(c, "the file is too short for a header and a footer");
    uint64_t end = from->file_bytes - SNAPSHOT_FOOTER_BYTES;
    int rc = peek_piece(c, SNAPSHOT_HEAD_BYTES, &at);

    if (rc != 0) return rc;
    if (snapshot_head_decode(at, from, &c->old_crc, &why) != 0) return piece_corrupt(c, why);
    c->new_crc = snapshot_head_encode(to, at);
    rc = pass_piece(c, at, SNAPSHOT_HEAD_BYTES);
    while (rc == 0 && c->offset < end) rc = copy_block(c, end);
    if (rc == 0) rc = peek_piece(c, SNAPSHOT_FOOTER_BYTES, &at);
    if (rc != 0) return rc;
    if (snapshot_footer_decode(at, c->old_crc, &footer, &why) != 0) return piece_corrupt(c, why);
    if (footer.crc != from->crc) return piece_corrupt(c, "the file does not match the manifest");
    snapshot_footer_encode(&footer, c->new_crc, at);
    to->crc = footer.crc;
    return pass_piece(c, at, SNAPSHOT_FOOTER_BYTES);
}

static int write_empty_piece(struct piece_copy *c, struct snapshot_file *to)
{
    uint8_t at[SNAPSHOT_HEAD_BYTES + SNAPSHOT_FOOTER_BYTES];
    struct snapshot_footer footer = {.file_bytes = sizeof at};

    snapshot_footer_encode(&footer, snapshot_head_encode(to, at), at + SNAPSHOT_HEAD_BYTES);
    to->crc = footer.crc;
    return archive_data(&c->writer, at, sizeof at, c->error);
}

/* ---- the archive ----------------------------------------------------------------------------- */

static const struct snapshot_file *file_of_piece(const struct backup_piece *piece)
{
    return snapshot_manifest_file(&piece->source->snapshot, piece->group->group);
}

/* describe_files() fills in the files except for their CRCs, and returns their total size. */
static uint64_t describe_files(struct backup_pieces *p)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < p->cut.n_groups; i++) {
        struct snapshot_file *file = &p->files[i];

        *file = (struct snapshot_file){.file_bytes = SNAPSHOT_HEAD_BYTES + SNAPSHOT_FOOTER_BYTES};
        if (p->all[i].source != NULL) *file = *file_of_piece(&p->all[i]);
        file->group = p->cut.groups[i].group;
        file->sequence = p->cut.sequence;
        memcpy(file->node_uuid, p->cut.node_uuid, sizeof file->node_uuid);
        p->n_records += file->n_records;
        bytes += file->file_bytes;
    }
    return bytes;
}

static int encode_manifest(const struct backup_pieces *p, struct loom_slice *text,
                           struct error *error)
{
    mem_free(MEM_BACKGROUND, (void *)(uintptr_t)text->data);
    *text = slice_of(NULL, 0);
    if (snapshot_manifest_encode(&p->cut, p->files, p->taken_ms, text) == 0) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot write the manifest: out of memory");
}

int backup_pieces_write(struct backup_sources *sources, struct backup_pieces *p,
                        const struct archive_sink *sink, struct archive_totals *ret,
                        struct error *error)
{
    struct piece_copy c = {.sources = sources, .error = error};
    char name[SNAPSHOT_NAME_BYTES];
    struct loom_slice manifest = {0};
    uint64_t bytes = describe_files(p);
    /* A CRC has a fixed width, so the size of the manifest is known before the CRCs are. */
    int rc = encode_manifest(p, &manifest, error);

    if (rc == 0)
        rc = archive_begin(&c.writer, sink, p->cut.n_groups + 1, bytes + manifest.len, error);
    progress_bar_begin(&c.progress, "fetching");
    for (uint32_t i = 0; rc == 0 && i < p->cut.n_groups; i++) {
        snapshot_file_name(&p->files[i], name);
        c.source = p->all[i].source;
        rc = archive_member(&c.writer, name, p->files[i].file_bytes, error);
        if (rc == 0)
            rc = c.source != NULL ? copy_piece(&c, file_of_piece(&p->all[i]), &p->files[i])
                                  : write_empty_piece(&c, &p->files[i]);
    }
    progress_bar_clear(&c.progress);
    snapshot_name(SNAPSHOT_NAME_MANIFEST, p->cut.sequence, 0, name);
    if (rc == 0) rc = encode_manifest(p, &manifest, error);
    if (rc == 0) rc = archive_member(&c.writer, name, manifest.len, error);
    if (rc == 0) rc = archive_data(&c.writer, manifest.data, manifest.len, error);
    if (rc == 0) rc = archive_end(&c.writer, ret, error);
    mem_free(MEM_BACKGROUND, (void *)(uintptr_t)manifest.data);
    text_free(&c.input);
    return rc;
}
