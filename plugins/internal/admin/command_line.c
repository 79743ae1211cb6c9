/* This file implements the modes of the program that start no node, such as --check-config. */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/command/command_api.h"
#include "core/config/config.h"
#include "core/server/listen.h"
#include "core/server/run.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/describe.h"
#include "plugins/internal/admin/introspect.h"
#include "plugins/internal/common/stub_host.h"
#include "plugins/internal/tls/api.h"

/* ---- --healthcheck --------------------------------------------------------------------------- */

/* `loomcache --healthcheck` checks from a separate process that a node is alive. It lets a
 * container image without a shell or curl define a health check. The health check uses plain
 * sockets with a deadline, because its process runs no event loop. */

#define HEALTHCHECK_MS 2000 /* Total timeout, from connect to reply. */

#define STATUS_BYTES 12 /* The length of "HTTP/1.1 200". */

struct method {
    const char *name, *expected; /* Both appear in error messages. */
    const char *request;
    size_t reply_bytes; /* Bytes to read, at most STATUS_BYTES. */
    bool (*is_alive)(const char *reply);
};

struct target {
    const struct method *method;
    const char *bind;
    uint32_t port;
    bool uses_tls;
};

static bool is_http_ok(const char *reply)
{
    return strncmp(reply, "HTTP/1.", 7) == 0 && strcmp(reply + 8, " 200") == 0;
}

/* An error such as NOAUTH or LOADING also comes from a running event loop. */
static bool is_resp_reply(const char *reply) { return *reply == '+' || *reply == '-'; }

static const struct method by_http = {
    .name = "/livez",
    .expected = "HTTP status 200",
    .request = "GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n",
    .reply_bytes = STATUS_BYTES,
    .is_alive = is_http_ok,
};
static const struct method by_ping = {
    .name = "PING",
    .expected = "a RESP reply",
    .request = "*1\r\n$4\r\nPING\r\n",
    .reply_bytes = sizeof "+PONG\r\n" - 1,
    .is_alive = is_resp_reply,
};

struct probe {
    const struct method *method;
    int fd;
    uint64_t end_ns;
    char where[80]; /* The address, for error messages. */
};

static int failed(const struct probe *probe, struct error *error, const char *step, int code)
{
    return error_set(
        error, LOOM_E_IO,
        "health check failed: %s: %s: %s. Check that the node is running with this configuration",
        probe->where, step, strerror(code));
}

/* address_of() replaces a wildcard address with loopback. A dual-stack wildcard uses IPv4, because
 * the machine may have no IPv6. */
static socklen_t address_of(const struct config_address *at, uint32_t port,
                            struct sockaddr_storage *ret)
{
    static const struct config_address four = {.text = "127.0.0.1", .family = AF_INET};
    static const struct config_address six = {.text = "::1", .family = AF_INET6};

    if (at->dual || strcmp(at->text, "0.0.0.0") == 0) at = &four;
    else if (strcmp(at->text, "::") == 0) at = &six;
    return listen_sockaddr(at, port, ret);
}

/* wait_for() waits for the events until the deadline, and returns 0 or an errno. */
static int wait_for(const struct probe *probe, short events)
{
    struct pollfd one = {.fd = probe->fd, .events = events};

    for (;;) {
        uint64_t now = clock_monotonic_ns();
        int n;
        if (now >= probe->end_ns) return ETIMEDOUT;
        n = poll(&one, 1, (int)((probe->end_ns - now) / 1000000 + 1));
        if (n > 0) return 0;
        if (n < 0 && errno != EINTR) return errno;
    }
}

static int reach(struct probe *probe, const struct config_address *at, uint32_t port,
                 struct error *error)
{
    struct sockaddr_storage to;
    socklen_t bytes = address_of(at, port, &to), n_code = sizeof(int);
    int code = 0;

