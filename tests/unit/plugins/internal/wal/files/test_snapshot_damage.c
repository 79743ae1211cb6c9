/* This file tests snapshots with every byte corrupted, every truncation, and forged contents with correct CRCs. The
 * reader must report the file and offset, and must never return records that were not written. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "tests/unit/plugins/internal/wal/files/fake_disk.h"
#include "tests/unit/plugins/internal/wal/files/snapshot_kit.h"

#define MANIFEST "/d/snapshot-00000007.manifest"

static struct content *content;
static struct fake_disk *fake;
static struct snapshot_found found;
static char why[600];

static void keep_sentence(void *arg, const char *sentence)
{
    ++*(int *)arg;
    snprintf(why, sizeof why, "%s", sentence);
}

/* The good snapshot, or none: returns how many were listed. */
static size_t list(int *ret_n_bad)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    size_t n;

    *ret_n_bad = 0;
    cr_assert_eq(snapshot_list(&fake->disk, "/d", all, &n, keep_sentence, ret_n_bad, NULL), 0);
    if (n == 1) found = all[0];
    return n;
}

/* Group 0: compressible, and a record of several blocks; 1: empty; 2: does not compress. */
static void make_snapshot(void)
{
    struct snapshot_totals totals;
    int n_bad;

    content = content_make(3, 1200, true, 1);
    free(content->groups[0].at);
    content->groups[0].n = 300000 / 40;
    content->groups[0].bytes = 300000;
    content->groups[0].at = calloc(1, 300000);
    noise(content->groups[2].at, content->groups[2].bytes, 3);
    fake = fake_disk_new();
    cr_assert_eq(content_write(content, &fake->disk, "/d", 7, 1 << 20, &totals, NULL), 0);
    cr_assert_eq(list(&n_bad), 1u);
}

static void drop_snapshot(void)
{
    snapshot_found_free(&found);
    cr_assert_eq(fake_disk_open(fake), 0);
    fake_disk_free(fake);
    content_free(content);
}

TestSuite(snapshot_damage, .init = make_snapshot, .fini = drop_snapshot);

static const char *path_of(uint16_t group)
{
    static char path[SNAPSHOT_PATH_BYTES];

    snapshot_path("/d", SNAPSHOT_NAME_SNAP, 7, group, path);
    return path;
}

/* Verify and load both refuse, naming the file and an offset. */
static void refused(const char *path, const char *what, size_t at)
{
    struct error error = {0};
    int rc = snapshot_verify(&fake->disk, "/d", &found, NULL, NULL, &error);

    cr_assert_eq(rc, LOOM_E_CORRUPT, "%s %zu of %s: verify says %d: %s", what, at, path, rc, error.text);
    cr_assert(strstr(error.text, path) != NULL && strstr(error.text, "offset ") != NULL, "%s", error.text);
    error.text[0] = '\0';
    rc = content_load(content, &fake->disk, "/d", &found, &error);
    cr_assert_eq(rc, LOOM_E_CORRUPT, "%s %zu of %s: load says %d: %s", what, at, path, rc, error.text);
    cr_assert(strstr(error.text, path) != NULL && strstr(error.text, "offset ") != NULL, "%s", error.text);
    strcpy(why, error.text);
}

Test(snapshot_damage, SLOW_every_bit_of_every_file)
{
    for (uint16_t g = 0; g < 3; g++) {
        struct fake_file *file = fake_disk_file(fake, path_of(g));

        cr_assert(file->bytes >= SNAPSHOT_HEAD_BYTES + SNAPSHOT_FOOTER_BYTES && file->bytes < 4096, "%zu", file->bytes);
        for (size_t i = 0; i < 8 * file->bytes; i++) {
            file->at[i / 8] ^= (uint8_t)(1u << i % 8);
            refused(path_of(g), "bit", i);
            file->at[i / 8] ^= (uint8_t)(1u << i % 8);
        }
    }
    cr_assert_eq(content_load(content, &fake->disk, "/d", &found, NULL), 0);
}

