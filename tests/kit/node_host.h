/* This header provides a small plugin host for testing discovery and exporter plugins.
 *
 * It loads <LOOM_BUILD_DIR>/plugins/<name>.so through the same API as the server and sets the options. It implements
 * struct loom_host, the loop extension (with poll(2)) and the HTTP extension (which records the served paths). The test
 * ends if a plugin frees with the wrong size, watches a closed descriptor, or leaks memory, a timer or a watch.
 *
 * The clock advances only by node_host_advance() and by the waits in which nothing arrived, so a stalled process
 * fires no timer. The k-th allocation, timer, watch, post, counter or served path can be made to fail. All tables have
 * a fixed size, and an overflow ends the test. The host is single-threaded and uses no test framework. */
#ifndef TESTS_KIT_NODE_HOST_H
#define TESTS_KIT_NODE_HOST_H

#include <loomcache/discovery.h>
#include <loomcache/exporter.h>

#define NODE_LINES_MAX 32
#define NODE_COUNTERS_MAX 16
#define NODE_TIMERS_MAX 32
#define NODE_WATCHES_MAX 64
#define NODE_POSTS_MAX 16
#define NODE_SERVED_MAX 4
#define NODE_STRINGS_MAX 16
#define NODE_TEXT_MAX 768

struct node_timer {
    uint64_t id, due_ms; /* The slot is free if id is 0. */
    uint32_t repeat_ms;
    void (*fire)(void *arg);
    void *arg;
};
struct node_watch {
    uint64_t id; /* The slot is free if id is 0. */
    int fd;
    bool readable, writable;
    bool ours; /* True if the test added it with node_host_watch(). */
    void (*ready)(void *arg, int fd, bool readable, bool writable);
    void *arg;
};
struct node_served {
    char bind[64], path[64], content_type[96];
    uint32_t port;
    int (*body)(void *arg, struct loom_writer *out);
    void *arg;
};
struct node_peer {
    char name[300], host[300];
    uint16_t port;
};
/* This struct records the calls to the discovery sink. */
struct node_answers {
    struct node_peer *peers; /* Most recently reported set of peers. */
    size_t n_peers;
    uint32_t n_found, n_failed;
    int code; /* Error code of the last failure. */
    char sentence[NODE_TEXT_MAX];
};

struct node_host {
    struct loom_host host; /* This member must be first, because the plugin's host pointer is cast to this struct. */
    bool no_loop, no_http; /* Set these before starting a plugin to disable the extension. */

    char failure[NODE_TEXT_MAX]; /* Last message passed to set_error(), or "". */
    int failure_code;
    struct {
        enum loom_log_level level;
        char text[NODE_TEXT_MAX];
    } lines[NODE_LINES_MAX];
    size_t n_lines; /* Number of lines logged. The first NODE_LINES_MAX are kept. */
    struct {
        char name[64];
        uint64_t value;
    } counters[NODE_COUNTERS_MAX];
    size_t n_counters;

    /* Number of fallible requests so far, and the number of the request that fails (0 for none). */
    uint64_t n_asked, fail_at;
    size_t n_blocks;
    int64_t live_bytes;

    uint64_t now_ms, waited_ms, skew_ms, next_id;
    struct node_timer timers[NODE_TIMERS_MAX];
    struct node_watch watches[NODE_WATCHES_MAX];
    struct {
        void (*run)(void *arg);
        void *arg;
    } posts[NODE_POSTS_MAX];
    size_t n_posts;
    struct node_served served[NODE_SERVED_MAX];
    size_t n_served;
    int serve_rc; /* Result of serve(). LOOM_E_IO simulates a port in use. */

    const struct loom_plugin *plugin;
    void *self;
    void (*fini)(void *self);
    char *strings[NODE_STRINGS_MAX];
    size_t n_strings;
    struct node_answers answers;
    const struct loom_discovery_ops *discovery;

    /* The test sets the metrics that an exporter samples. NULL simulates a host that is out of memory. */
    const struct loom_metric *const *metrics;
    size_t n_metrics;
    uint32_t n_samples;
};

void node_host_init(struct node_host *h);
/* node_host_fini() stops the plugin if it is running and checks for leaks. */
void node_host_fini(struct node_host *h);

/* node_discovery_start() and node_exporter_start() load plugins/<file>.so, set the options from "key = value" lines and
 * return the result of init(). A plugin that fails is discarded. An unknown or out-of-range setting ends the test. */
int node_discovery_start(struct node_host *h, const char *file, const char *settings);
int node_exporter_start(struct node_host *h, const char *file, const char *settings);
void node_host_stop(struct node_host *h); /* node_host_stop() calls the plugin's fini(). A leak ends the test. */
void node_refresh(struct node_host *h);
/* node_has_peer() returns true if the most recently reported set contains exactly this peer. */
bool node_has_peer(const struct node_host *h, const char *name, const char *host, uint16_t port);

/* node_host_turn() runs one event-loop iteration. It waits at most wait_ms of real time. */
void node_host_turn(struct node_host *h, uint32_t wait_ms);
/* node_host_watch() adds a socket of the test, such as a fake server, to the event loop. */
uint64_t node_host_watch(struct node_host *h, int fd, void (*ready)(void *arg, int fd, bool readable, bool writable),
                         void *arg);
/* node_host_until() runs the loop until done(arg) is true. It returns false after deadline_ms of real time. */
bool node_host_until(struct node_host *h, uint32_t deadline_ms, bool (*done)(void *arg), void *arg);
/* node_host_advance() moves the clock forward. Due timers fire in the next iteration. */
void node_host_advance(struct node_host *h, uint64_t ms);
/* node_host_next_ms() returns the time until the next timer, or UINT64_MAX if no timer exists. */
uint64_t node_host_next_ms(const struct node_host *h);

/* node_counter() returns the value of a counter, or 0 if it does not exist. */
uint64_t node_counter(const struct node_host *h, const char *name);
bool node_logged(const struct node_host *h, const char *part);
/* node_get() simulates an HTTP GET and returns the status, or 0 if the body could not be written. *ret_body receives
 * the NUL-terminated body, which the caller frees. */
int node_get(struct node_host *h, const char *path, char **ret_body);

#endif
