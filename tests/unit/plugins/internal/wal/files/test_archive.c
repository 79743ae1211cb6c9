/* This file tests backup archives: round trips through any kind of file descriptor, and the detection of every changed
 * byte and truncation. Extraction must not write outside the directory or leave partial results. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "tests/kit/archive_kit.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/wal/files/fake_disk.h"
#include "tools/loomctl/backup/archive_private.h"

TestSuite(archive, .init = scratch_open, .fini = scratch_close, .timeout = 60);

static struct member {
    const char *name;
    size_t bytes;
} members[] = {
    {"snapshot-00000001.manifest", 300},
    {"00000001.dat", 1000},
    {"node.id", 0},
    {"snapshot-00000001-g000.snap", 77},
};
#define N_MEMBERS (sizeof members / sizeof members[0])

static char *bytes_of(size_t i)
{
    char *at = malloc(members[i].bytes + 1);

    for (size_t k = 0; k < members[i].bytes; k++) at[k] = (char)(k * 31 + i + (k >> 8));
    return at;
}

static uint64_t all_bytes(void)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < N_MEMBERS; i++) sum += members[i].bytes;
    return sum;
}

static int write_archive(const struct archive_sink *sink, struct archive_totals *ret, struct error *error)
{
    struct archive_writer writer;
    int rc = archive_begin(&writer, sink, N_MEMBERS, all_bytes(), error);

    for (size_t i = 0; i < N_MEMBERS && rc == 0; i++) {
        char *at = bytes_of(i);
        size_t half = members[i].bytes / 2;

        rc = archive_member(&writer, members[i].name, members[i].bytes, error);
        if (rc == 0) rc = archive_data(&writer, at, half, error);
        if (rc == 0) rc = archive_data(&writer, at + half, members[i].bytes - half, error);
        free(at);
    }
    return rc != 0 ? rc : archive_end(&writer, ret, error);
}

/* ---- in memory -------------------------------------------------------------------------------- */

struct buffer {
    uint8_t at[4 << 20];
    size_t bytes, taken, chunk;
};
static struct buffer buffer;

static int buffer_put(void *arg, const void *at, size_t bytes, struct error *error)
{
    struct buffer *b = arg;

    (void)error;
    cr_assert_leq(b->bytes + bytes, sizeof b->at);
    memcpy(b->at + b->bytes, at, bytes);
    b->bytes += bytes;
    return 0;
}

static ssize_t buffer_get(void *arg, void *to, size_t bytes, struct error *error)
{
    struct buffer *b = arg;

    (void)error;
    if (bytes > b->chunk) bytes = b->chunk;
    if (bytes > b->bytes - b->taken) bytes = b->bytes - b->taken;
    memcpy(to, b->at + b->taken, bytes);
    b->taken += bytes;
    return (ssize_t)bytes;
}

static const struct archive_sink to_buffer = {buffer_put, &buffer};
static const struct archive_source from_buffer = {buffer_get, &buffer};

static void make_buffer(void)
{
    struct archive_totals totals;

    buffer.bytes = buffer.taken = 0;
    buffer.chunk = 1000;
    cr_assert_eq(write_archive(&to_buffer, &totals, NULL), 0);
    cr_assert_eq(totals.n_members, N_MEMBERS);
    cr_assert_eq(totals.bytes, all_bytes());
    cr_assert_eq(totals.stream_bytes, buffer.bytes);
}

static int check_buffer(struct error *error)
{
    struct archive_totals totals;

    buffer.taken = 0;
    return archive_read(&from_buffer, NULL, &totals, error);
}

