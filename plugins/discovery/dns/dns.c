/* This plugin discovers peers through DNS. A lookup first queries SRV records. The target of each
 * record is both a peer's name and its host. If no SRV records exist, the lookup queries A and then
 * AAAA records. Each address is then a peer's host, and the queried name is its name. If these
 * records do not exist either, the lookup fails.
 *
 * Only one query is in flight at a time, because some packet filters lose simultaneous A and AAAA
 * queries from one socket. "No such name" is a failure and never an empty set of peers. A
 * Kubernetes headless service without ready pods gives that answer, and the known peers must not be
 * forgotten because of it.
 *
 * Neither this plugin nor the resolver (common/resolver.h) caches results. The host keeps the last
 * successful set of peers. */
#include <loomcache/discovery.h>

#include <arpa/inet.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "../../common/resolver.h"
#include "../common/peers.h"
#include "answer.h"

#define SERVERS_MAX 8
#define QUERY_TRIES 2 /* A query is sent to a name server this often within the timeout. */

enum step { STEP_SRV, STEP_A, STEP_AAAA };
static const struct {
    const char *name;
    int type;
} steps[] = {{"SRV", ANSWER_SRV}, {"A", ANSWER_A}, {"AAAA", ANSWER_AAAA}};

enum { FAMILY_ANY, FAMILY_IPV4, FAMILY_IPV6 };
static const char *const families[] = {"any", "ipv4", "ipv6", NULL};

struct dns {
    /* These fields are set from the options. */
    const char *name, *service, *server;
    uint32_t family;
    uint32_t port, timeout_ms, min_refresh_ms, max_refresh_ms;

    const struct loom_host *host;
    const struct loom_loop *loop;
    struct loom_discovery_sink sink;
    uint64_t *n_lookups, *n_failed;
    char domain[PEER_DNS_MAX + 1]; /* The option name without a trailing dot. */
    char question[2 * PEER_TEXT_MAX + 2];
    char servers[SERVERS_MAX * 64];
    bool ipv4, ipv6;

    struct resolver resolver;
    struct peers peers; /* Peers found by the lookup in progress. */
    enum step step;
    uint32_t ttl_s; /* Smallest TTL seen in this lookup. */
    uint64_t began_ms;

    bool has_srv; /* True once SRV records were found. From then on their absence is a failure. */
    uint32_t n_failures; /* Number of consecutive failed lookups. */
    uint64_t timer, due_ms, random;
};

static void start_lookup(void *arg);
static void send_query(struct dns *dns);

/* arm() schedules the next lookup in ms milliseconds. The timer repeats, and the new timer is
 * created before the old timer is canceled. So if memory is exhausted, the old timer still starts a
 * lookup within max_refresh. */

static bool arm(struct dns *dns, uint32_t ms)
{
    uint64_t timer = dns->loop->timer(dns->host, ms, dns->max_refresh_ms, start_lookup, dns);

    if (timer == 0) return false;
    if (dns->timer != 0) dns->loop->cancel(dns->host, dns->timer);
    dns->timer = timer;
    dns->due_ms = *dns->host->now_ms + ms;
    return true;
}

/* jitter_below() supplies the jitter that keeps nodes that failed together from retrying together.
 * The generator is xorshift64 (Marsaglia, 2003). */
static uint32_t jitter_below(struct dns *dns, uint32_t n)
{
    dns->random ^= dns->random << 13;
    dns->random ^= dns->random >> 7;
    dns->random ^= dns->random << 17;
    return n != 0 ? (uint32_t)(dns->random % n) : 0;
}

/* back_off_ms() returns a random delay between half and all of min_refresh * 2^failures, limited to
 * the range from min_refresh to max_refresh. */
static uint32_t back_off_ms(struct dns *dns)
{
    uint32_t doublings = dns->n_failures < 20 ? dns->n_failures : 20;
    uint64_t wait = (uint64_t)dns->min_refresh_ms << doublings;
    uint32_t half;

    if (wait > dns->max_refresh_ms) wait = dns->max_refresh_ms;
    half = (uint32_t)wait / 2;
    wait = half + jitter_below(dns, half + 1);
    return wait > dns->min_refresh_ms ? (uint32_t)wait : dns->min_refresh_ms;
}

static uint32_t refresh_ms(const struct dns *dns)
{
    uint64_t ms = (uint64_t)dns->ttl_s * 1000;

    if (ms < dns->min_refresh_ms) return dns->min_refresh_ms;
    return ms > dns->max_refresh_ms ? dns->max_refresh_ms : (uint32_t)ms;
}

