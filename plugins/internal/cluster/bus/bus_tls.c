/* This file decides whether a connection between nodes uses TLS, and authorizes peers by their
 * certificates.
 *
 * A certificate authority (CA) also signs certificates for clients and other services, so a valid
 * signature is not enough. The certificate must be valid for a server. It must contain the node
 * name from the hello, as NAME or NAME.DOMAIN. That name must be authorized: it belongs to a
 * member, is listed by discovery, or matches tls.peer_names. The domain is always taken from this
 * node's own information, never from the hello.
 *
 * If TLS is optional, a node connects with TLS and retries once without it after a failed
 * attempt. */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/cluster/bus/bus_private.h"

/* Incoming TLS handshakes may use BUDGET_NS of each window, because this thread also sends
 * heartbeats. Beyond that, even connections from real peers are refused. Outgoing connections are
 * not limited, so the two nodes can still connect. */
#define BUDGET_WINDOW_MS 200
#define BUDGET_NS 50000000u

enum tls_mode bus_tls_mode(const struct bus *bus)
{
    const struct tls_api *tls = bus->settings.tls;

    return tls != NULL ? tls->mode(bus->settings.certificates, TLS_FOR_PEERS) : TLS_OFF;
}

static int refuse_peer(struct bus_conn *conn, const char *why, struct error *error)
{
    METRIC_ADD(conn->bus->stats.refused, 1);
    tls_of(conn)->refused(conn->bus->settings.certificates, TLS_FOR_PEERS, conn->at, why);
    return error_set(error, LOOM_E_INVALID, "TLS error: %s", why);
}

static int check_budget(struct bus_conn *conn, struct error *error)
{
    struct bus *bus = conn->bus;

    if (bus->now_ms - bus->handshakes_since_ms >= BUDGET_WINDOW_MS) {
        bus->handshakes_since_ms = bus->now_ms;
        bus->handshakes_ns = 0;
    }
    if (conn->dial != NULL || bus->handshakes_ns < BUDGET_NS) return 0;
    return refuse_peer(conn, "too many concurrent handshakes", error);
}

int bus_tls_open(struct bus_conn *conn, struct loom_slice first, struct error *error)
{
    enum tls_mode mode = bus_tls_mode(conn->bus);
    bool dials = conn->dial != NULL;

    if (mode == TLS_OFF) return 0;
    bool is_plain = dials ? mode == TLS_EITHER && conn->dial->without_tls
                          : !tls_of(conn)->is_client_hello(first);

    if (is_plain && mode == TLS_ON)
        return refuse_peer(conn, "the peer does not use TLS, but this node has tls.peers = on",
                           error);
    if (is_plain) return 0;
    if (check_budget(conn, error) != 0) return error->code;
    conn->tls = tls_of(conn)->session(conn->bus->settings.certificates, TLS_FOR_PEERS,
                                      dials ? TLS_ROLE_CLIENT : TLS_ROLE_SERVER);
    return conn->tls != NULL
               ? 0
               : error_set(error, LOOM_E_NOMEM, "cannot create a TLS session: out of memory");
}

int bus_tls_handshake(struct bus_conn *conn, struct error *error)
{
    if (tls_of(conn)->is_established(conn->tls)) return 0;
    if (check_budget(conn, error) != 0) return error->code;
    uint64_t began_ns = clock_monotonic_ns();
    enum tls_result result = tls_of(conn)->handshake(conn->tls);

    if (conn->dial == NULL) conn->bus->handshakes_ns += clock_monotonic_ns() - began_ns;
    return result == TLS_FAILED ? refuse_peer(conn, tls_of(conn)->failure(conn->tls), error) : 0;
}

/* ---- authorization --------------------------------------------------------------------------- */

/* is_host_of() returns true if the host is `name`, optionally followed by a domain. For example,
 * "cache-0" and "cache-0.example.org" both belong to node cache-0. */