Test(archive, names)
{
    static const char *const good[] = {
        "00000001.dat", "snapshot-00000001-g000.snap", "snapshot-1.manifest", "node.id", "loomcache.ini", "a_b.c.dat"};
    static const char *const bad[] = {"",       ".dat",       "..dat",   "a..dat",        "../a.dat",   "a/b.dat",
                                      "/a.dat", "-a.dat",     "lock",    "a.dat/",        "a.DAT",      "a b.dat",
                                      "a.part", "a.dat.part", "a\n.dat", "a\xc3\xa4.dat", "quarantine", "a.dat ",
                                      "_.dat"};
    char name[ARCHIVE_NAME_BYTES + 2];

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++)
        cr_assert(archive_name_is_valid(slice_of(good[i], strlen(good[i]))), "%s", good[i]);
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        cr_assert(!archive_name_is_valid(slice_of(bad[i], strlen(bad[i]))), "%s", bad[i]);
    cr_assert(!archive_name_is_valid(slice_of("a\0b.dat", 7)));
    memset(name, 'a', sizeof name);
    memcpy(name + ARCHIVE_NAME_BYTES - 4, ".dat", 4);
    cr_assert(archive_name_is_valid(slice_of(name, ARCHIVE_NAME_BYTES)));
    memcpy(name + ARCHIVE_NAME_BYTES - 3, ".dat", 4);
    cr_assert(!archive_name_is_valid(slice_of(name, ARCHIVE_NAME_BYTES + 1)));
}

struct seen {
    size_t n, at, n_ended;
    uint64_t done;
};

static int see_member(void *arg, const char *name, uint64_t bytes, struct error *error)
{
    struct seen *s = arg;

    (void)error;
    cr_assert_str_eq(name, members[s->n].name);
    cr_assert_eq(bytes, members[s->n].bytes);
    s->at = 0;
    return 0;
}

static int see_data(void *arg, const void *at, size_t bytes, struct error *error)
{
    struct seen *s = arg;
    char *want = bytes_of(s->n);

    (void)error;
    cr_assert(s->at + bytes <= members[s->n].bytes && memcmp(at, want + s->at, bytes) == 0);
    s->at += bytes;
    free(want);
    return 0;
}

static int see_end(void *arg, struct error *error)
{
    struct seen *s = arg;

    (void)error;
    cr_assert_eq(s->at, members[s->n].bytes);
    s->n++;
    return 0;
}

static void see_progress(void *arg, uint64_t done, uint64_t all)
{
    struct seen *s = arg;

    cr_assert(done >= s->done && all == all_bytes());
    s->done = done;
}

static void check_source(const struct archive_source *source)
{
    struct seen seen = {0};
    struct archive_visitor visitor = {see_member, see_data, see_end, see_progress, &seen};
    struct archive_totals totals = {0};
    struct error error;

    cr_assert_eq(archive_read(source, &visitor, &totals, &error), 0, "%s", error.text);
    cr_assert_eq(seen.n, N_MEMBERS);
    cr_assert_eq(seen.done, all_bytes());
    cr_assert_eq(totals.bytes, all_bytes());
    cr_assert_eq(totals.n_members, N_MEMBERS);
}

Test(archive, comes_back_whatever_the_chunks)
{
    members[1].bytes = 700001; /* of several pieces */
    make_buffer();
    for (buffer.chunk = 1; buffer.chunk < 2000000; buffer.chunk = buffer.chunk * 7 + 3) {
        buffer.taken = 0;
        check_source(&from_buffer);
    }
}

Test(archive, every_bit_and_every_length)
{
    struct error error;
    size_t bytes;

    make_buffer();
    cr_assert_eq(check_buffer(&error), 0, "%s", error.text);
    for (size_t i = 0; i < 8 * buffer.bytes; i++) {
        buffer.at[i / 8] ^= (uint8_t)(1u << i % 8);
        cr_assert_eq(check_buffer(&error), LOOM_E_CORRUPT, "bit %zu", i);
        cr_assert(strstr(error.text, "offset "), "%s", error.text);
        buffer.at[i / 8] ^= (uint8_t)(1u << i % 8);
    }
    bytes = buffer.bytes;
    for (buffer.bytes = 0; buffer.bytes < bytes; buffer.bytes++) {
        cr_assert_eq(check_buffer(&error), LOOM_E_CORRUPT, "length %zu", buffer.bytes);
        cr_assert(strstr(error.text, "truncated"), "%s", error.text);
    }
    buffer.bytes = bytes + 1;
    cr_assert_eq(check_buffer(&error), LOOM_E_CORRUPT);
    cr_assert(strstr(error.text, "data after the trailer"), "%s", error.text);
}

