/* This file tests the routes of the HTTP server that have a handler. */
#include <criterion/criterion.h>
#include <string.h>

#include "core/base/clock.h"
#include "tests/unit/core/server/http_kit.h"

#define GET(path) "GET " path " HTTP/1.1\r\n\r\n"
#define N_CLIENTS 20

static struct http_kit kit;
static struct http_client clients[N_CLIENTS], probe;
static unsigned n_calls, n_abandoned;
static const int handler_owner;

/* The path /app/busy always has more work, and /app/wait responds only when it is late. */
static void handle(void *arg, struct httpd_exchange *exchange)
{
    (void)arg;
    n_calls++;
    if (exchange->is_late) httpd_respond(exchange, 503, "text/plain", "", slice_of_text("late"));
    else if (slice_equal_text(exchange->request.path, "/app/busy")) httpd_resume(exchange);
    else if (!slice_equal_text(exchange->request.path, "/app/wait"))
        httpd_respond(exchange, 200, "text/plain", "X-Test: 1\r\n", exchange->request.body);
}

static void abandon(struct httpd_exchange *exchange)
{
    (void)exchange;
    n_abandoned++;
}

static int answer_probe(void *arg, struct loom_writer *out)
{
    (void)arg, (void)out;
    return 200;
}

static void start_with_handler(void)
{
    const struct httpd_route route = {.bind = "127.0.0.1",
                                      .port = kit.port,
                                      .path = "/app",
                                      .content_type = "",
                                      .handle = handle,
                                      .abandon = abandon,
                                      .owner = &handler_owner};
    struct error error = {0};

    kit_start(&kit);
    kit_serve(&kit, "/livez", answer_probe, NULL);
    cr_assert_eq(httpd_serve(kit.httpd, &route, &error), 0, "%s", error.text);
}

static void open_clients(size_t n, const char *request)
{
    uint64_t until_ns = clock_monotonic_ns() + HTTP_KIT_TIMEOUT_MS * 1000000ull;
    struct httpd_stats stats = {0};

    for (size_t i = 0; i < n; i++) {
        cr_assert(client_open(&clients[i], "127.0.0.1", kit.port));
        client_say(&kit, &clients[i], request);
    }
    while ((stats.n_clients < n || n_calls < n) && clock_monotonic_ns() < until_ns) {
        kit_turn(&kit.uv, -1);
        httpd_stats(kit.httpd, &stats);
    }
    cr_assert_eq(stats.n_clients, n);
}

static void open_kit(void) { kit_open(&kit); }
static void close_kit(void) { kit_close(&kit); }

TestSuite(httpd_handlers, .init = open_kit, .fini = close_kit);

Test(httpd_handlers, only_a_handler_gets_post_and_subpaths)
{
    start_with_handler();
    cr_assert_eq(ask(&kit, &probe, "POST /app/x HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc"), 200);
    cr_assert_not_null(strstr(probe.in, "\r\nX-Test: 1\r\n\r\nabc"));
    cr_assert_eq(ask(&kit, &probe, GET("/app")), 200);
    cr_assert_eq(ask(&kit, &probe, GET("/apple")), 404);
    cr_assert_eq(ask(&kit, &probe, GET("/livez/x")), 404);
    cr_assert_eq(ask(&kit, &probe, "POST /livez HTTP/1.1\r\n\r\n"), 405);
}

Test(httpd_handlers, a_probe_waits_for_at_most_one_call)
{
    kit.settings.handle_ms = UINT32_MAX;
    start_with_handler();
    open_clients(N_CLIENTS, GET("/app/busy"));
    /* The server looks for probes in every iteration, and an iteration makes one call. */
    for (unsigned i = 0, before = n_calls; i < 3 * N_CLIENTS; i++) {
        uv_run(&kit.uv, UV_RUN_NOWAIT);
        cr_assert_eq(n_calls, before + i + 1);
    }
    cr_assert_eq(ask(&kit, &probe, GET("/livez")), 200);
    httpd_remove_routes(kit.httpd, &handler_owner);
    cr_assert_eq(n_abandoned, N_CLIENTS);
}

Test(httpd_handlers, a_late_handler_is_called_again)
{
    kit.settings.handle_ms = 1;
    start_with_handler();
    cr_assert_eq(ask(&kit, &probe, GET("/app/wait")), 503);
    cr_assert_eq(n_abandoned, 0);
}

Test(httpd_handlers, a_displaced_request_is_abandoned)
{
    kit.settings.handle_ms = UINT32_MAX;
    kit.settings.clients_max = 2;
    start_with_handler();
    open_clients(2, GET("/app/wait"));
    cr_assert_eq(ask(&kit, &probe, GET("/livez")), 200);
    cr_assert_eq(n_abandoned, 1);
}
