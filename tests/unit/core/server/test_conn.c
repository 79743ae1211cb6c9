/* This file tests one connection of a running event loop, over a socket pair. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/server/conn.h"
#include "core/server/listen.h"
#include "core/server/module.h"
#include "tests/kit/commands_kit.h"
#include "tests/unit/core/server/server_kit.h"

#define VALUE_BYTES 4000
#define N_VALUES 2000
#define OUTPUT_MAX ((N_VALUES - 10) * (uint64_t)VALUE_BYTES)
#define WAIT_MS 10000

static void say(int fd, const char *bytes, size_t n) { cr_assert_eq(write(fd, bytes, n), (ssize_t)n); }

/* SET k <value>, MGET k k k ...: a reply that is just too long. */
static void ask_too_much(int fd)
{
    char head[64], value[VALUE_BYTES + 2];
    int n = snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n", VALUE_BYTES);

    memset(value, 'v', sizeof value);
    memcpy(value + VALUE_BYTES, "\r\n", 2);
    say(fd, head, (size_t)n);
    say(fd, value, sizeof value);
    n = snprintf(head, sizeof head, "*%d\r\n$4\r\nMGET\r\n", N_VALUES + 1);
    say(fd, head, (size_t)n);
    for (int i = 0; i < N_VALUES; i++) say(fd, "$1\r\nk\r\n", 7);
}

static void read_to_end(int fd)
{
    char bytes[65536];
    ssize_t n;

    do n = read(fd, bytes, sizeof bytes);
    while (n > 0);
}

extern const struct module acl_module;

static struct server_kit kit;
static struct loop *loop;
static int fds[2]; /* the node's, the client's */

static void open_loop(void)
{
    struct error error = {0};

    server_kit_open(&kit, NULL);
    cr_assert_eq(modules_start(&kit.server, MODULE_PREPARE, &error), 0, "%s", error.text);
    if (command_find(slice_of("MGET", 4)) == NULL) commands_kit_register_strings();
    kit.server.limits.args_max = kit.server.limits.max_clients = 100000;
    kit.server.limits.bulk_max = kit.server.limits.query_buffer_max = 1 << 20;
    kit.server.limits.output_buffer_max = OUTPUT_MAX;
    loop = loop_start(&kit.server, 0, &error);
    cr_assert_not_null(loop, "%s", error.text);
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
}

static void close_loop(void)
{
    loop_join(loop);
    loop_release(loop);
    acl_module.stop[MODULE_CLOSE](&kit.server);
    server_kit_close(&kit);
}

TestSuite(conn, .init = open_loop, .fini = close_loop, .timeout = 30);

Test(conn, a_reply_beyond_the_limit_is_not_kept_when_it_is_closed)
{
    uint64_t before, until_ms;

    before = mem_used(MEM_BUFFER);
    listen_pass_to(loop, fds[0]);
    ask_too_much(fds[1]);
    read_to_end(fds[1]);
    close(fds[1]);
    until_ms = clock_unix_ms() + WAIT_MS;
    while (mem_used(MEM_BUFFER) > before + OUTPUT_MAX / 8 && clock_unix_ms() < until_ms) usleep(1000);
    cr_expect_leq(mem_used(MEM_BUFFER), before + OUTPUT_MAX / 8, "%lu bytes are still held",
                  (unsigned long)(mem_used(MEM_BUFFER) - before));
    cr_expect_eq(LOAD_RELAXED(loop->stats.output_overruns), 1);
}

static int seen; /* atomic: the state of the connection, plus one */

static void look(struct loop *on, void *quiet_ms)
{
    struct conn *conn = LIST_FIRST(&on->conns);

    if (conn != NULL) conn_sweep(conn, (uint64_t)(uintptr_t)quiet_ms);
    __atomic_store_n(&seen, conn == NULL ? CONN_CLOSED + 1 : conn->closing + 1, __ATOMIC_RELEASE);
}

static int state_after(uint64_t quiet_ms)
{
    __atomic_store_n(&seen, 0, __ATOMIC_RELEASE);
    cr_assert_eq(loop_post(loop, look, (void *)(uintptr_t)quiet_ms), 0);
    while (__atomic_load_n(&seen, __ATOMIC_ACQUIRE) == 0) usleep(1000);
    return __atomic_load_n(&seen, __ATOMIC_ACQUIRE) - 1;
}

/* A busy machine: the thread that starts them all is late, and their clocks tick. */
Test(loop, a_tick_before_the_threads_are_counted, .init = open_loop, .fini = close_loop)
{
    uint64_t until_ns;

    __atomic_store_n(&kit.server.n_loops, 0, __ATOMIC_RELEASE);
    cr_assert_eq(loop_post(loop, loop_set_tick, (void *)(uintptr_t)1), 0);
    until_ns = clock_monotonic_ns() + 20000000;
    while (clock_monotonic_ns() < until_ns) cr_assert_eq(state_after(0), CONN_CLOSED);
    __atomic_store_n(&kit.server.n_loops, 2, __ATOMIC_RELEASE);
    close(fds[0]);
    close(fds[1]);
}

/* It has been told that nothing follows, has what was said to it, and does neither read nor close.
 */
