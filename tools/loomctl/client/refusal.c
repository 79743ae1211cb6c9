/* This file implements the classification of errors that refusal.h describes. */
#include "tools/loomctl/client/refusal.h"

#include <ctype.h>
#include <string.h>

#include "core/command/pending_reply.h"
#include "plugins/internal/common/reply_texts.h"

/* Only the beginning of an error counts, because the rest may quote a key or an argument. */
static const struct {
    const char *beginning; /* %u stands for a number. */
    unsigned bits;
} refusal_rows[] = {
    {"BUSY ", REFUSAL_BUSY},
    {"CLUSTERDOWN ", REFUSAL_CLUSTERDOWN},
    {"CROSSSLOT ", REFUSAL_CROSSSLOT},
    {"LOADING ", REFUSAL_LOADING},
    {"MISCONF ", REFUSAL_MISCONF},
    {"NOAUTH ", REFUSAL_NOAUTH},
    {"NOGROUP ", REFUSAL_NOGROUP},
    {"OOM ", REFUSAL_OOM},
    {"TRYAGAIN ", REFUSAL_TRYAGAIN},
    {"UNCERTAIN ", REFUSAL_UNCERTAIN},
    {"WRONGTYPE ", REFUSAL_WRONGTYPE},

    /* Redis defines these texts, and LoomCache repeats them byte for byte. */
    {"ERR AUTH <password> called without any password", REFUSAL_NO_PASSWORD_SET},
    {"ERR Bad data format", REFUSAL_BAD_DATA},
    {"ERR Library not found", REFUSAL_NO_LIBRARY},
    {"ERR No shutdown in progress", REFUSAL_NO_SHUTDOWN},
    {"ERR no such key", REFUSAL_NO_KEY},
    {"ERR unknown command", REFUSAL_UNKNOWN_COMMAND},
    {"ERR Unknown option", REFUSAL_UNKNOWN_SETTING},
    {"OOM command not allowed when used memory > 'maxmemory'", REFUSAL_MAXMEMORY},

    {COMMAND_TOO_NEW, REFUSAL_NEEDS_UPGRADE},
    {REQUEST_NO_MEMORY, REFUSAL_ROLLED_BACK},
    {REQUEST_REPLY_LOST, REFUSAL_REPLY_LOST},
    {REQUEST_ROLLED_BACK, REFUSAL_ROLLED_BACK},
    {REQUEST_TIMED_OUT, REFUSAL_ROLLED_BACK},
    {REQUEST_TOO_LARGE, REFUSAL_TRANSACTION_MAX},
    {"ERR " REPLY_CANNOT_DUMP, REFUSAL_CANNOT_DUMP},
    {"ERR " REPLY_CLUSTER_WIDE, REFUSAL_CLUSTER_WIDE},
    {"ERR " REPLY_NO_MEMBERSHIP_LEADER, REFUSAL_NOT_COMMITTED},
    {"ERR " REPLY_RESERVED_DATABASE, REFUSAL_RESERVED_DATABASE},
    {REPLY_UNCOMMITTED, REFUSAL_NOT_COMMITTED},
};

/* hiredis ends the text of a reply with a NUL. */
static bool has_beginning(const char *text, const char *beginning)
{
    while (*beginning != '\0') {
        if (strncmp(beginning, "%u", 2) == 0 && isdigit((unsigned char)*text)) {
            text += strspn(text, "0123456789");
            beginning += 2;
        } else if (*text++ != *beginning++) {
            return false;
        }
    }
    return true;
}

unsigned refusal_of(const redisReply *reply)
{
    if (reply->type != REDIS_REPLY_ERROR) return 0;
    struct loom_slice text = slice_of(reply->str, reply->len);
    bool is_abort = slice_take(&text, "EXECABORT Transaction discarded because of: ");
    unsigned bits = 0;

    for (size_t i = 0; i < sizeof refusal_rows / sizeof *refusal_rows; i++)
        if (has_beginning(text.data, refusal_rows[i].beginning)) bits |= refusal_rows[i].bits;
    /* The cause of an aborted transaction selects the remedy, but never leads to a retry. */
    return is_abort ? bits & ~(unsigned)REFUSAL_TEMPORARY : bits;
}

struct loom_slice refusal_detail(const redisReply *reply)
{
    const char *colon = strstr(reply->str, ": ");

    return slice_of_text(colon != NULL ? colon + 2 : "");
}
