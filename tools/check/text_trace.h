/* A text trace has a line "key,size" for each read, where the size is that of the value in bytes.
 * These functions validate it in one pass, so that it may come from a pipe, and keep its reads in a
 * temporary file under TMPDIR, so that it may have any length.
 *
 * If the trace has more keys or data than a replay should hold in memory, only the keys with a low
 * hash are kept. A cache with the same share of the limit then misses about as often as the whole
 * cache (Waldspurger, Saemundsson, Ahmad, Park, USENIX ATC 2017). */
#ifndef TOOLS_CHECK_TEXT_TRACE_H
#define TOOLS_CHECK_TEXT_TRACE_H

#include <stdio.h>

#include "core/store/store.h"

struct text_trace {
    FILE *reads;         /* The temporary file. */
    uint32_t n_halvings; /* One in 2^n_halvings of the keys is kept. */
    uint64_t n_reads;    /* All reads of the trace. */
    /* The kept keys, their reads, and their size together with their first values. */
    uint64_t n_keys, n_kept_reads, bytes;
    bool has_one_size; /* True if all lines have the same size. */
};

struct text_read {
    uint64_t hash;
    uint32_t value_bytes, key_bytes;
    char key[STORE_KEY_MAX];
};

/* text_trace_read() reads `from` to its end. `name` is for messages. The function fails if a line
 * is invalid or no read is kept. The caller calls text_trace_close() in either case. */
int text_trace_read(FILE *from, const char *name, struct text_trace *ret, struct error *error);
void text_trace_close(struct text_trace *trace);

/* text_trace_begin() returns a stream with a position of its own, which the caller closes, or NULL.
 * text_trace_next() takes the next kept read from it, and returns false if there is none. */
FILE *text_trace_begin(const struct text_trace *trace);
bool text_trace_next(const struct text_trace *trace, FILE *stream, struct text_read *ret);

/* trace_progress() reports the progress of long work on the standard error: every second on a
 * terminal, and otherwise every ten seconds. trace_progress_end() erases it from a terminal. */
void trace_progress(const char *format, ...) LOOM_PRINTF(1, 2);
void trace_progress_end(void);

#endif
