/* This file defines and checks the host's keys of a [protocol.NAME] section. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/protocols/protocols.h"

#define CONFIG_VALUES struct protocol_settings
#define SECTION_DEF(...) CONFIG_DEF(PROTOCOL_SECTION "NAME", __VA_ARGS__)

/* clang-format off */
static const struct config_def protocol_section_defs[] = {
    SECTION_DEF("plugin", STR, plugin, "", 0, OPTION_KEY_MAX - 1,
        "The name of the protocol plugin, such as memcached. The default is NAME."),
    SECTION_DEF("port", U32, port, "11211", 0, 65535,
        "The TCP port. It has the addresses of server.bind, and uses TLS if server.port does. With "
        "0, clients can use only the socket.",
        .option.flags = LOOM_OPTION_REQUIRED),
    SECTION_DEF("socket", STR, socket, "", 0, 107,
        "The path of a Unix socket for the same protocol. If empty, no socket is created."),
    SECTION_DEF("socket_mode", STR, socket_mode, "0700", 1, 4,
        "The file mode of the socket, as an octal number."),
    SECTION_DEF("database", U32, db, "0", 0, STORE_DBS - 1,
        "The database that the clients of this port use, and may flush.",
        .option.flags = LOOM_OPTION_REQUIRED, .scope = CONFIG_LOCAL_ALIKE),
    SECTION_DEF("user", STR, user, "", 0, 255,
        "The ACL user of clients that do not log in. If it is empty, they are treated like such "
        "clients of server.port.", .scope = CONFIG_LOCAL_ALIKE),
    {0}};
/* clang-format on */

static const struct config_table protocol_section_table = {
    .defs = protocol_section_defs, .values_bytes = sizeof(struct protocol_settings)};
/* Adding this table creates the keys of the sections that have none yet. */
static const struct config_table protocol_added_sections = {.defs =
                                                                (const struct config_def[]){{0}},
                                                            .values_bytes = 1,
                                                            .repeated = &protocol_section_table};

const struct section_kind protocol_sections = {PLUGIN_PROTOCOL, PROTOCOL_SECTION,
                                               &protocols_options, true};

/* protocol_port_rival() returns another setting that names the same port as `own`, or NULL. */
static const struct config_key *protocol_port_rival(const struct config *config,
                                                    const struct config_key *own)
{
    static const char *const others = "server.port, tls.port, health.port, cluster.port, "
                                      "cluster.sentinel_port";
    const struct config_key *key;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL && key->values != NULL; i++) {
        bool is_port = option_lists_word(others, key->name) ||
                       (slice_begins(slice_of_text(key->name), PROTOCOL_SECTION) &&
                        strcmp(key->def.option.key, "port") == 0);

        if (is_port && key != own && key->value.as.integer == own->value.as.integer) return key;
    }
    return NULL;
}

static int protocol_check_section(const struct config *config, const char *section,
                                  const struct protocol_settings *settings, struct error *error)
{
    const struct config_key *port = config_find_in(config, section, "port");
    const struct config_key *rival = protocol_port_rival(config, port);

    if (port->origin == CONFIG_FROM_DEFAULT)
        return error_set(error, LOOM_E_CONFIG,
                         "the key port is missing. Add it, as in port = 11211");
    if (config_find_in(config, section, "database")->origin == CONFIG_FROM_DEFAULT)
        return error_set(error, LOOM_E_CONFIG,
                         "the key database is missing. Clients of this port can flush their "
                         "database, so choose one from 0 to 15 that holds nothing else of value");
    if (settings->port == 0 && *settings->socket == '\0')
        return error_set(error, LOOM_E_CONFIG,
                         "no client could connect. Set a port other than 0, or the key socket");
    if (settings->socket_mode[strspn(settings->socket_mode, "01234567")] != '\0')
        return error_set(error, LOOM_E_CONFIG,
                         "invalid socket_mode %s: expected an octal number, such as 0770",
                         settings->socket_mode);
    if (rival != NULL && settings->port != 0)
        return error_set(error, LOOM_E_CONFIG, "port conflict: %s is also %u. Change one of them",
                         rival->name, settings->port);
    if (!config->server.enabled)
        return error_set(error, LOOM_E_CONFIG,
                         "the port cannot open, because [server] enabled = false. Remove the "
                         "section, or enable the server");
    if (*settings->user != '\0' && settings->port != 0 && !config->server.allow_open &&
        config_is_remote(config->server.bind))
        return error_set(error, LOOM_E_CONFIG,
                         "refusing to accept remote clients without a password: user is set, and "
                         "[server] bind = %.100s. Remove user, or set [server] allow_open = true "
                         "if every host on that network may act as this user",
                         config->server.bind);
    return 0;
}

