/* This file tests the commands of the membership table, their errors and their encoding. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/cluster/placement/members.h"

static struct members members;
static char bytes[MEMBERS_BYTES_MAX], bytes2[MEMBERS_BYTES_MAX];
static struct error error;

static void begin(void);
TestSuite(members, .init = begin);

static int apply(struct members_command c)
{
    char payload[MEMBERS_COMMAND_BYTES];
    size_t before = members_encode(&members, bytes, sizeof bytes);
    int n = members_command_encode(&c, payload, &error);

    cr_assert_gt(n, 0, "%s", error.text);
    error.text[0] = '\0';
    int rc = members_apply(&members, slice_of(payload, (size_t)n), &error);
    if (rc == 0) return 0;
    cr_assert_eq(members_encode(&members, bytes2, sizeof bytes2), before);
    cr_assert_arr_eq(bytes, bytes2, before, "a refused command changes nothing");
    cr_assert_neq(error.text[0], '\0');
    return rc;
}

static struct members_command command(enum members_kind kind, uint64_t id)
{
    return (struct members_command){.kind = kind, .id = id};
}

/* A node with this id; its disk and addresses follow from it. */
static struct members_command add(uint64_t id, const char *name)
{
    struct members_command c = command(MEMBERS_ADD, id);

    memcpy(c.uuid, &id, sizeof id);
    snprintf(c.name, sizeof c.name, "%s", name);
    snprintf(c.client, sizeof c.client, "host-%lu:7654", id);
    snprintf(c.peer, sizeof c.peer, "host-%lu:7655", id);
    return c;
}

static struct members_command replace(uint64_t old, uint64_t id)
{
    struct members_command c = add(id, "");

    c.kind = MEMBERS_REPLACE;
    c.old = old;
    return c;
}

static void begin(void) { members = (struct members){.epoch = 1, .n_groups = 16, .replicas = 3, .cluster = {1, 2, 3}}; }

/* Is it refused, with these words? */
static void refused(struct members_command c, int code, const char *words)
{
    uint64_t epoch = members.epoch;

    cr_assert_eq(apply(c), code, "%s", error.text);
    cr_assert_str_eq(error.text, words);
    cr_assert_eq(members.epoch, epoch);
}

/* Does it change the epoch by this? */
static void done(struct members_command c, uint64_t by)
{
    uint64_t epoch = members.epoch;

    cr_assert_eq(apply(c), 0, "%s", error.text);
    cr_assert_eq(members.epoch, epoch + by);
}

Test(members, no_cluster_yet)
{
    memset(&members, 0, sizeof members);
    refused(add(1, "a"), LOOM_E_STATE, "cannot change the membership: no cluster exists yet");
    cr_assert_eq(members_ring(&members, &(struct ring){0}, &error), LOOM_E_STATE);
}

Test(members, a_life)
{
    done(add(1, "a"), 1);
    done(add(2, "b"), 1);
    cr_assert_eq(members_state(&members, 2), MEMBER_JOINING);
    done(command(MEMBERS_ACTIVATE, 2), 1);
    done(command(MEMBERS_ACTIVATE, 2), 0);
    cr_assert_eq(members_state(&members, 2), MEMBER_ACTIVE);
    done(command(MEMBERS_LEAVE, 2), 1);
    done(command(MEMBERS_LEAVE, 2), 0);
    cr_assert_eq(members_state(&members, 2), MEMBER_LEAVING);
    done(command(MEMBERS_REMOVE, 2), 1);
    done(command(MEMBERS_REMOVE, 2), 0);
    cr_assert_eq(members_state(&members, 2), MEMBER_REMOVED);
    cr_assert_null(members_find(&members, 2));
    cr_assert_eq(members_state(&members, 3), MEMBER_UNKNOWN);
    done(add(3, "b"), 1);
    cr_assert_eq(members_find(&members, 3)->joined, 3);
    cr_assert_eq(members_state(&members, 3), MEMBER_JOINING);
    cr_assert_str_eq(members_named(&members, "b")->peer, "host-3:7655");
    done(command(MEMBERS_REMOVE, 3), 1);
    cr_assert_eq(members_state(&members, 3), MEMBER_REMOVED, "what never was active just goes");
}

