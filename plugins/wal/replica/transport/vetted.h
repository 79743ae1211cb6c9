/* vetted.h - what discovery said, checked before it is believed.
 *
 * Each peer gets a verdict, and unless all is well a sentence for the log.  Only what can be seen
 * in the list itself is checked: whether a name resolves and a node listens there is found out by
 * connecting.
 *
 *   name = labels | address | (labels | IPv4 | "[" IPv6 "]") ":" port     as operators write it
 *   host = labels [ "." ] | IPv4 | IPv6
 *   labels as in RFC 1123, 253 bytes at most, 63 each; also with '_', which Docker's names have.  A
 *   host does not end in a label of digits only: that is a mistyped address (RFC 3696, section 2).
 *
 * Thread: [any-thread], pure.  Cost: O(n * n) compares.
 */
#ifndef PLUGINS_WAL_REPLICA_TRANSPORT_VETTED_H
#define PLUGINS_WAL_REPLICA_TRANSPORT_VETTED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define VETTED_MAX 1024 /* peers looked at; those after them are VETTED_TOO_MANY */
#define VETTED_TEXT_BYTES 256

enum vetted_verdict {
    VETTED_FINE,
    VETTED_PLACE, /* its name is at several addresses: says where to ask, not who is there */
    VETTED_SELF,  /* this node: counts, but is not dialled */
    /* from here on it is left out */
    VETTED_REPEATED,     /* the same name at the same address again */
    VETTED_SAME_ADDRESS, /* at the address of another name: the first, or our own, stays */
    VETTED_BAD_NAME,
    VETTED_BAD_HOST,
    VETTED_BAD_PORT,
    VETTED_TOO_MANY,
    VETTED_VERDICTS
};
struct vetted_peer { /* borrowed; NULL is an empty text.  A preset port is filled in by the caller
                      */
    const char *name, *host;
    uint16_t port;
};
struct vetted {
    enum vetted_verdict verdict;
    char text[VETTED_TEXT_BYTES]; /* empty when VETTED_FINE or VETTED_SELF */
};

/* vetted_check - ret[i] for peers[i].  self: this node's name, or NULL.  Returns how many are fit
 * to be used, self included. */
size_t vetted_check(const struct vetted_peer *peers, size_t n, const char *self,
                    struct vetted *ret);
/* vetted_is_used - is it one to connect to? */
static inline bool vetted_is_used(enum vetted_verdict verdict)
{
    return verdict == VETTED_FINE || verdict == VETTED_PLACE;
}

/* vetted_name_why, vetted_host_why - what is wrong with it ("is empty", ...), or NULL. */
const char *vetted_name_why(const char *name);
const char *vetted_host_why(const char *host);

#endif
