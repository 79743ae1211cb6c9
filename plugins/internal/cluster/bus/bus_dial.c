/* This file opens the outgoing connections of the cluster bus (bus.h). It resolves names, tries
 * their addresses, and backs off between attempts. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/bus/bus_private.h"

#define BACKOFF_MIN_MS 50
#define BACKOFF_MAX_MS 2000
#define BACKOFF_MEMBER_MS 500 /* Maximum backoff for a cluster member. */
#define NEXT_ADDRESS_MS 250
#define CONNECT_MS 2000
#define YIELD_MS 500   /* Delay that lets the other side reconnect first. */
#define STABLE_MS 2000 /* If a connection lasted this long, its loss resets the backoff. */
#define TRIAL_MS 60000
#define TRIAL_AGAIN_MS 1000 /* One failed trial is no finding, so a second follows soon. */
#define TRIAL_FAILING_MS 5000

/* ---- attempts -------------------------------------------------------------------------------- */

static bool idle(const struct bus_dial *dial)
{
    return !dial->resolving && dial->n_connecting == 0 && dial->n_tried == dial->n_addresses &&
           dial->conn == NULL;
}

static void schedule_retry(struct bus_dial *dial)
{
    uint32_t most = dial->target.wanted ? BACKOFF_MEMBER_MS : BACKOFF_MAX_MS;
    uint32_t ms = dial->backoff_ms < most ? dial->backoff_ms : most;

    dial->next_ms = dial->bus->now_ms + ms / 2 + random_below(&dial->bus->random, ms / 2 + 1);
    dial->backoff_ms = ms * 2;
}

/* end_trial() receives the error of a trial, or NULL. */
static void end_trial(struct bus_dial *dial, const char *why)
{
    dial->n_failed_trials = why != NULL ? dial->n_failed_trials + 1 : 0;
    dial->next_ms = dial->bus->now_ms + (why == NULL                  ? TRIAL_MS
                                         : dial->n_failed_trials == 1 ? TRIAL_AGAIN_MS
                                                                      : TRIAL_FAILING_MS);
    if (why != NULL) snprintf(dial->trial_error, sizeof dial->trial_error, "%.199s", why);
}

/* abort_attempt() closes the connections of the current attempt that are not established yet. */
static void abort_attempt(struct bus_dial *dial)
{
    dial->n_tried = dial->n_addresses;
    for (struct bus_conn *conn = LIST_FIRST(&dial->bus->conns); conn != NULL;
         conn = LIST_NEXT(conn, link))
        if (conn->dial == dial && conn->state == BUS_CONNECTING) {
            conn->dial = NULL;
            dial->n_connecting--;
            bus_conn_close(conn, NULL);
        }
}

static void failed(struct bus_dial *dial, const char *why)
{
    abort_attempt(dial);
    if (dial->is_trial) {
        end_trial(dial, why);
        return;
    }
    bus_log(dial->bus, dial->target.wanted ? LOOM_LOG_WARN : LOOM_LOG_INFO,
            "cannot connect to peer %s at %s port %u: %s", dial->target.name, dial->target.host,
            dial->target.port, why);
    schedule_retry(dial);
}

static void next_address(struct bus_dial *dial);

static void on_connect(uv_connect_t *req, int status)
{
    struct bus_conn *conn = req->handle->data;
    struct bus_dial *dial = conn->dial;

    if (conn->state != BUS_CONNECTING || dial == NULL) return; /* The attempt was aborted. */
    conn->bus->now_ms = clock_boot_ms();
    dial->n_connecting--;
    if (status != 0) {
        snprintf(dial->why, sizeof dial->why, "%s: %s", conn->at, uv_strerror(status));
        conn->dial = NULL;
        bus_conn_close(conn, NULL);
        next_address(dial);
        return;
    }
    conn->state = BUS_HANDSHAKE;
    dial->conn = conn;
    abort_attempt(dial);
    bus_conn_start_handshake(conn);
}

static void connect_to(struct bus_dial *dial, const struct sockaddr *address)
{
    struct bus_conn *conn = bus_conn_new(dial->bus, dial);
    int rc;

    if (conn == NULL) {
        snprintf(dial->why, sizeof dial->why, "out of memory");
        return;
    }
    bus_conn_at(address, conn->at);
    snprintf(conn->name, sizeof conn->name, "%s", dial->target.name);
    rc = uv_tcp_connect(&conn->connect, &conn->tcp, address, on_connect);
    if (rc == 0) {
        dial->n_connecting++;
        return;
    }
    snprintf(dial->why, sizeof dial->why, "%s: %s", conn->at, uv_strerror(rc));
    conn->dial = NULL;
    bus_conn_close(conn, NULL);
}