Test(snapshot_damage, SLOW_every_length)
{
    for (uint16_t g = 0; g < 3; g++) {
        struct fake_file *file = fake_disk_file(fake, path_of(g));
        size_t bytes = file->bytes;

        for (file->bytes = 0; file->bytes < bytes; file->bytes++) refused(path_of(g), "length", file->bytes);
        file->at = realloc(file->at, bytes + 1);
        file->at[bytes] = 0;
        file->bytes = bytes + 1;
        refused(path_of(g), "length", file->bytes);
        file->bytes = bytes;
    }
    cr_assert_eq(content_load(content, &fake->disk, "/d", &found, NULL), 0);
}

Test(snapshot_damage, a_missing_file)
{
    fake_disk_remove(fake, path_of(1));
    refused(path_of(1), "all", 0);
    cr_assert(strstr(why, "missing"), "%s", why);
}

/* The same size, well formed, and of this group, snapshot and node, but of another attempt. */
Test(snapshot_damage, a_file_of_another_attempt)
{
    struct fake_disk *ours = fake;
    struct fake_disk *other = fake_disk_new();
    struct snapshot_totals totals;
    struct fake_file *file;

    noise(content->groups[2].at, content->groups[2].bytes, 4);
    cr_assert_eq(content_write(content, &other->disk, "/d", 7, 1 << 20, &totals, NULL), 0);
    noise(content->groups[2].at, content->groups[2].bytes, 3);
    file = fake_disk_file(other, path_of(2));
    cr_assert_eq(file->bytes, fake_disk_file(ours, path_of(2))->bytes);
    fake_disk_put(ours, path_of(2), file->at, file->bytes);
    cr_assert_eq(snapshot_verify(&ours->disk, "/d", &found, NULL, NULL, &(struct error){0}), LOOM_E_CORRUPT);
    fake_disk_free(other);
}

Test(snapshot_damage, files_of_two_groups_changed_places)
{
    struct fake_file *a = fake_disk_file(fake, path_of(0)), *b = fake_disk_file(fake, path_of(2));
    char name[FAKE_NAME_BYTES];

    strcpy(name, a->name);
    strcpy(a->name, b->name);
    strcpy(b->name, name);
    refused(path_of(0), "all", 0);
}

/* ---- the manifest ----------------------------------------------------------------------------- */

static void manifest_refused(const char *what, size_t at)
{
    int n_bad;
    struct snapshot_found before = found;
    size_t n = list(&n_bad);

    cr_assert_eq(n, 0u, "%s %zu of the manifest went unnoticed", what, at);
    cr_assert_eq(n_bad, 1);
    cr_assert(strstr(why, MANIFEST) != NULL && strstr(why, "offset ") != NULL, "%s", why);
    found = before;
}

Test(snapshot_damage, SLOW_every_bit_of_the_manifest)
{
    struct fake_file *file = fake_disk_file(fake, MANIFEST);

    for (size_t i = 0; i < 8 * file->bytes; i++) {
        file->at[i / 8] ^= (uint8_t)(1u << i % 8);
        manifest_refused("bit", i);
        file->at[i / 8] ^= (uint8_t)(1u << i % 8);
    }
}

Test(snapshot_damage, SLOW_every_length_of_the_manifest)
{
    struct fake_file *file = fake_disk_file(fake, MANIFEST);
    size_t bytes = file->bytes;

    for (file->bytes = 0; file->bytes < bytes; file->bytes++) manifest_refused("length", file->bytes);
    file->at = realloc(file->at, bytes + 1);
    file->at[bytes] = '\n';
    file->bytes = bytes + 1;
    manifest_refused("length", file->bytes);
}

/* Replaces from ("": nothing, at the end) by to in the manifest, and makes its last line right again. */
static void forge(const char *from, const char *to)
{
    struct fake_file *file = fake_disk_file(fake, MANIFEST);
    char text[8192];
    char *at;
    size_t bytes = file->bytes - 16;

    memcpy(text, file->at, bytes);
    text[bytes] = '\0';
    at = from[0] != '\0' ? strstr(text, from) : text + bytes;
    cr_assert_not_null(at, "no %s in %s", from, text);
    memmove(at + strlen(to), at + strlen(from), strlen(at + strlen(from)) + 1);
    memcpy(at, to, strlen(to));
    bytes = strlen(text);
    bytes += (size_t)snprintf(text + bytes, sizeof text - bytes, "crc32c %08x\n", crc32c(0, text, bytes));
    fake_disk_put(fake, MANIFEST, text, bytes);
}