Test(members, refusals)
{
    struct members_command copy = add(9, "c");

    done(add(1, "a"), 1);
    done(add(1, "a"), 0);
    done(add(2, "b"), 1);
    refused(add(1, "x"), LOOM_E_STATE, "cannot add node 1: it is already a member, named 'a'");
    refused(add(3, "a"), LOOM_E_STATE,
            "cannot add node: the name 'a' belongs to node 1. Replace or remove that node first");
    copy.uuid[0] = 2;
    refused(copy, LOOM_E_STATE, "cannot add node 9: its data directory is a copy of that of node 2 ('b')");
    refused(command(MEMBERS_ACTIVATE, 7), LOOM_E_STATE, "invalid node id 7: the node is not a cluster member");
    refused(command(MEMBERS_LEAVE, 7), LOOM_E_STATE, "invalid node id 7: the node is not a cluster member");
    refused(command(MEMBERS_REMOVE, 7), LOOM_E_STATE, "invalid node id 7: the node is not a cluster member");
    done(command(MEMBERS_ACTIVATE, 2), 1);
    refused(command(MEMBERS_REMOVE, 2), LOOM_E_STATE,
            "cannot remove node 2 ('b'): it is active and must leave the cluster first");
    done(command(MEMBERS_LEAVE, 2), 1);
    refused(command(MEMBERS_ACTIVATE, 2), LOOM_E_STATE, "cannot activate node 2 ('b'): it is leaving the cluster");
    refused(add(4, "b"), LOOM_E_STATE,
            "cannot add node: the name 'b' belongs to node 2. Replace or remove that node first");
    refused(command(MEMBERS_LEAVE, 1), LOOM_E_STATE, "cannot remove node 1 ('a'): it is the last node of the cluster");
    refused(command(MEMBERS_REMOVE, 1), LOOM_E_STATE, "cannot remove node 1 ('a'): it is the last node of the cluster");
    done(command(MEMBERS_REMOVE, 2), 1);
    refused(add(2, "b"), LOOM_E_STATE, "cannot add node 2: it was removed and can only rejoin with a new id");
    refused(command(MEMBERS_LEAVE, 2), LOOM_E_STATE, "invalid node id 2: the node was removed from the cluster");
}

Test(members, addresses)
{
    struct members_command c = add(1, "");

    done(add(1, "a"), 1);
    c.kind = MEMBERS_ADDRESS;
    done(c, 0);
    strcpy(c.peer, "elsewhere:1");
    c.client[0] = '\0';
    done(c, 1);
    cr_assert_str_eq(members_find(&members, 1)->peer, "elsewhere:1");
    cr_assert_str_eq(members_find(&members, 1)->client, "");
    c.id = 5;
    refused(c, LOOM_E_STATE, "invalid node id 5: the node is not a cluster member");
}

Test(members, replacement)
{
    done(add(1, "a"), 1);
    done(add(2, "b"), 1);
    done(replace(1, 3), 1);
    cr_assert_eq(members_state(&members, 1), MEMBER_LEAVING);
    cr_assert_eq(members_state(&members, 3), MEMBER_JOINING);
    cr_assert_eq(members_named(&members, "a")->id, 3, "of two the one that stays");
    done(replace(1, 3), 0);
    refused(replace(1, 4), LOOM_E_STATE, "cannot replace node 1 ('a'): it was already replaced by node 3");
    refused(replace(7, 4), LOOM_E_STATE, "invalid node id 7: the node is not a cluster member");
    refused(replace(2, 2), LOOM_E_STATE, "invalid replacement: node 2 cannot replace itself");
    refused(replace(2, 1), LOOM_E_STATE, "cannot add node 1: it is already a member, named 'a'");
    done(replace(3, 4), 1);
    cr_assert_eq(members_named(&members, "a")->id, 4, "the heir is replaced, too");
    done(command(MEMBERS_REMOVE, 1), 1);
    refused(replace(2, 1), LOOM_E_STATE, "cannot add node 1: it was removed and can only rejoin with a new id");
    done(command(MEMBERS_REMOVE, 3), 1);
    done(replace(3, 4), 0);
    refused(replace(3, 5), LOOM_E_STATE, "invalid node id 3: the node was removed from the cluster");
    done(command(MEMBERS_LEAVE, 2), 1);
    done(replace(2, 8), 1);
    cr_assert_eq(members_state(&members, 8), MEMBER_JOINING, "one that leaves has an heir as well");
}

/* alone - as a node does that goes on without the others. */
static struct members_command alone(uint64_t id, uint8_t cluster, uint64_t epoch)
{
    struct members_command c = add(id, "a");