/* next_address() connects to the next usable address. The attempt fails if no address is left and
 * no connection is pending. */
static void next_address(struct bus_dial *dial)
{
    uint32_t before = dial->n_connecting;

    while (dial->n_tried < dial->n_addresses && dial->n_connecting == before)
        connect_to(dial, (struct sockaddr *)&dial->addresses[dial->n_tried++]);
    dial->next_address_ms = dial->bus->now_ms + NEXT_ADDRESS_MS;
    if (dial->n_connecting == 0) failed(dial, dial->why);
}

static void take_addresses(struct bus_dial *dial, const struct addrinfo *all)
{
    dial->n_addresses = dial->n_tried = 0;
    for (; all != NULL && dial->n_addresses < BUS_ADDRESSES_MAX; all = all->ai_next)
        if (all->ai_addrlen <= sizeof dial->addresses[0])
            memcpy(&dial->addresses[dial->n_addresses++], all->ai_addr, all->ai_addrlen);
}

static void on_resolved(uv_getaddrinfo_t *req, int status, struct addrinfo *all)
{
    struct bus_dial *dial = req->data;
    struct bus *bus = dial->bus;

    bus->now_ms = clock_boot_ms();
    dial->resolving = false;
    if (status == 0) take_addresses(dial, all);
    uv_freeaddrinfo(all);
    if (!dial->listed || dial->target.linked || bus->closed_all) {
        dial->n_tried = dial->n_addresses;
        return;
    }
    if (status != 0 || dial->n_addresses == 0) {
        failed(dial, status != 0 ? uv_strerror(status) : "the host name has no address");
        return;
    }
    snprintf(dial->why, sizeof dial->why, "timed out");
    dial->until_ms = bus->now_ms + CONNECT_MS;
    next_address(dial);
}

