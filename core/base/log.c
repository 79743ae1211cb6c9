/* This file implements the diagnostic log (see log.h).
 *
 * A line is assembled on the stack and written with one write(2), so lines from several threads, or
 * from other processes that append to the file, never interleave. A message may contain client
 * input. Control characters are therefore escaped, so that a client cannot forge a line. */
#include "core/base/log.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "core/base/bytes.h"
#include "core/base/clock.h"
#include "core/base/json.h"
#include "core/base/log_output.h"

/* A longer message is truncated and ends in "...". The limit applies before escaping. */
#define MESSAGE_BYTES 1024

static int level_least = LOOM_LOG_INFO;
static int format_now = LOG_TEXT;

static const char *const level_text[] = {"DEBUG", "INFO", "WARN", "ERROR"};
static const char *const level_json[] = {"debug", "info", "warn", "error"};

int log_setup(const struct log_setup *settings, struct error *error)
{
    int r = log_output_open(settings->file, error);

    if (r != 0) return r;
    __atomic_store_n(&format_now, (int)settings->format, __ATOMIC_RELAXED);
    log_level_set(settings->level);
    return 0;
}

void log_level_set(enum loom_log_level level)
{
    __atomic_store_n(&level_least, (int)level, __ATOMIC_RELAXED);
}

bool log_level_enabled(enum loom_log_level level)
{
    return (int)level >= __atomic_load_n(&level_least, __ATOMIC_RELAXED);
}

/* may_write() returns true if the call site's rate limit allows another line. *ret_missed is the
 * number of lines suppressed in earlier seconds. Two threads that race at the start of a second may
 * let one extra line through, but every suppressed line is counted. */
static bool may_write(struct log_site *site, uint64_t second, uint32_t *ret_missed)
{
    uint64_t before = __atomic_load_n(&site->second, __ATOMIC_RELAXED);

    *ret_missed = 0;
    if (before != second && __atomic_compare_exchange_n(&site->second, &before, second, false,
                                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED)) {
        __atomic_store_n(&site->n_written, 0, __ATOMIC_RELAXED);
        *ret_missed = __atomic_exchange_n(&site->n_dropped, 0, __ATOMIC_RELAXED);
    }
    if (__atomic_fetch_add(&site->n_written, 1, __ATOMIC_RELAXED) < LOG_BURST) return true;
    /* Clamp the counter, so that it cannot wrap around. */
    __atomic_store_n(&site->n_written, LOG_BURST, __ATOMIC_RELAXED);
    __atomic_fetch_add(&site->n_dropped, 1, __ATOMIC_RELAXED);
    return false;
}

/* escaped() copies the C string text to `at`, with control characters and invalid UTF-8 escaped. It
 * writes at most 4 bytes per input byte and returns the end of the output. */
static char *escaped(char *at, const char *text)
{
    static const char hex[] = "0123456789abcdef";

    for (const unsigned char *p = (const unsigned char *)text; *p != '\0';) {
        size_t n = bytes_utf8_length(slice_of(p, strnlen((const char *)p, 4)));
        if (*p == '\n' || *p == '\r' || *p == '\t') {
            *at++ = '\\';
            *at++ = *p == '\n' ? 'n' : *p == '\r' ? 'r' : 't';
            p++;
        } else if (n == 0 || *p < 0x20 || *p == 0x7f) {
            at = stpcpy(at, "\\x");
            *at++ = hex[*p >> 4];
            *at++ = hex[*p & 15];
            p++;
        } else {
            memcpy(at, p, n);
            at += n;
            p += n;
        }
    }
    return at;
}

static void put_line(enum loom_log_level level, const char *from, uint64_t now_ms,
                     const char *message)
{
    char line[MESSAGE_BYTES * JSON_ESCAPE_BYTES + 1024], timestamp[32];
    char name[65]; /* Name of the component or plugin. */
    time_t seconds = (time_t)(now_ms / 1000);
    struct tm tm;
    char *end = line;

    gmtime_r(&seconds, &tm);
    strftime(timestamp, sizeof timestamp, "%Y-%m-%dT%H:%M:%S", &tm);
    snprintf(name, sizeof name, "%s", from);
    if (__atomic_load_n(&format_now, __ATOMIC_RELAXED) == LOG_JSON) {
        struct json json = json_to_buffer(line, sizeof line, JSON_UTF8);

        json_raw(&json, "{\"time\":\"%s.%03uZ\",\"level\":\"%s\"", timestamp,
                 (unsigned)(now_ms % 1000), level_json[level]);
        json_member(&json, "from", slice_of_text(name));
        json_member(&json, "message", slice_of_text(message));
        json_raw(&json, "}\n");
        end += json.used_bytes;
    } else {
        end +=
            sprintf(end, "%s.%03uZ %s ", timestamp, (unsigned)(now_ms % 1000), level_text[level]);
        end = stpcpy(escaped(end, name), ": ");
        end = stpcpy(escaped(end, message), "\n");
    }
    log_output_write(line, (size_t)(end - line));
}

void log_line(struct log_site *site, enum loom_log_level level, const char *from,
              const char *format, ...)
{
    /* Preserve errno, because callers log before they handle a failure. */
    int errno_before = errno;
    char message[MESSAGE_BYTES];
    uint64_t now_ms = clock_unix_ms();
    uint32_t n_missed;
    bool may;
    va_list args;

    may = may_write(site, now_ms / 1000, &n_missed);
    if (n_missed > 0) {
        snprintf(message, sizeof message,
                 "log rate limit exceeded: suppressed %u lines like the next one", n_missed);
        put_line(level, from, now_ms, message);
    }
    if (may) {
        errno = errno_before; /* The format may contain %m. */
        va_start(args, format);
        if (vsnprintf(message, sizeof message, format, args) >= (int)sizeof message)
            memcpy(message + sizeof message - 4, "...", 4);
        va_end(args);
        put_line(level, from, now_ms, message);
    }
    errno = errno_before;
}
