/* This file converts EndpointSlices to peers (endpoints.h). */
#include "endpoints.h"

#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The host accepts 1024 peers, and a pod can be in an IPv4 slice and an IPv6 slice. */
#define ENDPOINTS_MAX 2048u

struct endpoint {
    char slice[API_NAME_BYTES], pod[API_NAME_BYTES], zone[API_NAME_BYTES], machine[API_NAME_BYTES];
    char address[INET6_ADDRSTRLEN];
    uint16_t port, peer_port;
    bool is_terminating;
};

static const char *slice_name(const json_t *slice)
{
    return api_text(json_object_get(slice, "metadata"), "name");
}

/* named_port() returns the number of the slice's port `name`, or 0 if there is none. */
static uint16_t named_port(const json_t *slice, const char *name)
{
    const json_t *ports = json_object_get(slice, "ports");

    for (size_t i = 0; i < json_array_size(ports); i++) {
        const json_t *port = json_array_get(ports, i);
        json_int_t number = json_integer_value(json_object_get(port, "port"));

        if (strcmp(api_text(port, "name"), name) == 0 && number > 0 && number <= UINT16_MAX)
            return (uint16_t)number;
    }
    return 0;
}

void endpoints_free(struct endpoints *endpoints)
{
    if (endpoints->all != NULL)
        endpoints->host->free(endpoints->host, endpoints->all,
                              endpoints->capacity * sizeof *endpoints->all);
    *endpoints = (struct endpoints){.host = endpoints->host};
}

static bool append_endpoint(struct endpoints *endpoints, const struct endpoint *endpoint)
{
    if (endpoints->n == endpoints->capacity) {
        size_t n = endpoints->n, capacity = n > 0 ? 2 * n : 8;
        struct endpoint *all = endpoints->host->alloc(endpoints->host, capacity * sizeof *all);

        if (all == NULL) return false;
        if (n > 0) memcpy(all, endpoints->all, n * sizeof *all);
        endpoints_free(endpoints);
        *endpoints = (struct endpoints){endpoints->host, all, n, capacity};
    }
    endpoints->all[endpoints->n++] = *endpoint;
    return true;
}

/* parse_endpoint() returns false for an endpoint without a name or an address. */
static bool parse_endpoint(const json_t *from, struct endpoint *ret)
{
    const char *pod = api_text(json_object_get(from, "targetRef"), "name");
    const char *address = json_string_value(json_array_get(json_object_get(from, "addresses"), 0));
    const json_t *conditions = json_object_get(from, "conditions");

    if (*pod == '\0') pod = api_text(from, "hostname");
    if (!api_is_name(pod) || address == NULL || strlen(address) >= sizeof ret->address)
        return false;
    snprintf(ret->pod, sizeof ret->pod, "%s", pod);
    snprintf(ret->address, sizeof ret->address, "%s", address);
    snprintf(ret->zone, sizeof ret->zone, "%s", api_text(from, "zone"));
    snprintf(ret->machine, sizeof ret->machine, "%s", api_text(from, "nodeName"));
    ret->is_terminating = json_is_true(json_object_get(conditions, "terminating"));
    return true;
}

bool endpoints_add_slice(struct endpoints *endpoints, const json_t *slice, struct api_client *api)
{
    const json_t *all = json_object_get(slice, "endpoints");
    struct endpoint endpoint = {.port = named_port(slice, api->options->port_name),
                                .peer_port = named_port(slice, api->options->peer_port_name)};

    snprintf(endpoint.slice, sizeof endpoint.slice, "%s", slice_name(slice));
    for (size_t i = 0; i < json_array_size(all); i++) {
        if (!parse_endpoint(json_array_get(all, i), &endpoint)) continue;
        if (endpoint.port == 0)
            return api_describe(api,
                                "%s has no port named '%s'. Give that name to the client port of "
                                "the Service, or set discovery.kubernetes.port_name",
                                endpoint.slice, api->options->port_name);
        if (endpoints->n == ENDPOINTS_MAX)
            return api_describe(api, "there are more than %u endpoints. Check the selector",
                                ENDPOINTS_MAX);
        if (!append_endpoint(endpoints, &endpoint)) return api_describe(api, "out of memory");
    }
    return true;
}

void endpoints_remove_slice(struct endpoints *endpoints, const json_t *slice)
{
    const char *name = slice_name(slice);

    for (size_t i = endpoints->n; i-- > 0;)
        if (strcmp(endpoints->all[i].slice, name) == 0)
            endpoints->all[i] = endpoints->all[--endpoints->n];
}

/* A pod can have several endpoints: one for each IP family, and those of its predecessor. The
 * preferred endpoint is not terminating, and has an IPv4 address. */
static int by_pod_and_preference(const void *left, const void *right)
{
    const struct endpoint *a = left, *b = right;
    int order = strcmp(a->pod, b->pod);

    if (order == 0) order = a->is_terminating - b->is_terminating;
    if (order == 0) order = (strchr(a->address, ':') != NULL) - (strchr(b->address, ':') != NULL);
    return order != 0 ? order : strcmp(a->address, b->address);
}

bool endpoints_report(struct endpoints *endpoints, const struct loom_discovery_sink *sink)
{
    const struct loom_host *host = endpoints->host;
    struct loom_peer *peers = host->alloc(host, endpoints->n * sizeof *peers);
    size_t n = 0;

    if (peers == NULL) return false;
    qsort(endpoints->all, endpoints->n, sizeof *endpoints->all, by_pod_and_preference);
    for (const struct endpoint *at = endpoints->all; at < endpoints->all + endpoints->n; at++)
        if (n == 0 || strcmp(peers[n - 1].name, at->pod) != 0)
            peers[n++] = (struct loom_peer){.struct_size = sizeof *peers,
                                            .port = at->port,
                                            .cluster_port = at->peer_port,
                                            .name = at->pod,
                                            .host = at->address,
                                            .zone = at->zone,
                                            .machine = at->machine};
    sink->set_peers(sink->ctx, peers, n);
    host->free(host, peers, endpoints->n * sizeof *peers);
    return true;
}
