/* This header declares error reporting and assertions.
 *
 * A function that can fail at run time returns 0 or a negative LOOM_E_* code. It also stores a
 * human-readable message if the caller passed a struct error. Programming errors are caught by
 * ASSERT(), which stays enabled in release builds. */
#ifndef CORE_BASE_ERROR_H
#define CORE_BASE_ERROR_H

#include <loomcache/plugin.h>

struct error {
    int code; /* 0 or a LOOM_E_* code. */
    char text[508];
};

/* error_set() stores code and a formatted message in *error and returns code. error may be NULL. */
int error_set(struct error *error, int code, const char *format, ...) LOOM_PRINTF(3, 4);
/* error_wrap() changes the message to "prefix: message", with a formatted prefix. It returns
 * error->code. */
int error_wrap(struct error *error, const char *format, ...) LOOM_PRINTF(2, 3);
/* error_name() returns the static description of a LOOM_E_* code. */
const char *error_name(int code);

#define ASSERT(condition)                                                                          \
    ((__builtin_expect(!(condition), 0)) ? error_assert_failed(#condition, __FILE__, __LINE__)     \
                                         : (void)0)
void error_assert_failed(const char *condition, const char *file, int line)
    __attribute__((noreturn, cold));

#endif
