/* This file accepts client connections on the Unix socket server.admin_socket. */
#include <string.h>

#include "core/server/audit.h"
#include "plugins/internal/admin/admin.h"

/* This many connections are allowed beyond server.max_clients, so that a full node can still be
 * administered. */
#define EXTRA_CLIENTS 16u

enum socket_access { SOCKET_OWNER, SOCKET_GROUP, SOCKET_ALL };

struct socket_config {
    const char *path; /* It is "" for no socket. */
    uint32_t access;  /* An enum socket_access. */
    bool is_exclusive;
    uint32_t protected_configs; /* An enum protection, which protection_is_lifted() reads. */
};

static const struct socket_config *socket_config_of(const struct config *config)
{
    return config_values(config, &admin_socket_options);
}

int admin_socket_open(struct server *server, struct error *error)
{
    static const mode_t modes[] = {
        [SOCKET_OWNER] = 0600, [SOCKET_GROUP] = 0660, [SOCKET_ALL] = 0666};
    const struct socket_config *config = socket_config_of(server->config);
    struct unix_listener *own = &admin_of(server)->socket;

    if (*config->path == '\0') return 0;
    *own = (struct unix_listener){.path = config->path,
                                  .mode = modes[config->access],
                                  .n_extra_clients = EXTRA_CLIENTS,
                                  .n_loops = 1};
    return unix_listener_open(own, server, "server.admin_socket", error);
}

void admin_socket_close(struct server *server) { unix_listener_close(&admin_of(server)->socket); }

bool admin_socket_is_exclusive(const struct config *config)
{
    return socket_config_of(config)->is_exclusive;
}

bool admin_is_privileged(const struct call *call)
{
    return protection_is_lifted(server_of(call)->config, protection_route_of(call));
}

static bool check_connection(struct call *call, bool again)
{
    struct server *server = server_of(call);

    (void)again;
    if (!launcher_permits(call)) return false;
    if (!(call->command->flags & COMMAND_ADMIN) || !admin_socket_is_exclusive(server->config) ||
        protection_is_admin_socket(conn_of(call->session)))
        return true;
    audit_report(server,
                 &(struct audit_event){AUDIT_ACCESS, AUDIT_DENIED, .session = call->session},
                 "%s: allowed only on server.admin_socket", call->command->name);
    reply_error(call->reply, "NOPERM '%s' is allowed only on server.admin_socket",
                call->command->name);
    return false;
}

const struct command_filter admin_socket_filter = {.selects = FILTER_ADMINISTRATIVE,
                                                   .before = check_connection};

/* ---- settings -------------------------------------------------------------------------------- */

static int check_socket_config(const struct config *config, struct error *error)
{
    if (!admin_socket_is_exclusive(config) || *socket_config_of(config)->path != '\0') return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "[server] admin_socket_only = true requires a path in [server] admin_socket");
}

static const char *socket_why_unused(const struct config *config, const struct config_key *key)
{
    if (*socket_config_of(config)->path == '\0' &&
        strcmp(key->name, "server.admin_socket_access") == 0)
        return "[server] admin_socket is empty";
    return NULL;
}

static const char *const access_choices[] = {"owner", "group", "all", NULL};

#define CONFIG_VALUES struct socket_config
static const struct config_def socket_settings[] = {
    CONFIG_DEF("server", "admin_socket", STR, path, "", 0, 107,
               "The path of a Unix socket that accepts commands and health requests. If empty, no "
               "socket is created."),
    CONFIG_DEF(
        "server", "admin_socket_access", CHOICE, access, "owner", 0, 0,
        "The users that may connect to admin_socket: owner (file mode 0600), group (0660) or all "
        "(0666).",
        .option.choices = access_choices),
    CONFIG_DEF("server", "admin_socket_only", BOOL, is_exclusive, "false", 0, 0,
               "Whether the commands with the flag admin are accepted only on admin_socket.",
               .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("server", "enable_protected_configs", CHOICE, protected_configs, "no", 0, 0,
               "The clients that may change protected settings, such as paths, URLs and "
               "credentials: only those of admin_socket (no), also those on the loopback interface "
               "(local), or all (yes).",
               .option.choices = protection_choices, .redis = "enable-protected-configs",
               .scope = CONFIG_LOCAL_ALIKE),
    {0},
};
#undef CONFIG_VALUES

static int check_admin_config(const struct config *config, struct error *error)
{
    int rc = machine_limits_check(config, error);

    return rc != 0 ? rc : check_socket_config(config, error);
}

const struct config_table admin_socket_options = {.defs = socket_settings,
                                                  .values_bytes = sizeof(struct socket_config),
                                                  .prepare = launcher_add_settings,
                                                  .check = check_admin_config,
                                                  .warn = unused_settings_warn,
                                                  .why_unused = socket_why_unused};
