/* This file wraps hiredis, so that every wait has a timeout and every failure has a readable
 * message. */
#include "tools/loomctl/client/link.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>

#include "core/base/text.h"
#include "plugins/internal/tls/relay.h"

static struct timeval timeval_of(int ms)
{
    return (struct timeval){.tv_sec = ms / 1000, .tv_usec = ms % 1000 * 1000};
}

/* broken() converts a failure of hiredis to an error. code is the errno that hiredis left. */
static int broken(struct link *link, int code, struct error *error)
{
    const redisContext *redis = link->redis;

    link->refusal = 0;
    if (redis == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot connect to %s: out of memory", link->where);
    if (tls_relay_failure(link->relay) != NULL)
        return error_set(error, LOOM_E_IO, "TLS connection to %s failed: %s", link->where,
                         tls_relay_failure(link->relay));
    if (redis->err == REDIS_ERR_IO && code == ECONNREFUSED)
        return error_set(error, LOOM_E_IO,
                         "cannot connect to %s: connection refused. Check that loomcache is "
                         "running, and that the address matches its server.bind and server.port",
                         link->where);
    if (redis->err == REDIS_ERR_IO && (code == EAGAIN || code == ETIMEDOUT))
        return error_set(
            error, LOOM_E_IO,
            "connection to %s timed out. Check the address, any firewall, and the load on the node",
            link->where);
    if (redis->err == REDIS_ERR_EOF || (redis->err == REDIS_ERR_IO && code == ECONNRESET))
        return error_set(error, LOOM_E_IO, "connection to %s lost: the node closed it%s",
                         link->where,
                         link->tls.on ? "" : ". If the node requires TLS, use --tls or --cacert");
    if (redis->err == REDIS_ERR_PROTOCOL)
        return error_set(error, LOOM_E_IO,
                         "invalid reply from %s: it does not use the Redis protocol. Check that "
                         "this is the client port",
                         link->where);
    return error_set(error, LOOM_E_IO, "connection to %s failed: %s", link->where, redis->errstr);
}

static bool has_user(const struct link *link) { return link->user != NULL && *link->user != '\0'; }

static int authenticate(struct link *link, const char *password, struct error *error)
{
    const char *words[] = {"AUTH", has_user(link) ? link->user : password, password};
    redisReply *reply =
        redisCommandArgv(link->redis, 2 + has_user(link), (const char **)words, NULL);
    int rc = 0;

    if (reply == NULL) return broken(link, errno, error);
    /* The node's own message is not shown, because it may contain the password, unless the error is
     * unrelated to the password. */
    if (refusal_of(reply) & REFUSAL_NO_PASSWORD_SET)
        rc = error_set(
            error, LOOM_E_CONFIG,
            "authentication to %s failed: a password was given, but the node has none set",
            link->where);
    else if (refusal_of(reply) & REFUSAL_UNAVAILABLE) rc = link_refused(link, reply, error);
    else if (reply->type == REDIS_REPLY_ERROR)
        rc = error_set(error, LOOM_E_CONFIG,
                       "authentication to %s failed: the node refused the password for the user "
                       "'%s'. Check the password, and that this is the right user and is enabled",
                       link->where, has_user(link) ? link->user : "default");
    freeReplyObject(reply);
    return rc;
}

/* variable_of() returns the environment variable PREFIX_NAME, or NULL if it is unset or empty. */
static const char *variable_of(const char *prefix, const char *name)
{
    char whole[64];

    snprintf(whole, sizeof whole, "%s_%s", prefix, name);
    const char *value = getenv(whole);

    return value != NULL && *value != '\0' ? value : NULL;
}

void link_tls_from_environment(struct link_tls *tls, const char *prefix)
{
    const struct {
        const char *name, **value;
    } texts[] = {
        {"CACERT", &tls->cacert}, {"CERT", &tls->cert}, {"KEY", &tls->key}, {"SNI", &tls->sni}};
    const char *wanted = variable_of(prefix, "TLS");

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        const char *value = variable_of(prefix, texts[i].name);

        if (value == NULL) continue;
        *texts[i].value = value;
        tls->on = true;
    }
    if (wanted == NULL) return;
    struct loom_slice word = slice_of_text(wanted);

    tls->on = !slice_is(word, "no") && !slice_is(word, "off") && !slice_is(word, "false") &&
              !slice_is(word, "0");
}