/* ---- forged ----------------------------------------------------------------------------------- */

static uint32_t forged_crc;

static void forge(const void *at, size_t bytes)
{
    uint8_t crc[4];

    buffer_put(&buffer, at, bytes, NULL);
    forged_crc = crc32c(forged_crc, at, bytes);
    le_put(crc, forged_crc, 4);
    buffer_put(&buffer, crc, 4, NULL);
}

static void forge_head(uint32_t version, uint32_t n, uint64_t bytes)
{
    uint8_t head[24] = ARCHIVE_MAGIC;

    buffer.bytes = 0;
    buffer.chunk = 1000;
    forged_crc = 0;
    le_put(head + 8, version, 4);
    le_put(head + 12, n, 4);
    le_put(head + 16, bytes, 8);
    forge(head, sizeof head);
}

static void forge_member(const char *name, uint32_t name_bytes, uint64_t bytes)
{
    uint8_t head[300] = {0};

    le_put(head, ARCHIVE_MEMBER_MAGIC, 4);
    le_put(head + 4, name_bytes, 4);
    le_put(head + 8, bytes, 8);
    strcpy((char *)head + 16, name);
    forge(head, 16 + strlen(name));
}

static void forge_piece(uint32_t output, size_t bytes)
{
    static uint8_t piece[300000];
    uint8_t crc[4];

    le_put(piece, output, 4);
    forged_crc = crc32c(crc32c(forged_crc, piece, 4), piece + 8, bytes);
    le_put(crc, forged_crc, 4);
    memcpy(piece + 4, crc, 4);
    buffer_put(&buffer, piece, 8 + bytes, NULL);
}

static void forge_end(uint32_t n, uint64_t bytes)
{
    uint8_t end[16];

    le_put(end, ARCHIVE_TRAILER_MAGIC, 4);
    le_put(end + 4, n, 4);
    le_put(end + 8, bytes, 8);
    forge(end, sizeof end);
}

static void refused(const char *why)
{
    struct error error = {0};

    cr_assert_eq(check_buffer(&error), LOOM_E_CORRUPT, "%s", why);
    cr_assert(strstr(error.text, why), "%s: %s", why, error.text);
}

Test(archive, forged)
{
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_member("a.dat", 5, 10);
    forge_piece(10, 10);
    forge_end(1, 10);
    cr_assert_eq(check_buffer(NULL), 0, "a good one, so that the others fail for their own reason");
    forge_head(ARCHIVE_VERSION + 1, 0, 0);
    cr_assert_eq(check_buffer(NULL), LOOM_E_UNSUPPORTED);
    forge_head(ARCHIVE_VERSION, ARCHIVE_MEMBERS_MAX + 1, 0);
    refused("too many members");
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_member("../a.dat", 8, 10);
    refused("invalid member name");
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_member("a.dat", 4000000000u, 10);
    refused("invalid length of a member name");
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_member("a.dat", 5, 11);
    refused("more members or bytes");
    forge_head(ARCHIVE_VERSION, 0, 10);
    forge_member("a.dat", 5, 0);
    refused("more members or bytes");
    forge_head(ARCHIVE_VERSION, 1, UINT64_MAX);
    forge_member("a.dat", 5, UINT64_MAX);
    forge_piece(4000000000u, 10);
    refused("invalid chunk length");
    forge_head(ARCHIVE_VERSION, 1, 1u << 20);
    forge_member("a.dat", 5, 1u << 20);
    forge_piece(ARCHIVE_CHUNK_BYTES + 1, ARCHIVE_CHUNK_BYTES + 1);
    refused("invalid chunk length");
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_member("a.dat", 5, 10);
    forge_piece(0, 0);
    refused("invalid chunk length");
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_member("a.dat", 5, 10);
    forge_piece(11, 11);
    refused("invalid chunk length");
    forge_head(ARCHIVE_VERSION, 2, 10);
    forge_member("a.dat", 5, 10);
    forge_piece(10, 10);
    forge_end(1, 10);
    refused("totals in the trailer do not match");
    forge_head(ARCHIVE_VERSION, 1, 10);
    forge_end(0, 0);
    refused("totals in the trailer do not match");
}

