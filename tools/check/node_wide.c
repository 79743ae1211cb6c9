/* These checks run a discovery plugin or an exporter on an event loop, and fetch its pages without
 * opening a port. The loop's clock jumps to the next timer, so that long intervals pass too. */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include <loomcache/discovery.h>
#include <loomcache/exporter.h>

#include "core/base/clock.h"
#include "core/plugin/host.h"
#include "plugins/internal/common/stub_host.h"
#include "tools/check/conformance.h"

#define WAITERS_MAX 256u
#define POSTS_MAX 1024u
#define PAGES_MAX 64u
#define ROUNDS 20u
#define ROUND_MS 25
#define BLOCKED_MS 90u
/* The chart's readiness probe fails after 7 s, and a swap calls both fini() and init(). */
#define SETUP_BLOCKED_MS 3000u
#define RUNS_MAX 4u
#define SERIES 2000u
#define PEER_TEXT_MAX 1024u

/* A waiter is a timer or a watch. Its id is 0 if the slot is free. */
struct loop_waiter {
    uint64_t id, due_ms;
    uint32_t repeat_ms;
    struct pollfd wanted;
    void (*fire)(void *arg);
    void (*ready)(void *arg, int fd, bool readable, bool writable);
    void *arg;
};

struct loop_post {
    void (*run)(void *arg);
    void *arg;
};

static struct loop_state {
    pthread_t thread;
    uint64_t now_ms, last_id;
    struct loop_waiter waiters[WAITERS_MAX];
    struct {
        int (*body)(void *arg, struct loom_writer *out);
        void *arg;
    } pages[PAGES_MAX];
    size_t n_pages;
    bool hides_metrics; /* If true, a sample is empty. */
    uint64_t began_ns;
    long n_waits_before;
    const char *blocked; /* The kind of callback that has blocked, or NULL. */
    /* The first report of a discovery plugin has the code 0 if it was a set of peers. */
    bool has_reported;
    struct error first_report;
} loop;

static struct loop_post posts[POSTS_MAX];
static size_t n_posts;
static pthread_mutex_t posts_lock = PTHREAD_MUTEX_INITIALIZER;

static bool on_control_thread(const char *function)
{
    if (pthread_equal(pthread_self(), loop.thread)) return true;
    conformance_fault("%s() was called on a thread of the plugin: use post()", function);
    return false;
}

/* ---- the host's extensions ------------------------------------------------------------------- */

static uint64_t add_loop_waiter(struct loop_waiter waiter)
{
    for (size_t i = 0; i < WAITERS_MAX; i++) {
        if (loop.waiters[i].id != 0) continue;
        loop.waiters[i] = waiter;
        return loop.waiters[i].id = ++loop.last_id;
    }
    return 0;
}

static uint64_t checked_timer(const struct loom_host *host, uint32_t first_ms, uint32_t repeat_ms,
                              void (*fire)(void *arg), void *arg)
{
    (void)host;
    if (!on_control_thread("timer") || fire == NULL) return 0;
    return add_loop_waiter((struct loop_waiter){
        .due_ms = loop.now_ms + first_ms, .repeat_ms = repeat_ms, .fire = fire, .arg = arg});
}

static uint64_t checked_watch(const struct loom_host *host, int fd, bool readable, bool writable,
                              void (*ready)(void *arg, int fd, bool readable, bool writable),
                              void *arg)
{
    short events = (short)((readable ? POLLIN : 0) | (writable ? POLLOUT : 0));

    (void)host;
    if (!on_control_thread("watch") || ready == NULL || fd < 0) return 0;
    for (struct loop_waiter *w = loop.waiters; w < loop.waiters + WAITERS_MAX; w++)
        if (w->ready != NULL && w->wanted.fd == fd) *w = (struct loop_waiter){0};
    return add_loop_waiter(
        (struct loop_waiter){.wanted = {fd, events, 0}, .ready = ready, .arg = arg});
}

