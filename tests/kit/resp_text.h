/* This header parses a RESP stream into a text transcript, for the unit tests and the fuzzer. A stream must produce the
 * same transcript however it is split into reads.
 *
 * Reads work as in the server. Each read uses a buffer that is freed afterwards, so AddressSanitizer detects stale
 * pointers. All commands of a read are parsed before the first is examined. Large arguments are read directly into the
 * buffer that the parser provides. */
#ifndef TESTS_KIT_RESP_TEXT_H
#define TESTS_KIT_RESP_TEXT_H

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/protocol/resp.h"

/* resp_blob() returns the blob that holds argument i, or NULL if it is not in a blob. The blob is
 * borrowed, so take a reference to keep it. */
static inline struct blob *resp_blob(const struct resp_command *command, uint32_t i)
{
    return command->blobs ? command->blobs[i] : NULL;
}

struct transcript {
    char *text;
    size_t bytes, capacity;
    uint32_t n_direct; /* Number of reads directly into a blob. */
    bool nomem;        /* True if the parser returned RESP_NOMEM. */
};

struct transcript_cut {
    size_t (*next)(void *arg); /* It returns the size of the next read, at least 1. */
    void *arg;
};

static inline void transcript_add(struct transcript *transcript, const void *at, size_t bytes)
{
    if (transcript->capacity - transcript->bytes < bytes + 1) {
        transcript->capacity = (transcript->bytes + bytes + 1) * 2;
        transcript->text = realloc(transcript->text, transcript->capacity);
        if (transcript->text == NULL) abort();
    }
    if (bytes > 0) memcpy(transcript->text + transcript->bytes, at, bytes);
    transcript->bytes += bytes;
    transcript->text[transcript->bytes] = '\0';
}

static inline void transcript_print(struct transcript *transcript, const char *format, ...) LOOM_PRINTF(2, 3);
static inline void transcript_print(struct transcript *transcript, const char *format, ...)
{
    char text[256];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    transcript_add(transcript, text, strlen(text));
}

/* transcript_command() appends a line such as [3:GET][1:k]. It aborts if a blob does not match its argument exactly. */
static inline void transcript_command(struct transcript *transcript, const struct resp_command *command)
{
    if (command->argc == 0) abort();
    for (uint32_t i = 0; i < command->argc; i++) {
        struct blob *blob = resp_blob(command, i);
        if (blob != NULL && (blob->bytes != command->argv[i].len || blob_data(blob) != command->argv[i].data)) abort();
        transcript_print(transcript, "[%zu:", command->argv[i].len);
        transcript_add(transcript, command->argv[i].data, command->argv[i].len);
        transcript_add(transcript, "]", 1);
    }
    transcript_add(transcript, "\n", 1);
}

/* transcript_read() parses the input of one read. It returns false if the connection must close. */
static inline bool transcript_read(struct transcript *transcript, struct resp_batch *batch,
                                   struct resp_pending **pending, const struct resp_limits *limits,
                                   struct loom_slice input, size_t behind)
{
    struct resp_command *commands = NULL, command;
    size_t n = 0, capacity = 0;
    enum resp_result r;

    while ((r = resp_parse(batch, pending, limits, &input, &command)) == RESP_COMMAND) {
        if (n == capacity) {
            capacity = capacity ? capacity * 2 : 16;
            commands = realloc(commands, capacity * sizeof *commands);
            if (commands == NULL) abort();
        }
        commands[n++] = command;
    }
    for (size_t i = 0; i < n; i++) transcript_command(transcript, &commands[i]);
    free(commands);
    if (r == RESP_HTTP) {
        transcript_print(transcript, "http ");
        transcript_add(transcript, command.argv[0].data, command.argv[0].len);
        transcript_print(transcript, "and %zu bytes\n", input.len + behind);
    }
    if (r == RESP_ERROR) transcript_print(transcript, "error %s\n", batch->error);
    if (r == RESP_NOMEM) transcript->nomem = true;
    if (r == RESP_MORE && input.len != 0) abort();
    if (r != RESP_MORE && *pending != NULL) abort();
    resp_release(batch);
    return r == RESP_MORE;
}

static inline void transcript_stream(struct transcript *transcript, const struct resp_limits *limits,
                                     struct loom_slice stream, struct transcript_cut cut)
{
    struct resp_batch batch = {0};
    struct resp_pending *pending = NULL;
    bool open = true;

    while (open && stream.len > 0) {
        size_t n = cut.next(cut.arg), capacity;
        char *at, *buffer = NULL;
        if (resp_read_buffer(pending, &at, &capacity)) {
            n = n < capacity ? n : capacity;
            transcript->n_direct++;
        } else {
            capacity = 0;
        }
        n = n < stream.len ? n : stream.len;
        if (capacity == 0) at = buffer = malloc(n);
        if (at == NULL) abort();
        memcpy(at, stream.data, n);
        stream.data += n;
        stream.len -= n;
        if (capacity > 0) resp_filled(pending, n);
        open = transcript_read(transcript, &batch, &pending, limits, slice_of(at, buffer ? n : 0), stream.len);
        free(buffer);
    }
    if (open) transcript_print(transcript, pending != NULL ? "unfinished\n" : "end\n");
    if (pending != NULL && resp_pending_bytes(pending) == 0) abort();
    resp_forget(&pending);
    resp_batch_free(&batch);
}

static inline void transcript_free(struct transcript *transcript)
{
    free(transcript->text);
    *transcript = (struct transcript){0};
}

/* These functions split a stream into one read, into reads of equal size, and into two reads. */
static inline size_t transcript_whole(void *arg)
{
    (void)arg;
    return SIZE_MAX;
}
static inline size_t transcript_each(void *arg) { return *(size_t *)arg; }
static inline size_t transcript_first(void *arg)
{
    size_t n = *(size_t *)arg;

    *(size_t *)arg = SIZE_MAX;
    return n;
}

#endif
