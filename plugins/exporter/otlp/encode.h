/* These functions convert a sample of the metrics to the JSON encoding of OTLP.
 *
 * Thread: [control]. */
#ifndef PLUGINS_EXPORTER_OTLP_ENCODE_H
#define PLUGINS_EXPORTER_OTLP_ENCODE_H

#include <loomcache/exporter.h>

#include <jansson.h>

#include "../../common/pairs.h"
#include "../common/gauges.h"

struct otlp_sample {
    const struct loom_host *host;
    struct gauges *gauges; /* The gauges of earlier samples. otlp_encode() updates the table. */
    bool is_failing;       /* True if the previous export has failed. */
    const struct loom_metric *const *all;
    size_t n;
    uint64_t now_ms; /* The Unix time of the sample. */
    /* otlp_encode() sets the remaining fields. */
    uint64_t start_ms; /* The Unix time at which the node started, or 0 if it is unknown. */
    size_t n_omitted;  /* The number of series that could not be encoded. */
};

/* otlp_attributes() converts pairs to an array of attributes, which the caller must release. It
 * returns NULL if a value is not UTF-8, or if memory is exhausted. */
json_t *otlp_attributes(const struct pairs *pairs);
/* otlp_encode() returns an ExportMetricsServiceRequest, which the caller must free(), or NULL if
 * memory is exhausted. `attributes` replace or extend the default attributes of the resource. */
char *otlp_encode(struct otlp_sample *sample, const struct pairs *attributes);

#endif