/* --- lookups ---------------------------------------------------------------------------------- */

static int fail_lookup(struct dns *dns, int code, const char *format, ...) LOOM_PRINTF(3, 4);
static int fail_lookup(struct dns *dns, int code, const char *format, ...)
{
    char why[512];
    va_list args;

    va_start(args, format);
    vsnprintf(why, sizeof why, format, args);
    va_end(args);
    resolver_end(&dns->resolver);
    peers_free(&dns->peers);
    dns->n_failures++;
    loom_counter_add(dns->n_failed, 1);
    arm(dns, back_off_ms(dns));
    dns->sink.failed(dns->sink.ctx, code, why);
    return code;
}

static void finish_lookup(struct dns *dns)
{
    resolver_end(&dns->resolver);
    peers_sort_unique(&dns->peers);
    dns->n_failures = 0;
    arm(dns, refresh_ms(dns));
    if (peers_report(&dns->peers, &dns->sink) != 0)
        fail_lookup(dns, LOOM_E_NOMEM, "DNS lookup failed: %s: out of memory for %zu peers",
                    dns->name, dns->peers.n);
    peers_free(&dns->peers);
}

/* names_an_address() returns true if the first label of target encodes an IP address. CoreDNS gives
 * such names (10-0-0-7.service.ns... or fd00--7.service.ns...) to pods without a hostname. They do
 * not identify a peer, because another pod can get the same address. */
static bool names_an_address(const char *target)
{
    char v4[INET6_ADDRSTRLEN], v6[INET6_ADDRSTRLEN];
    size_t n = strcspn(target, ".");

    if (n >= sizeof v4 || memchr(target, '-', n) == NULL) return false;
    for (size_t i = 0; i < n; i++) {
        v4[i] = target[i] == '-' ? '.' : target[i];
        v6[i] = target[i] == '-' ? ':' : target[i];
    }
    v4[n] = v6[n] = '\0';
    return peer_is_address(v4) || peer_is_address(v6);
}

static int keep(void *arg, const struct answer_record *record)
{
    struct dns *dns = arg;
    bool own_name = dns->step == STEP_SRV && !names_an_address(record->text);
    uint16_t port = dns->step == STEP_SRV ? record->port : (uint16_t)dns->port;

    return peers_add(&dns->peers, own_name ? record->text : dns->domain, record->text, port);
}

/* next_step() continues with the next record type, or ends the lookup if none remains. */
static void next_step(struct dns *dns)
{
    if (dns->step == STEP_SRV && dns->has_srv) {
        fail_lookup(dns, LOOM_E_IO,
                    "DNS lookup failed: SRV %s: no records now, but an earlier lookup found some. "
                    "No instance is ready, or the name was removed",
                    dns->question);
        return;
    }
    if (dns->step == STEP_AAAA || (dns->step == STEP_A && !dns->ipv6)) {
        if (dns->peers.n != 0) finish_lookup(dns);
        else
            fail_lookup(dns, LOOM_E_IO,
                        "DNS lookup failed: %s: no %s%s records. The name is unknown, or no "
                        "instance is ready",
                        dns->name, dns->service[0] != '\0' ? "SRV or " : "",
                        !dns->ipv6  ? "A"
                        : dns->ipv4 ? "A or AAAA"
                                    : "AAAA");
        return;
    }
    dns->step = dns->step == STEP_SRV && dns->ipv4 ? STEP_A : STEP_AAAA;
    send_query(dns);
}

static void take(struct dns *dns, const struct resolver_reply *reply)
{
    size_t n_before = dns->peers.n;
    int rc = answer_each(reply->message, reply->message_bytes, (uint16_t)steps[dns->step].type,
                         &dns->ttl_s, keep, dns);

    if (rc == LOOM_E_NOMEM)
        fail_lookup(dns, rc, "DNS lookup failed: %s %s: out of memory", steps[dns->step].name,
                    dns->question);
    else if (rc == LOOM_E_LIMIT)
        fail_lookup(dns, rc, "DNS lookup failed: %s %s: more than %d peers", steps[dns->step].name,
                    dns->question, PEERS_MAX);
    else if (rc != 0)
        fail_lookup(
            dns, rc,
            "DNS lookup failed: %s %s: the answer is malformed, or a target is not a host name",
            steps[dns->step].name, dns->question);
    else if (dns->step == STEP_SRV && dns->peers.n > n_before) {
        dns->has_srv = true;
        finish_lookup(dns);
    } else {
        next_step(dns);
    }
}

