/* An error of the configuration may quote a value, which may be a misplaced secret. The findings of
 * the doctor have more readers than the log, so they omit it. */
#ifndef PLUGINS_INTERNAL_COMMON_SETTING_ERROR_H
#define PLUGINS_INTERNAL_COMMON_SETTING_ERROR_H

#include <stddef.h>

/* setting_error_redact() copies a message as a sentence, without the value in "[section] key =
 * value: reason". It keeps the reason only if that is known not to repeat the value, except as a
 * plugin's file. */
void setting_error_redact(const char *message, char *ret, size_t bytes);

#endif