    probe->fd = socket(to.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (probe->fd < 0) return failed(probe, error, "socket", errno);
    if (connect(probe->fd, (struct sockaddr *)&to, bytes) != 0) {
        code = errno;
        if (code == EINPROGRESS) code = wait_for(probe, POLLOUT);
        if (code == 0) getsockopt(probe->fd, SOL_SOCKET, SO_ERROR, &code, &n_code);
    }
    return code == 0 ? 0 : failed(probe, error, "connect", code);
}

static int send_probe(const struct probe *probe, struct error *error)
{
    const struct method *method = probe->method;
    const size_t request_bytes = strlen(method->request);
    char response[STATUS_BYTES + 1] = "";
    size_t n = 0;

    /* A few bytes always fit into a new socket's buffer. */
    if (send(probe->fd, method->request, request_bytes, MSG_NOSIGNAL) != (ssize_t)request_bytes)
        return failed(probe, error, "send", errno);
    while (n < method->reply_bytes) {
        int code = wait_for(probe, POLLIN);
        ssize_t got = code == 0 ? recv(probe->fd, response + n, method->reply_bytes - n, 0) : -1;
        if (code != 0) return failed(probe, error, "no reply", code);
        if (got < 0 && (errno == EAGAIN || errno == EINTR)) continue;
        if (got < 0) return failed(probe, error, "receive", errno);
        if (got == 0) return failed(probe, error, "no reply", ECONNRESET);
        n += (size_t)got;
    }
    if (method->is_alive(response)) return 0;
    for (char *c = response; *c != '\0'; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    return error_set(error, LOOM_E_IO, "health check failed: %s: expected %s, got \"%s\"",
                     probe->where, method->expected, response);
}

/* The certificate is not verified. The check is local and only tests liveness, and a restart would
 * not renew an expired certificate. */
static int send_probe_with_tls(const struct tls_api *tls, struct probe *probe, struct error *error)
{
    struct tls_context *context = NULL;
    struct tls_relay *relay = NULL;
    int fd = probe->fd, rc = tls->context_open(&(struct tls_settings){0}, &context, error);

    if (rc != 0) return rc;
    probe->fd = -1;
    rc = tls->relay_open(context, fd, NULL, HEALTHCHECK_MS, &relay, &probe->fd, error);
    if (rc == 0) rc = send_probe(probe, error);
    else if (error != NULL) error_wrap(error, "health check failed: %s", probe->where);
    tls->relay_close(relay);
    tls->context_release(context);
    return rc;
}

static int probe_target(const struct target *target, struct error *error)
{
    const struct tls_api *tls = target->uses_tls ? tls_find() : NULL;
    struct config_address all[CONFIG_ADDRESSES_MAX];
    const uint64_t end_ns = clock_monotonic_ns() + HEALTHCHECK_MS * UINT64_C(1000000);
    int n = config_addresses(target->bind, all, CONFIG_ADDRESSES_MAX, error), rc = LOOM_E_IO;

    if (n < 0) return n;
    /* A machine may have only one of localhost's two addresses. The error refers to the first. */
    for (int i = 0; i < n && rc != 0; i++) {
        struct probe probe = {.method = target->method, .fd = -1, .end_ns = end_ns};
        struct error *first_error = i == 0 ? error : NULL;
        snprintf(probe.where, sizeof probe.where, "%.45s port %u %s", all[i].text, target->port,
                 target->method->name);
        rc = reach(&probe, &all[i], target->port, first_error);
        if (rc == 0)
            rc = tls != NULL ? send_probe_with_tls(tls, &probe, first_error)
                             : send_probe(&probe, first_error);
        if (probe.fd >= 0) close(probe.fd);
    }
    return rc;
}

static int probe_health_port(const struct config *config, uint32_t port, struct error *error)
{
    const struct target target = {.method = &by_http,
                                  .bind = config_find(config, "health.bind")->text,
                                  .port = port,
                                  .uses_tls = tls_configured_mode(config, "tls.http") != TLS_OFF};

    if (port == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "health check failed: the health listener is disabled (health.port is 0)");
    return probe_target(&target, error);
}

static int probe_client_port(const struct config *config, struct error *error)
{
    const enum tls_mode mode = tls_configured_mode(config, "tls.clients");
    const bool is_open = config->server.port != 0 && mode != TLS_CLOSED;
    const struct target target = {.method = &by_ping,
                                  .bind = config->server.bind,
                                  .port =
                                      is_open ? config->server.port : config_second_port(config),
                                  .uses_tls = !is_open || mode == TLS_ON};

    if (!config->server.enabled || target.port == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "health check failed: there is no port to probe, because the monitoring "
                         "plugin is disabled and no client port is open. Enable one of them");
    return probe_target(&target, error);
}

/* healthcheck_run() sends GET /livez to each address of health.bind (to loopback for a wildcard),
 * and returns 0 as soon as one replies with status 200. Otherwise it returns LOOM_E_IO, or
 * LOOM_E_CONFIG if health.port is 0. If the monitoring plugin is disabled, it sends PING to the
 * client port instead, and accepts any reply. It blocks for at most HEALTHCHECK_MS. */
static int healthcheck_run(const struct config *config, struct error *error)
{
    const struct config_key *health_port = config_find(config, "health.port");

    if (health_port == NULL) return probe_client_port(config, error);
    return probe_health_port(config, (uint32_t)health_port->value.as.integer, error);
}

/* ---- the other modes ------------------------------------------------------------------------- */

/* check_commands() verifies that the commands of the configured command plugins can be registered
 * together with each other and with the built-in commands. */
static int check_commands(const struct config *config, struct error *error)
{
    struct plugin_instance *instances[CONFIG_COMMANDS_MAX] = {NULL};
    int rc = server_register_commands(error);

    for (size_t i = 0, n; rc == 0 && i < config->n_commands; i++) {
        const struct plugin *plugin = config->command_plugins[i];
        const struct option_setting *settings =
            config_settings(config, PLUGIN_COMMAND, plugin->name, &n);

        rc = stub_host_open(plugin, settings, n, &instances[i], error);
        if (rc == 0) rc = command_api_register_plugin(instances[i], error);
    }
    for (size_t i = 0; i < config->n_commands; i++) plugin_instance_destroy(instances[i]);
    return rc;
}

static int check_configuration(const struct config_args *args, const struct config *config,
                               FILE *out, struct error *error)
{
    /* The commands come first, because ACL rules name them. */
    int rc = check_commands(config, error);

    MODULES_EACH (module)
        if (rc == 0 && module->check_config != NULL && module->check_config(config, error) != 0)
            rc = ini_errors_add(args->errors, LOOM_E_CONFIG, error);
    if (ini_errors_end(args->errors, rc, error) != 0) return LOOM_E_CONFIG;
    fprintf(out, "%s: valid (eviction %s, storage %s, discovery %s, %zu exporters)\n",
            args->file ? args->file : "defaults", config->eviction_plugin->name,
            config->storage.backend, config->discovery_plugin->name, config->n_exporters);
    return 0;
}

static bool config_describe_def(FILE *out, enum describe_format format,
                                const struct config_def *def)
{
    bool true_alias = def->get == NULL || (def->set != NULL && def->settable == NULL);
    const struct describe_option option = {.section = def->section,
                                           .option = &def->option,
                                           .form = def->accepts,
                                           .redis = true_alias ? def->redis : NULL,
                                           .live = def->apply != NULL,
                                           .scope = def->scope,
                                           .is_protected = config_is_protected(NULL, &def->option)};

    return def->is_hidden || describe_option(out, format, &option);
}

static int describe_all(const struct config_args *args, struct config *config, FILE *out,
                        struct error *error)
{
    enum describe_format format = args->json ? DESCRIBE_JSON : DESCRIBE_TEXT;
    size_t n_metrics;
    const struct describe_metric *metrics = describe_list_metrics(config, &n_metrics);
    int rc = metrics != NULL
                 ? registry_load_all(config->registry, error)
                 : error_set(error, LOOM_E_NOMEM, "cannot describe the metrics: out of memory");
    const struct config_key *key;
    bool ok = true;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (key->values != NULL) ok &= config_describe_def(out, format, &key->def);
    MODULES_EACH (module) {
        const struct config_table *each = module->options ? module->options->repeated : NULL;

        for (size_t i = 0; each != NULL && each->defs[i].section != NULL; i++)
            ok &= config_describe_def(out, format, &each->defs[i]);
    }
    for (size_t i = 0; i < n_metrics; i++) ok &= describe_metric(out, format, &metrics[i]);
    if (!ok) return error_set(error, LOOM_E_NOMEM, "cannot describe the settings: out of memory");
    for (size_t i = 0; rc == 0 && i < registry_count(config->registry); i++)
        rc = describe_plugin(out, format, registry_at(config->registry, i), error);
    return rc;
}

int command_line_run(const struct config_args *args, struct config *config, FILE *out,
                     struct error *error)
{
    if (args->mode == CONFIG_CHECK) return check_configuration(args, config, out, error);
    if (args->mode == CONFIG_DESCRIBE) return describe_all(args, config, out, error);
    if (args->mode == CONFIG_HEALTHCHECK) return healthcheck_run(config, error);
    ASSERT(args->mode == CONFIG_COMMANDS);
    command_document(out);
    return 0;
}
