/* This file writes archives and validates the names of their members. */
#include "tools/loomctl/backup/archive.h"

#include "core/base/crc32c.h"
#include "tools/loomctl/backup/archive_private.h"

bool archive_name_is_valid(struct loom_slice name)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz0123456789";
    static const char *const ends[] = {".dat", ".snap", ".manifest", ".id", ".ini"};

    if (name.len == 0 || name.len > ARCHIVE_NAME_BYTES) return false;
    for (size_t i = 0; i < name.len; i++) {
        const char *from = i == 0 ? letters : "abcdefghijklmnopqrstuvwxyz0123456789-_.";

        if (name.data[i] == '\0' || strchr(from, name.data[i]) == NULL) return false;
        if (i > 0 && name.data[i] == '.' && name.data[i - 1] == '.') return false;
    }
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
        size_t bytes = strlen(ends[i]);

        if (name.len > bytes && memcmp(name.data + name.len - bytes, ends[i], bytes) == 0)
            return true;
    }
    return false;
}

static int put(struct archive_writer *w, const void *at, size_t bytes, struct error *error)
{
    int rc = w->sink.put(w->sink.arg, at, bytes, error);

    if (rc == 0) w->stream_bytes += bytes;
    return rc;
}

int archive_begin(struct archive_writer *w, const struct archive_sink *sink, uint32_t n_members,
                  uint64_t bytes, struct error *error)
{
    uint8_t header[ARCHIVE_HEADER_BYTES];

    ASSERT(n_members <= ARCHIVE_MEMBERS_MAX);
    *w = (struct archive_writer){.sink = *sink, .n_declared = n_members, .declared_bytes = bytes};
    memcpy(header, ARCHIVE_MAGIC, 8);
    le_put(header + 8, ARCHIVE_VERSION, 4);
    le_put(header + 12, n_members, 4);
    le_put(header + 16, bytes, 8);
    w->crc = crc32c(0, header, 24);
    le_put(header + 24, w->crc, 4);
    return put(w, header, sizeof header, error);
}

int archive_member(struct archive_writer *w, const char *name, uint64_t bytes, struct error *error)
{
    uint8_t header[ARCHIVE_MEMBER_HEADER_BYTES + ARCHIVE_NAME_BYTES + 4];
    size_t name_bytes = strlen(name), header_bytes = ARCHIVE_MEMBER_HEADER_BYTES + name_bytes;

    ASSERT(w->member_left == 0 && w->n_members < w->n_declared);
    ASSERT(bytes <= w->declared_bytes - w->bytes);
    if (!archive_name_is_valid(slice_of(name, name_bytes)))
        return error_set(error, LOOM_E_INVALID, "invalid name for a file in a backup: \"%.100s\"",
                         name);
    le_put(header, ARCHIVE_MEMBER_MAGIC, 4);
    le_put(header + 4, (uint32_t)name_bytes, 4);
    le_put(header + 8, bytes, 8);
    memcpy(header + ARCHIVE_MEMBER_HEADER_BYTES, name, name_bytes);
    w->crc = crc32c(w->crc, header, header_bytes);
    le_put(header + header_bytes, w->crc, 4);
    w->n_members++;
    w->member_left = bytes;
    return put(w, header, header_bytes + 4, error);
}

static int put_chunk(struct archive_writer *w, const void *at, uint32_t bytes, struct error *error)
{
    uint8_t header[ARCHIVE_CHUNK_HEADER_BYTES];
    int rc;

    le_put(header, bytes, 4);
    w->crc = crc32c(crc32c(w->crc, header, 4), at, bytes);
    le_put(header + 4, w->crc, 4);
    rc = put(w, header, sizeof header, error);
    if (rc == 0) rc = put(w, at, bytes, error);
    return rc;
}

int archive_data(struct archive_writer *w, const void *at, size_t bytes, struct error *error)
{
    const char *from = at;
    int rc = 0;

    ASSERT(bytes <= w->member_left);
    while (bytes > 0 && rc == 0) {
        uint32_t n = bytes < ARCHIVE_CHUNK_BYTES ? (uint32_t)bytes : ARCHIVE_CHUNK_BYTES;

        rc = put_chunk(w, from, n, error);
        from += n;
        bytes -= n;
        w->member_left -= n;
        w->bytes += n;
    }
    return rc;
}

int archive_end(struct archive_writer *w, struct archive_totals *ret, struct error *error)
{
    uint8_t end[ARCHIVE_TRAILER_BYTES];
    int rc;

    ASSERT(w->member_left == 0);
    ASSERT(w->n_members == w->n_declared && w->bytes == w->declared_bytes);
    le_put(end, ARCHIVE_TRAILER_MAGIC, 4);
    le_put(end + 4, w->n_members, 4);
    le_put(end + 8, w->bytes, 8);
    w->crc = crc32c(w->crc, end, 16);
    le_put(end + 16, w->crc, 4);
    rc = put(w, end, sizeof end, error);
    if (rc != 0) return rc;
    *ret = (struct archive_totals){w->n_members, w->bytes, w->stream_bytes};
    return 0;
}
