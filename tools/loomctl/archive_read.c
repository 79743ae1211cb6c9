/* archive_read.c - reading an archive: everything is checked, and nothing handed on before. */
#include <inttypes.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "tools/loomctl/archive_private.h"

#define PROGRESS_BYTES (1u << 20)

struct reading {
    const struct archive_source *source;
    const struct archive_visitor *visitor;
    struct error *error;
    uint8_t *piece; /* ARCHIVE_PIECE_BYTES */
    uint64_t at;    /* in the stream */
    uint32_t crc;
    uint32_t n_announced, n_members;
    uint64_t bytes_announced, bytes, bytes_told;
};

static int corrupt(struct reading *r, uint64_t at, const char *why)
{
    return error_set(r->error, LOOM_E_CORRUPT, "offset %" PRIu64 " of the backup: %s", at, why);
}

/* Exactly bytes of the stream. */
static int take(struct reading *r, void *to, size_t bytes)
{
    size_t done = 0;

    while (done < bytes) {
        ssize_t n = r->source->get(r->source->arg, (char *)to + done, bytes - done, r->error);

        if (n < 0) return (int)n;
        if (n == 0) return corrupt(r, r->at, "it ends here, it is not complete");
        LOOM_ASSERT((size_t)n <= bytes - done);
        done += (size_t)n;
        r->at += (uint64_t)n;
    }
    return 0;
}

/* The chain goes on with bytes at from, and must then be what is said. */
static bool chain(struct reading *r, const void *from, size_t bytes, uint32_t said)
{
    r->crc = crc32c(r->crc, from, bytes);
    return r->crc == said;
}

static int take_head(struct reading *r)
{
    uint8_t head[ARCHIVE_HEAD_BYTES];
    int rc = take(r, head, sizeof head);

    if (rc != 0) return rc;
    if (memcmp(head, ARCHIVE_MARK, 8) != 0)
        return corrupt(r, 0, "this is no backup (its first bytes are not " ARCHIVE_MARK ")");
    if (!chain(r, head, 24, le_get(head + 24, 4)))
        return corrupt(r, 0, "the CRC of the head does not match");
    if (le_get(head + 8, 4) != ARCHIVE_VERSION)
        return corrupt(r, 8, "another version of the format, a newer program wrote it");
    r->n_announced = le_get(head + 12, 4);
    r->bytes_announced = le_get(head + 16, 8);
    if (r->n_announced > ARCHIVE_MEMBERS_MAX) return corrupt(r, 12, "too many members");
    return 0;
}

static void tell(struct reading *r, bool always)
{
    if (r->visitor->progress == NULL) return;
    if (!always && r->bytes - r->bytes_told < PROGRESS_BYTES) return;
    r->bytes_told = r->bytes;
    r->visitor->progress(r->visitor->arg, r->bytes, r->bytes_announced);
}

static int take_piece(struct reading *r, uint64_t left, uint32_t *ret_bytes)
{
    uint8_t head[ARCHIVE_PIECE_HEAD_BYTES];
    uint64_t at = r->at;
    uint32_t bytes;
    int rc = take(r, head, sizeof head);

    if (rc != 0) return rc;
    bytes = le_get(head, 4);
    if (bytes == 0 || bytes > ARCHIVE_PIECE_BYTES || bytes > left)
        return corrupt(r, at, "a piece of an impossible length");
    rc = take(r, r->piece, bytes);
    if (rc != 0) return rc;
    r->crc = crc32c(r->crc, head, 4);
    if (!chain(r, r->piece, bytes, le_get(head + 4, 4)))
        return corrupt(r, at, "the CRC of a piece does not match");
    *ret_bytes = bytes;
    return 0;
}

static int take_data(struct reading *r, uint64_t left)
{
    const struct archive_visitor *v = r->visitor;
    uint32_t bytes = 0;
    int rc;

    for (; left > 0; left -= bytes) {
        rc = take_piece(r, left, &bytes);
        if (rc == 0 && v->data != NULL) rc = v->data(v->arg, r->piece, bytes, r->error);
        if (rc != 0) return rc;
        r->bytes += bytes;
        tell(r, false);
    }
    return 0;
}

