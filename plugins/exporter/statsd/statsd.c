/* This plugin periodically sends the metrics to a StatsD server over UDP.
 *
 *   timer -> sample -> lines (lines.h) -> datagrams of at most mtu bytes -> non-blocking send
 *
 * A datagram that cannot be sent is dropped and counted, so the node never waits for its metrics.
 * No sample is taken until the server's address is known, so the counts of that period are sent
 * late but are not lost. A host name is resolved with c-ares on the host's event loop, and again
 * after ADDRESS_TTL_MS. If that fails, the previous address stays in use. StatsD timers
 * and histograms (|ms, |h) and sample rates are not used. */
#include <loomcache/exporter.h>

#include <arpa/inet.h>
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../../common/resolver.h"
#include "lines.h"

#define ADDRESS_TTL_MS 60000
#define FIRST_SAMPLE_MS 100 /* After a swap, the gauges are 0 until the first sample. */
#define FINAL_REPEATS 3     /* No later sample makes up for a datagram that fini() loses. */
#define LOOKUP_MS 2000
#define LOOKUP_TRIES 2
#define LOOKUP_INTERVAL_MIN_MS                                                                     \
    1000 /* Minimum time between DNS lookups, even with a shorter interval. */

enum { TAGS_NONE, TAGS_DOGSTATSD };
static const char *const tags_choices[] = {"none", "dogstatsd", NULL};

struct statsd {
    /* These fields are set from the options. */
    const char *target, *prefix;
    uint32_t tags;
    uint32_t port, interval_ms, mtu;

    const struct loom_host *host;
    const struct loom_loop *loop;
    const struct loom_metric *const *(*sample)(void *from, size_t *ret_n);
    void *from;
    uint64_t *n_sent, *n_dropped, *n_cut, *n_skipped, *failing;

    struct resolver resolver;
    bool by_name;
    /* The timer's id, and the times of the last lookup and of the last successful lookup. */
    uint64_t timer, lookup_ms, resolved_ms;
    struct sockaddr_storage address;
    socklen_t address_bytes; /* Size of address, or 0 until the address is known. */
    int fd;                  /* UDP socket connected to address, or -1. */

    struct lines lines;
    char *datagram; /* Buffer of mtu bytes. */
    size_t n;
    int error;                 /* errno of the last datagram dropped in this sample, or 0. */
    bool dropping, unresolved; /* True if the condition has already been logged. */
};

/* --- the server's address --------------------------------------------------------------------- */

static void use_address(struct statsd *statsd, const struct sockaddr *address, socklen_t bytes)
{
    if (bytes == statsd->address_bytes && memcmp(&statsd->address, address, bytes) == 0) return;
    if (statsd->fd >= 0) close(statsd->fd);
    statsd->fd = -1;
    memset(&statsd->address, 0, sizeof statsd->address);
    memcpy(&statsd->address, address, bytes);
    statsd->address_bytes = bytes;
}

/* resolved() uses the first IPv4 or IPv6 address of the reply. c-ares sorts the addresses according
 * to RFC 6724. */
static void resolved(void *arg, const struct resolver_reply *reply)
{
    struct statsd *statsd = arg;
    const struct ares_addrinfo_node *node = NULL;
    struct sockaddr_storage address = {.ss_family = AF_UNSPEC};

    if (reply->status == ARES_SUCCESS && reply->addresses != NULL) node = reply->addresses->nodes;
    while (node != NULL && node->ai_family != AF_INET && node->ai_family != AF_INET6)
        node = node->ai_next;
    if (node != NULL) {
        memcpy(&address, node->ai_addr, node->ai_addrlen);
        if (node->ai_family == AF_INET)
            ((struct sockaddr_in *)&address)->sin_port = htons((uint16_t)statsd->port);
        else ((struct sockaddr_in6 *)&address)->sin6_port = htons((uint16_t)statsd->port);
        use_address(statsd, (struct sockaddr *)&address, node->ai_addrlen);
        statsd->resolved_ms = *statsd->host->now_ms;
        statsd->unresolved = false;
    } else if (!statsd->unresolved) {
        statsd->unresolved = true;
        if (statsd->address_bytes == 0) loom_gauge_set(statsd->failing, 1);
        statsd->host->log(statsd->host, LOOM_LOG_WARN, "cannot resolve StatsD host %s: %s; %s",
                          statsd->target, ares_strerror(reply->status),
                          statsd->address_bytes ? "still using the previous address"
                                                : "no metrics are sent");
    }
    resolver_end(&statsd->resolver);
}