/* ---- descriptors ------------------------------------------------------------------------------ */

static void *write_to_fd(void *arg)
{
    struct archive_fd *fd = arg;
    struct archive_sink sink = {archive_fd_put, fd};
    struct archive_totals totals;

    if (write_archive(&sink, &totals, NULL) != 0) abort();
    close(fd->fd);
    return NULL;
}

/* A socket with small buffers: reads come back short. */
Test(archive, through_a_socket)
{
    int ends[2], small = 4096;
    struct archive_fd out = {.name = "out"}, in = {.name = "in"};
    struct archive_source source = {archive_fd_get, &in};
    struct archive_totals totals;
    struct error error;
    pthread_t thread;

    members[1].bytes = 3000000;
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
    setsockopt(ends[0], SOL_SOCKET, SO_SNDBUF, &small, sizeof small);
    out.fd = ends[0];
    in.fd = ends[1];
    cr_assert_eq(pthread_create(&thread, NULL, write_to_fd, &out), 0);
    check_source(&source);
    pthread_join(thread, NULL);
    cr_assert_eq(archive_read(&source, NULL, &totals, &error), LOOM_E_CORRUPT);
    close(ends[1]);
}

Test(archive, a_full_disk_is_reported)
{
    struct archive_fd out = {.fd = open("/dev/full", O_WRONLY), .name = "full.loom"};
    struct archive_sink sink = {archive_fd_put, &out};
    struct archive_totals totals;
    struct error error;

    cr_assert_geq(out.fd, 0);
    cr_assert_eq(write_archive(&sink, &totals, &error), LOOM_E_NOSPACE);
    cr_assert(strstr(error.text, "full.loom: cannot write"), "%s", error.text);
    close(out.fd);
}

/* ---- directories ---------------------------------------------------------------------------------- */

static int unpack(struct disk *disk, const char *dir, struct error *error)
{
    struct archive_totals totals;

    buffer.taken = 0;
    return archive_unpack(&from_buffer, disk, dir, NULL, NULL, &totals, error);
}

Test(archive, into_a_real_directory_and_out_of_it)
{
    const char *dir = scratch_path("restored");
    struct archive_writer writer;
    struct archive_totals totals;
    struct error error;
    char path[600];
    static struct buffer again;

    members[1].bytes = 600000;
    make_buffer();
    cr_assert_eq(unpack(disk_real(), dir, &error), 0, "%s", error.text);
    cr_assert_eq(archive_begin(&writer, &(struct archive_sink){buffer_put, &again}, N_MEMBERS, all_bytes(), NULL), 0);
    for (size_t i = 0; i < N_MEMBERS; i++) archive_add_file(&writer, dir, members[i].name, members[i].bytes);
    cr_assert_eq(archive_end(&writer, &totals, NULL), 0);
    again.chunk = 100000;
    check_source(&(struct archive_source){buffer_get, &again});
    cr_assert_eq(unpack(disk_real(), dir, &error), LOOM_E_BUSY);
    cr_assert(strstr(error.text, "not empty"), "%s", error.text);
    for (size_t i = 0; i < N_MEMBERS; i++) {
        snprintf(path, sizeof path, "%s/%s", dir, members[i].name);
        cr_assert_eq(unlink(path), 0, "%s", path);
    }
    cr_assert_eq(rmdir(dir), 0, "something else was there");
}

Test(archive, the_lock_file_is_no_member)
{
    struct archive_writer writer;
    struct error error;

    cr_assert_eq(archive_begin(&writer, &to_buffer, 2, 100, NULL), 0);
    cr_assert_eq(archive_member(&writer, "lock", 6, &error), LOOM_E_INVALID);
}