static void checked_cancel(const struct loom_host *host, uint64_t id)
{
    (void)host;
    if (!on_control_thread("cancel")) return;
    for (size_t i = 0; i < WAITERS_MAX; i++)
        if (loop.waiters[i].id == id) loop.waiters[i] = (struct loop_waiter){0};
}

static int checked_post(const struct loom_host *host, void (*run)(void *arg), void *arg)
{
    (void)host;
    pthread_mutex_lock(&posts_lock);
    bool fits = n_posts < POSTS_MAX;

    if (fits) posts[n_posts++] = (struct loop_post){run, arg};
    pthread_mutex_unlock(&posts_lock);
    return fits ? 0 : LOOM_E_NOMEM;
}

static int checked_serve(const struct loom_host *host, const char *bind, uint32_t port,
                         const char *path, const char *content_type,
                         int (*body)(void *arg, struct loom_writer *out), void *arg)
{
    if (port == 0) return 0;
    bool has_address = bind != NULL && port <= UINT16_MAX;
    bool has_page = path != NULL && *path == '/' && content_type != NULL && body != NULL;

    if (!has_address || !has_page || loop.n_pages == PAGES_MAX)
        return host->set_error(host, LOOM_E_INVALID, NULL, "serve() received invalid arguments");
    loop.pages[loop.n_pages].body = body;
    loop.pages[loop.n_pages++].arg = arg;
    return 0;
}

static const void *checked_extension(void *arg, const char *id)
{
    static const struct loom_loop events = {.struct_size = sizeof events,
                                            .timer = checked_timer,
                                            .watch = checked_watch,
                                            .cancel = checked_cancel,
                                            .post = checked_post};
    static const struct loom_http http = {sizeof http, checked_serve};

    (void)arg;
    if (strcmp(id, LOOM_EXT_LOOP) == 0) return &events;
    if (strcmp(id, LOOM_EXT_NODE) == 0) return &stub_host_node;
    return strcmp(id, LOOM_EXT_HTTP) == 0 ? &http : NULL;
}

/* ---- peers and metrics ----------------------------------------------------------------------- */

static bool is_peer_text(const char *text)
{
    return text != NULL && *text != '\0' && strnlen(text, PEER_TEXT_MAX) < PEER_TEXT_MAX;
}

static void checked_peers(void *to, const struct loom_peer *peer, size_t n)
{
    if (to != &loop) conformance_fault("the first argument of set_peers() is not sink->ctx");
    if (on_control_thread("set_peers")) loop.has_reported = true;
    for (size_t i = 0; i < n; i++, peer = LOOM_NEXT(peer)) {
        bool is_valid = peer != NULL && peer->struct_size >= offsetof(struct loom_peer, zone) &&
                        is_peer_text(peer->name) && is_peer_text(peer->host);

        if (is_valid) continue;
        conformance_fault(
            "set_peers() received an invalid peer at index %zu: give LOOM_PEER() a name "
            "and a host",
            i);
        return;
    }
}

static void checked_lookup_failure(void *to, int code, const char *message)
{
    if (to != &loop) conformance_fault("the first argument of failed() is not sink->ctx");
    if (!on_control_thread("failed") || loop.has_reported) return;
    loop.has_reported = true;
    error_set(&loop.first_report, LOOM_E_IO, "%.300s",
              message != NULL && *message != '\0' ? message : error_name(code));
}

static void checked_scale(void *to, const struct loom_scale *scale)
{
    on_control_thread("set_scale");
    bool is_valid = scale != NULL && scale->struct_size != 0 && scale->prefix != NULL;

    if (to != &loop || !is_valid)
        conformance_fault(
            "set_scale() received invalid arguments: pass sink->ctx and a LOOM_SCALE()");
}

/* checked_sample() returns about as many series as a busy node has. It makes the previous sample
 * inaccessible, so that an exporter crashes if it has kept a pointer. */
