/* This file tests protocol_memcached.so with the real commands. Every request arrives one byte at a time, unless a test
 * states otherwise. The end-to-end tests compare the common cases with memcached itself. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "core/protocol/reply_reader.h"
#include "tests/kit/memcached_kit.h"
#include "tests/unit/core/command/fixture.h"

static struct fixture f;
static struct memcached_kit kit;
static char last_command[256];
static const char *server_reply; /* The reply to AUTH, INFO, LOOM.FLUSHLATER and any command for the key "bad". */

static size_t answer(struct memcached_kit *self, uint32_t argc, const struct loom_slice *argv,
                     struct loom_reply_item *items)
{
    bool is_prepared = slice_is(argv[0], "auth") || slice_is(argv[0], "info") || slice_is(argv[0], "loom.flushlater") ||
                       (argc > 1 && slice_is(argv[1], "bad"));
    struct loom_slice reply = slice_of_text(is_prepared ? server_reply : fixture_run(&f, argc, argv, NULL));
    size_t n = 0;

    for (size_t i = 0, len = 0; i < argc; i++, len = strlen(last_command))
        snprintf(last_command + len, sizeof last_command - len, "%.*s|", (int)argv[i].len, argv[i].data);
    if (slice_is(argv[0], "auth") && *server_reply == '+') self->requests.is_authenticated = true;
    while (reply.len > 0) {
        struct reply_token token = reply_read(&reply);

        items[n++] = (struct loom_reply_item){token.type, token.n, token.text};
    }
    return n;
}

static void connect_client(void)
{
    memcached_kit_close(&kit);
    memcached_kit_open(&kit);
    kit.answer = answer;
}

static void open_node(void)
{
    fixture_open(&f, &(struct fixture_setup){.types = true});
    server_reply = ERROR("CLUSTERDOWN no leader");
    connect_client();
}

static void close_node(void)
{
    memcached_kit_close(&kit);
    fixture_close(&f);
}

TestSuite(memcached_protocol, .init = open_node, .fini = close_node);

static void expect_text(const char *request, const char *response)
{
    kit.output.len = 0;
    memcached_kit_send(&kit, request, strlen(request), 1);
    cr_expect(kit.output.len == strlen(response) &&
                  (*response == 0 || memcmp(kit.output.data, response, kit.output.len) == 0),
              "%.200s: %.*s", request, (int)kit.output.len, kit.output.data);
}

/* repeated() returns `head`, n times `middle`, and `tail`. The result is valid until the second call after it. */
static const char *repeated(const char *head, const char *middle, size_t n, const char *tail)
{
    static char buffers[2][200000];
    static int turn;
    char *to = stpcpy(buffers[turn ^= 1], head);

    while (n-- > 0) to = stpcpy(to, middle);
    strcpy(to, tail);
    return buffers[turn];
}

#define BAD_FORMAT "CLIENT_ERROR bad command line format\r\n"
#define DOWN "SERVER_ERROR CLUSTERDOWN no leader\r\n"
#define VALUE_A "VALUE a 5 1\r\n1\r\n"

Test(memcached_protocol, classic_commands)
{
    expect_text("set a 5 0 1\r\n0\r\nadd a 0 0 1\r\nx\r\nincr a 3\ndecr a 2 noreply\r\n",
                "STORED\r\nNOT_STORED\r\n3\r\n");
    expect_text("  get a  b a \r\ngat 9 a\r\n", VALUE_A VALUE_A "END\r\n" VALUE_A "END\r\n");
    cr_expect_str_eq(fixture_say(&f, "TTL a"), INT("9"));
    expect_text("ms a 1 E7\r\nx\r\ngets a\r\ncas a 0 0 1 6\r\ny\r\ncas a 0 0 1 7\r\ny\r\nincr a 1\r\n",
                "HD\r\nVALUE a 0 1 7\r\nx\r\nEND\r\nEXISTS\r\nSTORED\r\n"
                "CLIENT_ERROR cannot increment or decrement non-numeric value\r\n");
    expect_text("touch a 0\r\nflush_all 0\r\ndelete a 0\r\n\r\nget\r\nGET a\r\nstats conns\r\n",
                "TOUCHED\r\nOK\r\nNOT_FOUND\r\n"
                "ERROR\r\nERROR\r\nERROR\r\nERROR\r\n");
    expect_text("POST / HTTP/1.1\r\nset a 0 0 1\r\nx\r\n", "");
    cr_expect(kit.is_closed);
}

