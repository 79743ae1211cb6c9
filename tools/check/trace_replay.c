/* This file replays a trace on eviction policies (see trace_replay.h). Each policy gets a pass of
 * its own over the file, with one miniature for each point of the curve. */
#include "tools/check/trace_replay.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "plugins/internal/advisor/estimates.h"
#include "plugins/internal/advisor/feed.h"
#include "plugins/internal/advisor/simulation.h"
#include "plugins/internal/advisor/trace_block.h"

#define HALVINGS_MAX 40u

struct trace_file {
    const char *path;
    FILE *stream;
    uint64_t offset;
    struct text block;
    struct trace_head head; /* The head of the current block. */
};

struct trace_result {
    const char *name;
    bool is_own;
    double ratios[CURVE_POINTS];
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

static int replay_blocks(struct trace_file *file, struct simulation *s, struct trace_pass *pass,
                         struct error *error)
{
    const struct trace_head *head = &file->head;
    double kept = 1.0 / (double)(1ull << pass->n_halvings);
    bool has_limit = false;
    int rc = 0;

    if (fseek(file->stream, 0, SEEK_SET) != 0)
        return error_set(error, LOOM_E_IO, "cannot read %s: expected a regular file", file->path);
    file->offset = file->block.used = 0;
    while (!pass->is_crowded && (rc = read_trace_block(file, error)) > 0) {
        /* The limits are 0 for a moment while a cluster has no leader. */
        if (head->max_bytes != 0 || head->max_items != 0) {
            has_limit = true;
            simulation_resize(s, feed_threshold(kept), kept / head->one_in, (double)head->max_bytes,
                              (double)head->max_items);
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
                         "cannot replay %s: the traced node has no memory limit. Set "
                         "storage.max_memory and record again",
                         file->path);
    if ((pass->n_reads = s->counts.n_reads) > 0) return 0;
    return error_set(error, LOOM_E_INVALID,
                     "cannot replay %s: it contains no reads. Record for longer", file->path);
}

static int replay_policy(struct trace_file *file, const struct store_policy *policy,
                         struct trace_pass *pass, struct trace_result *ret, struct error *error)
{
    struct simulation *s = simulation_new(true);
    int rc = 0;

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    *pass = (struct trace_pass){.n_halvings = pass->n_halvings};
    for (uint32_t i = 0; rc == 0 && i < CURVE_POINTS; i++)
        rc = simulation_set_policy(s, i, curve_scales[i], policy, error);
    if (rc == 0) rc = replay_blocks(file, s, pass, error);
    for (uint32_t i = 0; rc == 0 && !pass->is_crowded && i < CURVE_POINTS; i++) {
        ret->ratios[i] = (double)s->counts.n_misses[i] / (double)pass->n_reads;
        if (s->miniatures[i].instance == NULL)
            rc = error_set(error, LOOM_E_CONFIG,
                           "policy %s returned an invalid eviction victim. Run loomcache-check "
                           "without --trace for the details",
                           policy->plugin->name);
    }
    ret->name = policy->plugin->name;
    simulation_free(s);
    return rc;
}

static void print_trace_results(struct trace_result *results, uint32_t n,
                                const struct trace_pass *pass)
{
    uint64_t n_all = pass->n_hits + pass->n_misses;

    printf("The replay has %" PRIu64 " of %" PRIu64
           " reads. The traced cache missed %.4f of all.\n",
           pass->n_reads, n_all, n_all > 0 ? (double)pass->n_misses / (double)n_all : 0);
    if (pass->n_dropped > 0)
        printf("The trace lacks %" PRIu64 " events that the nodes dropped.\n", pass->n_dropped);
    printf("\nMiss ratios at multiples of the limit:\n%-20s %7s %7s %7s %7s %7s\n", "POLICY", "1/4",
           "1/2", "1", "2", "4");
    while (n > 0) {
        struct trace_result *best = results;

        for (struct trace_result *r = results; r < results + n; r++)
            if (r->ratios[CURVE_CURRENT] < best->ratios[CURVE_CURRENT]) best = r;
        printf("%-20s", best->name);
        for (uint32_t i = 0; i < CURVE_POINTS; i++) printf(" %7.4f", best->ratios[i]);
        puts(best->is_own ? "  <- tested" : "");
        *best = results[--n];
    }
}

int trace_replay(const char *path, struct candidates *list, struct error *error)
{
    struct trace_file file = {.path = path, .stream = fopen(path, "rbe")};
    struct trace_result results[CANDIDATES_MAX];
    struct trace_pass pass = {0};
    uint32_t n_own = list->n;
    int rc = 0;

    if (file.stream == NULL)
        return error_set(error, LOOM_E_IO, "cannot open %s: %s", path, strerror(errno));
    for (uint32_t i = 0; rc == 0 && i < CANDIDATES_BUNDLED; i++)
        rc = candidates_add(list, candidates_bundled[i], NULL, 0, error);
    /* All policies must see the same keys, so a crowded pass starts everything again. */
    for (uint32_t i = 0; rc == 0 && i < list->n; i = pass.is_crowded ? 0 : i + 1) {
        results[i].is_own = i < n_own;
        rc = replay_policy(&file, &list->of[i], &pass, &results[i], error);
        if (pass.is_crowded && ++pass.n_halvings > HALVINGS_MAX)
            rc = error_set(error, LOOM_E_INVALID, "invalid trace %s: its hashes are not random",
                           path);
    }
    if (rc == 0) print_trace_results(results, list->n, &pass);
    text_free(&file.block);
    fclose(file.stream);
    return rc;
}