/* link_tls_begin() starts TLS on a newly connected link. From then on hiredis uses a socket of the
 * TLS relay (tls/relay.h).
 * Errors: LOOM_E_CONFIG for invalid certificate files, LOOM_E_IO for a failed handshake. */
static int link_tls_begin(struct link *link, const char *host, struct error *error)
{
    const struct link_tls *tls = &link->tls;
    const struct tls_settings settings = {.cert_file = tls->cert,
                                          .key_file = tls->key != NULL ? tls->key : tls->cert,
                                          .ca_file = tls->cacert,
                                          .system_ca = true};
    struct tls_context *context = NULL;
    int rc = tls_context_open(&settings, &context, error), fd = link->redis->fd;

    if (rc != 0) return rc;
    link->redis->fd = -1;
    rc = tls_relay_open(context, fd, tls->sni != NULL ? tls->sni : host, LINK_REPLY_MS,
                        &link->relay, &link->redis->fd, error);
    tls_context_release(context);
    return rc == 0 ? 0 : error_wrap(error, "%s", link->where);
}

/* An IPv6 address may end with a zone, as in fe80::1%eth0. */
static bool is_ipv6(struct loom_slice host)
{
    struct loom_slice address = slice_cut(&host, '%');
    char text[INET6_ADDRSTRLEN + 1];

    snprintf(text, sizeof text, "%.*s", (int)address.len, address.data);
    return inet_pton(AF_INET6, text, &(struct in6_addr){0}) == 1;
}

int link_address_parse(const char *text, bool needs_port, struct link_address *ret,
                       struct error *error)
{
    struct loom_slice host = slice_of_text(text), rest = slice_of("", 0);
    const char *bracket = *text == '[' ? strchr(text, ']') : NULL;
    bool is_valid = true;
    uint64_t port = 0;

    if (bracket != NULL) {
        host = slice_of(text + 1, (size_t)(bracket - text) - 1);
        rest = slice_of_text(bracket + 1);
        is_valid = is_ipv6(host);
    } else if (*text != '/' && !is_ipv6(host)) {
        host.len = strcspn(text, ":/@[] ");
        rest = slice_of_text(text + host.len);
    }
    if (rest.len > 0 || (needs_port && *text != '/'))
        is_valid &=
            slice_take(&rest, ":") && bytes_to_u64(rest, &port) && port >= 1 && port <= UINT16_MAX;
    /* The text is not repeated, because a URL may contain a password. */
    if (!is_valid || host.len == 0 || host.len >= sizeof ret->host)
        return error_set(error, LOOM_E_CONFIG,
                         "expected HOST:PORT with a port from 1 to 65535, such as cache-1:7654 or "
                         "[::1]:7654, or the absolute path of a Unix socket");
    snprintf(ret->host, sizeof ret->host, "%.*s", (int)host.len, host.data);
    ret->port = (uint16_t)port;
    return 0;
}

int link_open(struct link *link, const char *host, uint16_t port, const char *password,
              struct error *error)
{
    int rc = 0;

    snprintf(link->where, sizeof link->where,
             strchr(host, ':') != NULL ? "[%.120s]:%u" : "%.120s:%u", host, port);
    errno = 0;
    link->refusal = 0;
    if (*host == '/') snprintf(link->where, sizeof link->where, "%.120s", host);
    link->redis = *host == '/' ? redisConnectUnixWithTimeout(host, timeval_of(LINK_CONNECT_MS))
                               : redisConnectWithTimeout(host, port, timeval_of(LINK_CONNECT_MS));
    if (link->redis == NULL || link->redis->err != 0) rc = broken(link, errno, error);
    if (*host == '/') link->tls.on = false; /* A Unix socket never uses TLS. */
    if (rc == 0 && link->tls.on) rc = link_tls_begin(link, host, error);
    if (rc == 0 && redisSetTimeout(link->redis, timeval_of(LINK_REPLY_MS)) != REDIS_OK)
        rc = broken(link, errno, error);
    bool has_credentials = has_user(link) || (password != NULL && *password != '\0');