Test(memcached_protocol, absolute_times_follow_the_system_clock)
{
    char request[64];

    /* The clock of the node is years behind that of the system. */
    snprintf(request, sizeof request, "set a 0 %lld 1\r\nx\r\n", (long long)time(NULL) + 1000);
    expect_text(request, "STORED\r\n");
    long ttl_s = atol(fixture_say(&f, "TTL a") + 1);

    cr_expect(ttl_s > 500 && ttl_s <= 1000, "%ld", ttl_s);
    expect_text("mg a T2592000 t\r\ntouch a 2592001\r\nmg a\r\nset a 0 -1 1\r\nx\r\nmg a\r\n",
                "HD t2592000\r\nTOUCHED\r\nEN\r\nSTORED\r\nEN\r\n");
}

Test(memcached_protocol, refused_data_are_skipped_and_change_nothing)
{
    expect_text("set a 5 0 1\r\n1\r\n", "STORED\r\n");
    expect_text(repeated("set b 0 0 110000\r\n", "flush_all\r\n", 10000, "\r\n"),
                "SERVER_ERROR object too large for cache\r\n");
    expect_text(repeated("ms b 1025 q\r\n", "x", 1025, "\r\n"), "SERVER_ERROR object too large for cache\r\n");
    expect_text(repeated("append a 0 0 1024\r\n", "x", 1024, "\r\n"), "NOT_STORED\r\n");
    expect_text(repeated("set ", "k", 251, " 0 0 9\r\nflush_all\r\n"), BAD_FORMAT);
    expect_text("set a -1 0 9\r\nflush_all\r\nms a 9 !\r\nflush_all\r\nset a 0 0 1\r\nxyz",
                BAD_FORMAT "CLIENT_ERROR invalid flag\r\nCLIENT_ERROR bad data chunk\r\n");
    expect_text("get a\r\n", VALUE_A "END\r\n");
    expect_text(repeated("delete ", "k", 9000, ""), "CLIENT_ERROR line too long\r\n");
    cr_expect(kit.is_closed);
}

Test(memcached_protocol, a_multi_get_has_any_length_and_one_end)
{
    const char *request = repeated("get", " a b", 6000, "\r\n");

    expect_text("set a 5 0 1\r\n1\r\n", "STORED\r\n");
    expect_text(request, repeated("", VALUE_A, 6000, "END\r\n"));
    kit.output.len = 0;
    memcached_kit_send(&kit, request, strlen(request), SIZE_MAX);
    cr_expect_eq(kit.output.len, 6000 * strlen(VALUE_A) + 5);
    expect_text("get a bad a bad \r\nget bad\r\nget a\r\n", VALUE_A DOWN DOWN VALUE_A "END\r\n");
    expect_text(repeated("get a ", "k", 251, " a\r\nmn\r\n"), BAD_FORMAT "MN\r\n");
    expect_text(repeated("get a", " ", 9000, ""), VALUE_A);
    expect_text(repeated("", "k", 20000, " a\r\nmn\r\n"), BAD_FORMAT "MN\r\n");
}

