/* This file implements the TLS relay thread. Each direction buffers the data of one read, and reads
 * again only after that data has been sent. */
#include "plugins/internal/tls/relay.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"

#define RELAY_READ_BYTES 65536u
#define IO_FLAGS (MSG_DONTWAIT | MSG_NOSIGNAL)

struct tls_relay {
    struct tls_session *session;
    int remote_fd, local_fd;
    pthread_t thread;
    bool runs;
    const char *failure; /* Atomic. The TLS error, or NULL. */
    size_t start, bytes; /* Offsets of the start and the end of the unsent data in `plain`. */
    char input[RELAY_READ_BYTES], plain[RELAY_READ_BYTES + TLS_RECORD_BYTES];
};

static bool is_transient_error(ssize_t n) { return n < 0 && (errno == EAGAIN || errno == EINTR); }

/* decrypt_fed(), forward_inbound() and forward_outbound() return false when the connection has
 * ended. */
static bool decrypt_fed(struct tls_relay *r)
{
    ssize_t n = tls_read(r->session, r->plain, sizeof r->plain);

    r->start = 0;
    r->bytes = n > 0 ? (size_t)n : 0;
    if (n == TLS_FAILED) __atomic_store_n(&r->failure, tls_failure(r->session), __ATOMIC_RELEASE);
    return n >= 0;
}

static bool forward_inbound(struct tls_relay *r)
{
    ssize_t n;

    if (r->bytes > 0) {
        n = send(r->local_fd, r->plain + r->start, r->bytes - r->start, IO_FLAGS);
        if (n <= 0) return is_transient_error(n);
        r->start += (size_t)n;
        return r->start < r->bytes || decrypt_fed(r);
    }
    n = recv(r->remote_fd, r->input, sizeof r->input, IO_FLAGS);
    if (n <= 0) return is_transient_error(n);
    tls_feed(r->session, slice_of(r->input, (size_t)n));
    return decrypt_fed(r);
}

static bool forward_outbound(struct tls_relay *r)
{
    char text[TLS_RECORD_BYTES];

    if (tls_output(r->session).len == 0) {
        ssize_t n = recv(r->local_fd, text, sizeof text, IO_FLAGS);

        if (n <= 0) return is_transient_error(n);
        if (!tls_write(r->session, text, (size_t)n)) return r->bytes > 0 || decrypt_fed(r);
    }
    /* Discard the output and keep reading if the send fails, because the server may have sent an
     * alert that explains why. */
    if (tls_send(r->session, r->remote_fd) != 0) tls_sent(r->session, tls_output(r->session).len);
    return true;
}

static void *relay_main(void *arg)
{
    struct tls_relay *r = arg;

    for (bool open = decrypt_fed(r); open;) {
        bool sends = tls_output(r->session).len > 0, delivers = r->bytes > 0;
        struct pollfd ends[] = {
            {r->remote_fd, (short)((delivers ? 0 : POLLIN) | (sends ? POLLOUT : 0)), 0},
            {r->local_fd, (short)((sends ? 0 : POLLIN) | (delivers ? POLLOUT : 0)), 0}};

        /* Exclude the socket, or poll() would report its hangup in a busy loop. */
        if (ends[0].events == 0) ends[0].fd = -1;
        if (poll(ends, 2, -1) < 0 && errno != EINTR) break;
        open = !(ends[1].revents & POLLHUP) && forward_inbound(r) && forward_outbound(r);
    }
    tls_end(r->session);
    tls_send(r->session, r->remote_fd);
    shutdown(r->local_fd, SHUT_RDWR);
    return NULL;
}

/* run_handshake() returns NULL on success, or a description of the failure. */
static const char *run_handshake(struct tls_relay *r, int limit_ms)
{
    const uint64_t end_ms = clock_monotonic_ns() / 1000000 + (uint64_t)limit_ms;

    for (;;) {
        enum tls_result result = tls_handshake(r->session);
        int code = tls_send(r->session, r->remote_fd);
        uint64_t now_ms = clock_monotonic_ns() / 1000000;
        struct pollfd far = {r->remote_fd, tls_output(r->session).len > 0 ? POLLOUT : POLLIN, 0};

        if (result != TLS_MORE) return result == TLS_DONE ? NULL : tls_failure(r->session);
        if (code != 0) return strerror(code);
        if (now_ms >= end_ms || poll(&far, 1, (int)(end_ms - now_ms)) == 0)
            return "the handshake timed out. Check that this port uses TLS";
        ssize_t n = recv(r->remote_fd, r->input, sizeof r->input, IO_FLAGS);

        if (n > 0) tls_feed(r->session, slice_of(r->input, (size_t)n));
        else if (!is_transient_error(n))
            return "the server closed the connection during the handshake. Check that this port "
                   "uses TLS";
    }
}

/* start_thread() starts the relay thread with all signals blocked. Signals must reach the caller's
 * thread, so that they interrupt its blocking calls. */
static bool start_thread(struct tls_relay *r)
{
    sigset_t all, previous;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    r->runs = pthread_create(&r->thread, NULL, relay_main, r) == 0;
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return r->runs;
}

int tls_relay_open(struct tls_context *context, int fd, const char *host, int limit_ms,
                   struct tls_relay **ret, int *ret_fd, struct error *error)
{
    struct tls_relay *r = mem_zalloc(MEM_CONN, sizeof *r);
    int pair[2] = {-1, -1};
    const char *reason = NULL;

    if (r == NULL) {
        close(fd);
        return error_set(error, LOOM_E_NOMEM, "cannot create a TLS connection: out of memory");
    }
    r->remote_fd = fd;
    r->session =
        tls_session_open(context, TLS_ROLE_CLIENT, host != NULL ? TLS_REQUIRE : TLS_IGNORE);
    if (r->session == NULL) reason = "out of memory";
    else if (host != NULL && !tls_expect_host(r->session, host)) reason = "invalid host name";
    else reason = run_handshake(r, limit_ms);
    if (reason == NULL && socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0)
        reason = strerror(errno);
    r->local_fd = pair[0];
    if (reason == NULL && start_thread(r)) {
        *ret = r;
        *ret_fd = pair[1];
        return 0;
    }
    if (pair[1] >= 0) close(pair[1]);
    tls_relay_close(r);
    return error_set(error, LOOM_E_IO, "TLS connection failed: %s",
                     reason != NULL ? reason : "cannot start the relay thread");
}

const char *tls_relay_failure(const struct tls_relay *r)
{
    return r != NULL ? __atomic_load_n(&r->failure, __ATOMIC_ACQUIRE) : NULL;
}

void tls_relay_close(struct tls_relay *r)
{
    if (r == NULL) return;
    if (r->runs) {
        shutdown(r->local_fd, SHUT_RDWR);
        pthread_join(r->thread, NULL);
    }
    if (r->local_fd >= 0) close(r->local_fd);
    close(r->remote_fd);
    tls_session_close(r->session);
    mem_free(MEM_CONN, r);
}