    if (rc == 0 && has_credentials)
        rc = authenticate(link, password != NULL ? password : "", error);
    if (rc != 0) link_close(link);
    return rc;
}

void link_close(struct link *link)
{
    if (link->redis != NULL) redisFree(link->redis);
    link->redis = NULL;
    tls_relay_close(link->relay);
    link->relay = NULL;
}

/* Control characters in the node's message are replaced, because it is printed to a terminal. */
int link_refused(struct link *link, const redisReply *reply, struct error *error)
{
    int rc;

    link->refusal = refusal_of(reply);
    if (link->refusal & REFUSAL_NOAUTH)
        return error_set(error, LOOM_E_INVALID,
                         "authentication required by %s: set LOOMCTL_PASSWORD, or use -a",
                         link->where);
    rc = error_set(error, LOOM_E_INVALID, "%s: %.*s", link->where, (int)reply->len, reply->str);
    for (char *c = error->text; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || *c == 0x7f) *c = '?';
    return rc;
}

#define CONFIG_VARIABLE "LOOMCTL_CONFIG_COMMAND"

int link_ask(struct link *link, const char *const *words, redisReply **ret, struct error *error)
{
    const char *renamed = strcmp(words[0], "CONFIG") == 0 ? getenv(CONFIG_VARIABLE) : NULL;
    struct text argv = {0};
    int n = 0;

    while (words[n] != NULL) n++;
    text_add_bytes(&argv, renamed != NULL ? &renamed : words, sizeof *words);
    text_add_bytes(&argv, words + 1, (size_t)(n - 1) * sizeof *words);
    int rc = argv.failed ? error_set(error, LOOM_E_NOMEM, "out of memory")
             : redisAppendCommandArgv(link->redis, n, (void *)argv.at, NULL) != REDIS_OK
                 ? broken(link, errno, error)
                 : link_receive(link, ret, error);

    text_free(&argv);
    if (rc == 0 || strcmp(words[0], "CONFIG") != 0 || !(link->refusal & REFUSAL_UNKNOWN_COMMAND))
        return rc;
    return error_set(
        error, rc,
        "%s has no command CONFIG. If rename-command has renamed it, set " CONFIG_VARIABLE
        " to the new name",
        link->where);
}

int link_ask_for(struct link *link, int type, const char *const *words, redisReply **ret,
                 struct error *error)
{
    char command[32];
    int rc = link_ask(link, words, ret, error);

    if (rc != 0 || (*ret)->type == type) return rc;
    snprintf(command, sizeof command, "%s%s%s", words[0], words[1] != NULL ? " " : "",
             words[1] != NULL ? words[1] : "");
    return link_unexpected(link, command, error);
}

int link_ask_info(struct link *link, const char *section, const char *name, uint64_t *ret,
                  struct error *error)
{
    redisReply *info = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_STRING, WORDS("INFO", section), &info, error);

    if (rc == 0 && !bytes_to_u64(link_info_field(bulk_of(info), name), ret))
        rc = error_set(error, LOOM_E_INVALID, "unexpected reply from %s: INFO has no field %s",
                       link->where, name);
    freeReplyObject(info);
    return rc;
}

int link_send(struct link *link, int n_words, const struct loom_slice *words, struct error *error)
{
    const char *at[LINK_WORDS_MAX] = {NULL};
    size_t bytes[LINK_WORDS_MAX] = {0};

    ASSERT(n_words <= LINK_WORDS_MAX);
    for (int i = 0; i < n_words; i++) {
        at[i] = words[i].data;
        bytes[i] = words[i].len;
    }
    if (redisAppendCommandArgv(link->redis, n_words, at, bytes) == REDIS_OK) return 0;
    return broken(link, errno, error);
}

int link_receive(struct link *link, redisReply **ret, struct error *error)
{
    redisReply *reply = NULL;
    int rc = link_receive_any(link, &reply, error);

    if (reply != NULL && reply->type == REDIS_REPLY_ERROR) rc = link_refused(link, reply, error);
    if (rc == 0) *ret = reply;
    else freeReplyObject(reply);
    return rc;
}

