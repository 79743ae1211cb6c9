/* This discovery plugin registers its node in etcd, and reports the nodes that are registered
 * there. It uses the JSON gateway of etcd's v3 API. Once per second, it makes two requests:
 *
 * 1. It renews its lease, or asks for one if it has none.
 * 2. One transaction reads all registrations, and first writes this node's if that is missing or
 *    outdated. The node therefore registers again after etcd has lost its data.
 *
 * A registration is the key PREFIX + node.id with a JSON object. It ends with its lease. */
#include <loomcache/discovery.h>

#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "http_client.h"

constexpr uint32_t INTERVAL_MS = 1000;
constexpr uint32_t REQUEST_MS = 2000; /* A swap allows five seconds for the first two requests. */
constexpr uint32_t REVOKE_MS = 1000;
constexpr size_t PEERS_MAX = 1024;
constexpr size_t TEXT_BYTES = 768; /* This is the limit for a key, a value and a URL. */

struct etcd {
    const char *url, *prefix, *ca_file; /* These four members are options. */
    uint32_t ttl_ms;

    const struct loom_host *host;
    const struct loom_node *node;
    const struct loom_discovery_sink *sink;
    struct http_client http;
    char *body;                                   /* The body of the last request. */
    void (*next)(struct etcd *e, json_t *answer); /* This function takes its answer. */
    char lease[24];                               /* The id of the lease, or "". */
    struct loom_peer peers[PEERS_MAX];
};

/* ---- requests -------------------------------------------------------------------------------- */

static void report_failure(struct etcd *e, int code, const char *reason)
{
    char message[TEXT_BYTES];

    snprintf(message, sizeof message, "etcd at %s: %s", e->url, reason);
    e->sink->failed(e->sink->ctx, code, message);
}

static void on_etcd_response(void *arg, const struct http_client_result *result)
{
    struct etcd *e = arg;
    json_auto_t *answer = json_loadb(result->body, result->body_bytes, 0, nullptr);
    const char *refusal = json_string_value(json_object_get(answer, "message"));
    char reason[300];

    if (result->error != nullptr) {
        report_failure(e, LOOM_E_IO, result->error);
    } else if (result->status != 200 || !json_is_object(answer)) {
        snprintf(reason, sizeof reason, "HTTP status %ld: %s", result->status,
                 refusal != nullptr ? refusal : "expected an answer of the v3 API");
        report_failure(e, LOOM_E_IO, reason);
    } else {
        e->next(e, answer);
    }
}

/* ask_etcd() starts a request, and takes ownership of `question`, which may be NULL. */
static void ask_etcd(struct etcd *e, const char *path, json_t *question,
                     void (*next)(struct etcd *e, json_t *answer))
{
    char url[TEXT_BYTES];

    snprintf(url, sizeof url, "%s/v3/%s", e->url, path);
    free(e->body);
    e->body = json_dumps(question, JSON_COMPACT);
    e->next = next;
    json_decref(question);
    const struct http_client_request request = {
        .url = url,
        .headers = (const char *[]){"Content-Type: application/json", nullptr},
        .body = e->body,
        .body_bytes = e->body != nullptr ? strlen(e->body) : 0,
        .ca_file = e->ca_file,
        .timeout_ms = REQUEST_MS,
        .response_max_bytes = PEERS_MAX * 4 * TEXT_BYTES,
        .is_direct = true,
        .done = on_etcd_response,
        .arg = e};

    if (e->body == nullptr || http_client_start(&e->http, &request) != 0)
        report_failure(e, LOOM_E_NOMEM, "out of memory");
}

/* The gateway encodes keys and values in base64. `text` must be shorter than TEXT_BYTES. */
static json_t *to_base64(const char *text)
{
    unsigned char encoded[TEXT_BYTES / 3 * 4 + 1];

    EVP_EncodeBlock(encoded, (const unsigned char *)text, (int)strlen(text));
    return json_string((char *)encoded);
}

static json_t *parse_base64(const json_t *encoded)
{
    const unsigned char *at = (const unsigned char *)json_string_value(encoded);
    size_t bytes = json_string_length(encoded);
    unsigned char text[TEXT_BYTES + 1] = {};

    if (at == nullptr || bytes > TEXT_BYTES / 3 * 4 || EVP_DecodeBlock(text, at, (int)bytes) < 0)
        return nullptr;
    return json_loads((char *)text, 0, nullptr);
}

/* ---- registrations --------------------------------------------------------------------------- */

