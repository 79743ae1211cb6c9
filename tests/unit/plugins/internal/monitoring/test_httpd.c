/* This file tests the listeners, routes and responses of the HTTP server. test_httpd_limits.c tests its limits and
 * timeouts. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "tests/unit/core/server/http_kit.h"

#define GET(path) "GET " path " HTTP/1.1\r\nHost: x\r\n\r\n"

static struct http_kit kit;
static struct http_client client;

static int say_text(void *arg, struct loom_writer *out)
{
    const char *text = arg;

    out->write(out, text, strlen(text));
    return 200;
}

static void open_kit(void)
{
    kit_open(&kit);
    kit_start(&kit);
}
static void close_kit(void) { kit_close(&kit); }

TestSuite(httpd, .init = open_kit, .fini = close_kit);

Test(httpd, answers_get)
{
    kit_serve(&kit, "/metrics", say_text, "up 1\n");
    cr_assert_eq(ask(&kit, &client, GET("/metrics")), 200);
    cr_assert_not_null(strstr(client.in, "Content-Length: 5\r\n"));
    cr_assert_not_null(strstr(client.in, "Content-Type: text/plain\r\n"));
    cr_assert_str_eq(strstr(client.in, "\r\n\r\n"), "\r\n\r\nup 1\n");
    cr_assert_eq(ask(&kit, &client, GET("/metrics?name=up")), 200, "a query does not matter");
    cr_assert_eq(ask(&kit, &client, GET("/metric")), 404);
    cr_assert_eq(ask(&kit, &client, GET("/metrics/")), 404);
}

Test(httpd, answers_head_without_a_body)
{
    kit_serve(&kit, "/metrics", say_text, "up 1\n");
    cr_assert(client_open(&client, "127.0.0.1", kit.port));
    client_say(&kit, &client, "HEAD /metrics HTTP/1.1\r\nConnection: close\r\n\r\n");
    cr_assert(client_ends(&kit, &client));
    cr_assert_eq(status_of(&client), 200);
    cr_assert_not_null(strstr(client.in, "Content-Length: 5\r\n"));
    cr_assert_str_eq(strstr(client.in, "\r\n\r\n"), "\r\n\r\n");
    client_end(&client);
    cr_assert_eq(ask(&kit, &client, "HEAD /nothing HTTP/1.1\r\n\r\n"), 404);
    cr_assert_str_eq(strstr(client.in, "\r\n\r\n"), "\r\n\r\n");
}

/* Wherever the bytes were cut; and what follows the request does not reset the connection. */
Test(httpd, a_connection_carries_one_request)
{
    static const char all[] = "GET /a HTTP/1.1\r\nConnection: keep-alive\r\n\r\n" GET("/b");
    const size_t n = sizeof all - 1;

    kit_serve(&kit, "/a", say_text, "<a>");
    kit_serve(&kit, "/b", say_text, "<b>");
    for (size_t cut = 0; cut <= n; cut += 7) {
        cr_assert(client_open(&client, "127.0.0.1", kit.port));
        client_send(&kit, &client, all, cut);
        client_send(&kit, &client, all + cut, n - cut);
        cr_assert(client_ends(&kit, &client) && !client.reset, "cut at %zu", cut);
        cr_assert_str_eq(strstr(client.in, "Connection: "), "Connection: close\r\n\r\n<a>");
        client_end(&client);
    }
}

Test(httpd, one_byte_at_a_time_is_a_request_too)
{
    const char *request = GET("/a");

    kit_serve(&kit, "/a", say_text, "a");
    cr_assert(client_open(&client, "127.0.0.1", kit.port));
    for (; *request != '\0'; request++) client_send(&kit, &client, request, 1);
    cr_assert(client_answers(&kit, &client, 1, false));
    cr_assert_eq(status_of(&client), 200);
    client_end(&client);
}

