/* This plugin discovers peers through the Kubernetes API. This file has its options and its entry
 * point. README.md explains the design. */
#include <string.h>

#include "slice_watch.h"
#include "statefulset.h"

#define NAME_FORM "expected up to 253 lowercase letters, digits, dashes and dots"

struct kubernetes {
    struct api_options options;
    struct slice_watch watch;
    struct statefulset set;
};

static int validate_options(const void *self, const struct loom_host *host)
{
    const struct api_options *options = &((const struct kubernetes *)self)->options;

    if (!api_is_name(options->service))
        return host->set_error(host, LOOM_E_CONFIG, "service", NAME_FORM);
    if (*options->namespace != '\0' && !api_is_name(options->namespace))
        return host->set_error(host, LOOM_E_CONFIG, "namespace", NAME_FORM);
    if (*options->statefulset != '\0' && !api_is_name(options->statefulset))
        return host->set_error(host, LOOM_E_CONFIG, "statefulset", NAME_FORM);
    if (*options->server != '\0' &&
        (strncmp(options->server, "https:", 6) != 0 || !http_client_is_url(options->server)))
        return host->set_error(host, LOOM_E_CONFIG, "api_server",
                               "expected an HTTPS URL, such as https://10.96.0.1:443");
    return 0;
}

static void fini(void *self)
{
    struct kubernetes *plugin = self;

    statefulset_stop(&plugin->set);
    slice_watch_stop(&plugin->watch);
}

static int init(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    struct kubernetes *plugin = self;
    const struct loom_loop *loop = host->extension(host, LOOM_EXT_LOOP);

    if (loop == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the server does not support the required extension " LOOM_EXT_LOOP);
    if (slice_watch_start(&plugin->watch, &plugin->options, host, loop, sink) == 0 &&
        statefulset_start(&plugin->set, &plugin->options, host, loop, sink) == 0)
        return 0;
    fini(plugin);
    return host->set_error(host, LOOM_E_NOMEM, NULL, "out of memory");
}

/* The watch keeps the peers current, so only the replica count needs to be read again. */
static void refresh(void *self) { statefulset_refresh(&((struct kubernetes *)self)->set); }

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED | LOOM_OPTION_UNPROTECTED, STR, "service",
                      struct kubernetes, options.service, "loomcache-headless", 0, 0,
                      "Name of the headless Service that selects the pods of the cluster."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_UNPROTECTED, STR, "namespace", struct kubernetes,
                      options.namespace, "", 0, 0,
                      "Namespace of the Service. If it is empty, the pod's namespace is used."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_UNPROTECTED, STR, "port_name", struct kubernetes,
                      options.port_name, "cache", 0, 63, "Name of the client port in the Service."),
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_UNPROTECTED, STR, "peer_port_name", struct kubernetes, options.peer_port_name,
        "peer", 1, 63,
        "Name of the peer port in the Service. Without such a port, the client port plus "
        "10000 is used."),
    LOOM_OPTION(BOOL, "read_replica_count", struct kubernetes, options.read_replicas, "true", 0, 0,
                "If true, the plugin reads the replica count of the StatefulSet, so that scaling "
                "down removes members from the cluster."),
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_UNPROTECTED, STR, "statefulset", struct kubernetes, options.statefulset, "", 0,
        0,
        "Name of the pod's StatefulSet. If it is empty, it is the host name without its "
        "ordinal."),
    LOOM_OPTION(STR, "api_server", struct kubernetes, options.server, "", 0, 500,
                "HTTPS URL of the API server. If it is empty, KUBERNETES_SERVICE_HOST and "
                "KUBERNETES_SERVICE_PORT are used."),
    LOOM_OPTION(STR, "token_file", struct kubernetes, options.token_file,
                API_ACCOUNT_DIRECTORY "/token", 0, 0,
                "File with the token of the service account. It is read for each request."),
    LOOM_OPTION(STR, "ca_file", struct kubernetes, options.ca_file, API_ACCOUNT_DIRECTORY "/ca.crt",
                0, 0, "File with the CA certificates that verify the API server."),
    LOOM_OPTION(MS, "timeout", struct kubernetes, options.timeout_ms, "10s", 100, 600000,
                "Time limit for a request. A watch lasts 30 times as long, up to 5 minutes."),
    LOOM_OPTION_END};

static const struct loom_discovery_ops ops = {.struct_size = sizeof ops,
                                              .instance_size = sizeof(struct kubernetes),
                                              .hints = LOOM_HINT_LOCATIONS,
                                              .options = options,
                                              .validate_options = validate_options,
                                              .init = init,
                                              .refresh = refresh,
                                              .fini = fini};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_DISCOVERY("kubernetes",
                                    "discovers peers and their zones through the Kubernetes API",
                                    &ops))
