/* link_tls.h - whether and how a link of loomctl uses TLS. */
#ifndef CORE_CTL_LINK_TLS_H
#define CORE_CTL_LINK_TLS_H

#include <stdbool.h>

#include "core/base/error.h"

struct link;

struct link_tls { /* borrowed; NULL: not given */
    bool on;
    const char *cacert; /* NULL: the system's authorities */
    const char *cert, *key;
    const char *sni; /* what the node's certificate must be for, if not the host that is dialled */
};

/* link_tls_from_environment - PREFIX_CACERT, _CERT, _KEY and _SNI replace what is there, and turn
 * TLS on; PREFIX_TLS says yes or, by "no", "off", "false" or "0", no. */
void link_tls_from_environment(struct link_tls *tls, const char *prefix);
/* link_tls_begin - on a link that is connected and has said nothing: from here on its socket is a
 * relay's (tls/relay.h).  LOOM_E_CONFIG: the files; LOOM_E_IO: the handshake. */
int link_tls_begin(struct link *link, const char *host, struct error *error);

#endif