/* parse_registration() returns false for an invalid value. The strings stay in `value`. */
static bool parse_registration(json_t *value, struct loom_peer *ret)
{
    json_int_t port = 0, cluster_port = 0;

    *ret = (struct loom_peer){.struct_size = sizeof *ret};
    int rc = json_unpack(value, "{s:s, s:s, s:I, s?I, s?s, s?s}", "name", &ret->name, "host",
                         &ret->host, "port", &port, "cluster_port", &cluster_port, "zone",
                         &ret->zone, "machine", &ret->machine);

    ret->port = (uint16_t)port;
    ret->cluster_port = (uint16_t)cluster_port;
    return rc == 0 && *ret->name && *ret->host && ret->port == port &&
           ret->cluster_port == cluster_port;
}

static void report_registrations(struct etcd *e, json_t *range)
{
    json_auto_t *values = json_array(); /* It keeps the strings until the host has copied them. */
    json_t *pairs = json_object_get(range, "kvs"), *pair;
    size_t i, n = 0;

    /* Without this check, any JSON object would mean that there are no peers. */
    if (json_object_get(range, "header") == nullptr) {
        report_failure(e, LOOM_E_INVALID, "expected a range of keys");
        return;
    }
    if (json_is_true(json_object_get(range, "more")) || json_array_size(pairs) > PEERS_MAX) {
        report_failure(e, LOOM_E_LIMIT, "more than 1024 keys have the prefix. Choose another");
        return;
    }
    json_array_foreach(pairs, i, pair)
    {
        json_t *value = parse_base64(json_object_get(pair, "value"));

        if (json_array_append_new(values, value) == 0 && parse_registration(value, &e->peers[n]))
            n++;
    }
    if (n < i)
        e->host->log(e->host, LOOM_LOG_WARN,
                     "invalid registrations ignored: %zu keys under %s lack a name, a host or a "
                     "port. Delete them",
                     i - n, e->prefix);
    e->sink->set_peers(e->sink->ctx, e->peers, n);
}

static json_t *range_of_prefix(const struct etcd *e)
{
    char end[TEXT_BYTES];

    snprintf(end, sizeof end, "%s", e->prefix);
    end[strlen(end) - 1]++; /* This is the first key after all keys with the prefix. */
    return json_pack("{s:o, s:o, s:i}", "key", to_base64(e->prefix), "range_end", to_base64(end),
                     "limit", (int)PEERS_MAX);
}

static void on_registered(struct etcd *e, json_t *answer)
{
    json_t *responses = json_object_get(answer, "responses");
    json_t *last = json_array_get(responses, json_array_size(responses) - 1);

    report_registrations(e, json_object_get(last, "response_range"));
}

/* register_node() writes only if necessary, because etcd keeps every revision of a key. */
static void register_node(struct etcd *e)
{
    const struct loom_peer *self = e->node->self(e->host);
    json_auto_t *own = json_pack("{s:s, s:s, s:i, s:i, s:s, s:s}", "name", self->name, "host",
                                 self->host, "port", self->port, "cluster_port", self->cluster_port,
                                 "zone", self->zone, "machine", self->machine);
    char name[TEXT_BYTES], text[TEXT_BYTES] = "";
    size_t bytes = json_dumpb(own, text, sizeof text - 1, JSON_COMPACT);

    if (bytes == 0 || bytes >= sizeof text) {
        report_failure(e, LOOM_E_INVALID, "cannot encode the registration of this node");
        return;
    }
    snprintf(name, sizeof name, "%s%s", e->prefix, self->name);
    json_auto_t *key = to_base64(name), *value = to_base64(text);
    json_auto_t *get = json_pack("{s:o}", "request_range", range_of_prefix(e));
    json_auto_t *put = json_pack("{s:{s:O, s:O, s:s}}", "request_put", "key", key, "value", value,
                                 "lease", e->lease);
    json_auto_t *is_current =
        json_pack("[{s:O, s:s, s:s}, {s:O, s:s, s:O}]", "key", key, "target", "LEASE", "lease",
                  e->lease, "key", key, "target", "VALUE", "value", value);

    ask_etcd(e, "kv/txn",
             json_pack("{s:O, s:[O], s:[O, O]}", "compare", is_current, "success", get, "failure",
                       put, get),
             on_registered);
}

/* ---- the lease ------------------------------------------------------------------------------- */

static void on_lease_granted(struct etcd *e, json_t *answer)
{
    const char *id = json_string_value(json_object_get(answer, "ID"));

    snprintf(e->lease, sizeof e->lease, "%s", id != nullptr ? id : "");
    if (*e->lease != '\0') register_node(e);
    else report_failure(e, LOOM_E_INVALID, "expected the id of a lease");
}

static void ask_for_lease(struct etcd *e)
{
    ask_etcd(e, "lease/grant", json_pack("{s:i}", "TTL", (int)(e->ttl_ms / 1000)),
             on_lease_granted);
}

