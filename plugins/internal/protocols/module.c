/* This file creates a plugin instance for each [protocol.NAME] section, and attaches the
 * connections of its port. */
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/un.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/module.h"
#include "plugins/internal/protocols/protocols.h"

static struct protocol_port protocol_ports[PROTOCOL_PORTS_MAX];
static size_t n_protocol_ports;
static struct protocol_buffers protocol_buffers[SERVER_LOOPS_MAX];

/* ---- connections ----------------------------------------------------------------------------- */

/* protocol_port_of() returns the port that accepted a socket, or NULL if that speaks RESP. */
static const struct protocol_port *protocol_port_of(int fd)
{
    union {
        struct sockaddr_un local;
        struct sockaddr_in6 ip; /* The family and port have the same offsets as in sockaddr_in. */
    } at = {0};

    if (getsockname(fd, (struct sockaddr *)&at, &(socklen_t){sizeof at}) != 0) return NULL;
    for (const struct protocol_port *p = protocol_ports; p < protocol_ports + n_protocol_ports; p++)
        if (at.ip.sin6_family != AF_UNIX
                ? p->settings->port == ntohs(at.ip.sin6_port)
                : *at.local.sun_path != '\0' && strcmp(p->settings->socket, at.local.sun_path) == 0)
            return p;
    return NULL;
}

static bool protocol_open(struct conn *conn)
{
    const struct protocol_port *port = protocol_port_of(conn->fd);

    if (port == NULL) return true;
    struct protocol_conn *t = mem_zalloc(MEM_CONN, sizeof *t + port->ops->state_size);

    if (t == NULL) return false;
    t->port = port;
    t->buffers = &protocol_buffers[conn->loop->index];
    conn->protocol = &t->head;
    STORE_RELAXED(conn->session.db, (uint8_t)port->settings->db);
    conn->session.needs_forwarding = true; /* The client could not follow a redirection. */
    return true;
}

static const char *protocol_refusal(const struct server *server, int fd, const char *message)
{
    const struct protocol_port *port = protocol_port_of(fd);

    (void)server;
    if (port == NULL) return message;
    return port->ops->refusal != NULL ? port->ops->refusal : "";
}

static void protocol_free(struct conn *conn)
{
    struct protocol_conn *t = protocol_conn_of(conn);

    reply_free(&t->input);
    reply_free(&t->notes);
    reply_free(&t->large_head);
    follow_ups_free(t);
    mem_free(MEM_CONN, t);
}

static const struct conn_protocol_ops protocol_conn_ops = {.open = protocol_open,
                                                           .refusal = protocol_refusal,
                                                           .serve = protocol_serve,
                                                           .render = protocol_render,
                                                           .free = protocol_free};

/* ---- starting and stopping ------------------------------------------------------------------- */

static int protocol_add_port(struct config *config, const struct config_key *key,
                             const uint64_t *now_ms, struct error *error)
{
    const char *section = key->def.section;
    const char *name = section_plugin_name(&protocol_sections, config, section);
    struct plugin_instance *instance;
    const struct plugin *plugin;

    if (config_load_plugin(config, PLUGIN_PROTOCOL, name, &plugin, error) != 0)
        return error_wrap(error, "%.150s: [%s] needs the key plugin, or a file in [plugins] load",
                          section_location(config, section), section);
    const struct loom_protocol_ops *ops = plugin->ops;

    if (ops->required_command != NULL && command_find(slice_of_text(ops->required_command)) == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "%.150s: [%s]: protocol %s needs the command %.40s, which no plugin "
                         "provides. Check [plugins] disable and [plugins] commands",
                         section_location(config, section), section, name, ops->required_command);
    int rc = section_create_instance(&protocol_sections, config, section, plugin, now_ms, &instance,
                                     error);

    if (rc != 0) return rc;
    if (ops->init != NULL && (rc = ops->init(instance->self, &instance->host)) != 0)
        return plugin_instance_failed(instance, rc, error);
    protocol_ports[n_protocol_ports++] = (struct protocol_port){key->values, ops, instance, {}};
    return 0;
}

static int protocols_configure(struct config *config, const uint64_t *now_ms, struct error *error)
{
    const struct config_key *key;
    int rc = 0;

    for (size_t at = 0; rc == 0 && (key = section_next(&protocol_sections, config, &at)) != NULL;)
        rc = protocol_add_port(config, key, now_ms, error);
    return rc;
}

static void protocols_close(struct server *server)
{
    (void)server;
    for (; n_protocol_ports > 0; n_protocol_ports--) {
        plugin_instance_stop(protocol_ports[n_protocol_ports - 1].instance);
        plugin_instance_destroy(protocol_ports[n_protocol_ports - 1].instance);
    }
    for (struct protocol_buffers *b = protocol_buffers; b < protocol_buffers + SERVER_LOOPS_MAX;
         b++) {
        reply_free(&b->notes);
        reply_free(&b->output);
        mem_free(MEM_BUFFER, b->items);
        *b = (struct protocol_buffers){0};
    }
}

static int protocols_check_config(const struct config *config, struct error *error)
{
    static const uint64_t now_ms = 0;
    int rc = protocols_configure((struct config *)(uintptr_t)config, &now_ms, error);

    protocols_close(NULL);
    return rc;
}

static int protocols_prepare(struct server *server, struct error *error)
{
    int rc = protocols_configure(server->config, &server->now_ms, error);

    if (rc != 0) return rc;
    for (const struct protocol_port *p = protocol_ports; p < protocol_ports + n_protocol_ports; p++)
        LOG_INFO("protocol", "protocol configured: [%s] serves database %u on port %u%s%s with %s",
                 p->instance->env.section, p->settings->db, p->settings->port,
                 *p->settings->socket != '\0' ? " and socket " : "", p->settings->socket,
                 p->instance->plugin->name);
    if (n_protocol_ports > 0) server->protocols = &protocol_conn_ops;
    return 0;
}

static int protocols_open_sockets(struct server *server, struct error *error)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < n_protocol_ports; i++) {
        struct protocol_port *p = &protocol_ports[i];
        char setting[CONFIG_NAME_MAX];

        if (*p->settings->socket == '\0') continue;
        snprintf(setting, sizeof setting, "%s.socket", p->instance->env.section);
        p->listener =
            (struct unix_listener){.path = p->settings->socket,
                                   .mode = (mode_t)strtoul(p->settings->socket_mode, NULL, 8),
                                   .n_loops = SERVER_LOOPS_MAX};
        rc = unix_listener_open(&p->listener, server, setting, error);
    }
    return rc;
}

static void protocols_close_sockets(struct server *server)
{
    (void)server;
    for (size_t i = 0; i < n_protocol_ports; i++) unix_listener_close(&protocol_ports[i].listener);
}

const struct module protocols_module = {
    .name = "protocols",
    .options = &protocols_options,
    .commands = (const struct command *const[]){protocol_commands, NULL},
    .start = {[MODULE_PREPARE] = protocols_prepare, [MODULE_OPEN] = protocols_open_sockets},
    .stop = {[MODULE_CANCEL] = protocols_close_sockets, [MODULE_CLOSE] = protocols_close},
    .tick = flush_later_tick,
    .check_config = protocols_check_config,
};
