/* This file implements the test helpers that snapshot_kit.h declares. */
#include "tests/unit/plugins/internal/wal/files/snapshot_kit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/random.h"

#define RECORD_BYTES 40u

static void *claim(size_t bytes)
{
    void *at = calloc(1, bytes ? bytes : 1);

    if (at == NULL) abort();
    return at;
}

struct content *content_make(uint32_t n_groups, size_t bytes_each, bool empty, uint64_t seed)
{
    struct content *content = claim(sizeof *content);
    struct random random;

    random_seed(&random, seed);
    content->n_groups = n_groups;
    for (uint32_t g = 0; g < n_groups; g++) {
        uint64_t n = empty && g % 4 == 1 ? 0 : bytes_each / RECORD_BYTES;
        char *at = content->groups[g].at = claim(n * RECORD_BYTES);

        content->groups[g].n = n;
        content->groups[g].bytes = n * RECORD_BYTES;
        for (uint64_t i = 0; i < n; i++, at += RECORD_BYTES) {
            snprintf(at, RECORD_BYTES, "%u:%llu ", g, (unsigned long long)i);
            for (size_t k = strlen(at); k < RECORD_BYTES; k++)
                at[k] = i / 8000 % 2 == 1 ? (char)random_next(&random) : 'x';
        }
    }
    return content;
}

void noise(char *at, size_t bytes, uint64_t seed)
{
    struct random random;

    random_seed(&random, seed);
    for (size_t i = 0; i < bytes; i++) at[i] = (char)random_next(&random);
}

void content_free(struct content *content)
{
    for (uint32_t g = 0; g < content->n_groups; g++) free(content->groups[g].at);
    free(content);
}

const struct snapshot_cut *cut_of(uint64_t sequence, uint32_t n_groups)
{
    static struct snapshot_group groups[WAL_GROUPS_MAX];
    static struct snapshot_cut cut;
    static const char config[] = "\0\1\2configuration\xff";

    for (uint32_t g = 0; g < n_groups; g++)
        groups[g] = (struct snapshot_group){
            .group = (uint16_t)g,
            .index = 100 * sequence + g,
            .term = 7 + g,
            .config_index = g,
            .config = slice_of(config, g % 2 ? 0 : sizeof config),
            .current_term = 9 + g,
            .vote = g % 3,
        };
    cut = (struct snapshot_cut){.sequence = sequence,
                                .position = 4096 * sequence,
                                .timestamp_ms = 1700000000000u + sequence,
                                .n_groups = n_groups,
                                .groups = groups};
    memcpy(cut.node_uuid,
           "\xab"
           "0123456789abcde",
           16);
    return &cut;
}

int content_write(const struct content *content, struct disk *disk, const char *dir, uint64_t sequence,
                  size_t piece_bytes, struct snapshot_totals *ret, struct error *error)
{
    struct snapshot_writer *writer;
    size_t piece = piece_bytes / RECORD_BYTES * RECORD_BYTES, at = 0;
    bool more = true;
    int rc = snapshot_begin(disk, dir, cut_of(sequence, content->n_groups), &writer, error);

    if (rc != 0) return rc;
    for (; more && rc == 0; at += piece) {
        more = false;
        for (uint32_t g = 0; g < content->n_groups && rc == 0; g++) {
            size_t left = content->groups[g].bytes > at ? content->groups[g].bytes - at : 0;
            size_t bytes = left < piece ? left : piece;

            more = more || left > piece;
            rc = snapshot_add(writer, (uint16_t)g, slice_of(content->groups[g].at + at, bytes), bytes / RECORD_BYTES,
                              error);
        }
    }
    if (rc == 0) return snapshot_commit(writer, ret, error);
    snapshot_abort(writer);
    return rc;
}

struct comparison {
    const struct content *content;
    size_t at;
    uint64_t n;
};

static int compare(void *arg, uint16_t group, struct loom_slice records, uint64_t n, struct error *error)
{
    struct comparison *c = arg;

    if (n == 0 || records.len != n * RECORD_BYTES || records.len > c->content->groups[group].bytes - c->at ||
        memcmp(records.data, c->content->groups[group].at + c->at, records.len) != 0) {
        error_set(error, 1, "group %u: other records at %zu", group, c->at);
        return 1;
    }
    c->at += records.len;
    c->n += n;
    return 0;
}

int content_load(const struct content *content, struct disk *disk, const char *dir, const struct snapshot_found *found,
                 struct error *error)
{
    for (uint32_t g = 0; g < content->n_groups; g++) {
        struct comparison c = {content, 0, 0};
        int rc = snapshot_load(disk, dir, found, (uint16_t)g, compare, &c, error);

        if (rc != 0) return rc;
        if (c.n != content->groups[g].n)
            return error_set(error, 1, "group %u: %llu records", g, (unsigned long long)c.n);
    }
    return 0;
}
