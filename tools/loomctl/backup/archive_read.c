/* This file reads an archive. It verifies all data before it passes the data to the visitor. */
#include <inttypes.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/format.h"
#include "tools/loomctl/backup/archive_private.h"

#define PROGRESS_BYTES (1u << 20)

struct reading {
    const struct archive_source *source;
    const struct archive_visitor *visitor;
    struct error *error;
    uint8_t *chunk; /* A buffer of ARCHIVE_CHUNK_BYTES. */
    uint64_t at;    /* Current offset in the stream. */
    uint32_t crc;
    uint32_t n_declared, n_members;
    uint64_t declared_bytes, bytes, reported_bytes;
};

static int corrupt(struct reading *r, uint64_t at, const char *why)
{
    return error_set(r->error, LOOM_E_CORRUPT, "invalid backup at offset %" PRIu64 ": %s", at, why);
}

/* take() reads exactly `bytes` bytes from the stream. */
static int take(struct reading *r, void *to, size_t bytes)
{
    size_t done = 0;

    while (done < bytes) {
        ssize_t n = r->source->get(r->source->arg, (char *)to + done, bytes - done, r->error);

        if (n < 0) return (int)n;
        if (n == 0) return corrupt(r, r->at, "the file is truncated");
        ASSERT((size_t)n <= bytes - done);
        done += (size_t)n;
        r->at += (uint64_t)n;
    }
    return 0;
}

/* crc_matches() extends the running CRC with the bytes at from, and returns true if the result
 * equals expected. */
static bool crc_matches(struct reading *r, const void *from, size_t bytes, uint32_t expected)
{
    r->crc = crc32c(r->crc, from, bytes);
    return r->crc == expected;
}

static int take_header(struct reading *r)
{
    uint8_t header[ARCHIVE_HEADER_BYTES];
    int rc = take(r, header, sizeof header);

    if (rc != 0) return rc;
    if (memcmp(header, ARCHIVE_MAGIC, 8) != 0)
        return corrupt(r, 0,
                       "the file is not a LoomCache backup: it does not begin with " ARCHIVE_MAGIC);
    if (!crc_matches(r, header, 24, le_get(header + 24, 4)))
        return corrupt(r, 0, "CRC mismatch in the header");
    if (le_get(header + 8, 4) != ARCHIVE_VERSION)
        return disk_unsupported_version("the backup", le_get(header + 8, 4), ARCHIVE_VERSION,
                                        r->error);
    r->n_declared = le_get(header + 12, 4);
    r->declared_bytes = le_get(header + 16, 8);
    if (r->n_declared > ARCHIVE_MEMBERS_MAX) return corrupt(r, 12, "too many members");
    return 0;
}

static void report_progress(struct reading *r, bool always)
{
    if (r->visitor->progress == NULL) return;
    if (!always && r->bytes - r->reported_bytes < PROGRESS_BYTES) return;
    r->reported_bytes = r->bytes;
    r->visitor->progress(r->visitor->arg, r->bytes, r->declared_bytes);
}

static int take_chunk(struct reading *r, uint64_t left, uint32_t *ret_bytes)
{
    uint8_t header[ARCHIVE_CHUNK_HEADER_BYTES];
    uint64_t at = r->at;
    uint32_t bytes;
    int rc = take(r, header, sizeof header);

    if (rc != 0) return rc;
    bytes = le_get(header, 4);
    if (bytes == 0 || bytes > ARCHIVE_CHUNK_BYTES || bytes > left)
        return corrupt(r, at, "invalid chunk length");
    rc = take(r, r->chunk, bytes);
    if (rc != 0) return rc;
    r->crc = crc32c(r->crc, header, 4);
    if (!crc_matches(r, r->chunk, bytes, le_get(header + 4, 4)))
        return corrupt(r, at, "CRC mismatch in a chunk");
    *ret_bytes = bytes;
    return 0;
}

static int take_data(struct reading *r, uint64_t left)
{
    const struct archive_visitor *v = r->visitor;
    uint32_t bytes = 0;
    int rc;

    for (; left > 0; left -= bytes) {
        rc = take_chunk(r, left, &bytes);
        if (rc == 0 && v->data != NULL) rc = v->data(v->arg, r->chunk, bytes, r->error);
        if (rc != 0) return rc;
        r->bytes += bytes;
        report_progress(r, false);
    }
    return 0;
}

