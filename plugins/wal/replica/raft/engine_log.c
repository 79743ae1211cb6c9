/* engine_log.c - what Raft must know of a log: where each term begins, and the configurations. */
#include <string.h>

#include "core/base/mem.h"
#include "plugins/wal/replica/raft/engine.h"

/* The newest at or before index; NULL: none. */
const struct adapter_entry *marks_at(const struct marks *marks, uint64_t index)
{
    for (size_t i = marks->n; i > 0; i--)
        if (marks->at[i - 1].index <= index) return &marks->at[i - 1];
    return NULL;
}

static bool marks_add(struct marks *marks, uint64_t index, uint64_t term, struct slice payload)
{
    char *copy = NULL;

    if (marks->n == marks->room) {
        void *at = mem_realloc(MEM_OTHER, marks->at, (2 * marks->n + 4) * sizeof *marks->at);

        if (at == NULL) return false;
        marks->at = at;
        marks->room = 2 * marks->n + 4;
    }
    if (payload.bytes > 0) {
        if ((copy = mem_alloc(MEM_OTHER, payload.bytes)) == NULL) return false;
        memcpy(copy, payload.at, payload.bytes);
    }
    marks->at[marks->n++] =
        (struct adapter_entry){.index = index, .term = term, .payload = {copy, payload.bytes}};
    return true;
}

static void marks_remove(struct marks *marks, size_t i)
{
    mem_free(MEM_OTHER, (void *)(uintptr_t)marks->at[i].payload.at);
    memmove(marks->at + i, marks->at + i + 1, (--marks->n - i) * sizeof *marks->at);
}

/* 0: there is no such entry, or it is forgotten. */
uint64_t engine_log_term(const struct engine_log *log, uint64_t index)
{
    const struct adapter_entry *mark = index <= log->last ? marks_at(&log->terms, index) : NULL;

    return mark != NULL ? mark->term : 0;
}

bool engine_log_append(struct engine_log *log, const struct adapter_entry *entry)
{
    uint64_t term = engine_log_term(log, log->last);

    LOOM_ASSERT(entry->index == log->last + 1 && entry->term >= term);
    log->last++;
    return (entry->term == term ||
            marks_add(&log->terms, entry->index, entry->term, (struct slice){0})) &&
           (entry->type != ADAPTER_CONFIG ||
            marks_add(&log->configs, entry->index, entry->term, entry->payload));
}

/* The entries from index on go, and with them their configurations (4.1). */
void engine_log_truncate(struct engine_log *log, uint64_t index)
{
    while (log->terms.n > 0 && log->terms.at[log->terms.n - 1].index >= index)
        marks_remove(&log->terms, log->terms.n - 1);
    while (log->configs.n > 0 && log->configs.at[log->configs.n - 1].index >= index)
        marks_remove(&log->configs, log->configs.n - 1);
    log->last = index - 1;
    log->persisted = lesser(log->persisted, log->last);
}

/* A snapshot ends at index; so many entries up to there stay, for members that lag (5.1). */
void engine_log_compact(struct engine_log *log, uint64_t index, uint64_t trailing)
{
    log->snapshot = index;
    log->first = greater(log->first, index + 1 - lesser(trailing, index));
    while (log->terms.n > 1 && log->terms.at[1].index < log->first) marks_remove(&log->terms, 0);
    while (log->configs.n > 1 && log->configs.at[1].index <= index) marks_remove(&log->configs, 0);
}

/* A snapshot takes the place of everything. */
bool engine_log_restore(struct engine_log *log, const struct adapter_snapshot *snapshot)
{
    engine_log_truncate(log, 1);
    log->snapshot = log->last = snapshot->last_index;
    log->first = log->last + 1;
    return marks_add(&log->terms, log->last, snapshot->last_term, (struct slice){0}) &&
           marks_add(&log->configs, snapshot->config_index, 0, snapshot->config);
}