Test(httpd, refuses_what_is_no_get)
{
    static const struct {
        const char *request;
        int status;
    } all[] = {{"POST /a HTTP/1.1\r\n\r\n", 405},
               {"nonsense\r\n\r\n", 400},
               {"GET /a HTTP/2.0\r\n\r\n", 505},
               {"GET /a HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc", 413},
               {"\x16\x03\x01\x02\n", 400}};

    kit_serve(&kit, "/a", say_text, "a");
    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        cr_assert(client_open(&client, "127.0.0.1", kit.port));
        client_say(&kit, &client, all[i].request);
        cr_assert(client_ends(&kit, &client), "%s", all[i].request);
        cr_assert_eq(status_of(&client), all[i].status, "%s: %s", all[i].request, client.in);
        client_end(&client);
    }
    cr_assert_eq(ask(&kit, &client, GET("/a")), 200, "others are served on");
}

/* ---- bodies --------------------------------------------------------------------------------- */

static int say_much(void *arg, struct loom_writer *out)
{
    static const char block[1000] = {'x'};
    size_t n = *(size_t *)arg;

    while (n > 0) {
        size_t piece = n < sizeof block ? n : sizeof block;
        out->write(out, block, piece);
        n -= piece;
    }
    if (*(size_t *)arg > 1 << 20) out->write(out, "x", 1); /* A later write must not hide the failure. */
    return 200;
}

static int fail_to_say(void *arg, struct loom_writer *out)
{
    (void)arg;
    out->write(out, "half a truth", 12);
    return LOOM_E_NOMEM;
}

static int stopping(void *arg, struct loom_writer *out)
{
    (void)arg, (void)out;
    return 503;
}

Test(httpd, bodies_are_whole_or_not_at_all)
{
    size_t n = 20000, too_much = 16 << 20;

    kit_serve(&kit, "/much", say_much, &n);
    kit_serve(&kit, "/bad", fail_to_say, NULL);
    kit_serve(&kit, "/empty", stopping, NULL);
    cr_assert_eq(ask(&kit, &client, GET("/much")), 200);
    cr_assert_not_null(strstr(client.in, "Content-Length: 20000\r\n"));
    cr_assert_eq(client.in + client.n - strstr(client.in, "\r\n\r\n"), 20004);
    n = too_much + 1;
    cr_assert_eq(ask(&kit, &client, GET("/much")), 500);
    cr_assert_eq(ask(&kit, &client, GET("/bad")), 500);
    cr_assert_null(strstr(client.in, "truth"));
    cr_assert_eq(ask(&kit, &client, GET("/empty")), 503);
    cr_assert_not_null(strstr(client.in, "Content-Length: 0\r\n"));
}

/* ---- routes and listeners ------------------------------------------------------------------- */

static int serve(const char *bind, uint32_t port, const char *path, const void *owner, struct error *error)
{
    const struct httpd_route route = {.bind = bind,
                                      .port = port,
                                      .path = path,
                                      .content_type = "text/plain",
                                      .body = say_text,
                                      .arg = "a",
                                      .owner = owner};

    error->text[0] = '\0';
    return httpd_serve(kit.httpd, &route, error);
}

static uint32_t n_listeners(void)
{
    struct httpd_stats stats;

    httpd_stats(kit.httpd, &stats);
    return stats.n_listeners;
}

Test(httpd, localhost_is_both_families)
{
    struct error error;
    bool six;

    cr_assert_eq(serve("localhost", kit.port, "/a", &kit, &error), 0, "%s", error.text);
    cr_assert_eq(ask(&kit, &client, GET("/a")), 200);
    six = client_open(&client, "::1", kit.port);
    cr_assert_eq(n_listeners(), six ? 2u : 1u, "a machine without ::1 has one of them");
    if (six) {
        client_say(&kit, &client, GET("/a"));
        cr_assert(client_answers(&kit, &client, 1, false));
        cr_assert_eq(status_of(&client), 200);
        client_end(&client);
    }
}

