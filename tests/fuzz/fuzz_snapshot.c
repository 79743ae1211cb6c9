/* This fuzz target tests the readers of snapshot group files and manifests. They must not crash or allocate more than
 * the input justifies, and accepted input must match its declared counts. Bit 0 of byte 0 selects manifest or group
 * file. Bit 1 corrects the CRCs, without which most inputs fail at the first CRC. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/snapshot_private.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void must(bool holds)
{
    if (!holds) abort();
}

/* ---- a disk of one file ----------------------------------------------------------------------- */

static struct {
    const uint8_t *at;
    size_t bytes;
} file;

static int do_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    (void)disk, (void)path;
    return how == DISK_READ ? 0 : -EACCES;
}
static void do_close(struct disk *disk, int fd) { (void)disk, (void)fd; }
static ssize_t do_read(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    (void)disk, (void)fd;
    must(at <= file.bytes);
    if (bytes > file.bytes - at) bytes = file.bytes - at;
    memcpy(to, file.at + at, bytes);
    return (ssize_t)bytes;
}
static int64_t do_size(struct disk *disk, int fd)
{
    (void)disk, (void)fd;
    return (int64_t)file.bytes;
}
static const struct disk_ops ops = {.open = do_open, .close = do_close, .read = do_read, .size = do_size};
static struct disk disk = {&ops};

/* ---- a file ----------------------------------------------------------------------------------- */

static uint32_t get32(const uint8_t *at)
{
    uint32_t value;

    memcpy(&value, at, sizeof value);
    return value;
}
static void put32(uint8_t *at, uint32_t value) { memcpy(at, &value, sizeof value); }

struct sums {
    uint64_t n_records, bytes;
};

static int sum_up(void *arg, uint16_t group, struct loom_slice records, uint64_t n, struct error *error)
{
    struct sums *sums = arg;
    uint8_t x = 0;

    (void)group, (void)error;
    must(n > 0 && records.len > 0);
    for (size_t i = 0; i < records.len; i++) x ^= (uint8_t)records.data[i]; /* every byte is there */
    sums->n_records += n;
    sums->bytes += records.len;
    return x == 0xff && n == 0 ? 1 : 0;
}

/* The chain from the head over every block as its own length says, and the foot. */
static void make_right(uint8_t *at, size_t bytes, struct snapshot_file *expected)
{
    uint32_t crc = snapshot_head_encode(expected, at);
    size_t pos = SNAPSHOT_HEAD_BYTES;
    struct snapshot_footer foot = {.file_bytes = bytes};

    while (bytes - pos > SNAPSHOT_FOOTER_BYTES + SNAPSHOT_BLOCK_HEAD_BYTES) {
        size_t stored = get32(at + pos + 8);

        memcpy(at + pos, "LBLK", 4);
        if (stored > bytes - pos - SNAPSHOT_FOOTER_BYTES - SNAPSHOT_BLOCK_HEAD_BYTES) break;
        crc = crc32c(crc32c(crc, at + pos, 28), at + pos + 32, stored);
        put32(at + pos + 28, crc);
        foot.n_blocks++;
        foot.n_records += get32(at + pos + 24);
        foot.raw_bytes += get32(at + pos + 12);
        pos += SNAPSHOT_BLOCK_HEAD_BYTES + stored;
    }
    snapshot_footer_encode(&foot, crc, at + bytes - SNAPSHOT_FOOTER_BYTES);
    expected->n_records = foot.n_records;
    expected->raw_bytes = foot.raw_bytes;
    expected->crc = foot.crc;
}

static void try_file(uint8_t *at, size_t bytes, bool right)
{
    struct snapshot_file expected = {.group = 3, .sequence = 4, .file_bytes = bytes};
    struct sums sums = {0};
    struct snapshot_visitor visitor = {.each = sum_up, .arg = &sums}, no_handler = {0};
    struct error error = {0};
    int rc;

    if (right && bytes >= SNAPSHOT_HEAD_BYTES + SNAPSHOT_FOOTER_BYTES) make_right(at, bytes, &expected);
    file.at = at;
    file.bytes = bytes;
    rc = snapshot_file_read(&disk, "f.snap", &expected, &visitor, &error);
    must(rc == 0 ||
         (rc == LOOM_E_CORRUPT && strstr(error.text, "corrupt snapshot file f.snap: offset ") == error.text));
    must(rc == snapshot_file_read(&disk, "f.snap", &expected, &no_handler, &error));
    must(rc != 0 || (sums.n_records == expected.n_records && sums.bytes == expected.raw_bytes));
}

/* ---- a manifest ------------------------------------------------------------------------------- */

static void try_manifest(const uint8_t *data, size_t bytes, bool right)
{
    char *text = malloc(bytes + 17);
    struct snapshot_found found;
    struct error error = {0};
    int rc;

    must(text != NULL);
    memcpy(text, data, bytes);
    if (right) bytes += (size_t)sprintf(text + bytes, "crc32c %08x\n", crc32c(0, text, bytes));
    rc = snapshot_manifest_decode(slice_of(text, bytes), "m", 7, &found, &error);
    must(rc == 0 || rc == LOOM_E_UNSUPPORTED ||
         (rc == LOOM_E_CORRUPT && strstr(error.text, "invalid snapshot manifest m: offset ") == error.text));
    if (rc == 0) { /* there is one way only to write it */
        struct snapshot_file files[WAL_GROUPS_MAX];
        struct loom_slice again;

        for (uint32_t i = 0; i < found.cut.n_groups; i++)
            files[i] = *snapshot_manifest_file(&found, found.cut.groups[i].group);
        must(snapshot_manifest_encode(&found.cut, files, found.taken_ms, &again) == 0);
        must(again.len == bytes && memcmp(again.data, text, bytes) == 0);
        mem_free(MEM_BACKGROUND, (void *)again.data);
        snapshot_found_free(&found);
    }
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t before = mem_used(MEM_BACKGROUND);
    uint8_t *copy;

    if (size == 0) return 0;
    if (data[0] & 1) {
        try_manifest(data + 1, size - 1, (data[0] & 2) != 0);
    } else {
        copy = malloc(size);
        must(copy != NULL);
        memcpy(copy, data + 1, size - 1);
        try_file(copy, size - 1, (data[0] & 2) != 0);
        free(copy);
    }
    must(mem_used(MEM_BACKGROUND) == before);
    return 0;
}