Test(snapshot_damage, a_forged_manifest)
{
    static const char *const cases[][3] = {
        {"snapshot 3\n", "snapshot x\n", "offset 19: a number up to"},
        {"membership 0", "membership 3", "a number up to 2"},
        {" config_index", " depth 2 left 0 split 5/1 config_index", "split"},
        {"sequence 7", "sequence 8", "sequence number differs"},
        {"sequence 7", "sequence 07", "a number"},
        {"groups 3", "groups 258", "up to 257"},
        {"groups 3", "groups 4", "\"group \" was expected"},
        {"groups 3", "groups 2", "\"totals"},
        {"group 1", "group 0", "ascend"},
        {"group 2", "group 65536", "up to 65535"},
        {"raw_bytes 0", "raw_bytes 18446744073709551616", "a number"},
        {"raw_bytes 0", "raw_bytes 18446744073709551615", "sums of the groups overflow"},
        {"raw_bytes 0", "raw_bytes -1", "a number"},
        {"raw_bytes 0", "raw_bytes 1", "not the sums"},
        {"config -", "config ", "a configuration or -"},
        {"config -", "config 0", "a configuration or -"},
        {"config -", "config 0a0", "\"\" was expected"},
        {"config -", "config --", "\"-\" was expected"},
        {"node ab", "node aB", "hexadecimal"},
        {"node ab", "node ", "hexadecimal"},
        {"stamp_ms", "stampms", "\"\" was expected"},
        {"totals ", "totals  ", "totals"},
        {"", "more\n", "unexpected text"},
    };
    struct fake_file *file = fake_disk_file(fake, MANIFEST);
    size_t bytes = file->bytes;
    char good[8192];

    memcpy(good, file->at, bytes);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        forge(cases[i][0], cases[i][1]);
        manifest_refused(cases[i][1], i);
        cr_assert(strstr(why, cases[i][2]), "%s -> %s: %s", cases[i][0], cases[i][1], why);
        fake_disk_put(fake, MANIFEST, good, bytes);
    }
}

/* ---- blocks with right CRCs and wrong contents ------------------------------------------------ */

static void put32(uint8_t *at, uint32_t value) { memcpy(at, &value, 4); }
static void put64(uint8_t *at, uint64_t value) { memcpy(at, &value, 8); }
static uint32_t get32(const uint8_t *at)
{
    uint32_t value;

    memcpy(&value, at, 4);
    return value;
}

/* A file of one group with these blocks, and a struct that believes it. */
struct forged {
    uint32_t coding, stored, raw, n;
    uint64_t rest;
};
static int read_forged(const struct forged *blocks, size_t n_blocks, struct error *error)
{
    struct snapshot_file file = {.group = 5, .sequence = 9};
    struct snapshot_visitor no_handler = {0};
    static uint8_t at[2 << 20];
    struct snapshot_footer foot = {.n_blocks = n_blocks};
    uint32_t crc = snapshot_head_encode(&file, at);
    size_t bytes = SNAPSHOT_HEAD_BYTES;
    int rc;

    memset(at + bytes, 0, sizeof at - bytes);
    for (size_t i = 0; i < n_blocks; i++) {
        const struct forged *b = &blocks[i];
        uint8_t *head = at + bytes;
        size_t stored = b->stored < 600000 ? b->stored : 100;

        memcpy(head, "LBLK", 4);
        put32(head + 4, b->coding);
        put32(head + 8, b->stored);
        put32(head + 12, b->raw);
        put64(head + 16, b->rest);
        put32(head + 24, b->n);
        crc = crc32c(crc32c(crc, head, 28), head + 32, stored);
        put32(head + 28, crc);
        bytes += 32 + stored;
        foot.n_records += b->n;
        foot.raw_bytes += b->raw;
    }
    foot.file_bytes = bytes + SNAPSHOT_FOOTER_BYTES;
    snapshot_footer_encode(&foot, crc, at + bytes);
    file.n_records = foot.n_records;
    file.raw_bytes = foot.raw_bytes;
    file.file_bytes = foot.file_bytes;
    file.crc = get32(at + bytes + 40);
    fake_disk_put(fake, "/d/forged", at, file.file_bytes);
    rc = snapshot_file_read(&fake->disk, "/d/forged", &file, &no_handler, error);
    return rc;
}

