/* This header declares a parser for the records of one type in the answer section of a DNS message.
 *
 *   header 12 bytes | questions | answers | authority and additional sections (ignored)
 *   record = owner name | type 2 | class 2 | TTL 4 | length 2 | data
 *
 * c-ares has already matched the id and the question, and converted the response code to its
 * status. Its own parsers are not used, because they drop the TTL of SRV records and differ between
 * the supported versions. The addresses of SRV targets (glue records) are not read, because a
 * target is resolved again for each connection.
 *
 * Source: RFC 1035, section 4; RFC 2782 (SRV); RFC 3596 (AAAA).
 * Thread: any; the functions are pure.
 * Cost: one pass without allocation, bounded by the message size and PEERS_MAX. */
#ifndef PLUGINS_DISCOVERY_DNS_ANSWER_H
#define PLUGINS_DISCOVERY_DNS_ANSWER_H

#include <stddef.h>
#include <stdint.h>

enum { ANSWER_A = 1, ANSWER_CNAME = 5, ANSWER_AAAA = 28, ANSWER_SRV = 33 };

#define ANSWER_TEXT_MAX 256 /* Maximum size of a name or an address as text, including the NUL. */

struct answer_record {
    /* The address or, for SRV, the target in lower case without a trailing dot. */
    char text[ANSWER_TEXT_MAX];
    uint16_t port; /* Port of an SRV record, otherwise 0. */
};

/* answer_each() calls each() for every record of the given type and class IN, in the order of the
 * message. If each() returns a non-zero value, it stops and returns that value. *ret_ttl_s is
 * lowered to the smallest TTL of the records and of the CNAME aliases.
 * Errors: LOOM_E_INVALID if the message is malformed or a target is not a host name (for example
 * "."). LOOM_E_LIMIT if the header declares more than PEERS_MAX records. each() may already have
 * been called when an error is returned. */
int answer_each(const unsigned char *message, size_t bytes, uint16_t type, uint32_t *ret_ttl_s,
                int (*each)(void *arg, const struct answer_record *record), void *arg);

#endif
