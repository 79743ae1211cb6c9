/* This file tests the recording of latency spikes and the LATENCY command. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/monitoring/monitoring.h"
#include "tests/unit/core/server/cmd_kit.h"

#define MS 1000000ull

Test(latency, only_what_reached_the_threshold)
{
    struct events events = EVENTS_OFF;
    const struct event_ring *ring = &events.spikes[0];

    events_add_spike(&events, "command", 1000 * MS, 1000);
    cr_expect_eq(ring->n, 0, "off by default");
    cr_expect_eq(events_configure(&events, -1, 0, 10), 10 * MS);
    events_add_spike(&events, "command", 10 * MS - 1, 1000);
    cr_expect_eq(ring->n, 0);
    events_add_spike(&events, "command", 10 * MS, 1000);
    events_add_spike(&events, "command", 30 * MS, 1500);
    events_add_spike(&events, "command", 20 * MS, 1999);
    events_add_spike(&events, "command", 15 * MS, 2000);
    cr_assert_eq(ring->n, 2, "one sample a second");
    cr_expect_eq(ring->oldest->unix_s, 1);
    cr_expect_eq(ring->oldest->took_us, 30000, "the worst of it");
    cr_expect_eq(ring->newest->took_us, 15000);
    cr_expect_eq(ring->worst_us, 30000);
    events_free(&events);
}

Test(latency, history_is_bounded)
{
    struct events events = EVENTS_OFF;
    int64_t unix_s = 2 * LATENCY_SAMPLES + 8;

    events_configure(&events, -1, 0, 1);
    for (uint64_t s = 1; s <= 3 * LATENCY_SAMPLES + 7; s++)
        events_add_spike(&events, "command", s == 5 ? 1000 * MS : 2 * MS, s * 1000);
    cr_assert_eq(events.spikes[0].n, LATENCY_SAMPLES);
    for (struct event *e = events.spikes[0].oldest; e != NULL; e = e->newer, unix_s++) cr_expect_eq(e->unix_s, unix_s);
    cr_expect_eq(unix_s, 3 * LATENCY_SAMPLES + 8);
    cr_expect_eq(events.spikes[0].worst_us, 1000000, "the worst is remembered longer");
    events_free(&events);
}

Test(latency, kinds_are_bounded_and_reset)
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"};
    struct cmd_kit kit;

    cmd_kit_open(&kit, NULL);
    struct events *events = &monitoring_of(&kit.server)->events;

    events_configure(events, -1, 0, 1);
    for (size_t i = 0; i < 10; i++) events_add_spike(events, names[i], 5 * MS, 1000);
    CMD_STEPS(&kit, {"LATENCY RESET b b", ":1\r\n"}, {"LATENCY RESET b", ":0\r\n"}, {"LATENCY HISTORY b", "*0\r\n"},
              {"LATENCY HISTORY A", "*1\r\n*2\r\n:1\r\n:5\r\n"}, {"LATENCY RESET", ":7\r\n"},
              {"LATENCY LATEST", "*0\r\n"});
    events_add_spike(events, "b", 3 * MS, 9000);
    CMD_STEPS(&kit, {"LATENCY LATEST", "*1\r\n*4\r\n$1\r\nb\r\n:9\r\n:3\r\n:3\r\n"});
    cmd_kit_close(&kit);
}

Test(latency, command)
{
    struct cmd_kit kit;
    const char *text;

    cmd_kit_open(&kit, NULL);
    cr_expect_not_null(strstr(cmd_body(&kit, "LATENCY DOCTOR"), "latency-monitor-threshold"));
    CMD_STEPS(&kit, {"LATENCY LATEST", "*0\r\n"}, {"LATENCY HISTORY command", "*0\r\n"}, {"LATENCY RESET", ":0\r\n"},
              {"LATENCY HISTOGRAM nosuch", "*0\r\n"});
    events_configure(&monitoring_of(&kit.server)->events, -1, 0, 10);
    cr_expect_not_null(strstr(cmd_body(&kit, "LATENCY DOCTOR"), "10 ms"));
    events_add_spike(&monitoring_of(&kit.server)->events, "command", 20 * MS, 100000);
    events_add_spike(&monitoring_of(&kit.server)->events, "command", 40 * MS, 110000);
    events_add_spike(&monitoring_of(&kit.server)->events, "expire-cycle", 11 * MS, 111000);
    CMD_STEPS(&kit,
              {"LATENCY LATEST", "*2\r\n*4\r\n$7\r\ncommand\r\n:110\r\n:40\r\n:40\r\n"
                                 "*4\r\n$12\r\nexpire-cycle\r\n:111\r\n:11\r\n:11\r\n"},
              {"LATENCY HISTORY command", "*2\r\n*2\r\n:100\r\n:20\r\n*2\r\n:110\r\n:40\r\n"});
    text = cmd_body(&kit, "LATENCY DOCTOR");
    cr_expect_not_null(strstr(text, "1. command: 2 latency spikes (average 30ms, mean deviation "
                                    "10ms, period 10.00 sec). Worst all time event 40ms."),
                       "%s", text);
    cr_expect_not_null(strstr(text, "2. expire-cycle: 1 latency spikes"), "%s", text);
    CMD_STEPS(&kit, {"LATENCY RESET command nosuch", ":1\r\n"}, {"LATENCY RESET", ":1\r\n"});
    cmd_kit_close(&kit);
}

/* Edges of 1.024 us, doubled; counts add up. */
Test(latency, histogram)
{
    struct cmd_kit kit;
    struct command_stats *stats;
    const struct command *get;

    cmd_kit_open(&kit, NULL);
    cmd_say(&kit, "GET k");
    get = command_find(slice_of("get", 3));
    stats = &kit.loop.executor.stats[command_index(get)];
    *stats->latency = (struct histogram){0};
    histogram_add(stats->latency, 500, 3);
    histogram_add(stats->latency, 1500, 4);
    histogram_add(stats->latency, 3000000, 2);
    histogram_add(stats->latency, 40000000000ull, 1);
    CMD_STEPS(&kit, {"LATENCY HISTOGRAM get", "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:10\r\n$14\r\nhistogram_usec\r\n"
                                              "*8\r\n"
                                              ":1\r\n:3\r\n:2\r\n:7\r\n:4194\r\n:9\r\n:17179869\r\n:10\r\n"});
    cr_expect_not_null(strstr(cmd_say(&kit, "LATENCY HISTOGRAM"), "$3\r\nget\r\n"));
    cmd_kit_close(&kit);
}
