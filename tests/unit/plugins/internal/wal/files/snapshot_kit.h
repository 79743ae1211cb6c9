/* This header creates snapshots for tests and verifies the data that is read back. */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_WAL_FILES_SNAPSHOT_KIT_H
#define TESTS_UNIT_PLUGINS_INTERNAL_WAL_FILES_SNAPSHOT_KIT_H

#include "plugins/internal/wal/files/snapshot_private.h"

/* What was added to each group, one after the other. */
struct content {
    uint32_t n_groups;
    struct {
        char *at;
        size_t bytes;
        uint64_t n;
    } groups[WAL_GROUPS_MAX];
};
/* content_make - about bytes of records in groups 0, 1, ...; every fourth group is empty when empty.
 * Some records repeat themselves, some do not compress.  content_free() frees. */
struct content *content_make(uint32_t n_groups, size_t bytes_each, bool empty, uint64_t seed);
void content_free(struct content *content);
/* noise - bytes that do not compress. */
void noise(char *at, size_t bytes, uint64_t seed);

/* cut_of - one with numbers of its own in every field.  Static memory, good until the next call. */
const struct snapshot_cut *cut_of(uint64_t sequence, uint32_t n_groups);
/* content_write - begin, add in pieces of up to piece_bytes (groups in turn), commit. */
int content_write(const struct content *content, struct disk *disk, const char *dir, uint64_t sequence,
                  size_t piece_bytes, struct snapshot_totals *ret, struct error *error);
/* content_load - load every group and compare: 0, the code of loading, or 1: loaded and different.
 * A piece that was handed over must be part of what was written, even when a later one is bad. */
int content_load(const struct content *content, struct disk *disk, const char *dir, const struct snapshot_found *found,
                 struct error *error);

#endif
