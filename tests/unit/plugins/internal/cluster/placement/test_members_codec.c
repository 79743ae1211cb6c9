/* This file tests the encoding of the membership table. Any input is decoded completely or refused with an error
 * message. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/placement/members.h"

/* Asserted very often: what Criterion tells its parent about each would take most of the time. */
#define MUST(condition, ...)                                                                                           \
    do {                                                                                                               \
        if (!(condition)) cr_assert(false, "" __VA_ARGS__);                                                            \
    } while (0)

TestSuite(members_code);

static struct members members, other;
static char bytes[MEMBERS_BYTES_MAX], bytes2[MEMBERS_BYTES_MAX];
static struct error error;

static void random_text(struct random *random, char *ret, size_t capacity, bool may_be_empty)
{
    size_t n = random_below(random, random_below(random, 4) == 0 ? capacity : 20);

    if (n == 0 && !may_be_empty) n = 1;
    for (size_t i = 0; i < n; i++) ret[i] = (char)('!' + random_below(random, 94));
    ret[n] = '\0';
}

static struct members_command random_command(struct random *random)
{
    struct members_command c = {.kind = (enum members_kind)(1 + random_below(random, MEMBERS_DETACH))};

    c.id = 1 + random_below(random, 90);
    c.old = 1 + random_below(random, 90);
    c.at_ms = random_next(random);
    c.epoch = random_below(random, 200);
    c.uuid[3] = (uint8_t)random_next(random);
    c.uuid[15] = (uint8_t)random_next(random);
    c.n_groups = 1u << random_below(random, 9);
    c.replicas = 1 + (uint32_t)random_below(random, 7);
    random_text(random, c.name, sizeof c.name, false);
    random_text(random, c.client, sizeof c.client, true);
    random_text(random, c.peer, sizeof c.peer, false);
    random_text(random, c.text, sizeof c.text, false);
    random_text(random, c.labels.zone, sizeof c.labels.zone, true);
    return c;
}

/* Into a block of exactly that size, so that a sanitizer sees a read beyond it. */
static char *exact(const void *at, size_t n)
{
    char *copy = malloc(n + !n);

    memcpy(copy, at, n);
    return copy;
}

static void decode_all(const char *at, size_t n)
{
    for (size_t length = 0; length < n; length++) {
        char *copy = exact(at, length);
        error.text[0] = '\0';
        MUST(members_decode(slice_of(copy, length), &other, &error) == LOOM_E_CORRUPT, "%zu of %zu", length, n);
        MUST(error.text[0] != '\0');
        free(copy);
    }
}

Test(members_code, commands_there_and_back)
{
    char payload[MEMBERS_COMMAND_BYTES], again[MEMBERS_COMMAND_BYTES];
    struct random random;

    random_seed(&random, 3);
    for (int i = 0; i < 400; i++) {
        struct members_command c = random_command(&random), back;
        int n = members_command_encode(&c, payload, &error);

        MUST(n > 0, "%s", error.text);
        for (int length = 0; length < n; length++) {
            char *copy = exact(payload, (size_t)length);
            MUST(members_command_decode(slice_of(copy, (size_t)length), &back, &error) == LOOM_E_CORRUPT);
            free(copy);
        }
        MUST(members_command_decode(slice_of(payload, (size_t)n), &back, &error) == 0, "%s", error.text);
        MUST(back.kind == c.kind);
        MUST(members_command_encode(&back, again, &error) == n);
        cr_assert_arr_eq(payload, again, (size_t)n);
        if ((size_t)n < MEMBERS_COMMAND_BYTES) {
            payload[n] = 0;
            MUST(members_command_decode(slice_of(payload, (size_t)n + 1), &back, &error) == LOOM_E_CORRUPT);
        }
    }
}

static void never(struct members_command c, const char *words)
{
    char payload[MEMBERS_COMMAND_BYTES];

    cr_assert_eq(members_command_encode(&c, payload, &error), LOOM_E_INVALID);
    cr_assert_str_eq(error.text, words);
}

