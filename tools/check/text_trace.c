/* This file parses, samples and stores a text trace (see text_trace.h). */
#include "tools/check/text_trace.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "plugins/internal/advisor/trace_block.h"

#define KEPT_KEYS_MAX (1u << 20)
#define KEPT_BYTES_MAX (2ull << 30)
#define KEPT_KEYS_MIN 16384u /* Fewer keys would be a poor sample, however large they are. */
#define KEY_SLOTS (2 * KEPT_KEYS_MAX)
#define LINE_BYTES_MAX (STORE_KEY_MAX + 64)
#define PROGRESS_LINES 65536u
#define READ_HEAD_BYTES offsetof(struct text_read, key)

/* ---- progress -------------------------------------------------------------------------------- */

static uint64_t progress_due_ns;
static bool shows_progress;

void trace_progress(const char *format, ...)
{
    const bool is_terminal = isatty(STDERR_FILENO), is_first = progress_due_ns == 0;
    const uint64_t now_ns = clock_monotonic_ns();
    va_list args;

    if (now_ns < progress_due_ns) return;
    progress_due_ns = now_ns + (is_terminal ? 1 : 10) * 1000000000ull;
    if (is_first) return;
    trace_progress_end();
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    if (!(shows_progress = is_terminal)) fputc('\n', stderr);
}

void trace_progress_end(void)
{
    if (shows_progress) fputs("\r\033[K", stderr);
    shows_progress = false;
}

/* ---- the sample of the keys ------------------------------------------------------------------ */

/* This is a slot of a hash table with linear probing. It is free if n_reads is 0. */
struct kept_key {
    uint64_t hash, n_reads, bytes;
};

static bool is_kept_hash(const struct text_trace *trace, uint64_t hash)
{
    return hash <= UINT64_MAX >> trace->n_halvings;
}

static void keep_key(struct text_trace *trace, struct kept_key *table, struct kept_key key)
{
    size_t i = key.hash % KEY_SLOTS;

    while (table[i].n_reads != 0 && table[i].hash != key.hash) i = (i + 1) % KEY_SLOTS;
    trace->n_kept_reads += key.n_reads;
    if (table[i].n_reads != 0) {
        table[i].n_reads += key.n_reads;
        return;
    }
    table[i] = key;
    trace->n_keys++;
    trace->bytes += key.bytes;
}

/* halve_sample() inserts the remaining keys again. It begins at a free slot, so that a key can only
 * move to a slot that it has passed. */
static void halve_sample(struct text_trace *trace, struct kept_key *table)
{
    size_t first = 0;

    while (table[first].n_reads != 0) first++;
    trace->n_halvings++;
    trace->n_keys = trace->n_kept_reads = trace->bytes = 0;
    for (size_t i = first; i < first + KEY_SLOTS; i++) {
        const struct kept_key key = table[i % KEY_SLOTS];

        if (key.n_reads == 0) continue;
        table[i % KEY_SLOTS].n_reads = 0;
        if (is_kept_hash(trace, key.hash)) keep_key(trace, table, key);
    }
}

static void add_read(struct text_trace *trace, struct kept_key *table, struct text_read *read)
{
    trace->n_reads++;
    read->hash = hash_key(read->key, read->key_bytes, 0, 0);
    if (!is_kept_hash(trace, read->hash)) return;
    fwrite_unlocked(read, READ_HEAD_BYTES + read->key_bytes, 1, trace->reads);
    keep_key(trace, table,
             (struct kept_key){read->hash, 1, (uint64_t)read->key_bytes + read->value_bytes});
    while (trace->n_keys > KEPT_KEYS_MAX ||
           (trace->bytes > KEPT_BYTES_MAX && trace->n_keys > 2 * KEPT_KEYS_MIN))
        halve_sample(trace, table);
}

/* ---- lines ----------------------------------------------------------------------------------- */

/* read_trace_line() returns false at the end of the input. It cuts a line after LINE_BYTES_MAX. */
static bool read_trace_line(FILE *from, struct loom_slice *ret)
{
    static char line[LINE_BYTES_MAX];
    size_t n = 0;
    int c = EOF;

    while (n < sizeof line && (c = getc_unlocked(from)) != EOF && c != '\n') line[n++] = (char)c;
    *ret = slice_of(line, n);
    return n > 0 || c != EOF;
}

static struct loom_slice without_spaces(struct loom_slice s)
{
    while (s.len > 0 && isspace((unsigned char)s.data[s.len - 1])) s.len--;
    while (s.len > 0 && isspace((unsigned char)*s.data)) s = slice_of(s.data + 1, s.len - 1);
    return s;
}

/* is_header_line() requires a known name, so that other columns are not taken for the sizes. */
static bool is_header_line(struct loom_slice line)
{
    char name[64];

    slice_cut(&line, ',');
    snprintf(name, sizeof name, "%.*s", (int)line.len, line.data);
    return strchr(name, ',') == NULL &&
           (strcasestr(name, "size") || strcasestr(name, "bytes") || strcasestr(name, "len"));
}

/* parse_trace_line() returns NULL, or a description of the error. The description contains no key,
 * because keys may be confidential. */
