/* This file classifies the error replies of LoomCache, Redis and Valkey. No other file of loomctl
 * examines the text of an error, which tests/arch/style.py checks. */
#ifndef TOOLS_LOOMCTL_CLIENT_REFUSAL_H
#define TOOLS_LOOMCTL_CLIENT_REFUSAL_H

#include <hiredis/hiredis.h>

#include "core/base/bytes.h"

/* An error has one bit for its code, unless that is ERR, and may have more for its cause. */
enum refusal_bit {
    REFUSAL_BUSY = 1 << 0,
    REFUSAL_CLUSTERDOWN = 1 << 1,
    REFUSAL_CROSSSLOT = 1 << 2,
    REFUSAL_LOADING = 1 << 3,
    REFUSAL_MISCONF = 1 << 4,
    REFUSAL_NOAUTH = 1 << 5,
    REFUSAL_NOGROUP = 1 << 6,
    REFUSAL_OOM = 1 << 7,
    REFUSAL_TRYAGAIN = 1 << 8,
    REFUSAL_UNCERTAIN = 1 << 9,
    REFUSAL_WRONGTYPE = 1 << 10,

    REFUSAL_BAD_DATA = 1 << 11,  /* RESTORE cannot read the value. */
    REFUSAL_MAXMEMORY = 1 << 12, /* The data have reached their limit. */
    REFUSAL_NO_KEY = 1 << 13,
    REFUSAL_NO_LIBRARY = 1 << 14,
    REFUSAL_NO_PASSWORD_SET = 1 << 15,
    REFUSAL_NO_SHUTDOWN = 1 << 16,
    REFUSAL_UNKNOWN_COMMAND = 1 << 17,
    REFUSAL_UNKNOWN_SETTING = 1 << 18,

    /* Only LoomCache reports these causes. */
    REFUSAL_CANNOT_DUMP = 1 << 19,
    REFUSAL_CLUSTER_WIDE = 1 << 20,      /* LOOM.APPLY cannot change the setting. */
    REFUSAL_NEEDS_UPGRADE = 1 << 21,     /* Another node does not know the command. */
    REFUSAL_NOT_COMMITTED = 1 << 22,     /* The membership group has no leader, or has lost it. */
    REFUSAL_REPLY_LOST = 1 << 23,        /* The command has run. */
    REFUSAL_RESERVED_DATABASE = 1 << 24, /* The database holds the state of sources. */
    REFUSAL_ROLLED_BACK = 1 << 25,       /* The write was too large or slow, and had no effect. */
    REFUSAL_TRANSACTION_MAX = 1 << 26,   /* The write exceeds server.transaction_max. */

    /* The node or its cluster does not serve at the moment. */
    REFUSAL_UNAVAILABLE = REFUSAL_LOADING | REFUSAL_CLUSTERDOWN | REFUSAL_TRYAGAIN,
    /* Waiting or another node can cure these errors. */
    REFUSAL_TEMPORARY = REFUSAL_UNAVAILABLE | REFUSAL_UNCERTAIN | REFUSAL_MISCONF | REFUSAL_BUSY |
                        REFUSAL_REPLY_LOST,
};

/* refusal_of() returns the bits of enum refusal_bit for a reply. It returns 0 for a reply that is
 * no error, and for an error that loomctl only prints. */
unsigned refusal_of(const redisReply *reply);
/* refusal_detail() returns the text after the first ": " of an error, or an empty slice. The reply
 * owns it. */
struct loom_slice refusal_detail(const redisReply *reply);

#endif