static void on_reply(void *arg, const struct resolver_reply *reply)
{
    struct dns *dns = arg;

    switch (reply->status) {
    case ARES_SUCCESS: take(dns, reply); break;
    case ARES_ENODATA:
    case ARES_ENOTFOUND: next_step(dns); break;
    case ARES_ETIMEOUT:
        fail_lookup(dns, LOOM_E_IO, "DNS lookup failed: %s %s: no answer within %u ms",
                    steps[dns->step].name, dns->question, (unsigned)dns->timeout_ms);
        break;
    default:
        fail_lookup(dns, reply->status == ARES_ENOMEM ? LOOM_E_NOMEM : LOOM_E_IO,
                    "DNS lookup failed: %s %s: %s", steps[dns->step].name, dns->question,
                    ares_strerror(reply->status));
    }
}

static void send_query(struct dns *dns)
{
    bool srv = dns->step == STEP_SRV;

    snprintf(dns->question, sizeof dns->question, "%s%s%s", srv ? dns->service : "", srv ? "." : "",
             dns->name);
    resolver_query(&dns->resolver, dns->question, steps[dns->step].type, on_reply, dns);
}

static void start_lookup(void *arg)
{
    struct dns *dns = arg;
    int rc;

    /* The repeating timer can fire during a lookup, for example after arm() has failed. */
    if (resolver_busy(&dns->resolver)) return;
    loom_counter_add(dns->n_lookups, 1);
    peers_init(&dns->peers, dns->host);
    dns->ttl_s = UINT32_MAX;
    dns->began_ms = *dns->host->now_ms;
    dns->step = dns->service[0] != '\0' ? STEP_SRV : dns->ipv4 ? STEP_A : STEP_AAAA;
    rc = resolver_begin(&dns->resolver);
    if (rc == 0) send_query(dns);
    else
        fail_lookup(dns, rc, "DNS lookup failed: %s: cannot start the query: %s", dns->name,
                    rc == LOOM_E_NOMEM ? "out of memory" : "no usable resolver configuration");
}

/* --- the plugin ------------------------------------------------------------------------------ */

/* read_servers() converts the option "server" to the list format of c-ares. Each element must be an
 * IP address. */
static int read_servers(struct dns *dns)
{
    char why[PEERS_ERROR_MAX];
    struct peers list;
    size_t n = 0;
    int rc = 0;

    if (dns->server[0] == '\0') return 0;
    peers_init(&list, dns->host);
    rc = peers_parse(&list, dns->server, why);
    if (rc != 0) rc = dns->host->set_error(dns->host, rc, "server", "%s", why);
    for (size_t i = 0; rc == 0 && i < list.n; i++) {
        const struct peer_slot *slot = &list.slots[i];
        bool v6 = strchr(slot->host, ':') != NULL;
        if (i >= SERVERS_MAX || strchr(dns->server, '=') || !peer_is_address(slot->host))
            rc = dns->host->set_error(
                dns->host, LOOM_E_CONFIG, "server",
                "expected up to %d addresses of the form ip:port or [v6]:port", SERVERS_MAX);
        else
            n += (size_t)snprintf(dns->servers + n, sizeof dns->servers - n, "%s%s%s%s:%u",
                                  i ? "," : "", v6 ? "[" : "", slot->host, v6 ? "]" : "",
                                  slot->port ? slot->port : 53u);
    }
    peers_free(&list);
    return rc;
}

static int validate_options(const void *self, const struct loom_host *host)
{
    struct dns copy = *(const struct dns *)self;

    copy.host = host;
    if (copy.name[0] == '\0')
        return host->set_error(host, LOOM_E_CONFIG, "name",
                               "expected the DNS name to look up, such as "
                               "loomcache-headless.default.svc.cluster.local");
    if (!peer_is_host_name(copy.name))
        return host->set_error(host, LOOM_E_CONFIG, "name", "expected a valid DNS name");
    if (copy.service[0] != '\0' && !peer_is_host_name(copy.service))
        return host->set_error(
            host, LOOM_E_CONFIG, "service",
            "expected _service._protocol, such as _cache._tcp, or an empty value to skip SRV");
    if (copy.min_refresh_ms > copy.max_refresh_ms)
        return host->set_error(host, LOOM_E_CONFIG, "min_refresh",
                               "expected a value that is not longer than max_refresh");
    return read_servers(&copy);
}

static int read_options(struct dns *dns)
{
    size_t bytes = strlen(dns->name);

    dns->ipv4 = dns->family != FAMILY_IPV6;
    dns->ipv6 = dns->family != FAMILY_IPV4;
    if (dns->name[bytes - 1] == '.') bytes--;
    memcpy(dns->domain, dns->name, bytes);
    dns->domain[bytes] = '\0';
    return read_servers(dns);
}