Test(members_code, what_never_gets_into_the_log)
{
    struct members_command c = {.kind = MEMBERS_ADD, .id = 1, .name = "a", .peer = "b:1"}, d;

    d = c, d.id = 0;
    never(d, "invalid membership command: the node id is 0");
    d = c, d.kind = (enum members_kind)(MEMBERS_CONFIGURE + 1);
    never(d, "invalid membership command: the command kind is unknown");
    d = c, d.kind = (enum members_kind)0;
    never(d, "invalid membership command: the command kind is unknown");
    d = c, d.name[0] = '\0';
    never(d, "invalid membership command: a node name is malformed");
    d = c, strcpy(d.name, "a b");
    never(d, "invalid membership command: a node name is malformed");
    d = c, memset(d.name, 'a', sizeof d.name);
    never(d, "invalid membership command: a node name is malformed");
    d = c, d.peer[0] = '\0';
    never(d, "invalid membership command: a peer address is malformed");
    d = c, strcpy(d.client, "\x7f");
    never(d, "invalid membership command: a client address is malformed");
    d = c, d.kind = MEMBERS_DETACH, d.n_groups = 16, d.replicas = 3, d.text[0] = 'x';
    d.epoch = UINT64_MAX;
    never(d, "invalid membership command: the epoch is out of range");
    d = c, d.kind = MEMBERS_REPLACE;
    never(d, "invalid membership command: the id of the replaced node is 0");
    d = (struct members_command){.kind = MEMBERS_AUDIT, .text = "a\nb"};
    never(d, "invalid membership command: an audit line is empty, too long or contains control bytes");
    d = (struct members_command){.kind = MEMBERS_DETACH, .n_groups = 12, .replicas = 3};
    never(d, "invalid membership command: the number of groups is not a power of two from 1 to 256");
    d = (struct members_command){.kind = MEMBERS_DETACH, .n_groups = 16, .replicas = 8};
    never(d, "invalid membership command: the number of replicas is not between 1 and 7");
}

Test(members_code, damaged_commands_are_read_or_refused)
{
    char payload[MEMBERS_COMMAND_BYTES];
    struct random random;

    random_seed(&random, 5);
    for (int i = 0; i < 20000; i++) {
        struct members_command c = random_command(&random), back;
        int n = members_command_encode(&c, payload, &error);
        for (uint64_t k = random_below(&random, 4); k > 0; k--)
            payload[random_below(&random, (uint64_t)n)] = (char)random_next(&random);
        char *copy = exact(payload, (size_t)n);
        int rc = members_command_decode(slice_of(copy, (size_t)n), &back, &error);
        MUST(rc == 0 || rc == LOOM_E_CORRUPT);
        if (rc == 0) MUST(members_command_encode(&back, payload, &error) == n);
        rc = members_apply(&members, slice_of(copy, (size_t)n), &error);
        MUST(rc == 0 || rc == LOOM_E_CORRUPT || rc == LOOM_E_STATE || rc == LOOM_E_LIMIT);
        free(copy);
    }
}

/* States as a random log makes them: bytes and back, at once and as a state to go on from. */
Test(members_code, states_there_and_back)
{
    struct random random;

    for (uint64_t seed = 1; seed <= 15; seed++) {
        random_seed(&random, seed);
        memset(&members, 0, sizeof members);
        memset(&other, 0, sizeof other);
        for (int i = 0; i < 400; i++) {
            char payload[MEMBERS_COMMAND_BYTES];
            struct members_command c = random_command(&random);
            int n = members_command_encode(&c, payload, &error);
            int rc = members_apply(&members, slice_of(payload, (size_t)n), &error);
            MUST(members_apply(&other, slice_of(payload, (size_t)n), NULL) == rc);
            if (random_below(&random, 8) != 0 && i != 399) continue;
            size_t size = members_encode(&members, bytes, sizeof bytes);
            MUST(size > 0);
            MUST(members_decode(slice_of(bytes, size), &other, &error) == 0, "%s", error.text);
            MUST(members_encode(&other, bytes2, sizeof bytes2) == size);
            cr_assert_arr_eq(bytes, bytes2, size);
            MUST(members_encode(&members, bytes2, size - 1) == 0, "no room");
        }
    }
}