Test(memcached_protocol, an_error_is_never_a_miss_or_a_success)
{
    expect_text("set bad 0 0 0\r\n\r\ndelete bad\r\nmg bad q\r\nmd bad q\r\nstats\r\nmn\r\n",
                DOWN DOWN DOWN DOWN DOWN "MN\r\n");
    expect_text("touch bad 1 noreply\r\nmn\r\n", "");
    cr_expect(kit.is_closed);
    connect_client();
    server_reply = OOM;
    expect_text("set bad 0 0 0 noreply\r\n\r\n", ""); /* MC.SET has deleted the old item itself. */
    expect_text("ms bad 0 q MR\r\n\r\n", "SERVER_ERROR OOM command not allowed when used memory > 'maxmemory'.\r\n");
    cr_expect_str_eq(last_command, "MC.DELETE|bad|"); /* The old item is still there, so this error is no refusal. */
    expect_text("add bad 0 0 0\r\n\r\n", "SERVER_ERROR out of memory storing object\r\n");
    server_reply = "-OOM not enough free memory\r\n";
    expect_text("set bad 0 0 0\r\n\r\n", "SERVER_ERROR OOM not enough free memory\r\n");
    cr_expect_str_eq(last_command, "MC.DELETE|bad|");
    server_reply = OK;
    expect_text("get bad\r\n",
                "SERVER_ERROR unexpected reply: the two memcached plugins must have the same version\r\n");
}

/* The set is refused for the memory of the process, so only a follow-up removes the old item. */
Test(memcached_protocol, no_read_shows_the_item_that_a_late_removal_deletes)
{
    const char *const reads[] = {"get other\r\n", "get bad\r\n", "mg bad v\r\n", "incr bad 1\r\n"};

    for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
        connect_client();
        expect_text("set other 0 0 1\r\n1\r\n", "STORED\r\n");
        kit.delays_replies = true;
        server_reply = "-OOM not enough free memory\r\n";
        expect_text("set bad 0 0 0 noreply\r\n\r\n", "");
        kit.delays_replies = false;
        server_reply = ARRAY("2") BULK("1", "1") INT("0");
        kit.output.len = 0;
        memcached_kit_send(&kit, reads[i], strlen(reads[i]), 100);
        cr_expect_eq(kit.output.len == 0 && kit.is_closed, i > 0, "%s", reads[i]);
    }
}

Test(memcached_protocol, meta_commands)
{
    expect_text("mg a v q\r\nmg a s Ox k\r\nmg a t N30 E2 c v\r\nmg a N30 t\r\n",
                "EN Ox ka\r\nVA 0 t-1 c2 W\r\n\r\nHD t30 Z\r\n");
    expect_text("ms YQ== 2 b k C2 E3 F9 T60 s c\r\n10\r\nmg a f v C3\r\nmg a v C2\r\n",
                "HD kYQ== b s2 c3\r\nHD f9\r\nVA 2\r\n10\r\n");
    expect_text("md a I E4 q\r\nmg YQ== b t\r\nmg a c\r\n", "HD t60 X W\r\nHD c4 Z X\r\n");
    cr_expect_str_eq(last_command, "MC.GET|a|NOVALUE|");
    expect_text("ms a 1 C1 c\r\nx\r\nms a 1 T9\r\n5\r\n", "EX c0\r\nHD\r\n");
    cr_expect_str_eq(last_command, "MC.SET|a|5|0|9|");
    expect_text(
        "ma a MD D2 C0 T5 t v\r\nma b Oo\r\nma b N0 J7 v\r\nmd b x\r\nms c 1 MP N4\r\nx\r\nmg b s\r\nmg c t\r\n",
        "VA 1 t5\r\n3\r\nNF Oo\r\nVA 1\r\n7\r\nHD\r\nHD\r\nHD s0\r\nHD t4\r\n");
    expect_text("mg c f v t l u\r\n", "VA 1 f0 t4 l0\r\nx\r\n");
    cr_expect_str_eq(last_command, "MC.GET|c|FULL|NOTOUCH|USAGE|");
    expect_text("md c I\r\nmg c R1\r\nmg c v\r\n", "HD\r\nHD X W\r\nVA 1 Z X\r\nx\r\n");
    expect_text("mg a v v\r\nmg a= b\r\nmd a Tx\r\nms a 0 E0\r\n\r\nmz a\r\n",
                "CLIENT_ERROR duplicate flag\r\n"
                "CLIENT_ERROR error decoding key\r\nCLIENT_ERROR invalid or duplicate flag\r\n"
                "CLIENT_ERROR bad token in command line format\r\nERROR\r\n");
}