static void on_lease_renewed(struct etcd *e, json_t *answer)
{
    /* The answer has no TTL if the lease has expired, or if etcd has lost its data. */
    if (json_object_get(json_object_get(answer, "result"), "TTL") != nullptr) register_node(e);
    else ask_for_lease(e);
}

/* revoke_lease() blocks, because the event loop no longer runs for the plugin after fini(). */
static void revoke_lease(const struct etcd *e)
{
    const struct http_client_request limits = {
        .ca_file = e->ca_file, .timeout_ms = REVOKE_MS, .is_direct = true};
    CURL *easy = curl_easy_init();
    FILE *ignored = fopen("/dev/null", "we");
    char url[TEXT_BYTES], body[64];

    snprintf(url, sizeof url, "%s/v3/lease/revoke", e->url);
    snprintf(body, sizeof body, "{\"ID\":\"%s\"}", e->lease);
    bool ok = easy != nullptr && ignored != nullptr && http_client_configure(easy, &limits) &&
              curl_easy_setopt(easy, CURLOPT_URL, url) == CURLE_OK &&
              curl_easy_setopt(easy, CURLOPT_POSTFIELDS, body) == CURLE_OK &&
              curl_easy_setopt(easy, CURLOPT_WRITEDATA, ignored) == CURLE_OK &&
              curl_easy_perform(easy) == CURLE_OK && http_client_status(easy) == 200;

    if (!ok)
        e->host->log(e->host, LOOM_LOG_WARN,
                     "cannot revoke the lease: this node stays in etcd until the lease expires");
    curl_easy_cleanup(easy);
    if (ignored != nullptr) fclose(ignored);
}

/* ---- the plugin ------------------------------------------------------------------------------ */

static void poll_etcd(void *self)
{
    struct etcd *e = self;

    if (http_client_is_busy(&e->http)) return;
    if (e->node->is_trial) ask_etcd(e, "kv/range", range_of_prefix(e), report_registrations);
    else if (*e->lease == '\0') ask_for_lease(e);
    else ask_etcd(e, "lease/keepalive", json_pack("{s:s}", "ID", e->lease), on_lease_renewed);
}

static int validate_options(const void *self, const struct loom_host *host)
{
    const struct etcd *e = self;

    if (!http_client_is_url(e->url) || e->url[strlen(e->url) - 1] == '/')
        return host->set_error(host, LOOM_E_CONFIG, "url",
                               "expected one URL such as http://etcd:2379, without a final slash");
    if (e->prefix[strlen(e->prefix) - 1] != '/')
        return host->set_error(host, LOOM_E_CONFIG, "prefix", "expected a slash at the end");
    return 0;
}

static int init(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    const struct loom_loop *loop = host->extension(host, LOOM_EXT_LOOP);
    struct etcd *e = self;

    e->host = host;
    e->sink = sink;
    e->node = host->extension(host, LOOM_EXT_NODE);
    if (loop == nullptr || e->node == nullptr)
        return host->set_error(host, LOOM_E_UNSUPPORTED, nullptr,
                               "the host lacks " LOOM_EXT_LOOP " or " LOOM_EXT_NODE);
    if (loop->timer(host, 0, INTERVAL_MS, poll_etcd, e) == 0) return LOOM_E_NOMEM;
    return http_client_init(&e->http, host, loop);
}

/* After a swap, the next instance takes the key over, or the lease expires. So the node is never
 * missing from etcd while its options change. */
static void fini(void *self)
{
    struct etcd *e = self;

    http_client_fini(&e->http);
    free(e->body);
    if (*e->lease != '\0' && e->node->is_stopping(e->host)) revoke_lease(e);
}

static const struct loom_option options[] = {
    LOOM_OPTION(STR, "url", struct etcd, url, "http://localhost:2379", 1, 500,
                "The client URL of etcd."),
    LOOM_OPTION(STR, "prefix", struct etcd, prefix, "/loomcache/", 1, 250,
                "The prefix of the keys. Each cluster needs its own."),
    LOOM_OPTION(MS, "ttl", struct etcd, ttl_ms, "10s", 5000, 3'600'000,
                "How long a node stays registered after it has crashed."),
    LOOM_OPTION(STR, "ca_file", struct etcd, ca_file, "", 0, 0,
                "The certificates to trust for HTTPS, instead of those of the system."),
    LOOM_OPTION_END,
};

static const struct loom_discovery_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct etcd),
    .hints = LOOM_HINT_LOCATIONS,
    .options = options,
    .validate_options = validate_options,
    .init = init,
    .fini = fini,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_DISCOVERY("etcd", "Registers the node in etcd.", &ops))