    c.kind = MEMBERS_DETACH;
    c.cluster[0] = cluster;
    c.n_groups = 16;
    c.replicas = 3;
    c.epoch = epoch;
    c.at_ms = 7;
    strcpy(c.text, "the others are lost");
    return c;
}

Test(members, one_goes_on_alone)
{
    done(add(1, "a"), 1);
    done(add(2, "b"), 1);
    done(add(3, "c"), 1);
    done(command(MEMBERS_LEAVE, 1), 1);
    cr_assert_eq(apply(alone(1, 77, 50)), 0, "%s", error.text);
    cr_assert_eq(members.epoch, 51, "greater than any that another node may know");
    cr_assert_eq(members.cluster[0], 77);
    cr_assert_eq(members.n, 1);
    cr_assert_eq(members_state(&members, 1), MEMBER_JOINING, "also if it was to leave");
    cr_assert_eq(members_state(&members, 2), MEMBER_REMOVED);
    cr_assert_eq(members_state(&members, 3), MEMBER_REMOVED);
    cr_assert_eq(members.n_audits, 1);
    cr_assert_str_eq(members.audits[0].text, "the others are lost");
    done(alone(1, 77, 90), 0); /* said again after a crash */
    refused(add(2, "b"), LOOM_E_STATE, "cannot add node 2: it was removed and can only rejoin with a new id");
    done(add(4, "b"), 1);
    cr_assert_eq(apply(alone(2, 78, 0)), 0, "%s", error.text);
    cr_assert_eq(members_state(&members, 2), MEMBER_JOINING, "its own removal does not count");
    memset(&members, 0, sizeof members); /* a survivor that was not in the membership group */
    cr_assert_eq(apply(alone(1, 77, 50)), 0, "%s", error.text);
    cr_assert_eq(members.n, 1);
}

Test(members, bounded)
{
    char name[16];

    for (uint64_t id = 1; id <= MEMBERS_MAX; id++) {
        snprintf(name, sizeof name, "n%lu", id);
        done(add(id, name), 1);
    }
    refused(add(500, "x"), LOOM_E_LIMIT, "cannot add node: the cluster already has the maximum of 128 members");
    refused(replace(1, 500), LOOM_E_LIMIT, "cannot add node: the cluster already has the maximum of 128 members");
    done(command(MEMBERS_LEAVE, 1), 1);
    done(command(MEMBERS_REMOVE, 1), 1);
    for (uint64_t id = 1000; id < 1000 + MEMBERS_REMOVED_MAX; id++) {
        done(add(id, "x"), 1);
        done(command(MEMBERS_REMOVE, id), 1);
    }
    cr_assert_eq(members.n_removed, MEMBERS_REMOVED_MAX);
    cr_assert_eq(members_state(&members, 1), MEMBER_UNKNOWN, "forgotten after very many");
    cr_assert_eq(members_state(&members, 1000), MEMBER_REMOVED);
    cr_assert_gt(members_encode(&members, bytes, sizeof bytes), 0);
}

Test(members, audit)
{
    struct members_command c = {.kind = MEMBERS_AUDIT};

    for (uint64_t i = 0; i < 100; i++) {
        c.at_ms = i;
        snprintf(c.text, sizeof c.text, "recover --unsafe %lu \xc3\xa4", i);
        done(c, 0);
    }
    cr_assert_eq(members.n_audits, 100);
    cr_assert_str_eq(members.audits[99 % MEMBERS_AUDITS_MAX].text, "recover --unsafe 99 \xc3\xa4");
    cr_assert_eq(members.audits[36].at_ms, 36);
    cr_assert_eq(members.audits[35].at_ms, 99);
}

Test(members, places)
{
    struct ring ring, later;

    for (uint64_t id = 1; id <= 5; id++) done(add(id, (char[]){(char)('a' + id), '\0'}), 1);
    done(command(MEMBERS_ACTIVATE, 4), 1);
    done(command(MEMBERS_LEAVE, 5), 1);
    cr_assert_eq(members_ring(&members, &ring, &error), 0);
    cr_assert_eq(ring.n_members, 3);
    done(replace(1, 9), 1);
    cr_assert_eq(members_ring(&members, &later, &error), 0);
    for (uint32_t g = 0; g <= 16; g++)
        for (uint32_t i = 0; i < 3; i++) {
            uint64_t id = ring.members[g][i];

            cr_assert(id >= 1 && id <= 4, "who leaves gets nothing");
            cr_assert_eq(later.members[g][i], id == 1 ? 9 : id, "an heir stands where the old one stood");
        }
}
