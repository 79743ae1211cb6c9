/* This header declares the checks of where a request comes from. They defend against DNS rebinding
 * and against requests that a page of another site makes through the operator's browser.
 *
 * Thread: any. The functions do not allocate. */
#ifndef PLUGINS_INTERNAL_CONSOLE_ORIGIN_H
#define PLUGINS_INTERNAL_CONSOLE_ORIGIN_H

#include <sys/socket.h>

#include "plugins/internal/common/http.h"

/* A page of another site cannot add this header without the server's consent, which is never
 * given. */
#define ORIGIN_HEADER "X-Loom-Console"

enum origin_host {
    ORIGIN_HOST_UNKNOWN,  /* The header is missing, repeated or malformed, or has another name. */
    ORIGIN_HOST_LOOPBACK, /* It is localhost or a loopback address. */
    ORIGIN_HOST_KNOWN     /* It is another IP address, or a listed name. */
};
/* origin_check_host() classifies the Host header. `names` is separated by commas or spaces. */
enum origin_host origin_check_host(const struct http_request *request, const char *names);

/* origin_is_same_site() returns false if the browser reports another origin than the Host header,
 * or if a POST lacks ORIGIN_HEADER. */
bool origin_is_same_site(const struct http_request *request);

/* origin_is_loopback() returns true if both the peer and the Host header are loopback, and no
 * header shows that a proxy has forwarded the request. */
bool origin_is_loopback(const struct http_request *request, const struct sockaddr_storage *peer);

/* origin_same_address() compares two addresses without their ports. An IPv6 address is identified
 * by its first 64 bits. */
bool origin_same_address(const struct sockaddr_storage *a, const struct sockaddr_storage *b);

#endif