Test(conn, a_peer_that_lingers_is_not_waited_for_for_ever)
{
    char output[512] = "";

    listen_pass_to(loop, fds[0]);
    say(fds[1], "*1\r\n$4\r\nMGET\r\n*x\r\n", 18);
    while (state_after(0) == CONN_OPEN) usleep(1000);
    cr_expect_eq(state_after(CONN_LINGER_MS), CONN_LINGERING);
    say(fds[1], "*1\r\n$4\r\nMGET\r\n", 14); /* nobody minds */
    cr_expect_eq(state_after(CONN_LINGER_MS + 1), CONN_CLOSED);
    cr_assert_gt(read(fds[1], output, sizeof output - 1), 0);
    cr_expect(strncmp(output, "-ERR wrong number", 17) == 0 && strstr(output, "Protocol error"), "%s", output);
    close(fds[1]);
}

Test(conn, a_peer_that_has_read_everything_is_not_waited_for)
{
    char output[256];

    listen_pass_to(loop, fds[0]);
    say(fds[1], "*x\r\n", 4);
    cr_assert_gt(read(fds[1], output, sizeof output), 0);
    while (state_after(0) != CONN_CLOSED) usleep(1000);
    close(fds[1]);
}

/* ---- the last reply -------------------------------------------------------------------------- */

static int more; /* atomic: there is something to read on both connections */
static int left; /* atomic: conn_close_after_next_reply() has been called, while so many commands were to be served,
                  * less one */

/* hang - a change that takes until there is more. */
static enum execute_action hang(void *arg, struct call *call, const struct store_key *key)
{
    (void)arg, (void)call, (void)key;
    while (!__atomic_load_n(&more, __ATOMIC_ACQUIRE)) usleep(100);
    return EXECUTE_NOW;
}

static void let_hang(struct loop *on, void *arg)
{
    (void)arg;
    on->executor.hooks.propose = hang;
}

/* leave - with a reply, as that of a command that was in progress. */
static void leave(struct loop *on, void *arg)
{
    struct conn *conn = LIST_FIRST(&on->conns);

    (void)arg;
    conn_close_after_next_reply(conn);
    conn_begin_reply(conn);
    reply_raw(&on->reply, "+early\r\n", 8);
    conn_send_reply(conn, false);
    __atomic_store_n(&left, (int)on->n_reads + 1, __ATOMIC_RELEASE);
}

/* While the loop is busy with another one, a command comes and then the answer to the one before:
 * both are found at once, in this order. */
Test(conn, it_does_not_leave_while_a_command_is_read_and_not_served)
{
    static const char get[] = "*2\r\n$3\r\nGET\r\n$1\r\nx\r\n", set[] = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n";
    char output[256] = "";
    ssize_t bytes;
    size_t n = 0;
    int others[2];

    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, others), 0);
    listen_pass_to(loop, others[0]);
    listen_pass_to(loop, fds[0]);
    cr_assert_eq(loop_post(loop, let_hang, NULL), 0);
    say(fds[1], get, sizeof get - 1);
    cr_assert_eq(read(fds[1], output, sizeof output), 5);
    say(others[1], set, sizeof set - 1);
    while (LOAD_RELAXED(loop->stats.bytes_in) < sizeof get + sizeof set - 2) usleep(100);
    say(fds[1], get, sizeof get - 1);
    cr_assert_eq(loop_post(loop, leave, NULL), 0);
    __atomic_store_n(&more, 1, __ATOMIC_RELEASE);
    while ((bytes = read(fds[1], output + n, sizeof output - 1 - n)) > 0) n += (size_t)bytes;
    output[n] = '\0';
    cr_assert_eq(__atomic_load_n(&left, __ATOMIC_ACQUIRE), 2, "that is no test");
    cr_assert_str_eq(output, "+early\r\n$-1\r\n");
    close(fds[1]);
    close(others[1]);
}

static size_t next_read_bytes;

static void note_next_read(struct loop *own, void *unused)
{
    uv_buf_t buffer;

    (void)unused;
    conn_read_buffer(LIST_FIRST(&own->conns), &buffer);
    __atomic_store_n(&next_read_bytes, buffer.len, __ATOMIC_RELEASE);
}

/* next_read_after_set() returns the size of the read that follows a SET with a value of this size. */
static size_t next_read_after_set(size_t bytes)
{
    static char request[150000];
    size_t n = (size_t)sprintf(request, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%zu\r\n", bytes);

    memcpy(request + n + bytes, "\r\n", 2);
    say(fds[1], request, n + bytes + 2);
    cr_assert_eq(read(fds[1], request, 5), 5);
    cr_assert_eq(loop_post(loop, note_next_read, NULL), 0);
    while ((n = __atomic_exchange_n(&next_read_bytes, 0, __ATOMIC_ACQUIRE)) == 0) usleep(100);
    return n;
}

/* Only the bytes of the first read are copied to the blob of a large value. */
Test(conn, the_first_read_is_short_while_the_client_sends_large_values)
{
    listen_pass_to(loop, fds[0]);
    cr_assert_eq(next_read_after_set(140000), 4096);
    cr_assert_eq(next_read_after_set(10), 4096);
    cr_assert_eq(next_read_after_set(40000), 4096);
    cr_assert_eq(next_read_after_set(8000), LOOP_READ_BYTES);
    close(fds[1]);
}
