/* This benchmark measures the rate of small, individually synced writes on a disk, without a server.
 *
 *   fdatasync FILE append|overwrite BYTES SECONDS
 *
 * - append: Each write extends the file, so the file size must also be synced.
 * - overwrite: The file is first filled with zeros, so only data must be synced.
 *
 * One write is in progress at a time. The output is one JSON object in the format of loadgen.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { FILL_BYTES = 16 << 20, SAMPLES_MAX = 1 << 20 };

static void die(const char *what)
{
    fprintf(stderr, "fdatasync: %s: %s\n", what, strerror(errno));
    exit(3);
}

static uint64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static int by_size(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

static void fill(int fd)
{
    static char zeros[1 << 20];

    for (off_t at = 0; at < FILL_BYTES; at += (off_t)sizeof zeros)
        if (pwrite(fd, zeros, sizeof zeros, at) != (ssize_t)sizeof zeros) die("filling");
    if (fsync(fd) != 0) die("fsync");
}

int main(int argc, char **argv)
{
    static uint32_t us[SAMPLES_MAX];
    static char record[1 << 16];
    int overwrites = argc == 5 && strcmp(argv[2], "overwrite") == 0;
    size_t bytes = argc == 5 ? strtoul(argv[3], NULL, 10) : 0;
    double seconds = argc == 5 ? atof(argv[4]) : 0;

    if (bytes == 0 || bytes > sizeof record || seconds <= 0) {
        fprintf(stderr, "usage: fdatasync FILE append|overwrite BYTES SECONDS\n");
        return 2;
    }
    int fd = open(argv[1], O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    if (fd < 0) die(argv[1]);
    if (overwrites) fill(fd);
    memset(record, 'x', bytes);
    uint64_t start_ns = now_ns(), ns = start_ns, n = 0;
    off_t at = 0;

    while (n < SAMPLES_MAX && (double)(ns - start_ns) < seconds * 1e9) {
        uint64_t before_ns = ns;

        if (overwrites && at + (off_t)bytes > FILL_BYTES) at = 0;
        if (pwrite(fd, record, bytes, at) != (ssize_t)bytes) die("write");
        if (fdatasync(fd) != 0) die("fdatasync");
        at += (off_t)bytes;
        ns = now_ns();
        us[n++] = (uint32_t)((ns - before_ns) / 1000);
    }
    qsort(us, n, sizeof us[0], by_size);
    printf("{\"ops\":%lu,\"seconds\":%.4f,\"rps\":%.1f,\"p50\":%u,\"p99\":%u,\"max\":%u}\n", n,
           (double)(ns - start_ns) / 1e9, (double)n * 1e9 / (double)(ns - start_ns), us[n / 2], us[n * 99 / 100],
           us[n - 1]);
    close(fd);
    return unlink(argv[1]) == 0 ? 0 : 3;
}