int link_send_raw(struct link *link, struct loom_slice commands, struct error *error)
{
    if (redisAppendFormattedCommand(link->redis, commands.data, commands.len) == REDIS_OK) return 0;
    return broken(link, errno, error);
}

int link_receive_any(struct link *link, redisReply **ret, struct error *error)
{
    void *reply = NULL;

    link->refusal = 0;
    if (redisGetReply(link->redis, &reply) != REDIS_OK || reply == NULL)
        return broken(link, errno, error);
    *ret = reply;
    return 0;
}

int link_prepare_bulk(struct link *link, struct error *error)
{
    redisReply *reply = NULL;
    int rc = link_ask(link, WORDS("CONFIG", "GET", "cluster.routing"), &reply, error);

    if (rc != 0) return rc;
    if (reply->elements == 2 && slice_is(bulk_of(reply->element[1]), "redirect"))
        rc = error_set(error, LOOM_E_INVALID,
                       "cannot transfer keys through %s: it redirects clients. Use a node with "
                       "cluster.routing = forward",
                       link->where);
    else if (redisSetTimeout(link->redis, timeval_of(LINK_BULK_REPLY_MS)) != REDIS_OK)
        rc = broken(link, errno, error);
    freeReplyObject(reply);
    return rc;
}

int link_run(struct link *link, const char *const *words, struct error *error)
{
    redisReply *reply = NULL;
    int rc = link_ask(link, words, &reply, error);

    if (rc == 0) freeReplyObject(reply);
    return rc;
}

static int send_shutdown(struct link *link, bool saves, struct error *error)
{
    redisReply *reply = redisCommand(link->redis, saves ? "SHUTDOWN" : "SHUTDOWN NOSAVE");
    int rc = 0;

    if (reply == NULL) {
        /* A closed or reset connection means that the node is shutting down. */
        bool is_gone = link->redis->err == REDIS_ERR_EOF ||
                       (link->redis->err == REDIS_ERR_IO && errno == ECONNRESET);

        return is_gone && tls_relay_failure(link->relay) == NULL ? 0 : broken(link, errno, error);
    }
    if (reply->type == REDIS_REPLY_ERROR) rc = link_refused(link, reply, error);
    freeReplyObject(reply);
    return rc;
}

int link_shutdown(struct link *link, struct error *error)
{
    /* Under the launcher, the connection lasts until the node has written its dump. */
    redisSetTimeout(link->redis, timeval_of(LINK_BULK_REPLY_MS));
    int rc = send_shutdown(link, true, error);

    /* A node with a busy script accepts only NOSAVE. */
    return rc != 0 && (link->refusal & REFUSAL_BUSY) ? send_shutdown(link, false, error) : rc;
}

const redisReply *link_field(const redisReply *map, const char *name, int type)
{
    if (map == NULL || map->type != REDIS_REPLY_ARRAY) return NULL;
    for (size_t i = 0; i + 1 < map->elements; i += 2) {
        const redisReply *key = map->element[i], *value = map->element[i + 1];

        if (key->type == REDIS_REPLY_STRING && strcmp(key->str, name) == 0)
            return type == 0 || value->type == type ? value : NULL;
    }
    return NULL;
}

struct loom_slice link_text(const redisReply *map, const char *name)
{
    const redisReply *value = link_field(map, name, REDIS_REPLY_STRING);

    return value != NULL ? bulk_of(value) : slice_of("", 0);
}

struct loom_slice link_value_in(struct loom_slice text, const char *name, char equals, char between)
{
    while (text.len > 0) {
        struct loom_slice field = slice_cut(&text, between);

        if (slice_take(&field, name) && field.len > 0 && field.data[0] == equals)
            return slice_of(field.data + 1, field.len - 1);
    }
    return slice_of("", 0);
}

struct loom_slice link_info_field(struct loom_slice info, const char *name)
{
    struct loom_slice value = link_value_in(info, name, ':', '\n');

    if (value.len > 0 && value.data[value.len - 1] == '\r') value.len--;
    return value;
}

int link_unexpected(const struct link *link, const char *command, struct error *error)
{
    return error_set(
        error, LOOM_E_INVALID,
        "unexpected reply from %s to %s. Check that loomctl and the node have the same version",
        link->where, command);
}