static int protocols_check_values(const struct config *config, struct error *error)
{
    const struct config_key *key;

    for (size_t at = 0, n = 0; (key = section_next(&protocol_sections, config, &at)) != NULL;) {
        const char *section = key->def.section, *name = section + strlen(PROTOCOL_SECTION);
        bool is_valid = ++n <= PROTOCOL_PORTS_MAX && *name != '\0' &&
                        strspn(name, CONFIG_ID_LETTERS) == strlen(name);
        int rc = is_valid ? protocol_check_section(config, section, key->values, error)
                          : error_set(error, LOOM_E_CONFIG,
                                      "expected at most %u such sections, whose names consist of "
                                      "letters, digits, '.', '_' and '-'",
                                      PROTOCOL_PORTS_MAX);

        if (rc != 0)
            return error_wrap(error, "%.150s: [%s]", section_location(config, section), section);
    }
    return 0;
}

/* The core warns only if the default user has no password. */
static void protocols_warn(struct config *config)
{
    const struct config_key *key;

    for (size_t at = 0; (key = section_next(&protocol_sections, config, &at)) != NULL;) {
        const struct protocol_settings *settings = key->values;

        if (*settings->user != '\0' && settings->port != 0 && config_is_remote(config->server.bind))
            config_warn(config,
                        "unauthenticated remote access is allowed: any host that can reach port %u "
                        "needs no password, and acts as [%s] user = %.100s. Remove that key unless "
                        "the network is trusted",
                        settings->port, key->def.section, settings->user);
    }
}

static void protocols_add_ports(struct config *config)
{
    const struct config_key *key;

    LOOM_STATIC_ASSERT(PROTOCOL_PORTS_MAX < CONFIG_EXTRA_PORTS_MAX, "every port must be opened");
    for (size_t at = 0; (key = section_next(&protocol_sections, config, &at)) != NULL;)
        config_add_port(config, config_find_in(config, key->def.section, "port"));
}

/* protocol_add_variables() reads the host's keys of a section that only the environment has. The
 * core then finds the options of its plugin. */
static int protocol_add_variables(struct config *config, const char *section,
                                  char *const *environment, struct error *error)
{
    struct ini *sources = (struct ini *)(uintptr_t)config_sources(config);
    char name[CONFIG_NAME_MAX], location[CONFIG_NAME_MAX + 16];
    int rc = 0;

    for (const struct config_def *def = protocol_section_defs; def->section; def++) {
        size_t n = strlen(option_env_name(section, def->option.key, name, sizeof name));

        snprintf(location, sizeof location, "environment %s", name);
        for (char *const *text = environment; rc == 0 && *text != NULL; text++)
            if (strncmp(*text, name, n) == 0 && (*text)[n] == '=')
                rc = ini_add(sources,
                             &(struct ini_entry){section, def->option.key, *text + n + 1, location,
                                                 CONFIG_FROM_ENVIRONMENT, 0},
                             error);
    }
    return rc;
}

/* protocols_add_sections() lets LOOMCACHE_PROTOCOL_NAME_PORT create the section [protocol.name].
 * With an underscore in NAME, the variable could also be an option of another section. */
static int protocols_add_sections(struct config *config, char *const *environment,
                                  struct error *error)
{
    const size_t n_entries = config_sources(config)->n;
    int rc = 0;

    for (char *const *text = environment; rc == 0 && *text != NULL; text++) {
        char section[64] = PROTOCOL_SECTION, *name = section + strlen(section), first;

        /* Kubernetes may set such a variable to "tcp://...". */
        if (sscanf(*text, "LOOMCACHE_PROTOCOL_%47[A-Z0-9]_PORT=%c", name, &first) != 2 ||
            strstr(*text, "=tcp://") != NULL)
            continue;
        for (char *c = name; *c != '\0'; c++) *c = (char)tolower((uint8_t)*c);
        if (config_find_in(config, section, "port") == NULL)
            rc = protocol_add_variables(config, section, environment, error);
    }
    if (rc == 0 && config_sources(config)->n > n_entries)
        rc = config_add_table(config, &protocol_added_sections, error);
    return rc != 0 ? rc : sections_check_names(&protocol_sections, config, error);
}

static int protocols_check_entries(struct config *config, struct ini_errors *errors,
                                   struct error *error)
{
    return sections_check_entries(&protocol_sections, config, errors, error);
}

static int protocols_reloaded(struct server *server, const struct ini *ini, struct error *error)
{
    return sections_reloaded(&protocol_sections, server->config, ini, error);
}

const struct config_table protocols_options = {.defs = (const struct config_def[]){{0}},
                                               .values_bytes = 1,
                                               .prepare = protocols_add_sections,
                                               .loaded = protocols_add_ports,
                                               .check = protocols_check_values,
                                               .warn = protocols_warn,
                                               .check_sections = protocols_check_entries,
                                               .reloaded = protocols_reloaded,
                                               .repeated = &protocol_section_table};