Test(archive, a_damaged_one_leaves_nothing)
{
    struct fake_disk *fake = fake_disk_new();
    struct error error;

    fake_disk_put(fake, "/d/lock", "1", 1);
    make_buffer();
    for (size_t i = 0; i < buffer.bytes; i += 13) {
        buffer.at[i] ^= 1;
        cr_assert_eq(unpack(&fake->disk, "/d", &error), LOOM_E_CORRUPT);
        buffer.at[i] ^= 1;
        cr_assert_eq(fake_disk_count(fake, ""), 1, "byte %zu", i);
        cr_assert_eq(fake_disk_open(fake), 0);
    }
    cr_assert_eq(unpack(&fake->disk, "/d", &error), 0, "%s", error.text);
    cr_assert_eq(fake_disk_count(fake, ""), 1 + (int)N_MEMBERS);
    cr_assert_eq(fake->n_early, 0);
    fake_disk_free(fake);
}

Test(archive, the_same_name_twice)
{
    struct fake_disk *fake = fake_disk_new();
    struct error error;

    forge_head(ARCHIVE_VERSION, 2, 0);
    forge_member("a.dat", 5, 0);
    forge_member("a.dat", 5, 0);
    forge_end(2, 0);
    cr_assert_eq(unpack(&fake->disk, "/d", &error), LOOM_E_CORRUPT);
    cr_assert(strstr(error.text, "contains a.dat twice"), "%s", error.text);
    cr_assert_eq(fake_disk_count(fake, ""), 0);
    fake_disk_free(fake);
}

static void every_call(int fail_errno, bool on, int code)
{
    struct fake_disk *fake = fake_disk_new();
    struct error error;
    uint64_t k;

    make_buffer();
    for (k = 1;; k++) {
        int rc;

        fake->n_calls = 0;
        fake->failed = false;
        fake->fail_at = k;
        fake->fail_on = on;
        fake->fail_errno = fail_errno;
        rc = unpack(&fake->disk, "/d", &error);
        fake->fail_at = 0;
        cr_assert_eq(fake_disk_open(fake), 0);
        if (!fake->failed) break;
        cr_assert_eq(rc, code, "call %llu: %d: %s", (unsigned long long)k, rc, error.text);
        if (!on) cr_assert_eq(fake_disk_count(fake, ""), 0, "call %llu: files are left", (unsigned long long)k);
        /* Without its manifest no directory is a data directory; with it, it has all the rest. */
        if (fake_disk_file(fake, "/d/snapshot-00000001.manifest") != NULL)
            cr_assert_eq(fake_disk_count(fake, ".part"), 0);
        for (size_t i = 0; i < N_MEMBERS; i++) {
            char path[200];

            snprintf(path, sizeof path, "/d/%s", members[i].name);
            fake_disk_remove(fake, path);
            strcat(path, ".part");
            fake_disk_remove(fake, path);
        }
    }
    cr_assert_gt(k, 15u);
    cr_assert_eq(fake->n_early, 0);
    fake_disk_free(fake);
}

Test(archive, every_call_fails_once) { every_call(EIO, false, LOOM_E_IO); }
Test(archive, every_call_finds_no_space) { every_call(ENOSPC, false, LOOM_E_NOSPACE); }
Test(archive, every_call_is_the_last) { every_call(EIO, true, LOOM_E_IO); }

Test(archive, every_allocation_fails_once)
{
    struct fake_disk *fake = fake_disk_new();
    uint64_t before = mem_total_used(), asked;

    make_buffer();
    for (uint64_t k = 1;; k++) {
        struct error error = {0};
        int rc;

        mem_fail_at(k);
        rc = unpack(&fake->disk, "/d", &error);
        asked = mem_count();
        mem_fail_at(0);
        cr_assert_eq(mem_total_used(), before);
        if (asked < k) break;
        cr_assert_eq(rc, LOOM_E_NOMEM, "%s", error.text);
        cr_assert_eq(fake_disk_count(fake, ""), 0);
    }
    fake_disk_free(fake);
}
