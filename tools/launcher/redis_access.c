/* This file translates the directives that decide which clients can connect: bind, protected-mode,
 * unixsocketperm, requirepass and user (see redis.h). */
#include <errno.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/plugin/ini.h"
#include "tools/launcher/redis.h"

#define PASSWORD_MAX_BYTES 512 /* The limit of server.requirepass. */
#define HASH_PREFIX "sha256:"

static const char *sha256_of(const char *password)
{
    uint8_t hash[32];
    char hex[2 * sizeof hash + 1] = "";

    if (!EVP_Digest(password, strlen(password), hash, NULL, EVP_sha256(), NULL))
        launcher_fail("cannot hash a password: OpenSSL has no SHA-256");
    bytes_to_hex(hex, hash, sizeof hash);
    return launcher_format("%s", hex);
}

static bool is_set(const char *name, const char *off)
{
    return settings_get(name) != NULL && strcmp(settings_get(name), off) != 0;
}

/* ---- users ----------------------------------------------------------------------------------- */

void redis_add_user(struct redis_config *config, struct directive *directive)
{
    const char *name = directive->n_values > 0 ? directive->values[0] : "";
    const char *setting = launcher_format("users.%s", name);
    struct text line = {0};

    (void)config;
    if (*name == '\0' || strlen(name) >= INI_NAME_MAX || strpbrk(name, " =:;#['\"") != NULL ||
        !settings_can_hold(name))
        launcher_fail(
            "%s: expected a name of 1 to %d bytes without spaces, quotes or any of =:;#[. "
            "Define other users in an aclfile",
            directive->origin, INI_NAME_MAX - 1);
    if (settings_get(setting) != NULL)
        launcher_fail("%s: the user %s is defined twice", directive->origin, name);
    for (size_t i = 1; i < directive->n_values; i++) {
        const char *rule = directive->values[i];

        /* A hash can represent any password, and keeps it out of --print-ini. */
        if (*rule == '>' || *rule == '<')
            rule = launcher_format("%c%s", *rule == '>' ? '#' : '!', sha256_of(rule + 1));
        if (strchr(rule, ' ') != NULL && (*rule != '(' || strchr(rule, ')') != strchr(rule, 0) - 1))
            launcher_fail("%s: rule %zu has a space, but is not one selector", directive->origin,
                          i);
        text_add(&line, "%s%s", i > 1 ? " " : "", rule);
    }
    settings_put(setting, line.used > 0 ? launcher_string(&line) : "off", directive->origin);
}

/* default_rules_in_file() returns the rules of the default user in the aclfile, or NULL. */
static const char *default_rules_in_file(void)
{
    if (!is_set("acl.file", "")) return NULL;
    const char *path = settings_get("acl.file");
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0) launcher_fail("cannot open aclfile %s: %s", path, strerror(errno));
    for (char *rest = launcher_read(fd, path), *line; (line = strsep(&rest, "\r\n")) != NULL;) {
        int bytes = 0;

        if (sscanf(line, " user default%n", &bytes) == 0 && bytes > 0 &&
            (unsigned char)line[bytes] <= ' ')
            return line + bytes;
    }
    return NULL;
}

static void warn_if_stricter(const struct redis_config *config)
{
    if (*config->requirepass == '\0' || !is_set("acl.file", "") || default_rules_in_file() != NULL)
        return;
    launcher_log("warning: the default user needs the password of requirepass. Redis ignores that "
                 "directive beside an aclfile, and admits clients without a password");
}

/* default_user_is_open() returns true if the default user has the flag nopass. */
static bool default_user_is_open(const struct redis_config *config)
{
    const char *rules = settings_get("users.default");
    bool is_open = false;

    if (rules == NULL) rules = default_rules_in_file();
    if (rules == NULL) return *config->requirepass == '\0';
    for (struct loom_slice rest = slice_of_text(rules); rest.len > 0;) {
        struct loom_slice rule = slice_cut(&rest, ' ');

        if (slice_is(rule, "nopass")) is_open = true;
        if (slice_begins(rule, ">") || slice_begins(rule, "#") || slice_is(rule, "reset") ||
            slice_is(rule, "resetpass"))
            is_open = false;
    }
    return is_open;
}

/* The images of Bitnami take their access rules and their persistence from variables. They cannot
 * be refused, because many services of the official images set them without effect. */
