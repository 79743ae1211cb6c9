/* This file maintains the engine's view of the Raft log: the index at which each term begins, and
 * the configurations. */
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/raft/engine.h"

/* marks_at() returns the newest mark at or before index, or NULL if there is none. */
const struct raft_entry *marks_at(const struct marks *marks, uint64_t index)
{
    for (size_t i = marks->n; i > 0; i--)
        if (marks->at[i - 1].index <= index) return &marks->at[i - 1];
    return NULL;
}

static bool marks_add(struct marks *marks, uint64_t index, uint64_t term, struct loom_slice payload)
{
    char *copy = NULL;

    if (marks->n == marks->capacity) {
        void *at = mem_realloc(MEM_LOG, marks->at, (2 * marks->n + 4) * sizeof *marks->at);

        if (at == NULL) return false;
        marks->at = at;
        marks->capacity = 2 * marks->n + 4;
    }
    if (payload.len > 0) {
        if ((copy = mem_alloc(MEM_LOG, payload.len)) == NULL) return false;
        memcpy(copy, payload.data, payload.len);
    }
    marks->at[marks->n++] =
        (struct raft_entry){.index = index, .term = term, .payload = {copy, payload.len}};
    return true;
}

static void marks_remove(struct marks *marks, size_t i)
{
    mem_free(MEM_LOG, (void *)(uintptr_t)marks->at[i].payload.data);
    memmove(marks->at + i, marks->at + i + 1, (--marks->n - i) * sizeof *marks->at);
}

/* engine_log_term() returns the term of an entry, or 0 if the entry does not exist or has been
 * compacted. */
uint64_t engine_log_term(const struct engine_log *log, uint64_t index)
{
    const struct raft_entry *mark = index <= log->last ? marks_at(&log->terms, index) : NULL;

    return mark != NULL ? mark->term : 0;
}

bool engine_log_append(struct engine_log *log, const struct raft_entry *entry)
{
    uint64_t term = engine_log_term(log, log->last);

    ASSERT(entry->index == log->last + 1 && entry->term >= term);
    log->last++;
    return (entry->term == term ||
            marks_add(&log->terms, entry->index, entry->term, (struct loom_slice){0})) &&
           (entry->type != RAFT_CONFIG ||
            marks_add(&log->configs, entry->index, entry->term, entry->payload));
}

/* engine_log_truncate() removes the entries from index on, including any configurations among them
 * (4.1). */
void engine_log_truncate(struct engine_log *log, uint64_t index)
{
    while (log->terms.n > 0 && log->terms.at[log->terms.n - 1].index >= index)
        marks_remove(&log->terms, log->terms.n - 1);
    while (log->configs.n > 0 && log->configs.at[log->configs.n - 1].index >= index)
        marks_remove(&log->configs, log->configs.n - 1);
    log->last = index - 1;
    log->persisted = lesser(log->persisted, log->last);
}

/* engine_log_compact() discards the log up to a snapshot that ends at index. It keeps the last
 * `trailing` of these entries for members that lag (5.1). */
void engine_log_compact(struct engine_log *log, uint64_t index, uint64_t trailing)
{
    ASSERT(log->snapshot <= index && index <= log->last);
    log->snapshot = index;
    log->first = greater(log->first, index + 1 - lesser(trailing, index));
    while (log->terms.n > 1 && log->terms.at[1].index < log->first) marks_remove(&log->terms, 0);
    while (log->configs.n > 1 && log->configs.at[1].index <= index) marks_remove(&log->configs, 0);
}

/* engine_log_restore() replaces the whole log with a snapshot. */
bool engine_log_restore(struct engine_log *log, const struct raft_snapshot *snapshot)
{
    engine_log_truncate(log, 1);
    log->snapshot = log->last = snapshot->last_index;
    log->first = log->last + 1;
    return marks_add(&log->terms, log->last, snapshot->last_term, (struct loom_slice){0}) &&
           marks_add(&log->configs, snapshot->config_index, 0, snapshot->config);
}
