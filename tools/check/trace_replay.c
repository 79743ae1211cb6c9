/* This file replays a trace on eviction policies (see trace_replay.h). text_replay.c replays
 * key,size lines. A recording of loomctl trace has only a sample of hashes, so the advisor's
 * simulation replays it here: in one pass for each policy, with one miniature for each limit. */
#include "tools/check/trace_replay.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "plugins/internal/advisor/estimates.h"
#include "plugins/internal/advisor/feed.h"
#include "plugins/internal/advisor/simulation.h"
#include "plugins/internal/advisor/trace_block.h"
#include "tools/check/text_replay.h"

#define HALVINGS_MAX 40u

static_assert(LIMITS_MAX <= MINIATURES_MAX && CURVE_POINTS <= LIMITS_MAX);

struct trace_file {
    const char *path;
    FILE *stream;
    uint64_t offset;
    struct text block;
    struct trace_head head; /* The head of the current block. */
};

struct trace_pass {
    uint32_t n_halvings; /* The pass keeps one in 2^n_halvings of the traced keys. */
    bool is_crowded;     /* True if the pass ended early, because that was too many. */
    uint64_t n_hits, n_misses, n_dropped, n_reads;
};

static bool read_more(struct trace_file *file, size_t bytes)
{
    char *at = text_extend(&file->block, bytes);
    size_t n = at != NULL ? fread(at, 1, bytes, file->stream) : 0;

    if (at != NULL) file->block.used -= bytes - n;
    return n > 0;
}

/* read_trace_block() returns 1 for a valid block, 0 at the end of the file, or an error. */
static int read_trace_block(struct trace_file *file, struct error *error)
{
    int rc = 0;

    file->offset += file->block.used;
    file->block.used = 0;
    bool has_bytes = read_more(file, TRACE_HEAD_BYTES);

    if (has_bytes && (rc = trace_block_head(text_bytes(&file->block), &file->head, error)) == 0) {
        read_more(file, trace_block_bytes(&file->head) - TRACE_HEAD_BYTES);
        rc = trace_block_check(text_bytes(&file->block), &file->head, error);
    }
    if (ferror(file->stream) || file->block.failed)
        return error_set(error, LOOM_E_IO, "cannot read %s: %s", file->path, strerror(errno));
    if (rc == 0) return has_bytes;
    error_wrap(error, "invalid trace %s at byte %" PRIu64, file->path, file->offset);
    return rc;
}

static int replay_blocks(struct trace_file *file, struct simulation *s, enum limit_unit unit,
                         struct trace_pass *pass, struct error *error)
{
    const struct trace_head *head = &file->head;
    double kept = 1.0 / (double)(1ull << pass->n_halvings);
    bool has_limit = false;
    int rc = 0;

    if (fseek(file->stream, 0, SEEK_SET) != 0)
        return error_set(error, LOOM_E_IO, "cannot read %s: expected a regular file", file->path);
    file->offset = file->block.used = 0;
    while (!pass->is_crowded && (rc = read_trace_block(file, error)) > 0) {
        /* The miniatures multiply these limits. Those of the trace are 0 for a moment while a
         * cluster has no leader. */
        const uint64_t max_bytes = unit == LIMIT_MULTIPLES ? head->max_bytes : unit == LIMIT_BYTES;
        const uint64_t max_items = unit == LIMIT_MULTIPLES ? head->max_items : unit == LIMIT_KEYS;

        if (max_bytes != 0 || max_items != 0) {
            has_limit = true;
            simulation_resize(s, feed_threshold(kept), kept / head->one_in, (double)max_bytes,
                              (double)max_items);
        }
        for (uint32_t i = 0; i < head->n_events; i++) {
            const struct advisor_event event = trace_block_event(text_bytes(&file->block), i);

            simulation_apply(s, &event);
        }
        pass->n_hits += head->n_hits;
        pass->n_misses += head->n_misses;
        pass->n_dropped += head->n_dropped;
        pass->is_crowded = s->shared.table.is_crowded;
    }
    if (rc < 0 || pass->is_crowded) return rc < 0 ? rc : 0;
    if (!has_limit && file->offset > 0)
        return error_set(error, LOOM_E_INVALID,
                         "cannot replay %s: the traced node has no memory limit. Give --limits",
                         file->path);
    if ((pass->n_reads = s->counts.n_reads) > 0) return 0;
    return error_set(error, LOOM_E_INVALID,
                     "cannot replay %s: it contains no reads. Record for longer", file->path);
}