/* mark has been read, at offset at. */
static int take_member(struct reading *r, uint64_t at, const uint8_t mark[4])
{
    const struct archive_visitor *v = r->visitor;
    uint8_t head[ARCHIVE_MEMBER_HEAD_BYTES + ARCHIVE_NAME_BYTES + 4];
    char name[ARCHIVE_NAME_BYTES + 1];
    uint32_t name_bytes;
    uint64_t bytes;
    size_t head_bytes;
    int rc;

    memcpy(head, mark, 4);
    rc = take(r, head + 4, ARCHIVE_MEMBER_HEAD_BYTES - 4);
    if (rc != 0) return rc;
    name_bytes = le_get(head + 4, 4);
    bytes = le_get(head + 8, 8);
    if (name_bytes > ARCHIVE_NAME_BYTES) return corrupt(r, at, "a name of an impossible length");
    head_bytes = ARCHIVE_MEMBER_HEAD_BYTES + name_bytes;
    rc = take(r, head + ARCHIVE_MEMBER_HEAD_BYTES, name_bytes + 4);
    if (rc != 0) return rc;
    if (!chain(r, head, head_bytes, le_get(head + head_bytes, 4)))
        return corrupt(r, at, "the CRC of a member's head does not match");
    memcpy(name, head + ARCHIVE_MEMBER_HEAD_BYTES, name_bytes);
    name[name_bytes] = '\0';
    if (!archive_name_good(slice_of(name, name_bytes)))
        return corrupt(r, at, "a member with a name that no file of ours has");
    if (bytes > r->bytes_announced - r->bytes || r->n_members == r->n_announced)
        return corrupt(r, at, "more members or bytes than it announced");
    r->n_members++;
    if (v->member != NULL) rc = v->member(v->arg, name, bytes, r->error);
    if (rc == 0) rc = take_data(r, bytes);
    if (rc == 0 && v->member_end != NULL) rc = v->member_end(v->arg, r->error);
    return rc;
}

static int take_end(struct reading *r, uint64_t at, const uint8_t mark[4])
{
    uint8_t end[ARCHIVE_END_BYTES];
    int rc;

    memcpy(end, mark, 4);
    rc = take(r, end + 4, sizeof end - 4);
    if (rc != 0) return rc;
    if (!chain(r, end, 16, le_get(end + 16, 4)))
        return corrupt(r, at, "the CRC of the end does not match");
    if (le_get(end + 4, 4) != r->n_members || le_get(end + 8, 8) != r->bytes ||
        r->n_members != r->n_announced || r->bytes != r->bytes_announced)
        return corrupt(r, at, "the end does not count what was read");
    return 0;
}

/* Members up to the end. */
static int take_members(struct reading *r)
{
    for (;;) {
        uint64_t at = r->at;
        uint8_t mark[4];
        int rc = take(r, mark, sizeof mark);

        if (rc != 0) return rc;
        if (le_get(mark, 4) == ARCHIVE_END_MARK) return take_end(r, at, mark);
        if (le_get(mark, 4) != ARCHIVE_MEMBER_MARK)
            return corrupt(r, at, "a member or the end was expected");
        rc = take_member(r, at, mark);
        if (rc != 0) return rc;
    }
}

static int take_nothing(struct reading *r)
{
    ssize_t n = r->source->get(r->source->arg, r->piece, 1, r->error);

    if (n < 0) return (int)n;
    return n == 0 ? 0 : corrupt(r, r->at, "something follows the end");
}

int archive_read(const struct archive_source *source, const struct archive_visitor *visitor,
                 struct archive_totals *ret, struct error *error)
{
    static const struct archive_visitor nobody = {0};
    struct reading r = {.source = source, .visitor = visitor ? visitor : &nobody, .error = error};
    int rc;

    r.piece = mem_alloc(MEM_OTHER, ARCHIVE_PIECE_BYTES);
    if (r.piece == NULL) return error_set(error, LOOM_E_NOMEM, "no memory to read the backup");
    rc = take_head(&r);
    if (rc == 0) rc = take_members(&r);
    if (rc == 0) rc = take_nothing(&r);
    if (rc == 0) {
        tell(&r, true);
        *ret = (struct archive_totals){r.n_members, r.bytes, r.at};
    }
    mem_free(MEM_OTHER, r.piece);
    return rc;
}