static void warn_of_variables(const struct redis_config *config)
{
    static const char *const prefixes[] = {"REDIS_", "VALKEY_"};
    static const char *const suffixes[] = {
        "PASSWORD",    "PASSWORD_FILE", "ACLFILE",     "DISABLE_COMMANDS", "TLS_ENABLED",
        "AOF_ENABLED", "RDB_POLICY",    "EXTRA_FLAGS", "OVERRIDES_FILE",   "REPLICATION_MODE"};
    struct text names = {0};

    for (size_t p = 0; p < sizeof prefixes / sizeof *prefixes; p++)
        for (size_t s = 0; s < sizeof suffixes / sizeof *suffixes; s++) {
            const char *name = launcher_format("%s%s", prefixes[p], suffixes[s]);
            const char *value = getenv(name);

            if (value == NULL || *value == '\0') continue;
            /* The command often passes the password on, as in --requirepass $REDIS_PASSWORD. */
            if (strstr(name, "PASSWORD") == NULL || default_user_is_open(config))
                text_add(&names, " %s", name);
        }
    if (names.used > 0)
        launcher_log("warning: these variables of Bitnami's images have no effect:%s. Use options "
                     "such as --requirepass instead",
                     launcher_string(&names));
}

/* ---- addresses ------------------------------------------------------------------------------- */

/* In protected mode, Redis accepts remote clients only to refuse them. The node does not listen for
 * them at all. */
static const char *restrict_to_loopback(const char *address, const char *origin)
{
    if (strncmp(address, "127.", 4) == 0 || strcmp(address, "::1") == 0) return address;
    if (strcmp(address, "0.0.0.0") == 0) return "127.0.0.1";
    return strcmp(address, "::") == 0 ? machine_resolve("-::1", origin) : NULL;
}

static void translate_bind(const struct directive *bind, bool is_protected)
{
    const char *list = ",", *remedy = "Set requirepass, or set protected-mode no";
    bool is_restricted = false;

    for (size_t i = 0; i < bind->n_values; i++) {
        const char *given = machine_resolve(bind->values[i], bind->origin), *address = given;

        if (given != NULL && is_protected) address = restrict_to_loopback(given, bind->origin);
        is_restricted |= address != given;
        if (address != NULL && strstr(list, launcher_format(",%s,", address)) == NULL)
            list = launcher_format("%s%s,", list, address);
    }
    if (strcmp(list, ",") == 0 && is_restricted)
        launcher_fail("%s: protected mode would refuse every client. %s", bind->origin, remedy);
    if (strcmp(list, ",") == 0)
        launcher_fail("%s: this machine has none of the addresses", bind->origin);
    if (is_restricted)
        launcher_log("warning: protected mode: only local clients can connect, because the default "
                     "user has no password. %s",
                     remedy);
    if (strcmp(list, ",0.0.0.0,::,") == 0) list = ",*,";
    settings_put("server.bind", launcher_format("%.*s", (int)strlen(list) - 2, list + 1),
                 bind->origin);
}

/* A client needs only the permission to write to the socket. */
static void translate_socket_mode(const char *octal)
{
    mode_t mask = umask(0);
    char *end;
    unsigned long mode = strtoul(octal, &end, 8);

    umask(mask);
    if (*end != '\0' || mode > 0777)
        launcher_fail("invalid unixsocketperm %s: expected an octal mode, such as 770", octal);
    if (mode == 0) mode = ~mask;
    settings_put("server.admin_socket_access",
                 (mode & S_IWGRP) && (mode & S_IWOTH) ? "all"
                 : mode & S_IWGRP                     ? "group"
                                                      : "owner",
                 "unixsocketperm");
}

void redis_translate_access(const struct redis_config *config, bool is_printed)
{
    const char *password = config->requirepass;
    bool is_protected = strcmp(config->protected_mode, "yes") == 0;

    warn_if_stricter(config);
    warn_of_variables(config);
    /* The aclfile overrides the password here, but would not in a cluster that uses the output. */
    if (*password != '\0' && (!is_printed || default_rules_in_file() == NULL)) {
        if (is_printed || !settings_can_hold(password) || strlen(password) > PASSWORD_MAX_BYTES ||
            strncmp(password, HASH_PREFIX, strlen(HASH_PREFIX)) == 0)
            password = launcher_format(HASH_PREFIX "%s", sha256_of(password));
        settings_put("server.requirepass", password, "requirepass");
    }
    if (!is_protected) settings_put("server.allow_open", "true", "protected-mode");
    if (config->bind.n_values == 0 || *config->bind.values[0] == '\0') {
        settings_put("server.port", "0", config->bind.origin);
        settings_put("tls.port", "0", config->bind.origin);
    }
    if (is_set("server.port", "0") || is_set("tls.port", "0"))
        translate_bind(&config->bind, is_protected && default_user_is_open(config));
    else if (!is_set("server.admin_socket", ""))
        launcher_fail("cannot start: no client could connect. Set port, tls-port or unixsocket");
    if (is_set("server.admin_socket", "")) translate_socket_mode(config->unixsocketperm);
    if (!is_set("tls.port", "0") && !is_set("tls.migrate", "no")) settings_drop("tls.");
}
