/* These functions validate the list of peers that the discovery plugin returns.
 *
 * Each peer gets a status and, if there is a problem, a message for the log. Only the list itself
 * is checked. Whether a host name resolves and a node listens there is found out by connecting.
 *
 *   name = labels | address | (labels | IPv4 | "[" IPv6 "]") ":" port     as operators write it
 *   host = labels [ "." ] | IPv4 | IPv6
 *
 * Labels follow RFC 1123, with at most 63 bytes each and 253 in total. They may also contain '_',
 * which Docker uses in names. A host must not end in an all-digit label, because that indicates a
 * mistyped IP address (RFC 3696, section 2).
 *
 * Thread: [any-thread]. The functions are pure.
 * Cost: O(n * n) comparisons. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PEER_CHECK_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PEER_CHECK_H

#include <stddef.h>
#include <stdint.h>

/* Maximum number of peers checked. Any further peers get PEER_CHECK_TOO_MANY. */
#define PEER_CHECK_MAX 1024
#define PEER_CHECK_TEXT_BYTES 256

enum peer_check_status {
    PEER_CHECK_OK,
    /* The name has several addresses, so it gives addresses to try but does not identify one
     * node. */
    PEER_CHECK_SHARED_NAME,
    PEER_CHECK_SELF, /* The peer is this node. It is counted but not connected to. */
    /* A peer with one of the following statuses is ignored. */
    PEER_CHECK_REPEATED, /* The same name and address were listed before. */
    /* Another name has the same address. This node's own name is kept, or else the first one. */
    PEER_CHECK_SAME_ADDRESS,
    PEER_CHECK_BAD_NAME,
    PEER_CHECK_BAD_HOST,
    PEER_CHECK_BAD_PORT,
    PEER_CHECK_TOO_MANY,
    PEER_CHECK_STATUSES
};
/* A peer to validate. The strings are borrowed, and NULL counts as an empty string. The caller
 * fills in the default port. */
struct peer_check_input {
    const char *name, *host;
    uint16_t port;
};
struct peer_check_result {
    enum peer_check_status status;
    /* Message for the log. Empty for PEER_CHECK_OK and PEER_CHECK_SELF. */
    char text[PEER_CHECK_TEXT_BYTES];
};

/* peer_check_all() validates `n` peers and stores the result for peers[i] in ret[i]. `self` is this
 * node's name, or NULL. It returns the number of usable peers, including this node. */
size_t peer_check_all(const struct peer_check_input *peers, size_t n, const char *self,
                      struct peer_check_result *ret);
/* peer_check_is_usable() returns true if this node should connect to a peer with this status. */
static inline bool peer_check_is_usable(enum peer_check_status status)
{
    return status == PEER_CHECK_OK || status == PEER_CHECK_SHARED_NAME;
}

/* peer_check_name() and peer_check_host() return NULL if the string is valid. Otherwise they return
 * a static phrase that describes the problem, such as "is empty". */
const char *peer_check_name(const char *name);
const char *peer_check_host(const char *host);

#endif