Test(memcached_protocol, the_text_login)
{
    kit.requests.is_authenticated = false;
    server_reply = ERROR("WRONGPASS invalid");
    expect_text("add a 0 0 1\r\nx\r\nset a 0 0 1\r\nx\r\nset a 0 0 9 noreply\r\nu@h pa ss\r\n",
                "CLIENT_ERROR unauthenticated\r\nCLIENT_ERROR bad authentication token format\r\n"
                "CLIENT_ERROR authentication failure\r\n");
    cr_expect_str_eq(last_command, "AUTH|u@h|pa ss|");
    server_reply = OK;
    *(bool *)memcached_kit_option(&kit, "ignore_user_name") = true;
    expect_text("set a 0 0 3\r\nu p\r\n", "STORED\r\n");
    cr_expect_str_eq(last_command, "AUTH|default|p|");
    expect_text("get a\r\n", "END\r\n");
}

Test(memcached_protocol, statistics)
{
    expect_text("set a 5 0 1\r\n1\r\nget a b c\r\n", "STORED\r\n" VALUE_A "END\r\n");
    server_reply = BULK("40", "maxmemory_human:1K\r\nmaxmemory:1024\r\nx:\r\n");
    memcached_kit_send(&kit, "stats\r\n", 7, 7);
    kit.writer.write(&kit.writer, "", 1);
    cr_expect(strstr(kit.output.data, "STAT limit_maxbytes 1024\r\nSTAT time "), "%s", kit.output.data);
    cr_expect(strstr(kit.output.data, "STAT curr_items 1\r\nSTAT cmd_get 3\r\nSTAT cmd_set 1\r\n"));
    cr_expect(strstr(kit.output.data, "STAT get_hits 1\r\nSTAT get_misses 2\r\n"));
}

/* expect_frame() sends a request. `response` has the status, the lengths of extras and key, and the
 * body of the response, with a dot for each unprintable byte. */
static void expect_frame(uint8_t opcode, uint8_t extras_len, uint8_t key_len, struct loom_slice body,
                         const char *response)
{
    const uint8_t header[24] = {0x80, opcode, 0, key_len, extras_len, [10] = body.len >> 8, body.len & 255, 1, 2, 3, 4};
    char found[200] = "";

    kit.output.len = 0;
    memcached_kit_send(&kit, header, sizeof header, 1);
    memcached_kit_send(&kit, body.data, body.len, 1);
    const uint8_t *got = (const uint8_t *)kit.output.data;

    if (kit.output.len > 0) {
        int n = sprintf(found, "%02x %d %d ", got[7], got[4], got[3]);

        cr_assert(got[1] == opcode && memcmp(got + 12, header + 12, 4) == 0 && kit.output.len == 24u + got[11]);
        for (size_t i = 24; i < kit.output.len; i++) found[n++] = got[i] >= ' ' && got[i] < 127 ? (char)got[i] : '.';
    }
    cr_expect_str_eq(found, response, "opcode %x: %s", opcode, found);
}

#define BODY(literal) ((struct loom_slice){literal, sizeof(literal) - 1})