static const struct loom_metric *const *checked_sample(void *from, size_t *ret_n)
{
    static const char *const names[] = {"loomcache_check_total", "loomcache_check_bytes",
                                        "loomcache_check_seconds"};
    static const double bounds[] = {0.001, 0.1, 10}, values[] = {0, 1, 0.25, 1.8e19};
    static const uint64_t buckets[] = {1, 2, 3};
    static struct {
        const struct loom_metric *all[SERIES];
        struct loom_metric series[SERIES];
        char labels[SERIES][192];
    } *sample;

    if (from != &loop) conformance_fault("the first argument of collect() is not source->ctx");
    *ret_n = 0;
    if (!on_control_thread("collect") || loop.hides_metrics) return NULL;
    if (sample != NULL) mprotect(sample, sizeof *sample, PROT_NONE);
    sample = mmap(NULL, sizeof *sample, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    ASSERT(sample != MAP_FAILED);
    for (uint32_t i = 0; i < SERIES; i++) {
        uint32_t family = i < SERIES / 2 ? 0 : i < SERIES - 8 ? 1 : 2;
        struct loom_metric *m = &sample->series[i];

        if (i > 0)
            snprintf(sample->labels[i], sizeof sample->labels[i], "n=\"%0*u\"%s", i == 1 ? 160 : 1,
                     i, i == 2 ? ",text=\"a \\\"b\\\",=%s\\\\\"" : "");
        *m = (struct loom_metric){sizeof *m,         LOOM_METRIC_COUNTER + family,
                                  names[family],     "A metric that loomcache-check made up.",
                                  sample->labels[i], .value = values[i % 4]};
        if (m->kind == LOOM_METRIC_HISTOGRAM) {
            m->bounds = bounds;
            m->buckets = buckets;
            m->count = m->n_buckets = 3;
        }
        sample->all[i] = m;
    }
    *ret_n = SERIES;
    return sample->all;
}

/* ---- the loop -------------------------------------------------------------------------------- */

static long count_waits(void)
{
    struct rusage usage = {0};

    getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_nvcsw;
}

static void begin_callback(const char *where)
{
    conformance_progress();
    conformance_activity(where);
    loop.n_waits_before = count_waits();
    loop.began_ns = clock_monotonic_ns() - conformance_runnable_ns();
}

static void end_callback(const char *where, uint64_t limit_ms)
{
    uint64_t ended_ns = clock_monotonic_ns() - conformance_runnable_ns();

    if (ended_ns > loop.began_ns + limit_ms * 1000000 && count_waits() > loop.n_waits_before)
        loop.blocked = where;
    conformance_activity(NULL);
}

#define CALLBACK(where, call) (begin_callback(where), (call), end_callback(where, BLOCKED_MS))
/* The stack of a crash already names init() or fini(). */
#define SETUP(where, call) (begin_callback(NULL), (call), end_callback(where, SETUP_BLOCKED_MS))

static void fire_due_timers(void)
{
    const uint64_t last_id = loop.last_id;

    for (struct loop_waiter *w = loop.waiters; w < loop.waiters + WAITERS_MAX; w++) {
        const struct loop_waiter timer = *w;

        if (timer.fire == NULL || timer.due_ms > loop.now_ms || timer.id > last_id) continue;
        w->due_ms = loop.now_ms + timer.repeat_ms;
        if (timer.repeat_ms == 0) *w = (struct loop_waiter){0};
        CALLBACK("in a timer", timer.fire(timer.arg));
    }
}

/* fire_timers() advances the clock to the first timer, or to the last one if `all` is true. */
static void fire_timers(bool all)
{
    uint64_t next_ms = 0;

    for (const struct loop_waiter *w = loop.waiters; w < loop.waiters + WAITERS_MAX; w++)
        if (w->fire != NULL && (next_ms == 0 || (w->due_ms > next_ms) == all)) next_ms = w->due_ms;
    if (next_ms > loop.now_ms) loop.now_ms = next_ms;
    fire_due_timers();
}

static void poll_watches(void)
{
    const uint64_t last_id = loop.last_id;
    struct pollfd fds[WAITERS_MAX];

    for (size_t i = 0; i < WAITERS_MAX; i++)
        fds[i] = loop.waiters[i].ready != NULL ? loop.waiters[i].wanted : (struct pollfd){.fd = -1};
    if (poll(fds, WAITERS_MAX, ROUND_MS) <= 0) return;
    for (size_t i = 0; i < WAITERS_MAX; i++) {
        const struct loop_waiter *w = &loop.waiters[i];
        int events = fds[i].revents & (POLLERR | POLLHUP) ? fds[i].events : fds[i].revents;

        if (events == 0 || w->ready == NULL || w->id > last_id) continue;
        if (events & POLLNVAL)
            conformance_fault("a file descriptor was closed while it was watched: cancel() first");
        else CALLBACK("in a watch", w->ready(w->arg, fds[i].fd, events & POLLIN, events & POLLOUT));
    }
}

static void drain_posts(bool runs)
{
    struct loop_post taken[POSTS_MAX];

    pthread_mutex_lock(&posts_lock);
    size_t n = n_posts;

    memcpy(taken, posts, sizeof taken);
    n_posts = 0;
    pthread_mutex_unlock(&posts_lock);
    for (size_t i = 0; runs && i < n; i++) CALLBACK("in a posted call", taken[i].run(taken[i].arg));
}

/* write_page() reads the bytes as a node would. */
static void write_page(struct loom_writer *writer, const void *at, size_t bytes)
{
    (void)writer;
    for (size_t i = 0; i < bytes; i++) (void)((const volatile char *)at)[i];
}

static void fetch_pages(void)
{
    for (size_t i = 0; i < loop.n_pages; i++) {
        struct loom_writer out = {sizeof out, write_page};
        int status;

        CALLBACK("in a page", status = loop.pages[i].body(loop.pages[i].arg, &out));
        if (status < 200 || status > 599)
            conformance_fault("a page returned %d, expected an HTTP status code such as 200",
                              status);
    }
}

static int open_node_wide(const struct subject *s, struct plugin_instance **ret,
                          struct error *error)
{
    const struct plugin_env env = {LOOM_NODE_WIDE, &loop.now_ms, .extension = checked_extension,
                                   .quiet = true};

    loop = (struct loop_state){.thread = pthread_self(), .now_ms = clock_unix_ms()};
    return plugin_instance_create(s->plugin, s->settings, s->n_settings, &env, ret, error);
}

static int start_node_wide(const struct plugin_instance *instance)
{
    static const struct loom_discovery_sink sink = {sizeof sink, checked_peers,
                                                    checked_lookup_failure, &loop, checked_scale};
    static const struct loom_metrics source = {sizeof source, checked_sample, &loop};
    const struct loom_discovery_ops *discovery = instance->plugin->ops;
    const struct loom_exporter_ops *exporter = instance->plugin->ops;

    return instance->plugin->kind == PLUGIN_DISCOVERY
               ? discovery->init(instance->self, &instance->host, &sink)
               : exporter->init(instance->self, &instance->host, &source);
}

/* ---- the checks ------------------------------------------------------------------------------ */

/* A node runs this check with its real options, so an exporter must have no occasion to push the
 * made-up metrics. An error from init() passes: the plugin may need a real node's environment, and
 * a node survives such an error. */
static int try_survival(const struct subject *s, struct error *error)
{
    struct plugin_instance *instance;
    int rc;

    if (open_node_wide(s, &instance, error) != 0) return error->code;
    loop.hides_metrics = true;
    SETUP("in init()", rc = start_node_wide(instance));
    if (rc == 0 && loop.blocked == NULL) {
        if (s->plugin->kind == PLUGIN_DISCOVERY) fire_timers(true);
        loop.hides_metrics = false;
        fetch_pages();
        loop.hides_metrics = true;
        loop.blocked = NULL; /* The callbacks are judged by try_event_loop(). */
    }
    if (rc == 0) SETUP("in fini()", plugin_instance_stop(instance));
    if (loop.blocked == NULL) return 0;
    return error_set(
        error, LOOM_E_STATE,
        CONFORMANCE_SLOW
        ": the plugin blocked the control thread for more than %u ms "
        "%s, so a node would fail its health probes. Use a shorter timeout, or watch()",
        SETUP_BLOCKED_MS, loop.blocked);
}

static int run_node_wide(const struct subject *s, struct error *error)
{
    const struct loom_discovery_ops *discovery = s->plugin->ops;
    struct plugin_instance *instance;

    if (open_node_wide(s, &instance, error) != 0) return error->code;
    int64_t before = instance->used_bytes;
    int rc = start_node_wide(instance);

    if (rc != 0) return plugin_instance_failed(instance, rc, error);
    for (uint32_t i = 0; i < ROUNDS && loop.blocked == NULL; i++) {
        poll_watches();
        drain_posts(true);
        /* The rounds in between leave time for the answer to a request. */
        if (i % 4 != 2) continue;
        fire_timers(i > ROUNDS / 2);
        fetch_pages();
        if (s->plugin->kind == PLUGIN_DISCOVERY && discovery->refresh != NULL)
            CALLBACK("in refresh()", discovery->refresh(instance->self));
    }
    rc = conformance_stop(instance, before, error);
    drain_posts(false);
    return rc;
}

/* A busy machine can delay any call, and a library may keep a thread or a file from its first use.
 * These faults therefore count only if every run has them. */
static int try_event_loop(const struct subject *s, struct error *error)
{
    for (uint32_t i = 0; i < RUNS_MAX; i++) {
        const struct conformance_resources before = conformance_count_resources();

        if (run_node_wide(s, error) != 0) return error->code;
        if (loop.blocked != NULL)
            error_set(error, LOOM_E_STATE,
                      "the plugin blocked the control thread for more than %u ms %s: use watch(), "
                      "or a thread and post()",
                      BLOCKED_MS, loop.blocked);
        else if (conformance_check_resources(before, error) == 0) return 0;
    }
    return error->code;
}

const struct conformance_check node_wide_checks[] = {
    {"returns from init() and fini()", try_survival, true},
    {"runs its timers, watches and pages", try_event_loop, false},
    {0},
};

/* ---- the first report of a discovery plugin -------------------------------------------------- */

/* await_first_report() runs the loop in real time, because a registry's answer takes real time. */
static void await_first_report(void)
{
    const uint64_t began_ms = loop.now_ms, began_ns = clock_monotonic_ns();

    while (!loop.has_reported && loop.now_ms - began_ms < LOOM_DISCOVERY_FIRST_REPORT_MS) {
        conformance_progress();
        poll_watches();
        loop.now_ms = began_ms + (clock_monotonic_ns() - began_ns) / 1000000;
        drain_posts(true);
        fire_due_timers();
    }
}

/* This check is not quick, because a node that swaps the plugin waits for the same report itself.
 * The default options seldom name a registry that exists, so their failure proves nothing. */
static int try_first_report(const struct subject *s, struct error *error)
{
    struct plugin_instance *instance;

    if (open_node_wide(s, &instance, error) != 0) return error->code;
    int64_t before = instance->used_bytes;
    int rc = start_node_wide(instance);

    if (rc != 0) return plugin_instance_failed(instance, rc, error);
    await_first_report();
    const bool has_reported = loop.has_reported; /* A report from fini() is too late. */

    if (conformance_stop(instance, before, error) != 0) return error->code;
    if (!has_reported)
        return error_set(error, LOOM_E_STATE,
                         "the plugin called neither set_peers() nor failed() within %u s of "
                         "init(), so a node would refuse to swap to it",
                         LOOM_DISCOVERY_FIRST_REPORT_MS / 1000);
    if (loop.first_report.code == 0) return 0;
    if (s->has_options)
        return error_set(error, LOOM_E_IO, "the first lookup failed with the given options: %s",
                         loop.first_report.text);
    return error_set(error, 0,
                     CONFORMANCE_SKIP "the first lookup failed with the default options: %s. "
                                      "Give options with which it succeeds",
                     loop.first_report.text);
}

const struct conformance_check discovery_checks[] = {
    {"reports its peers", try_first_report, false},
    {0},
};