static const char *parse_trace_line(struct loom_slice line, struct text_read *ret)
{
    const char *comma = memrchr(line.data, ',', line.len);
    uint64_t bytes;

    if (line.len == LINE_BYTES_MAX || (comma != NULL && comma - line.data > STORE_KEY_MAX))
        return "the line is too long: expected a key of at most 65535 bytes";
    if (comma == NULL) return "expected key,size, such as user:1,250, or a file from loomctl trace";
    struct loom_slice key = slice_of(line.data, (size_t)(comma - line.data));

    if (key.len >= 2 && key.data[0] == '"' && key.data[key.len - 1] == '"')
        key = slice_of(key.data + 1, key.len - 2);
    else if (memchr(key.data, ',', key.len) != NULL)
        return "expected only the two fields key,size. Remove other columns with cut, or put a key "
               "with commas into double quotes";
    if (key.len == 0) return "the key is empty: expected key,size";
    if (!bytes_to_u64(
            without_spaces(slice_of(comma + 1, line.len - (size_t)(comma + 1 - line.data))),
            &bytes) ||
        bytes > STORE_VALUE_MAX)
        return "expected a size in bytes from 0 to 536870912 after the comma";
    ret->value_bytes = (uint32_t)bytes;
    ret->key_bytes = (uint32_t)key.len;
    memcpy(ret->key, key.data, key.len);
    return NULL;
}

/* other_format() returns a remedy if the first line shows that the input is not a text. */
static const char *other_format(struct loom_slice line)
{
    if (slice_begins(line, "\x1f\x8b") || slice_begins(line, "\x28\xb5\x2f\xfd"))
        return "the trace is compressed. Pipe it from zcat or zstdcat into --trace -";
    if (slice_begins(line, TRACE_MAGIC))
        return "a recording of loomctl trace cannot come from a pipe. Give the name of its file";
    return NULL;
}

static int read_trace_lines(FILE *from, const char *name, struct text_trace *trace,
                            struct kept_key *table, struct error *error)
{
    static struct text_read read;
    struct loom_slice line;

    for (uint64_t number = 1; read_trace_line(from, &line) && !ferror(trace->reads); number++) {
        const uint32_t previous_bytes = read.value_bytes;
        const char *problem = number == 1 ? other_format(line) : NULL;

        if (number % PROGRESS_LINES == 0) trace_progress("Read %" PRIu64 " lines.", number);
        if (number == 1) slice_take(&line, "\xef\xbb\xbf"); /* This is a byte order mark. */
        if (problem == NULL && number == 1 && is_header_line(line)) continue;
        if (without_spaces(line).len == 0) continue;
        if (problem != NULL || (problem = parse_trace_line(line, &read)) != NULL)
            return error_set(error, LOOM_E_INVALID, "invalid trace %s at line %" PRIu64 ": %s",
                             name, number, problem);
        trace->has_one_size &= trace->n_reads == 0 || read.value_bytes == previous_bytes;
        add_read(trace, table, &read);
    }
    return ferror(from) ? error_set(error, LOOM_E_IO, "cannot read %s: %s", name, strerror(errno))
                        : 0;
}

/* ---- the temporary file ---------------------------------------------------------------------- */

static int temporary_failed(const char *directory, struct error *error)
{
    return error_set(error, LOOM_E_IO,
                     "cannot write a temporary file in %s: %s. Set TMPDIR to another directory",
                     directory, strerror(errno));
}

int text_trace_read(FILE *from, const char *name, struct text_trace *ret, struct error *error)
{
    const char *directory = getenv("TMPDIR");
    char path[PATH_MAX];

    *ret = (struct text_trace){.has_one_size = true};
    if (directory == NULL || *directory == '\0') directory = "/tmp";
    snprintf(path, sizeof path, "%s/loomcache-check-XXXXXX", directory);
    const int fd = mkstemp(path);

    if (fd < 0 || unlink(path) != 0 || (ret->reads = fdopen(fd, "w")) == NULL)
        return temporary_failed(directory, error);
    struct kept_key *table = calloc(KEY_SLOTS, sizeof *table);
    int rc = table != NULL ? read_trace_lines(from, name, ret, table, error)
                           : error_set(error, LOOM_E_NOMEM, "out of memory");

    if (rc == 0 && (fflush(ret->reads) != 0 || ferror(ret->reads)))
        rc = temporary_failed(directory, error);
    free(table);
    trace_progress_end();
    if (rc != 0 || ret->n_kept_reads > 0) return rc;
    return error_set(error, LOOM_E_INVALID, "cannot replay %s: it contains no reads", name);
}

void text_trace_close(struct text_trace *trace)
{
    if (trace->reads != NULL) fclose(trace->reads);
}

FILE *text_trace_begin(const struct text_trace *trace)
{
    char path[32];

    snprintf(path, sizeof path, "/proc/self/fd/%d", fileno(trace->reads));
    return fopen(path, "re");
}

bool text_trace_next(const struct text_trace *trace, FILE *stream, struct text_read *ret)
{
    while (fread_unlocked(ret, READ_HEAD_BYTES, 1, stream) == 1 &&
           ret->key_bytes <= sizeof ret->key &&
           fread_unlocked(ret->key, ret->key_bytes, 1, stream) == 1)
        if (is_kept_hash(trace, ret->hash)) return true;
    return false;
}
