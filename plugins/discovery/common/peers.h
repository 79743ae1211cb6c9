/* Discovery plugins use these functions to collect a set of peers and to parse the peer list that
 * an operator writes:
 *
 *   list    = element *("," element)            blanks around an element are ignored
 *   element = [name "="] host [":" port]
 *   host    = DNS name | IPv4 | "[" IPv6 "]"    at most 253 bytes
 *
 * An element without a name uses its own text ("host:port") as the name, which stays the same until
 * the operator edits the list. Names must be unique, and so must addresses (host and port). The
 * default port is 7654.
 *
 * A set is temporary: the plugin collects it, reports it to the discovery sink, which copies it,
 * and then frees it. This code is compiled into each plugin that collects peers.
 *
 * Thread: the caller's thread. */
#ifndef PLUGINS_DISCOVERY_COMMON_PEERS_H
#define PLUGINS_DISCOVERY_COMMON_PEERS_H

#include <loomcache/discovery.h>

#define PEERS_MAX 1024 /* Maximum number of peers in one set. */
/* Buffer size for a name or a host, including the NUL. It holds "[v6]:65535", or a DNS name of 253
 * bytes with a port. */
#define PEER_TEXT_MAX 264
/* Maximum length of a DNS name as text (RFC 1035, 2.3.4), without the NUL. */
#define PEER_DNS_MAX 253
/* Buffer size for an error message from peers_parse(), including the NUL. */
#define PEERS_ERROR_MAX 320
#define PEER_PORT_DEFAULT 7654

struct peer_slot {
    uint16_t port;
    char name[PEER_TEXT_MAX], host[PEER_TEXT_MAX];
};
struct peers {
    const struct loom_host *host;
    struct peer_slot *slots;
    size_t n, capacity;
};

/* peers_init() initializes an empty set. It does not allocate. */
void peers_init(struct peers *peers, const struct loom_host *host);
/* peers_free() frees the set's memory and leaves the set empty. It accepts a zeroed set. */
void peers_free(struct peers *peers);

/* peers_add() appends a peer, copying both strings. On failure the set is unchanged.
 * Errors: LOOM_E_LIMIT if the set has PEERS_MAX peers, LOOM_E_INVALID if name or host is empty or
 * too long, and LOOM_E_NOMEM. */
int peers_add(struct peers *peers, const char *name, const char *host, uint16_t port);

/* peers_sort_unique() sorts the set by name, host and port, and removes duplicates. It takes O(n
 * log n) time. */
void peers_sort_unique(struct peers *peers);

/* peers_report() calls sink->set_peers() with the whole set. If memory is exhausted, it returns
 * LOOM_E_NOMEM without calling the sink. */
int peers_report(const struct peers *peers, const struct loom_discovery_sink *sink);

/* peers_parse() parses a peer list and appends its elements to the set.
 * Errors: LOOM_E_CONFIG, LOOM_E_LIMIT or LOOM_E_NOMEM. ret_error then holds a message that names
 * the element and the accepted syntax.
 * Cost: O(n^2) comparisons. */
int peers_parse(struct peers *peers, const char *list, char ret_error[PEERS_ERROR_MAX]);

/* peer_is_address() returns true if text is an IPv4 or IPv6 address without brackets. */
bool peer_is_address(const char *text);
/* peer_is_host_name() returns true if text is a DNS name and not an address. A DNS name consists of
 * dot-separated labels of 1 to 63 letters, digits, '-' and '_', and may end with a dot. */
bool peer_is_host_name(const char *text);

#endif
