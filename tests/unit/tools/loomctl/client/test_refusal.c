/* This file tests the classification of errors. It spells the texts out, because a released loomctl depends on them. */
#include <criterion/criterion.h>
#include <string.h>

#include "tools/loomctl/client/refusal.h"

static redisReply reply_of(int type, const char *text)
{
    return (redisReply){.type = type, .str = (char *)text, .len = strlen(text)};
}

Test(refusal, classes)
{
    static const struct {
        const char *text;
        unsigned bits;
    } cases[] = {
        {"BUSY Redis is busy running a script.", REFUSAL_BUSY},
        {"BUSYKEY Target key name already exists.", 0},
        {"OOM command not allowed when used memory > 'maxmemory'.", REFUSAL_OOM | REFUSAL_MAXMEMORY},
        {"OOM command not allowed when used memory > 'server.process_memory_max'.", REFUSAL_OOM},
        {"OOM the command was rolled back: its reply exceeds value_max", REFUSAL_OOM | REFUSAL_ROLLED_BACK},
        {"OOM the command was rolled back: its changes exceed server.transaction_max. Split it",
         REFUSAL_OOM | REFUSAL_ROLLED_BACK | REFUSAL_TRANSACTION_MAX},
        {"ERR command timed out and had no effect: it ran", REFUSAL_ROLLED_BACK},
        {"ERR the command was executed but its reply is too large", REFUSAL_REPLY_LOST},
        {"TRYAGAIN this command needs all nodes of the cluster to be upgraded",
         REFUSAL_TRYAGAIN | REFUSAL_NEEDS_UPGRADE},
        {"UNCERTAIN the change was proposed, but", REFUSAL_UNCERTAIN | REFUSAL_NOT_COMMITTED},
        {"ERR cannot change the membership: the membership group has no reachable leader.", REFUSAL_NOT_COMMITTED},
        {"ERR cannot change the membership: no cluster exists yet", 0},
        {"ERR cannot dump a value of type stack", REFUSAL_CANNOT_DUMP},
        {"ERR cluster-wide setting: change it with CONFIG SET", REFUSAL_CLUSTER_WIDE},
        {"ERR database 15 is reserved for the state of sources, and", REFUSAL_RESERVED_DATABASE},
        {"ERR database 15", 0},
        {"EXECABORT Transaction discarded because of: CROSSSLOT Keys", REFUSAL_CROSSSLOT},
        {"EXECABORT Transaction discarded because of: TRYAGAIN later", 0},
        /* A quoted argument must not make loomctl send a write again. */
        {"ERR unknown command 'x', with args beginning with: 'OOM the command was rolled back: '",
         REFUSAL_UNKNOWN_COMMAND},
        {"", 0},
    };

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const redisReply error = reply_of(REDIS_REPLY_ERROR, cases[i].text);
        const redisReply value = reply_of(REDIS_REPLY_STRING, cases[i].text);

        cr_expect_eq(refusal_of(&error), cases[i].bits, "%s: %#x", cases[i].text, refusal_of(&error));
        cr_expect_eq(refusal_of(&value), 0, "%s", cases[i].text);
    }
}