static void resolve(struct statsd *statsd)
{
    uint64_t now_ms = *statsd->host->now_ms;

    if (!statsd->by_name || resolver_busy(&statsd->resolver)) return;
    if (statsd->address_bytes != 0 && now_ms - statsd->resolved_ms < ADDRESS_TTL_MS) return;
    if (now_ms - statsd->lookup_ms < LOOKUP_INTERVAL_MIN_MS) return;
    statsd->lookup_ms = now_ms;
    if (resolver_begin(&statsd->resolver) == 0)
        resolver_addresses(&statsd->resolver, statsd->target, resolved, statsd);
}

static bool read_address(struct statsd *statsd)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons((uint16_t)statsd->port)};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons((uint16_t)statsd->port)};

    if (inet_pton(AF_INET, statsd->target, &v4.sin_addr) == 1)
        use_address(statsd, (struct sockaddr *)&v4, sizeof v4);
    else if (inet_pton(AF_INET6, statsd->target, &v6.sin6_addr) == 1)
        use_address(statsd, (struct sockaddr *)&v6, sizeof v6);
    return statsd->address_bytes != 0;
}

/* --- datagrams ------------------------------------------------------------------------------- */

static void drop(struct statsd *statsd)
{
    statsd->error = errno;
    loom_counter_add(statsd->n_dropped, 1);
}