Test(httpd, paths_share_a_port_and_go_with_their_owner)
{
    struct error error;
    static char first, second; /* owners: their addresses */

    cr_assert_eq(serve("127.0.0.1", kit.port, "/a", &first, &error), 0, "%s", error.text);
    cr_assert_eq(serve("127.0.0.1", kit.port, "/b", &second, &error), 0, "%s", error.text);
    cr_assert_eq(n_listeners(), 1u);
    cr_assert_eq(serve("127.0.0.1", kit.port, "/a", &second, &error), LOOM_E_CONFIG);
    cr_assert_not_null(strstr(error.text, "already served"), "%s", error.text);
    cr_assert_eq(ask(&kit, &client, GET("/a")), 200, "the first one stays");
    httpd_remove_routes(kit.httpd, &first);
    cr_assert_eq(ask(&kit, &client, GET("/a")), 404);
    cr_assert_eq(ask(&kit, &client, GET("/b")), 200);
    cr_assert(client_open(&client, "127.0.0.1", kit.port));
    client_say(&kit, &client, "GET /b");
    httpd_remove_routes(kit.httpd, &second);
    cr_assert(client_ends(&kit, &client), "the last path takes the clients along");
    cr_assert_eq(client.n, 0u);
    client_end(&client);
    cr_assert_eq(n_listeners(), 0u);
    cr_assert_not(client_open(&client, "127.0.0.1", kit.port), "and closes the port");
    cr_assert_eq(serve("127.0.0.1", kit.port, "/c", &first, &error), 0, "%s", error.text);
}

Test(httpd, port_0_is_off)
{
    struct error error;

    cr_assert_eq(serve("127.0.0.1", 0, "/a", &kit, &error), 0);
    cr_assert_eq(n_listeners(), 0u);
}

Test(httpd, refuses_with_a_sentence_and_leaves_nothing)
{
    static const struct {
        const char *bind, *path, *word;
        int code;
    } all[] = {{"0.0.0.0", "/a", "server.allow_open", LOOM_E_CONFIG},
               {"127.0.0.1, 0.0.0.0", "/a", "server.requirepass", LOOM_E_CONFIG},
               {"*", "/a", "server.allow_open", LOOM_E_CONFIG},
               {"nowhere", "/a", "numeric addresses", LOOM_E_CONFIG},
               {"127.0.0.1", "a", "expected /", LOOM_E_CONFIG},
               {"127.0.0.1", "/a b", "without whitespace", LOOM_E_CONFIG}};
    struct error error;

    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        cr_assert_eq(serve(all[i].bind, kit.port, all[i].path, &kit, &error), all[i].code);
        cr_assert_not_null(strstr(error.text, all[i].word), "%s", error.text);
        cr_assert_eq(n_listeners(), 0u);
    }
}

Test(httpd, a_port_that_is_taken_is_an_error)
{
    struct http_kit other;
    struct error error;

    kit_open(&other);
    kit_start(&other);
    kit_serve(&other, "/x", say_text, "x");
    cr_assert_eq(serve("127.0.0.2, 127.0.0.1", other.port, "/a", &kit, &error), LOOM_E_IO);
    cr_assert_not_null(strstr(error.text, "127.0.0.1 port"), "%s", error.text);
    cr_assert_eq(n_listeners(), 0u, "127.0.0.2 has been let go again");
    httpd_close(other.httpd);
    uv_run(&other.uv, UV_RUN_DEFAULT);
    cr_assert_eq(uv_loop_close(&other.uv), 0);
}

Test(httpd, an_open_address_may_be_allowed)
{
    struct error error;

    kit_close(&kit);
    kit_open(&kit);
    kit.settings.allow_open = true;
    kit_start(&kit);
    cr_assert_eq(serve("*", kit.port, "/a", &kit, &error), 0, "%s", error.text);
    cr_assert_eq(ask(&kit, &client, GET("/a")), 200);
    cr_assert_eq(serve("*", kit.port, "/b", &kit, &error), 0, "%s", error.text);
    cr_assert_eq(n_listeners(), 1u);
}

Test(httpd, each_address_family_may_have_its_own_listener)
{
    struct error error;

    kit_close(&kit);
    kit_open(&kit);
    kit.settings.allow_open = true;
    kit_start(&kit);
    cr_assert_eq(serve("*", kit.port, "/a", &kit, &error), 0, "%s", error.text);
    if (!client_open(&client, "::1", kit.port)) cr_skip_test("this machine has no IPv6");
    client_end(&client);
    kit.port = free_port();
    cr_assert_eq(serve("::, 0.0.0.0", kit.port, "/a", &kit, &error), 0, "one family each: %s", error.text);
}