Test(snapshot_damage, forged_blocks)
{
    static const struct {
        struct forged blocks[3];
        size_t n;
        const char *why;
    } cases[] = {
        {{{1, 40, 40, 1, 0}}, 1, NULL}, /* the forger knows the format */
        {{{1, 40, 40, 0, 40}, {1, 40, 40, 2, 0}}, 2, NULL},
        {{{3, 40, 40, 1, 0}}, 1, "unknown block encoding"},
        {{{1, 41, 40, 1, 0}}, 1, "invalid stored block length"},
        {{{2, 40, 40, 1, 0}}, 1, "invalid stored block length"},
        {{{2, 0, 40, 1, 0}}, 1, "invalid stored block length"},
        {{{2, 39, 40, 1, 0}}, 1, "cannot be decompressed"},
        {{{1, 0, 0, 1, 0}}, 1, "invalid uncompressed block length"},
        {{{1, 262145, 262145, 1, 0}}, 1, "invalid uncompressed block length"},
        {{{2, 4000000000u, 100, 1, 0}}, 1, "invalid stored block length"},
        {{{2, 100, 4000000000u, 1, 0}}, 1, "invalid uncompressed block length"},
        {{{2, 262000, 262144, 1, 0}}, 0, NULL},
        {{{1, 40, 40, 0, 0}}, 1, "number of records"},
        {{{1, 40, 40, 1, 40}}, 1, "number of records"},
        {{{1, 40, 40, 0, 1ull << 40}}, 1, "invalid continuation length"},
        {{{1, 40, 40, 0, 1u << 30}}, 1, "exceeds the rest of the file"},
        {{{1, 40, 40, 0, 40}}, 1, "rest of a large record"},
        {{{1, 40, 40, 0, 80}, {1, 40, 40, 1, 0}}, 2, "does not continue"},
        {{{1, 40, 40, 0, 40}, {1, 41, 41, 1, 0}}, 2, "does not continue"},
        {{{1, 40, 40, 0, 80}, {1, 40, 40, 0, 80}, {1, 80, 80, 1, 0}}, 3, "does not continue"},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct error error = {0};
        uint64_t before = mem_used(MEM_BACKGROUND);
        int rc = read_forged(cases[i].blocks, cases[i].n, &error);

        cr_assert_eq(rc, cases[i].why != NULL ? LOOM_E_CORRUPT : 0, "case %zu: %s", i, error.text);
        if (cases[i].why != NULL) cr_assert(strstr(error.text, cases[i].why), "case %zu: %s", i, error.text);
        cr_assert_eq(mem_used(MEM_BACKGROUND), before);
    }
}

/* Whoever reads a file knows from the manifest what its foot says; the foot can tell by itself too. */
Test(snapshot_damage, SLOW_every_bit_of_a_foot_alone)
{
    struct snapshot_footer foot = {.n_blocks = 1, .n_records = 2, .raw_bytes = 3, .file_bytes = 4}, read;
    uint8_t at[SNAPSHOT_FOOTER_BYTES];
    const char *says;

    snapshot_footer_encode(&foot, 77, at);
    cr_assert_eq(snapshot_footer_decode(at, 77, &read, &says), 0);
    cr_assert(read.n_blocks == 1 && read.n_records == 2 && read.raw_bytes == 3 && read.file_bytes == 4);
    cr_assert_eq(snapshot_footer_decode(at, 78, &read, &says), LOOM_E_CORRUPT);
    for (size_t i = 0; i < 8 * sizeof at; i++) {
        at[i / 8] ^= (uint8_t)(1u << i % 8);
        cr_assert_eq(snapshot_footer_decode(at, 77, &read, &says), LOOM_E_CORRUPT, "bit %zu", i);
        at[i / 8] ^= (uint8_t)(1u << i % 8);
    }
}

/* A block that says it is stored longer than the file goes on: the length is not believed. */
Test(snapshot_damage, a_block_beyond_the_end)
{
    struct fake_file *file = fake_disk_file(fake, path_of(2));

    put32(file->at + SNAPSHOT_HEAD_BYTES + 8, 200000);
    put32(file->at + SNAPSHOT_HEAD_BYTES + 12, 200000);
    refused(path_of(2), "byte", SNAPSHOT_HEAD_BYTES + 8);
    cr_assert(strstr(why, "beyond the end"), "%s", why);
}