/* take_member() reads one member. The caller has already read its magic number from offset `at`. */
static int take_member(struct reading *r, uint64_t at, const uint8_t magic[4])
{
    const struct archive_visitor *v = r->visitor;
    uint8_t header[ARCHIVE_MEMBER_HEADER_BYTES + ARCHIVE_NAME_BYTES + 4];
    char name[ARCHIVE_NAME_BYTES + 1];
    uint32_t name_bytes;
    uint64_t bytes;
    size_t header_bytes;
    int rc;

    memcpy(header, magic, 4);
    rc = take(r, header + 4, ARCHIVE_MEMBER_HEADER_BYTES - 4);
    if (rc != 0) return rc;
    name_bytes = le_get(header + 4, 4);
    bytes = le_get(header + 8, 8);
    if (name_bytes > ARCHIVE_NAME_BYTES) return corrupt(r, at, "invalid length of a member name");
    header_bytes = ARCHIVE_MEMBER_HEADER_BYTES + name_bytes;
    rc = take(r, header + ARCHIVE_MEMBER_HEADER_BYTES, name_bytes + 4);
    if (rc != 0) return rc;
    if (!crc_matches(r, header, header_bytes, le_get(header + header_bytes, 4)))
        return corrupt(r, at, "CRC mismatch in a member header");
    memcpy(name, header + ARCHIVE_MEMBER_HEADER_BYTES, name_bytes);
    name[name_bytes] = '\0';
    if (!archive_name_is_valid(slice_of(name, name_bytes)))
        return corrupt(r, at, "invalid member name");
    if (bytes > r->declared_bytes - r->bytes || r->n_members == r->n_declared)
        return corrupt(r, at, "the file has more members or bytes than its header declares");
    r->n_members++;
    if (v->member != NULL) rc = v->member(v->arg, name, bytes, r->error);
    if (rc == 0) rc = take_data(r, bytes);
    if (rc == 0 && v->member_end != NULL) rc = v->member_end(v->arg, r->error);
    return rc;
}

static int take_trailer(struct reading *r, uint64_t at, const uint8_t magic[4])
{
    uint8_t end[ARCHIVE_TRAILER_BYTES];
    int rc;

    memcpy(end, magic, 4);
    rc = take(r, end + 4, sizeof end - 4);
    if (rc != 0) return rc;
    if (!crc_matches(r, end, 16, le_get(end + 16, 4)))
        return corrupt(r, at, "CRC mismatch in the trailer");
    bool matches_trailer = le_get(end + 4, 4) == r->n_members && le_get(end + 8, 8) == r->bytes;
    bool matches_header = r->n_members == r->n_declared && r->bytes == r->declared_bytes;

    if (!matches_trailer || !matches_header)
        return corrupt(r, at, "the totals in the trailer do not match the contents");
    return 0;
}

/* take_members() reads all members and the trailer. */
static int take_members(struct reading *r)
{
    for (;;) {
        uint64_t at = r->at;
        uint8_t magic[4];
        int rc = take(r, magic, sizeof magic);

        if (rc != 0) return rc;
        if (le_get(magic, 4) == ARCHIVE_TRAILER_MAGIC) return take_trailer(r, at, magic);
        if (le_get(magic, 4) != ARCHIVE_MEMBER_MAGIC)
            return corrupt(r, at, "expected a member header or the trailer");
        rc = take_member(r, at, magic);
        if (rc != 0) return rc;
    }
}

static int expect_end_of_stream(struct reading *r)
{
    ssize_t n = r->source->get(r->source->arg, r->chunk, 1, r->error);

    if (n < 0) return (int)n;
    return n == 0 ? 0 : corrupt(r, r->at, "unexpected data after the trailer");
}

int archive_read(const struct archive_source *source, const struct archive_visitor *visitor,
                 struct archive_totals *ret, struct error *error)
{
    static const struct archive_visitor no_visitor = {0};
    struct reading r = {
        .source = source, .visitor = visitor ? visitor : &no_visitor, .error = error};
    int rc;

    r.chunk = mem_alloc(MEM_OTHER, ARCHIVE_CHUNK_BYTES);
    if (r.chunk == NULL) return error_set(error, LOOM_E_NOMEM, "no memory to read the backup");
    rc = take_header(&r);
    if (rc == 0) rc = take_members(&r);
    if (rc == 0) rc = expect_end_of_stream(&r);
    if (rc == 0) {
        report_progress(&r, true);
        *ret = (struct archive_totals){r.n_members, r.bytes, r.at};
    }
    mem_free(MEM_OTHER, r.chunk);
    return rc;
}
