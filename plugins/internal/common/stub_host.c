/* This file implements the stub host, in which every service does nothing (see stub_host.h). */
#include "plugins/internal/common/stub_host.h"

#include <string.h>

#include <loomcache/command.h>
#include <loomcache/discovery.h>
#include <loomcache/eviction.h>
#include <loomcache/exporter.h>
#include <loomcache/http.h>
#include <loomcache/loop.h>
#include <loomcache/protocol.h>
#include <loomcache/source.h>
#include <loomcache/storage.h>

static uint64_t stub_timer(const struct loom_host *host, uint32_t first_ms, uint32_t repeat_ms,
                           void (*fire)(void *arg), void *arg)
{
    (void)host, (void)first_ms, (void)repeat_ms, (void)fire, (void)arg;
    return 1;
}
static uint64_t stub_watch(const struct loom_host *host, int fd, bool readable, bool writable,
                           void (*ready)(void *arg, int fd, bool readable, bool writable),
                           void *arg)
{
    (void)host, (void)fd, (void)readable, (void)writable, (void)ready, (void)arg;
    return 2;
}
static void stub_cancel(const struct loom_host *host, uint64_t id) { (void)host, (void)id; }
static int stub_post(const struct loom_host *host, void (*run)(void *arg), void *arg)
{
    (void)host, (void)run, (void)arg;
    return 0;
}
static int stub_serve(const struct loom_host *host, const char *bind, uint32_t port,
                      const char *path, const char *content_type,
                      int (*body)(void *arg, struct loom_writer *out), void *arg)
{
    (void)host, (void)bind, (void)port, (void)path, (void)content_type, (void)body, (void)arg;
    return 0;
}
static const struct loom_peer *stub_self(const struct loom_host *host)
{
    /* The domain "invalid" never resolves, in case a plugin registers this node anyway. */
    static const struct loom_peer self = {sizeof self,     7654, 17654, "loomcache-trial",
                                          "trial.invalid", "",   ""};

    (void)host;
    return &self;
}
static bool stub_is_stopping(const struct loom_host *host)
{
    (void)host;
    return false;
}
const struct loom_node stub_host_node = {.struct_size = sizeof stub_host_node,
                                         .is_trial = true,
                                         .self = stub_self,
                                         .is_stopping = stub_is_stopping};

static const void *stub_extension(void *arg, const char *id)
{
    static const struct loom_loop loop = {.struct_size = sizeof loop,
                                          .timer = stub_timer,
                                          .watch = stub_watch,
                                          .cancel = stub_cancel,
                                          .post = stub_post};
    static const struct loom_http http = {.struct_size = sizeof http, .serve = stub_serve};

    (void)arg;
    if (strcmp(id, LOOM_EXT_LOOP) == 0) return &loop;
    if (strcmp(id, LOOM_EXT_NODE) == 0) return &stub_host_node;
    return strcmp(id, LOOM_EXT_HTTP) == 0 ? &http : NULL;
}

static size_t no_sample(const struct loom_host *host, loom_entry **ret, size_t n)
{
    (void)host, (void)ret, (void)n;
    return 0;
}
static uint64_t no_hash(const struct loom_host *host, const loom_entry *e)
{
    (void)host, (void)e;
    return 0;
}
static int stub_moved(const struct loom_host *host, const struct loom_storage_io *from, uint64_t to)
{
    (void)host, (void)from, (void)to;
    return LOOM_E_STATE;
}
static void stub_set_peers(void *to, const struct loom_peer *all, size_t n)
{
    (void)to, (void)all, (void)n;
}
static void stub_set_scale(void *to, const struct loom_scale *scale) { (void)to, (void)scale; }
static void stub_failed(void *to, int code, const char *message)
{
    (void)to, (void)code, (void)message;
}
static const struct loom_metric *const *no_metrics(void *from, size_t *ret_n)
{
    (void)from;
    *ret_n = 0;
    return NULL;
}

static const uint32_t stub_clock;
static const uint64_t stub_zero; /* This zero serves as now_ms, n_items and used_bytes. */

int stub_host_start(const struct plugin_instance *instance)
{
    static const struct loom_eviction_env eviction = {.struct_size = sizeof eviction,
                                                      .clock = &stub_clock,
                                                      .n_items = &stub_zero,
                                                      .used_bytes = &stub_zero,
                                                      .written_bytes = &stub_zero,
                                                      .memory_usage = no_hash,
                                                      .prefetch = no_hash,
                                                      .sample = no_sample,
                                                      .hash = no_hash};
    /* The capacity is 0, so the backend must not access the directory of a real node. */
    static const struct loom_storage_env storage = {.struct_size = sizeof storage,
                                                    .moved = stub_moved};
    static const struct loom_discovery_sink sink = {.struct_size = sizeof sink,
                                                    .set_peers = stub_set_peers,
                                                    .failed = stub_failed,
                                                    .set_scale = stub_set_scale};
    static const struct loom_metrics source = {.struct_size = sizeof source, .collect = no_metrics};
    static const struct loom_source_env section = {.struct_size = sizeof section, .name = "stub"};
    const void *ops = instance->plugin->ops;
    const struct loom_source_ops *rows = ops;
    const struct loom_command_ops *commands = ops;
    const struct loom_protocol_ops *protocol = ops;
    void *self = instance->self;

    switch (instance->plugin->kind) {
    case PLUGIN_EVICTION:
        return ((const struct loom_eviction_ops *)ops)->init(self, &instance->host, &eviction);
    case PLUGIN_STORAGE:
        return ((const struct loom_storage_ops *)ops)->init(self, &instance->host, &storage);
    case PLUGIN_DISCOVERY:
        return ((const struct loom_discovery_ops *)ops)->init(self, &instance->host, &sink);
    case PLUGIN_COMMAND: return commands->init != NULL ? commands->init(self, &instance->host) : 0;
    case PLUGIN_SOURCE: return rows->init != NULL ? rows->init(self, &instance->host, &section) : 0;
    case PLUGIN_PROTOCOL: return protocol->init != NULL ? protocol->init(self, &instance->host) : 0;
    default: return ((const struct loom_exporter_ops *)ops)->init(self, &instance->host, &source);
    }
}

int stub_host_open(const struct plugin *plugin, const struct option_setting *settings,
                   size_t n_settings, struct plugin_instance **ret, struct error *error)
{
    bool per_partition = plugin->kind == PLUGIN_EVICTION;
    const struct plugin_env env = {.partition = per_partition ? 0 : LOOM_NODE_WIDE,
                                   .now_ms = &stub_zero,
                                   .extension = stub_extension,
                                   .quiet = true};

    return plugin_instance_create(plugin, settings, n_settings, &env, ret, error);
}
