/* The resolver runs one asynchronous DNS lookup at a time, using c-ares and the host's event loop.
 *
 *  resolver_begin() -> resolver_query() | resolver_addresses() -> answer() -> ... -> resolver_end()
 *
 * A lookup is a series of queries: the answer() callback may start the next query or end the
 * lookup. A lookup takes at most timeout_ms, regardless of how the name servers behave. At that
 * deadline the pending query fails with ARES_ETIMEOUT. Each lookup has its own c-ares channel, so
 * no state is kept between lookups and the next lookup picks up a changed resolv.conf.
 *
 * The resolver does not cache. The caller decides when to repeat a lookup.
 *
 * Thread: [control] for all functions.
 * Cost: resolver_begin() makes c-ares read the system's resolver configuration files. */
#ifndef PLUGINS_COMMON_RESOLVER_H
#define PLUGINS_COMMON_RESOLVER_H

/* We use the API of c-ares 1.18 (Debian 12), which later versions deprecate. */
#define CARES_NO_DEPRECATED
#include <ares.h>

#include <loomcache/loop.h>

/* Maximum number of open sockets. c-ares uses at most two per name server. */
#define RESOLVER_WATCHES 32

struct resolver_settings {
    uint32_t timeout_ms; /* Time limit for a whole lookup. */
    uint32_t tries;      /* Number of times that a query is sent within that limit, at least 1. */
    /* Name servers as "ip:port,[v6]:port". NULL or "" selects the system's. */
    const char *servers;
};

/* The result of a query. status is an ARES_* code. On ARES_SUCCESS, resolver_query() sets message
 * and resolver_addresses() sets addresses. Both are valid only until answer() returns. */
struct resolver_reply {
    int status;
    const unsigned char *message;
    size_t message_bytes;
    const struct ares_addrinfo *addresses;
};
struct resolver {
    const struct loom_host *host;
    const struct loom_loop *loop;
    struct resolver_settings settings;
    ares_channel channel; /* NULL while no lookup is in progress. */
    struct {
        int fd;
        uint64_t id;
    } watches[RESOLVER_WATCHES]; /* Watched sockets. An id of 0 marks a free slot. */
    uint64_t deadline, retry;    /* Timer ids, or 0 if the timer is not running. */
    uint32_t depth;              /* Number of calls into c-ares that are on the stack. */
    bool ended, timed_out, waiting;
    void (*answer)(void *arg, const struct resolver_reply *reply);
    void *arg;
};

/* resolver_init() must be called once, before any other function. It returns 0 or LOOM_E_NOMEM. */
int resolver_init(struct resolver *resolver, const struct loom_host *host,
                  const struct loom_loop *loop, const struct resolver_settings *settings);
/* resolver_fini() cancels a lookup in progress without calling answer(). It accepts a zeroed
 * resolver. */
void resolver_fini(struct resolver *resolver);

/* resolver_begin() starts a lookup.
 * Errors: LOOM_E_BUSY if a lookup is in progress, LOOM_E_IO if the resolver configuration is
 * unusable, and LOOM_E_NOMEM. */
int resolver_begin(struct resolver *resolver);
/* resolver_end() ends the lookup, after which answer() is not called again. It may be called from
 * within answer(). */
void resolver_end(struct resolver *resolver);
static inline bool resolver_busy(const struct resolver *resolver)
{
    return resolver->channel != NULL && !resolver->ended;
}

/* resolver_query() sends one DNS query of class IN. It applies the system's search list unless name
 * ends with a dot. answer() is called exactly once, possibly before this function returns, unless
 * the lookup is ended first. Only one query may be pending at a time. */
void resolver_query(struct resolver *resolver, const char *name, int type,
                    void (*answer)(void *arg, const struct resolver_reply *reply), void *arg);
/* resolver_addresses() queries the A and AAAA records of name, and also consults the hosts file. A
 * numeric address resolves to itself. */
void resolver_addresses(struct resolver *resolver, const char *name,
                        void (*answer)(void *arg, const struct resolver_reply *reply), void *arg);

#endif