Test(members_code, a_state_that_ends_too_early)
{
    struct random random;

    random_seed(&random, 9);
    for (int i = 0; members.n < 4 || members.n_removed < 3 || members.n_audits < 3; i++) {
        char payload[MEMBERS_COMMAND_BYTES];
        struct members_command c = random_command(&random);
        if (i == 0) c.kind = MEMBERS_DETACH;
        c.id = 1 + c.id % 9; /* soon removed, and the bytes are few */
        int n = members_command_encode(&c, payload, &error);
        members_apply(&members, slice_of(payload, (size_t)n), &error);
    }
    size_t size = members_encode(&members, bytes, sizeof bytes);
    decode_all(bytes, size);
    bytes[size] = 0;
    MUST(members_decode(slice_of(bytes, size + 1), &other, &error) == LOOM_E_CORRUPT);
    for (int i = 0; i < 3000; i++) {
        char *copy = exact(bytes, size);
        for (uint64_t k = 1 + random_below(&random, 3); k > 0; k--)
            copy[random_below(&random, size)] = (char)random_next(&random);
        int rc = members_decode(slice_of(copy, size), &other, &error);
        MUST(rc == 0 || rc == LOOM_E_CORRUPT);
        if (rc == 0) {
            MUST(members_encode(&other, bytes2, sizeof bytes2) == size);
            cr_assert_arr_eq(bytes2, copy, size, "there is one way to write anything");
        }
        free(copy);
    }
}

/* A state that no log makes, as it is written. */
static void not_a_state(const char *words)
{
    size_t size = members_encode(&members, bytes, sizeof bytes);
    char expected[200];

    snprintf(expected, sizeof expected, "corrupt membership table (%zu bytes): %s", size, words);
    cr_assert_eq(members_decode(slice_of(bytes, size), &other, &error), LOOM_E_CORRUPT);
    cr_assert_str_eq(error.text, expected);
}

Test(members_code, what_no_log_makes)
{
    struct members_command commands[] = {
        {.kind = MEMBERS_ADD, .id = 1, .name = "a", .peer = "h:1"},
        {.kind = MEMBERS_ADD, .id = 2, .name = "b", .peer = "h:2"},
        {.kind = MEMBERS_ADD, .id = 3, .name = "c", .peer = "h:3"},
        {.kind = MEMBERS_REMOVE, .id = 3},
    };
    static struct members good = {.epoch = 1, .n_groups = 16, .replicas = 3};

    for (int i = 0; i < 4; i++) {
        char payload[MEMBERS_COMMAND_BYTES];
        int n = members_command_encode(&commands[i], payload, &error);
        cr_assert_eq(members_apply(&good, slice_of(payload, (size_t)n), &error), 0);
    }
    members = good, members.n_groups = 15;
    not_a_state("the number of groups is not a power of two from 1 to 256");
    members = good, members.all[1].id = 1;
    not_a_state("a node id is 0 or duplicated");
    members = good, members.all[1].joined = 1;
    not_a_state("the members are not in the order of joining");
    members = good, members.all[1].joined = 4;
    not_a_state("the members are not in the order of joining");
    members = good, members.all[0].state = MEMBER_REMOVED;
    not_a_state("a member has an unknown state");
    members = good, strcpy(members.all[1].name, "a");
    not_a_state("a node name is duplicated");
    members.all[0].state = MEMBER_LEAVING;
    cr_assert_eq(members_decode(slice_of(bytes, members_encode(&members, bytes, sizeof bytes)), &other, &error), 0);
    members = good, members.removed[0] = 2;
    not_a_state("a removed id is 0, duplicated or still a member");
    members = good, members.epoch = 0;
    not_a_state("it has cluster parameters although its epoch is 0");
    members.n_groups = members.replicas = 0, members.n_joined = 0;
    not_a_state("the members are not in the order of joining");
}

Test(members_code, no_cluster_yet)
{
    size_t size = members_encode(&members, bytes, sizeof bytes);

    cr_assert_gt(size, 0);
    cr_assert_eq(members_decode(slice_of(bytes, size), &other, &error), 0, "%s", error.text);
    cr_assert_eq(other.epoch, 0);
    mem_fail_at(1);
    cr_assert_eq(members_decode(slice_of(bytes, size), &other, &error), LOOM_E_NOMEM);
    mem_fail_at(0);
}

/* Nodes of other versions read these. */
Test(members_code, bytes_are_the_same_in_every_version)
{
    static const unsigned char expected[] = {4, 1, 5, 0, 0, 0, 0, 0,   0, 0, 9, 0, 0,   0,   0,   0, 0, 0, 0, 0, 0,
                                             0, 0, 0, 0, 8, 1, 0, 'n', 0, 0, 3, 0, 'p', ':', '1', 0, 0, 0, 0, 0};
    struct members_command c = {.kind = MEMBERS_ADD, .id = 5, .uuid = {9, [15] = 8}, .name = "n", .peer = "p:1"};
    char payload[MEMBERS_COMMAND_BYTES];

    cr_assert_eq(members_command_encode(&c, payload, NULL), sizeof expected);
    cr_assert_arr_eq(payload, expected, sizeof expected);
}