static int replay_policy(struct trace_file *file, const struct store_policy *policy,
                         const struct limits *limits, struct trace_pass *pass, struct curve *ret,
                         struct error *error)
{
    struct simulation *s = simulation_new(true);
    int rc = 0;

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    *pass = (struct trace_pass){.n_halvings = pass->n_halvings};
    for (uint32_t i = 0; rc == 0 && i < limits->n; i++)
        rc = simulation_set_policy(s, i, limits->of[i], policy, error);
    if (rc == 0) rc = replay_blocks(file, s, limits->unit, pass, error);
    for (uint32_t i = 0; rc == 0 && !pass->is_crowded && i < limits->n; i++) {
        ret->ratios[i] = (double)s->counts.n_misses[i] / (double)pass->n_reads;
        if (s->miniatures[i].instance == NULL)
            rc = error_set(error, LOOM_E_CONFIG,
                           "policy %s returned an invalid eviction victim. Run loomcache-check "
                           "without --trace for the details",
                           policy->plugin->name);
    }
    simulation_free(s);
    return rc;
}

static void print_recording(const struct trace_pass *pass)
{
    uint64_t n_all = pass->n_hits + pass->n_misses;

    printf("The replay has %" PRIu64 " of %" PRIu64
           " reads. The traced cache missed %.4f of all.\n",
           pass->n_reads, n_all, n_all > 0 ? (double)pass->n_misses / (double)n_all : 0);
    if (pass->n_dropped > 0)
        printf("The trace lacks %" PRIu64 " events that the nodes dropped.\n", pass->n_dropped);
}

static int replay_recording(struct trace_file *file, const struct candidates *list,
                            struct curves *curves, struct error *error)
{
    struct limits *limits = &curves->limits;
    struct trace_pass pass = {0};
    int rc = 0;

    if (limits->n == 0) {
        *limits = (struct limits){.unit = LIMIT_MULTIPLES, .n = CURVE_POINTS};
        memcpy(limits->of, curve_scales, sizeof curve_scales);
    } else if (limits->unit == LIMIT_PERCENT) {
        return error_set(error, LOOM_E_CONFIG,
                         "cannot replay %s with limits in percent, because it is from loomctl "
                         "trace. Give sizes or numbers of keys",
                         file->path);
    }
    /* All policies must see the same keys, so a crowded pass starts everything again. */
    for (uint32_t i = 0; rc == 0 && i < list->n; i = pass.is_crowded ? 0 : i + 1) {
        rc = replay_policy(file, &list->of[i], limits, &pass, &curves->of[i], error);
        if (pass.is_crowded && ++pass.n_halvings > HALVINGS_MAX)
            rc = error_set(error, LOOM_E_INVALID, "invalid trace %s: its hashes are not random",
                           file->path);
    }
    if (rc == 0) print_recording(&pass);
    text_free(&file->block);
    return rc;
}

/* is_recording() consumes nothing. It returns false for a pipe, which cannot be read twice. */
static bool is_recording(FILE *stream)
{
    char magic[sizeof TRACE_MAGIC] = "";

    return pread(fileno(stream), magic, sizeof magic - 1, 0) > 0 && strcmp(magic, TRACE_MAGIC) == 0;
}

int trace_replay(const struct trace_request *request, struct candidates *list, struct error *error)
{
    const bool is_stdin = strcmp(request->path, "-") == 0;
    struct trace_file file = {.path = is_stdin ? "(standard input)" : request->path};
    struct curves curves = {.limits = request->limits};
    const uint32_t n_own = list->n;
    int rc = request->svg_path != NULL ? curves_check_path(request->svg_path, error) : 0;

    for (uint32_t i = 0; rc == 0 && i < CANDIDATES_BUNDLED; i++)
        rc = candidates_add(list, candidates_bundled[i], NULL, 0, error);
    for (; rc == 0 && curves.n < list->n; curves.n++) {
        const struct store_policy *policy = &list->of[curves.n];

        curves.of[curves.n] =
            (struct curve){.name = policy->plugin->name, .is_own = curves.n < n_own};
        rc = plugin_check(policy->plugin, policy->settings, policy->n_settings, error);
    }
    if (rc != 0) return rc;
    if ((file.stream = is_stdin ? stdin : fopen(file.path, "rbe")) == NULL)
        return error_set(error, LOOM_E_IO, "cannot open %s: %s", file.path, strerror(errno));
    rc = is_recording(file.stream)
             ? replay_recording(&file, list, &curves, error)
             : text_replay(file.stream, file.path, list, request->stall_s, &curves, error);
    fclose(file.stream);
    if (rc != 0) return rc;
    curves_sort(&curves);
    curves_print(&curves);
    if (fflush(stdout) != 0)
        return error_set(error, LOOM_E_IO, "cannot write the results: %s", strerror(errno));
    if (request->svg_path == NULL) return 0;
    return curves_draw(&curves, basename(file.path), request->svg_path, error);
}