Test(memcached_protocol, binary_frames)
{
    expect_frame(0x0d, 0, 1, BODY("k"), "");
    expect_frame(0x0c, 0, 1, BODY("k"), "01 0 1 k");
    expect_frame(0x11, 8, 1, BODY("FLAG\0\0\0\0k40"), "");
    expect_frame(0x12, 8, 1, BODY("FLAG\0\0\0\0kx"), "02 0 0 Data exists for key.");
    expect_frame(0x05, 20, 1, BODY("\0\0\0\0\0\0\0\2initial.\xff\xff\xff\xffk"), "00 0 0 .......*");
    expect_frame(0x0e, 0, 1, slice_of_text(repeated("k", "x", 1025, "")), "03 0 0 Too large.");
    expect_frame(0x77, 0, 1, BODY("kbody"), "81 0 0 Unknown command");
    expect_frame(0x08, 4, 0, BODY("\0\0\0\1"), "84 0 0 CLUSTERDOWN no leader");
    cr_expect_str_eq(last_command, "LOOM.FLUSHLATER|1|");
    expect_frame(0x23, 4, 1, BODY("\0\0\0\5k"), "00 4 1 FLAGk42");
    expect_frame(0x09, 0, 3, BODY("bad"), "84 0 0 CLUSTERDOWN no leader");
    expect_frame(0x0d, 0, 3, BODY("bad"), "84 4 3 ....badCLUSTERDOWN no leader");
    cr_expect_not(kit.is_closed);
    expect_frame(0x00, 0, 1, BODY("kvalue"), "04 0 0 Invalid arguments");
    cr_expect(kit.is_closed);
}

/* expect_series() sends requests with the opaque value 0. `responses` has each opcode, status and key. */
static void expect_series(const char *opcodes, const char *const *keys, const char *responses)
{
    char found[200] = "", *to = found;

    kit.output.len = 0;
    for (; *opcodes != 0; opcodes++, keys++) {
        const uint8_t header[24] = {0x80, *opcodes, 0, strlen(*keys), [11] = strlen(*keys)};

        memcached_kit_send(&kit, header, sizeof header, 1);
        memcached_kit_send(&kit, *keys, strlen(*keys), 1);
    }
    for (size_t at = 0; at < kit.output.len;) {
        const uint8_t *got = (const uint8_t *)kit.output.data + at;

        to += sprintf(to, "%02x %02x %.*s|", got[1], got[7], got[3], got + 24 + got[4]);
        at += 24u + got[11];
    }
    cr_expect_str_eq(found, responses);
}

/* A client that stops reading at an error must not find a value when it reads again. */
Test(memcached_protocol, no_value_follows_the_error_of_a_quiet_multi_get)
{
    expect_text("ms a 1\r\n1\r\nmg bad v q\r\nmg a v q\r\nmg bad T1 q\r\nmg b q\r\nmg a k q\r\nmn\r\nmn\r\n",
                "HD\r\nVA 1\r\n1\r\nHD ka\r\n" DOWN "MN\r\nMN\r\n");
    expect_text("mg bad q\r\nget bad a\r\nmg bad q\r\nstats\r\nmg a\r\n", DOWN DOWN DOWN DOWN "HD\r\n");
    connect_client();
    expect_series("\x0d\x0d\x0d\x0a", (const char *[]){"bad", "a", "bad", ""}, "0d 00 a|0d 84 bad|0a 00 |");
    expect_series("\x0d\x0d\x0c\x0c", (const char *[]){"bad", "a", "a", "a"}, "0d 00 a|0c 84 a|0c 00 a|");
}

Test(memcached_protocol, sasl)
{
    kit.requests.is_authenticated = false;
    server_reply = ERROR("WRONGPASS invalid");
    expect_frame(0x20, 0, 0, BODY(""), "00 0 0 PLAIN");
    expect_frame(0x21, 0, 5, BODY("PLAIN\0user"), "20 0 0 Auth failure.");
    expect_frame(0x21, 0, 5, BODY("PLAINadmin\0zulip@host\0secret"), "20 0 0 Auth failure.");
    cr_expect_str_eq(last_command, "AUTH|zulip@host|secret|");
    expect_frame(0x00, 0, 1, BODY("k"), "20 0 0 Auth failure.");
    cr_expect(kit.is_closed);
    connect_client();
    server_reply = OK;
    expect_frame(0x21, 0, 5, BODY("PLAIN\0\0secret"), "00 0 0 Authenticated");
    cr_expect_str_eq(last_command, "AUTH|default|secret|");
}
