/* This program replays a trace against a server, as an application that uses it as a look-aside cache.
 *
 *   replay resp|meta PORT MEDIAN_BYTES PIPELINE < TRACE
 *
 * Each line of the trace begins with a key, which ends at a comma. The program asks for the lengths of up to PIPELINE
 * distinct keys, and then writes those that are missing. A key's size depends only on its name, and is log-uniform
 * between a quarter and four times the median. The result is one JSON object. Any unexpected reply ends the program.
 */
#include <arpa/inet.h>
#include <err.h>
#include <inttypes.h>
#include <math.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PIPELINE_MAX 256
#define MEDIAN_MAX 250000 /* memcached refuses items of 1 MiB. */

static struct {
    bool is_meta;
    double median_bytes;
    FILE *requests, *replies;
    uint64_t n_requests, n_misses, requested_bytes, missed_bytes;
    uint32_t n_writes_owed; /* Writes whose replies precede those of the next reads. */
} run;

/* This is FNV-1a, followed by the finalizer of SplitMix64. */
static uint64_t hash_of(const char *line)
{
    uint64_t hash = 0xcbf29ce484222325u;

    for (; strchr(",\r\n", *line) == NULL; line++) hash = (hash ^ (uint8_t)*line) * 0x100000001b3u;
    hash = (hash ^ hash >> 30) * 0xbf58476d1ce4e5b9u;
    hash = (hash ^ hash >> 27) * 0x94d049bb133111ebu;
    return hash ^ hash >> 31;
}

static long size_of(uint64_t key) { return lround(run.median_bytes * pow(4, (double)(key >> 11) / 0x1p52 - 1)); }

static void connect_to(int port)
{
    struct sockaddr_in to = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    static char buffer[1 << 18];

    if (fd < 0 || connect(fd, (struct sockaddr *)&to, sizeof to) != 0) err(1, "port %d", port);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){.tv_sec = 60}, sizeof(struct timeval));
    if ((run.requests = fdopen(fd, "w")) == NULL || (run.replies = fdopen(dup(fd), "r")) == NULL) err(1, "fdopen");
    setvbuf(run.requests, buffer, _IOFBF, sizeof buffer);
}

static const char *next_reply(void)
{
    static char line[256];

    if (fflush(run.requests) != 0 || fgets(line, sizeof line, run.replies) == NULL) errx(1, "the server sent no reply");
    return line;
}

static void finish_writes(void)
{
    for (; run.n_writes_owed > 0; run.n_writes_owed--) {
        const char *reply = next_reply();

        /* memcached refuses a write now and then, if it finds no victim of that size. The key then misses again. */
        if (run.is_meta && strcmp(reply, "SERVER_ERROR out of memory storing object\r\n") == 0) continue;
        if (strcmp(reply, run.is_meta ? "HD\r\n" : "+OK\r\n") != 0) errx(1, "a write failed: %s", reply);
    }
}

static bool is_hit(uint64_t key)
{
    const char *reply = next_reply();
    long bytes;

    if (strcmp(reply, run.is_meta ? "EN\r\n" : ":0\r\n") == 0) return false;
    if (sscanf(reply, run.is_meta ? "HD s%ld" : ":%ld", &bytes) != 1 || bytes != size_of(key))
        errx(1, "expected a value of %ld bytes: %s", size_of(key), reply);
    return true;
}

static void send_write(uint64_t key)
{
    static char value[4 * MEDIAN_MAX];

    fprintf(run.requests,
            run.is_meta ? "ms %016" PRIx64 " %ld\r\n" : "*3\r\n$3\r\nSET\r\n$16\r\n%016" PRIx64 "\r\n$%ld\r\n", key,
            size_of(key));
    fwrite(value, 1, (size_t)size_of(key), run.requests);
    fputs("\r\n", run.requests);
    run.n_writes_owed++;
}

static void request_keys(const uint64_t *keys, int n)
{
    bool hits[PIPELINE_MAX];

    for (int i = 0; i < n; i++)
        fprintf(run.requests,
                run.is_meta ? "mg %016" PRIx64 " s\r\n" : "*2\r\n$6\r\nSTRLEN\r\n$16\r\n%016" PRIx64 "\r\n", keys[i]);
    finish_writes();
    for (int i = 0; i < n; i++) hits[i] = is_hit(keys[i]);
    for (int i = 0; i < n; i++) {
        run.n_requests++;
        run.requested_bytes += (uint64_t)size_of(keys[i]);
        if (hits[i]) continue;
        run.n_misses++;
        run.missed_bytes += (uint64_t)size_of(keys[i]);
        send_write(keys[i]);
    }
}

int main(int argc, char **argv)
{
    uint64_t keys[PIPELINE_MAX];
    int n = 0, pipeline = argc == 5 ? atoi(argv[4]) : 0;
    char *line = NULL;
    size_t capacity = 0;

    if (pipeline < 1 || pipeline > PIPELINE_MAX || (run.median_bytes = atoi(argv[3])) < 4 ||
        run.median_bytes > MEDIAN_MAX)
        errx(2, "usage: replay resp|meta PORT MEDIAN_BYTES PIPELINE < TRACE");
    run.is_meta = strcmp(argv[1], "meta") == 0;
    connect_to(atoi(argv[2]));
    while (getline(&line, &capacity, stdin) > 0) {
        uint64_t key = hash_of(line);
        bool is_due = n == pipeline;

        /* A repeated key must see the write that its first miss causes. */
        for (int i = 0; i < n; i++) is_due |= keys[i] == key;
        if (is_due) {
            request_keys(keys, n);
            n = 0;
        }
        keys[n++] = key;
    }
    request_keys(keys, n);
    finish_writes();
    printf("{\"requests\": %" PRIu64 ", \"misses\": %" PRIu64 ", \"requested_bytes\": %" PRIu64
           ", \"missed_bytes\": %" PRIu64 "}\n",
           run.n_requests, run.n_misses, run.requested_bytes, run.missed_bytes);
    free(line);
    return 0;
}