static bool is_host_of(const char *host, const char *name)
{
    size_t n = strlen(name);

    return strncmp(host, name, n) == 0 && (host[n] == '\0' || host[n] == '.');
}

static bool is_a_target(struct bus_conn *conn, const char *name)
{
    struct bus *bus = conn->bus;
    size_t n = bus->calls->targets(bus->cluster, bus->targets, BUS_DIALS_MAX);

    for (const struct cluster_target *t = bus->targets; t < bus->targets + n; t++) {
        bool by_host = is_host_of(t->host, name) && strspn(name, "0123456789.") < strlen(name);

        if (by_host && tls_of(conn)->has_exact_name(conn->tls, t->host)) return true;
        if ((by_host || strcmp(t->name, name) == 0) &&
            tls_of(conn)->has_exact_name(conn->tls, name))
            return true;
    }
    return false;
}

static bool is_a_peer_name(struct bus_conn *conn, const char *name)
{
    char patterns[CERTIFICATES_NAMES_BYTES], host[CLUSTER_NAME_BYTES + sizeof patterns], *rest;

    tls_of(conn)->peer_names(conn->bus->settings.certificates, patterns);
    for (char *at = strtok_r(patterns, ", ", &rest); at != NULL; at = strtok_r(NULL, ", ", &rest)) {
        char *dot = strchr(at, '.');

        if (fnmatch(at, name, 0) == 0 && tls_of(conn)->has_name(conn->tls, name)) return true;
        if (dot == NULL || strchr(name, '.') != NULL) continue;
        snprintf(host, sizeof host, "%s%s", name, dot);
        *dot = '\0';
        if (fnmatch(at, name, 0) == 0 && tls_of(conn)->has_name(conn->tls, host)) return true;
    }
    return false;
}

int bus_tls_authorize(struct bus_conn *conn, struct loom_slice hello, struct error *error)
{
    struct bus *bus = conn->bus;
    char name[CLUSTER_NAME_BYTES], shown[CLUSTER_NAME_BYTES], why[400];
    bool is_own;

    if (cluster_hello_name(bus->cluster, hello, name, &is_own, error) != 0) return error->code;
    /* The hello has this node's own name, because discovery lists it too. The cluster refuses that
     * and logs the reason. */
    if (is_own) return 0;
    if (!tls_of(conn)->may_serve(conn->tls))
        return refuse_peer(conn, "the peer's certificate is valid only for clients, not for nodes",
                           error);
    if (is_a_target(conn, name) || is_a_peer_name(conn, name)) {
        tls_of(conn)->accepted(bus->settings.certificates, TLS_FOR_PEERS);
        return 0;
    }
    snprintf(why, sizeof why,
             tls_of(conn)->has_name(conn->tls, name)
                 ? "node '%s' is not authorized: it is not a member, not listed by discovery and "
                   "not in tls.peer_names"
                 : "the peer's certificate matches neither its node name '%s' nor an authorized "
                   "host with that name",
             option_printable(name, shown, sizeof shown));
    return refuse_peer(conn, why, error);
}

void bus_tls_review(struct bus *bus)
{
    enum tls_mode mode = bus_tls_mode(bus);
    struct error error;

    for (struct bus_conn *conn = LIST_FIRST(&bus->conns); conn != NULL;
         conn = LIST_NEXT(conn, link)) {
        if (conn->state == BUS_CLOSING || !conn->hello_sent) continue;
        uint32_t seen = conn->seen;

        if (conn->tls == NULL && mode == TLS_ON) {
            bus_conn_close(conn,
                           "the connection does not use TLS, but tls.peers was changed to on");
        } else if (conn->tls != NULL &&
                   tls_of(conn)->is_revoked(bus->settings.certificates, TLS_FOR_PEERS, conn->tls,
                                            &conn->seen)) {
            refuse_peer(conn, "certificate revoked", &error);
            bus_conn_close(conn, error.text);
        }
        if (seen != 0 && seen != conn->seen) bus_dial_try_soon(bus);
    }
}
