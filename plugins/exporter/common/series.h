/* The metrics exporters share these helpers: a key for each time series, a hash table of series,
 * and number formatting. They are compiled into each exporter.
 *
 * A series is identified by the 64-bit FNV-1a hash (Fowler, Noll, Vo) of its name and labels. These
 * strings come from the server itself, so a client cannot provoke collisions.
 *
 * Thread: the caller's thread. */
#ifndef PLUGINS_EXPORTER_COMMON_SERIES_H
#define PLUGINS_EXPORTER_COMMON_SERIES_H

#include <loomcache/exporter.h>

#define SERIES_MAX (1u << 18) /* Maximum number of entries in a table. */
#define SERIES_NUMBER_MAX 32  /* Buffer size for a formatted number, including the NUL. */
#define SERIES_NODE_MAX 72    /* Buffer size for the name of a node, including the NUL. */

/* series_key() returns the key of a series, which is never 0. labels may be NULL. part
 * distinguishes the buckets or quantiles of one metric. */
uint64_t series_key(const char *name, const char *labels, uint64_t part);

/* A slot of struct series, which is an open-addressing hash table that is refilled for every sample
 * of the metrics. */
struct series_slot {
    uint64_t key; /* 0 marks a free slot. */
    double value;
};
struct series {
    struct series_slot *slots;
    size_t capacity, n; /* Number of slots (a power of two, or 0), and number of entries. */
};

/* series_reset() empties the table and gives it capacity for n entries. It accepts a zeroed table.
 * After LOOM_E_NOMEM or LOOM_E_LIMIT the table is empty and has no capacity. */
int series_reset(struct series *series, const struct loom_host *host, size_t n);
void series_free(struct series *series, const struct loom_host *host);
/* series_find() returns the slot that holds key, or NULL. */
const struct series_slot *series_find(const struct series *series, uint64_t key);
/* series_add() adds an entry. If key already exists, it changes nothing and returns false. The
 * caller must not add more entries than it passed to series_reset(). */
bool series_add(struct series *series, uint64_t key, double value);

/* series_number() formats value as the shortest decimal that parses back to the same value, or as
 * "NaN", "+Inf" or "-Inf". It returns `at`. */
const char *series_number(double value, char at[SERIES_NUMBER_MAX]);

/* series_node() writes the name that distinguishes this node's metrics at a shared receiver, or ""
 * if the n metrics lack loomcache_info. The name is node.id. The nodes of one machine have the same
 * default id, so that id is followed by the client port, as in web-1:7655, unless the port is the
 * default too. [control] */
void series_node(const struct loom_host *host, const struct loom_metric *const *all, size_t n,
                 char ret[SERIES_NODE_MAX]);

/* series_n_buckets() returns the number of buckets of a histogram, or 0 if the metric has no
 * buckets. */
static inline size_t series_n_buckets(const struct loom_metric *m)
{
    return m->bounds != NULL && m->buckets != NULL ? m->n_buckets : 0;
}

#endif
