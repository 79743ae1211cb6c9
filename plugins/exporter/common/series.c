/* This file implements the helpers for metrics exporters that series.h describes. */
#include "series.h"

#include <loomcache/discovery.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CLIENT_PORT_DEFAULT 7654

static uint64_t hash(uint64_t h, const void *at, size_t bytes)
{
    const unsigned char *byte = at;

    for (size_t i = 0; i < bytes; i++) h = (h ^ byte[i]) * 0x100000001b3u;
    return h;
}

uint64_t series_key(const char *name, const char *labels, uint64_t part)
{
    uint64_t h = hash(0xcbf29ce484222325u, name, strlen(name) + 1);

    if (labels != NULL) h = hash(h, labels, strlen(labels) + 1);
    h = hash(h, &part, sizeof part);
    return h != 0 ? h : 1;
}

void series_free(struct series *series, const struct loom_host *host)
{
    if (series->slots != NULL)
        host->free(host, series->slots, series->capacity * sizeof *series->slots);
    memset(series, 0, sizeof *series);
}

int series_reset(struct series *series, const struct loom_host *host, size_t n)
{
    size_t capacity = 16;

    series->n = 0;
    if (n > SERIES_MAX) {
        series_free(series, host);
        return LOOM_E_LIMIT;
    }
    while (capacity < n * 2) capacity *= 2;
    if (series->capacity < capacity) {
        series_free(series, host);
        series->slots = host->alloc(host, capacity * sizeof *series->slots);
        if (series->slots == NULL) return LOOM_E_NOMEM;
        series->capacity = capacity;
    }
    memset(series->slots, 0, series->capacity * sizeof *series->slots);
    return 0;
}

/* slot_of() returns the slot that holds key, or the free slot where key would be inserted. The
 * search ends because at least half of the slots are free. */
static struct series_slot *slot_of(const struct series *series, uint64_t key)
{
    size_t at = key & (series->capacity - 1);

    while (series->slots[at].key != 0 && series->slots[at].key != key)
        at = (at + 1) & (series->capacity - 1);
    return &series->slots[at];
}

const struct series_slot *series_find(const struct series *series, uint64_t key)
{
    const struct series_slot *slot = series->capacity != 0 ? slot_of(series, key) : NULL;

    return slot != NULL && slot->key == key ? slot : NULL;
}

bool series_add(struct series *series, uint64_t key, double value)
{
    struct series_slot *slot = slot_of(series, key);

    if (slot->key == key) return false;
    slot->key = key;
    slot->value = value;
    series->n++;
    return true;
}

const char *series_number(double value, char at[SERIES_NUMBER_MAX])
{
    if (isnan(value)) return strcpy(at, "NaN");
    if (isinf(value)) return strcpy(at, value > 0 ? "+Inf" : "-Inf");
    if (value == trunc(value) && fabs(value) < 1e15) {
        snprintf(at, SERIES_NUMBER_MAX, "%lld", (long long)value);
        return at;
    }
    for (int digits = 6; digits <= 17; digits++) {
        snprintf(at, SERIES_NUMBER_MAX, "%.*g", digits, value);
        if (strtod(at, NULL) == value) break;
    }
    return at;
}

void series_node(const struct loom_host *host, const struct loom_metric *const *all, size_t n,
                 char ret[SERIES_NODE_MAX])
{
    const struct loom_node *node = host->extension(host, LOOM_EXT_NODE);
    unsigned port = node != NULL ? node->self(host)->port : CLIENT_PORT_DEFAULT;
    char machine[SERIES_NODE_MAX] = "";
    const char *label = NULL;

    ret[0] = '\0';
    for (size_t i = 0; i < n && label == NULL; i++)
        if (strcmp(all[i]->name, "loomcache_info") == 0) label = strstr(all[i]->labels, "node=");
    if (label == NULL || sscanf(label, "node=\"%64[^\"]", ret) != 1) return;
    gethostname(machine, sizeof machine - 1);
    if (port != CLIENT_PORT_DEFAULT && strcmp(ret, machine) == 0)
        snprintf(ret + strlen(ret), SERIES_NODE_MAX - strlen(ret), ":%u", port);
}