static bool open_socket(struct statsd *statsd)
{
    if (statsd->fd >= 0) return true;
    statsd->fd = socket(statsd->address.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (statsd->fd < 0) return false;
    if (connect(statsd->fd, (struct sockaddr *)&statsd->address, statsd->address_bytes) == 0)
        return true;
    close(statsd->fd);
    statsd->fd = -1;
    return false;
}

/* ECONNREFUSED reports the loss of an earlier datagram, and means that the current datagram was not
 * sent. So send_datagram() counts one drop and sends again. */
static void send_datagram(struct statsd *statsd)
{
    bool sent = open_socket(statsd) && send(statsd->fd, statsd->datagram, statsd->n, 0) >= 0;

    if (!sent && statsd->fd >= 0 && errno == ECONNREFUSED) {
        drop(statsd);
        sent = send(statsd->fd, statsd->datagram, statsd->n, 0) >= 0;
    }
    if (sent) loom_counter_add(statsd->n_sent, 1);
    else drop(statsd);
    statsd->n = 0;
}

static void append(void *arg, const char *at, size_t bytes)
{
    struct statsd *statsd = arg;
    size_t newline = statsd->n != 0;

    if (bytes > statsd->mtu) {
        loom_counter_add(statsd->n_cut, 1);
        return;
    }
    if (statsd->n + newline + bytes > statsd->mtu) {
        send_datagram(statsd);
        newline = 0;
    }
    if (newline) statsd->datagram[statsd->n++] = '\n';
    memcpy(statsd->datagram + statsd->n, at, bytes);
    statsd->n += bytes;
}

/* report_state_change() logs once when sending begins to fail, and once when it works again. */
static void report_state_change(struct statsd *statsd)
{
    bool dropping = statsd->error != 0;

    if (dropping && !statsd->dropping)
        statsd->host->log(
            statsd->host, LOOM_LOG_WARN,
            "cannot send metrics to StatsD at %s port %u: %s. The datagrams are dropped",
            statsd->target, (unsigned)statsd->port, strerror(statsd->error));
    else if (!dropping && statsd->dropping)
        statsd->host->log(statsd->host, LOOM_LOG_INFO,
                          "sending metrics to StatsD resumed: %s port %u", statsd->target,
                          (unsigned)statsd->port);
    statsd->dropping = dropping;
    loom_gauge_set(statsd->failing, dropping);
}

static void tick(void *arg)
{
    struct statsd *statsd = arg;
    const struct loom_metric *const *all;
    size_t n = 0;

    resolve(statsd);
    if (statsd->address_bytes == 0) return;
    all = statsd->sample(statsd->from, &n);
    if (all == NULL || lines_begin(&statsd->lines, all, n) != 0) {
        loom_counter_add(statsd->n_skipped, 1);
        return;
    }
    statsd->error = 0;
    statsd->lines.n_cut = 0;
    for (size_t i = 0; i < n; i++) lines_write(&statsd->lines, all[i]);
    lines_clear(&statsd->lines, statsd->dropping);
    if (statsd->n != 0) send_datagram(statsd);
    lines_end(&statsd->lines);
    loom_counter_add(statsd->n_cut, statsd->lines.n_cut);
    report_state_change(statsd);
}

/* --- the plugin ------------------------------------------------------------------------------ */

static void register_counters(struct statsd *statsd, const struct loom_host *host)
{
    statsd->n_sent =
        host->counter(host, "datagrams_sent", "Datagrams passed to the kernel for sending.");
    statsd->failing = host->gauge(host, "failing", "1 while metrics cannot be sent.");
    statsd->n_dropped = host->counter(host, "datagrams_dropped",
                                      "Datagrams that the kernel or the StatsD server refused.");
    statsd->n_cut = host->counter(host, "lines_dropped",
                                  "Lines dropped because they do not fit in a datagram.");
    statsd->n_skipped = host->counter(
        host, "samples_skipped", "Samples of the metrics that were skipped for lack of memory.");
}

static int validate_options(const void *self, const struct loom_host *host)
{
    struct statsd copy = *(const struct statsd *)self;

    copy.fd = -1; /* Keep read_address() from closing a socket that the copy does not own. */
    if (copy.target[0] == '\0' || (!read_address(&copy) && strpbrk(copy.target, ":[]/@ \t")))
        return host->set_error(host, LOOM_E_CONFIG, "host",
                               "expected an address (IPv6 without brackets) or a DNS name");
    if (strpbrk(copy.prefix, ":|@# \t") != NULL)
        return host->set_error(host, LOOM_E_CONFIG, "prefix",
                               "expected a prefix without spaces and without any of : | @ #");
    return 0;
}

/* option_changed() applies a new prefix or tag format from the next sample on. */
static void option_changed(void *self, const struct loom_option *option)
{
    struct statsd *statsd = self;

    (void)option;
    statsd->lines.prefix = statsd->prefix;
    statsd->lines.dogstatsd = statsd->tags == TAGS_DOGSTATSD;
}

static void fini(void *self)
{
    struct statsd *statsd = self;

    if (statsd->timer != 0) statsd->loop->cancel(statsd->host, statsd->timer);
    resolver_fini(&statsd->resolver);
    /* All gauges end with the exporter. */
    for (int i = 0; i < FINAL_REPEATS; i++) {
        lines_clear(&statsd->lines, false);
        if (statsd->n != 0) send_datagram(statsd);
    }
    if (statsd->fd >= 0) close(statsd->fd);
    lines_free(&statsd->lines);
    if (statsd->datagram != NULL) statsd->host->free(statsd->host, statsd->datagram, statsd->mtu);
}

static int init(void *self, const struct loom_host *host, const struct loom_metrics *source)
{
    static const struct resolver_settings settings = {.timeout_ms = LOOKUP_MS,
                                                      .tries = LOOKUP_TRIES};
    struct statsd *statsd = self;
    int rc = 0;

    statsd->host = statsd->lines.host = host;
    statsd->loop = host->extension(host, LOOM_EXT_LOOP);
    statsd->sample = source->collect;
    statsd->from = source->ctx;
    statsd->fd = -1;
    register_counters(statsd, host);
    statsd->by_name = !read_address(statsd);
    if (statsd->loop == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the server does not support the required extension " LOOM_EXT_LOOP);
    if (statsd->port == 0) return 0;
    option_changed(statsd, NULL);
    statsd->lines.emit = append;
    statsd->lines.arg = statsd;
    statsd->datagram = host->alloc(host, statsd->mtu);
    statsd->timer = statsd->loop->timer(host, FIRST_SAMPLE_MS, statsd->interval_ms, tick, statsd);
    if (statsd->by_name) rc = resolver_init(&statsd->resolver, host, statsd->loop, &settings);
    if (rc != 0 || statsd->datagram == NULL || statsd->timer == 0) {
        fini(statsd);
        return host->set_error(host, LOOM_E_NOMEM, NULL, "out of memory");
    }
    resolve(statsd);
    return 0;
}

static const struct loom_option options[] = {
    LOOM_OPTION(STR, "host", struct statsd, target, "127.0.0.1", 0, 0,
                "IP address or host name of the StatsD server."),
    LOOM_OPTION(U32, "port", struct statsd, port, "8125", 0, 65535,
                "UDP port of the StatsD server. 0 disables sending."),
    LOOM_OPTION(MS, "interval", struct statsd, interval_ms, "10s", 100, 3600000,
                "Time between two transmissions of the metrics."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE | LOOM_OPTION_UNPROTECTED, STR, "prefix", struct statsd,
                      prefix, "loomcache.", 0, 0,
                      "Prefix of every metric name. It replaces loomcache_."),
    LOOM_OPTION_CHOICE(LOOM_OPTION_LIVE, "tags", struct statsd, tags, "none", tags_choices,
                       "How labels are sent: as DogStatsD tags (dogstatsd), or with their values "
                       "appended to the metric name (none)."),
    LOOM_OPTION(U32, "mtu", struct statsd, mtu, "1432", 128, 65507,
                "Maximum size of one datagram in bytes. 1432 fits in an Ethernet frame."),
    LOOM_OPTION_END};

static const struct loom_exporter_ops ops = {.struct_size = sizeof ops,
                                             .instance_size = sizeof(struct statsd),
                                             .options = options,
                                             .validate_options = validate_options,
                                             .option_changed = option_changed,
                                             .init = init,
                                             .fini = fini};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EXPORTER("statsd", "sends the metrics to a StatsD server over UDP", &ops))
