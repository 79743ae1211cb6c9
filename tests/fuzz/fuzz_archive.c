/* This fuzz target tests the backup archive reader. It must not crash, accept an invalid name or deliver data that no
 * header announced. Bit 0 of byte 0 corrects the version and the CRCs first, and the other bits select the chunk
 * size. */
#include <stdlib.h>

#include "core/base/crc32c.h"
#include "tools/loomctl/backup/archive_private.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void must(bool holds)
{
    if (!holds) abort();
}

struct stream {
    uint8_t *at;
    size_t bytes, taken, chunk;
    uint64_t member_bytes, all_bytes;
    uint32_t n_members;
};

static ssize_t get(void *arg, void *to, size_t bytes, struct error *error)
{
    struct stream *s = arg;

    (void)error;
    if (bytes > s->chunk) bytes = s->chunk;
    if (bytes > s->bytes - s->taken) bytes = s->bytes - s->taken;
    memcpy(to, s->at + s->taken, bytes);
    s->taken += bytes;
    return (ssize_t)bytes;
}

static int member(void *arg, const char *name, uint64_t bytes, struct error *error)
{
    struct stream *s = arg;

    (void)error;
    must(archive_name_is_valid(slice_of(name, strlen(name))) && strchr(name, '/') == NULL);
    s->member_bytes = bytes;
    s->n_members++;
    return 0;
}

static int member_data(void *arg, const void *at, size_t bytes, struct error *error)
{
    struct stream *s = arg;

    (void)at, (void)error;
    must(bytes > 0 && bytes <= s->member_bytes);
    s->member_bytes -= bytes;
    s->all_bytes += bytes;
    return 0;
}

static int member_end(void *arg, struct error *error)
{
    (void)error;
    must(((struct stream *)arg)->member_bytes == 0);
    return 0;
}

/* seal - the chain goes on over bytes at pos, its CRC lies at crc_at.  false: beyond the end. */
static bool seal(const struct stream *s, uint32_t *crc, size_t pos, size_t bytes, size_t crc_at)
{
    if (pos > s->bytes || bytes > s->bytes - pos || crc_at + 4 > s->bytes) return false;
    *crc = crc32c(*crc, s->at + pos, bytes);
    le_put(s->at + crc_at, *crc, 4);
    return true;
}

/* As a reader would walk it, every CRC on the way made right. */
static void make_right(struct stream *s)
{
    uint32_t crc = 0;
    size_t pos = ARCHIVE_HEADER_BYTES;

    if (s->bytes >= ARCHIVE_HEADER_BYTES) le_put(s->at + 8, ARCHIVE_VERSION, 4);
    if (!seal(s, &crc, 0, 24, 24)) return;
    while (s->bytes - pos >= ARCHIVE_MEMBER_HEADER_BYTES) {
        size_t head = ARCHIVE_MEMBER_HEADER_BYTES + le_get(s->at + pos + 4, 4);
        uint64_t left = le_get(s->at + pos + 8, 8);

        if (le_get(s->at + pos, 4) == ARCHIVE_TRAILER_MAGIC) {
            seal(s, &crc, pos, 16, pos + 16);
            return;
        }
        if (head > 400 || !seal(s, &crc, pos, head, pos + head)) return;
        for (pos += head + 4; left > 0;) {
            uint32_t bytes;

            if (s->bytes - pos < 8) return;
            bytes = le_get(s->at + pos, 4);
            if (bytes == 0 || bytes > left || bytes > s->bytes - pos - 8) return;
            crc = crc32c(crc, s->at + pos, 4);
            if (!seal(s, &crc, pos + 8, bytes, pos + 4)) return;
            pos += 8 + (size_t)bytes;
            left -= bytes;
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct stream s = {.bytes = size};
    struct archive_visitor visitor = {member, member_data, member_end, NULL, &s};
    struct archive_source source = {get, &s};
    struct archive_totals totals;
    struct error error = {0};
    int rc;

    if (size == 0) return 0;
    s.bytes = size - 1;
    s.chunk = (data[0] >> 1) + 1u;
    s.at = malloc(size);
    must(s.at != NULL);
    memcpy(s.at, data + 1, s.bytes);
    if (data[0] & 1) make_right(&s);
    rc = archive_read(&source, &visitor, &totals, &error);
    must(rc == 0 || rc == LOOM_E_UNSUPPORTED || (rc == LOOM_E_CORRUPT && strstr(error.text, "offset ") != NULL));
    must(rc != 0 || (totals.n_members == s.n_members && totals.bytes == s.all_bytes && totals.stream_bytes == s.bytes));
    free(s.at);
    return 0;
}