static void begin(struct bus_dial *dial)
{
    const struct addrinfo hints = {
        .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    char port[8];
    int rc;

    METRIC_ADD(dial->bus->stats.connect_attempts, !dial->is_trial);
    snprintf(port, sizeof port, "%u", dial->target.port);
    dial->resolve.data = dial;
    rc = uv_getaddrinfo(&dial->bus->uv, &dial->resolve, on_resolved, dial->target.host, port,
                        &hints);
    if (rc == 0) dial->resolving = true;
    else failed(dial, uv_strerror(rc));
}

void bus_dial_closed(struct bus_dial *dial, struct bus_conn *conn, uint64_t linked_ms,
                     const char *why)
{
    if (dial->conn != conn) return;
    dial->conn = NULL;
    dial->without_tls = conn->tls != NULL && linked_ms == 0 && (why != NULL || !dial->is_trial);
    if (dial->is_trial) {
        end_trial(dial, why);
        return;
    }
    if (linked_ms > 0 && dial->bus->now_ms - linked_ms >= STABLE_MS)
        dial->backoff_ms = BACKOFF_MIN_MS;
    schedule_retry(dial);
}

/* ---- targets --------------------------------------------------------------------------------- */

static bool same(const struct cluster_target *a, const struct cluster_target *b)
{
    return a->port == b->port && strcmp(a->host, b->host) == 0 && strcmp(a->name, b->name) == 0;
}

static void add_target(struct bus *bus, const struct cluster_target *target, bool is_trial)
{
    struct bus_dial *dial = bus->dials;

    while (dial != NULL && (dial->is_trial != is_trial || !same(&dial->target, target)))
        dial = dial->next;
    /* The limit includes the trials, and the attempts for former targets that are in progress. */
    if (dial == NULL && bus->n_dials < 3 * BUS_DIALS_MAX) {
        dial = mem_zalloc(MEM_LOG, sizeof *dial);
        if (dial == NULL) return;
        dial->bus = bus;
        dial->backoff_ms = BACKOFF_MIN_MS;
        dial->next_ms = bus->now_ms + (is_trial ? TRIAL_MS : 0);
        dial->is_trial = is_trial;
        dial->next = bus->dials;
        bus->dials = dial;
        bus->n_dials++;
    }
    if (dial == NULL) return;
    /* If both sides reconnected simultaneously, one connection would be closed and its commands
     * lost. */
    if (target->dials && dial->target.linked && !target->linked)
        dial->next_ms = bus->now_ms + YIELD_MS;
    dial->target = *target;
    dial->target.linked &= !is_trial;
    dial->listed = true;
}

static void publish_trials(struct bus *bus)
{
    struct bus_trials trials = {0};

    for (const struct bus_dial *dial = bus->dials; dial != NULL; dial = dial->next) {
        if (!dial->listed || dial->n_failed_trials < 2 || trials.n_failing++ > 0) continue;
        memcpy(trials.name, dial->target.name, sizeof trials.name);
        memcpy(trials.why, dial->trial_error, sizeof trials.why);
    }
    pthread_mutex_lock(&bus->lock);
    bus->trials = trials;
    pthread_mutex_unlock(&bus->lock);
}

void bus_trials(struct bus *bus, struct bus_trials *ret)
{
    pthread_mutex_lock(&bus->lock);
    *ret = bus->trials;
    pthread_mutex_unlock(&bus->lock);
}

void bus_dial_try_soon(struct bus *bus)
{
    for (struct bus_dial *dial = bus->dials; dial != NULL; dial = dial->next)
        if (dial->is_trial) dial->next_ms = bus->now_ms;
}

static void refresh_targets(struct bus *bus)
{
    size_t n = bus->calls->targets(bus->cluster, bus->targets, BUS_DIALS_MAX);

    for (struct bus_dial *dial = bus->dials; dial != NULL; dial = dial->next) dial->listed = false;
    for (const struct cluster_target *t = bus->targets; t < bus->targets + n; t++) {
        add_target(bus, t, false);
        if (t->linked && t->wanted) add_target(bus, t, true);
    }
    publish_trials(bus);
    for (struct bus_dial **at = &bus->dials, *dial; (dial = *at) != NULL;) {
        if (dial->listed || !idle(dial)) {
            at = &dial->next;
            continue;
        }
        *at = dial->next;
        bus->n_dials--;
        mem_free(MEM_LOG, dial);
    }
}

/* step() advances the connection attempt for one target. It returns the time of the next step, or
 * UINT64_MAX if that depends on an event. */
static uint64_t step(struct bus_dial *dial)
{
    uint64_t now_ms = dial->bus->now_ms;

    if (dial->resolving || dial->conn != NULL) return UINT64_MAX;
    /* The peer has connected to this node first. */
    if (dial->target.linked && !idle(dial)) abort_attempt(dial);
    if (!idle(dial)) {
        if (now_ms >= dial->until_ms) failed(dial, dial->why);
        else if (dial->n_tried < dial->n_addresses && now_ms >= dial->next_address_ms)
            next_address(dial);
    }
    if (dial->conn == NULL && idle(dial)) {
        if (!dial->listed || dial->target.linked) return UINT64_MAX;
        if (now_ms < dial->next_ms) return dial->next_ms;
        begin(dial);
        return UINT64_MAX;
    }
    return dial->n_tried < dial->n_addresses && dial->next_address_ms < dial->until_ms
               ? dial->next_address_ms
               : dial->until_ms;
}

uint64_t bus_dial_tick(struct bus *bus)
{
    uint64_t next_ms = bus->next_refresh_ms;

    if (bus->now_ms >= bus->next_refresh_ms) {
        refresh_targets(bus);
        next_ms = bus->next_refresh_ms = bus->now_ms + BUS_TICK_MS;
    }
    for (struct bus_dial *dial = bus->dials; dial != NULL; dial = dial->next) {
        uint64_t ms = step(dial);

        if (ms < next_ms) next_ms = ms;
    }
    return next_ms;
}

void bus_dial_stop(struct bus *bus)
{
    for (struct bus_dial *dial = bus->dials; dial != NULL; dial = dial->next) {
        abort_attempt(dial);
        if (dial->resolving) uv_cancel((uv_req_t *)&dial->resolve);
    }
}

void bus_dial_free(struct bus *bus)
{
    for (struct bus_dial *dial = bus->dials, *next; dial != NULL; dial = next) {
        next = dial->next;
        mem_free(MEM_LOG, dial);
    }
    bus->dials = NULL;
}