static int init(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    struct dns *dns = self;
    struct resolver_settings settings;
    int rc;

    dns->host = host;
    dns->sink = (struct loom_discovery_sink){.struct_size = sizeof dns->sink,
                                             .set_peers = sink->set_peers,
                                             .failed = sink->failed,
                                             .ctx = sink->ctx};
    dns->n_lookups = host->counter(host, "lookups", "DNS lookups started.");
    dns->n_failed =
        host->counter(host, "failed", "DNS lookups that failed to return a set of peers.");
    dns->loop = host->extension(host, LOOM_EXT_LOOP);
    if (dns->loop == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the server does not support the required extension " LOOM_EXT_LOOP);
    if ((rc = read_options(dns)) != 0) return rc;
    if (getrandom(&dns->random, sizeof dns->random, GRND_NONBLOCK) < 0)
        dns->random = (uint64_t)(uintptr_t)dns ^ *host->now_ms;
    dns->random |= 1;
    settings = (struct resolver_settings){
        .timeout_ms = dns->timeout_ms, .tries = QUERY_TRIES, .servers = dns->servers};
    rc = resolver_init(&dns->resolver, host, dns->loop, &settings);
    if (rc == 0 && !arm(dns, dns->max_refresh_ms)) rc = LOOM_E_NOMEM;
    if (rc != 0) {
        resolver_fini(&dns->resolver);
        return host->set_error(host, rc, NULL, "out of memory");
    }
    start_lookup(dns);
    return 0;
}

/* refresh() schedules a lookup as soon as min_refresh allows. It does not shorten the back-off
 * after a failure, because the back-off protects an overloaded resolver and many peers are often
 * lost at the same time. */
static void refresh(void *self)
{
    struct dns *dns = self;
    uint64_t now_ms = *dns->host->now_ms, since_ms = now_ms - dns->began_ms;
    uint32_t wait_ms;

    if (resolver_busy(&dns->resolver) || dns->n_failures != 0) return;
    if (now_ms < dns->began_ms) since_ms = 0;
    wait_ms = since_ms < dns->min_refresh_ms ? dns->min_refresh_ms - (uint32_t)since_ms : 0;
    if (now_ms + wait_ms < dns->due_ms) arm(dns, wait_ms);
}

static void fini(void *self)
{
    struct dns *dns = self;

    if (dns->timer != 0) dns->loop->cancel(dns->host, dns->timer);
    resolver_fini(&dns->resolver);
    peers_free(&dns->peers);
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED | LOOM_OPTION_UNPROTECTED, STR, "name", struct dns, name,
                      "cache.example.", 0, 0,
                      "DNS name to look up. End it with a dot to bypass the system's search list."),
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_UNPROTECTED, STR, "service", struct dns, service, "_cache._tcp", 0, 0,
        "Prefix that is put before the name for the SRV query. If it is empty, SRV records "
        "are not queried."),
    LOOM_OPTION(U32, "port", struct dns, port, "7654", 1, 65535,
                "Client port of the peers that are found through A and AAAA records, which contain "
                "no port."),
    LOOM_OPTION_CHOICE(0, "family", struct dns, family, "any", families,
                       "Address records to query if no SRV records exist: any (A and AAAA), ipv4 "
                       "(A) or ipv6 (AAAA)."),
    LOOM_OPTION(MS, "timeout", struct dns, timeout_ms, "2s", 10, 60000,
                "Time limit for one lookup, including all its queries and retries."),
    LOOM_OPTION(MS, "min_refresh", struct dns, min_refresh_ms, "1s", 10, 3600000,
                "Minimum time between lookups, even if the TTL of the records is shorter."),
    LOOM_OPTION(MS, "max_refresh", struct dns, max_refresh_ms, "60s", 10, 86400000,
                "Maximum time between lookups, even if the TTL of the records is longer."),
    LOOM_OPTION(STR, "server", struct dns, server, "", 0, 0,
                "Name servers to query, as a comma-separated list of ip:port. If it is empty, the "
                "system's name servers are used."),
    LOOM_OPTION_END};

static const struct loom_discovery_ops ops = {.struct_size = sizeof ops,
                                              .instance_size = sizeof(struct dns),
                                              .options = options,
                                              .validate_options = validate_options,
                                              .init = init,
                                              .refresh = refresh,
                                              .fini = fini};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_DISCOVERY("dns", "discovers peers through DNS SRV, A or AAAA records",
                                    &ops))
