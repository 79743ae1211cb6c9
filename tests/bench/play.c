/* This program replays commands from a file, so that every server receives the same workload.
 *
 *   play FILE PORT...        (connections are assigned to the ports of 127.0.0.1 round-robin)
 *
 * The file is a sequence of batches. Each has three 32-bit numbers (connection, replies, bytes), followed by that many
 * bytes of RESP. A connection sends its next batch after all replies to the previous batch have arrived. The program
 * prints the elapsed seconds. It exits with code 1 on an error reply.
 */
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define CONNECTIONS_MAX 256
#define SILENCE_MS 60000

struct head {
    uint32_t connection, n_replies, bytes;
};
static struct connection {
    int fd;
    size_t next;     /* in the file: where to look for its next batch */
    long owed, skip; /* values still to come; bytes of a bulk string */
    size_t line_bytes;
    char line[256];
} connections[CONNECTIONS_MAX];
static const char *file;
static size_t file_bytes;

/* false: it has none left. */
static bool send_batch(uint32_t i)
{
    struct connection *c = &connections[i];
    struct head head;

    do {
        if (c->next >= file_bytes) return false;
        memcpy(&head, file + c->next, sizeof head);
        c->next += sizeof head + head.bytes;
    } while (head.connection != i);
    if (write(c->fd, file + c->next - head.bytes, head.bytes) != head.bytes) err(1, "write");
    c->owed = head.n_replies;
    return true;
}

static void take_line(struct connection *c)
{
    c->line[c->line_bytes] = '\0';
    c->line_bytes = 0;
    long n = atol(c->line + 1);

    if (c->line[0] == '-') errx(1, "%s", c->line);
    if (c->line[0] == '$' && n >= 0) c->skip = n + 2;
    c->owed += (c->line[0] == '*' && n > 0 ? n : 0) - 1;
}

static void receive(struct connection *c)
{
    static char buffer[1 << 16];
    ssize_t n = read(c->fd, buffer, sizeof buffer);

    if (n <= 0) errx(1, "the server has closed the connection");
    for (ssize_t i = 0; i < n; i++) {
        if (c->skip > 0) c->skip--;
        else if (buffer[i] == '\n') take_line(c);
        else if (c->line_bytes + 1 < sizeof c->line) c->line[c->line_bytes++] = buffer[i];
    }
}

static int connect_to(const char *port)
{
    struct sockaddr_in to = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(port)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;

    if (fd < 0 || connect(fd, (struct sockaddr *)&to, sizeof to) != 0) err(1, "port %s", port);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return fd;
}

/* Returns how many connections it has. */
static uint32_t map_file(const char *path)
{
    int fd = open(path, O_RDONLY);
    uint32_t n = 0;
    struct head head;

    if (fd < 0) err(1, "%s", path);
    file_bytes = (size_t)lseek(fd, 0, SEEK_END);
    file = mmap(NULL, file_bytes, PROT_READ, MAP_PRIVATE, fd, 0);
    if (file == MAP_FAILED) err(1, "%s", path);
    for (size_t at = 0; at < file_bytes; at += sizeof head + head.bytes) {
        memcpy(&head, file + at, sizeof head);
        if (head.connection >= CONNECTIONS_MAX) errx(1, "too many connections");
        if (head.connection >= n) n = head.connection + 1;
    }
    close(fd);
    return n;
}

static double now_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

int main(int argc, char **argv)
{
    if (argc < 3) errx(2, "usage: play FILE PORT...");
    uint32_t n = map_file(argv[1]), n_busy = 0;
    int poller = epoll_create1(0);

    for (uint32_t i = 0; i < n; i++) {
        connections[i].fd = connect_to(argv[2 + i % (uint32_t)(argc - 2)]);
        epoll_ctl(poller, EPOLL_CTL_ADD, connections[i].fd, &(struct epoll_event){EPOLLIN, {.u32 = i}});
    }
    double began_s = now_s();

    for (uint32_t i = 0; i < n; i++) n_busy += send_batch(i);
    while (n_busy > 0) {
        struct epoll_event events[CONNECTIONS_MAX];
        int n_events = epoll_wait(poller, events, CONNECTIONS_MAX, SILENCE_MS);

        if (n_events == 0) errx(1, "no reply for a minute");
        for (int k = 0; k < n_events; k++) {
            struct connection *c = &connections[events[k].data.u32];

            receive(c);
            if (c->owed == 0 && c->skip == 0 && !send_batch(events[k].data.u32)) n_busy--;
        }
    }
    printf("%f\n", now_s() - began_s);
    return 0;
}
