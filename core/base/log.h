/* The diagnostic log writes one line per event to standard error or to a file, as text or JSON.
 *
 * A line has a level, the name of the component or plugin that wrote it, and a message. Each call
 * site writes at most LOG_BURST lines per second, so that no load can flood the disk. Further lines
 * are counted, and the count is written with that call site's first line in a later second. Any
 * thread may log. */
#ifndef CORE_BASE_LOG_H
#define CORE_BASE_LOG_H

#include "core/base/error.h"

#define LOG_BURST 20

enum log_format { LOG_TEXT, LOG_JSON };
struct log_setup {
    enum loom_log_level level;
    enum log_format format;
    const char *file; /* Path of the log file. NULL or "" means standard error. */
};

/* log_setup() applies the log settings and reopens the file. It is called at startup and on SIGHUP.
 * On LOOM_E_IO the previous destination stays in use. */
int log_setup(const struct log_setup *settings, struct error *error);
void log_level_set(enum loom_log_level level);
bool log_level_enabled(enum loom_log_level level);

/* Each call site has one static instance of this struct for rate limiting. */
struct log_site {
    uint64_t second;
    uint32_t n_written, n_dropped;
};
void log_line(struct log_site *site, enum loom_log_level level, const char *from,
              const char *format, ...) LOOM_PRINTF(4, 5);

#define LOG_AT(level_, from_, ...)                                                                 \
    do {                                                                                           \
        static struct log_site log_site_;                                                          \
        if (log_level_enabled(level_)) log_line(&log_site_, level_, from_, __VA_ARGS__);           \
    } while (0)
#define LOG_DEBUG(from, ...) LOG_AT(LOOM_LOG_DEBUG, from, __VA_ARGS__)
#define LOG_INFO(from, ...) LOG_AT(LOOM_LOG_INFO, from, __VA_ARGS__)
#define LOG_WARN(from, ...) LOG_AT(LOOM_LOG_WARN, from, __VA_ARGS__)
#define LOG_ERROR(from, ...) LOG_AT(LOOM_LOG_ERROR, from, __VA_ARGS__)

#endif
