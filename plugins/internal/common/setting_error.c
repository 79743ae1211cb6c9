/* This file removes the value from an error of the configuration (see setting_error.h). */
#include "plugins/internal/common/setting_error.h"

#include <stdio.h>
#include <string.h>

/* setting_error_value() finds " = " after "[section] key", or returns NULL. */
static const char *setting_error_value(const char *at)
{
    while ((at = strstr(at, "] ")) != NULL) {
        at += strlen("] ");
        at += strcspn(at, " :");
        if (strncmp(at, " = ", strlen(" = ")) == 0) return at;
    }
    return NULL;
}

void setting_error_redact(const char *message, char *ret, size_t bytes)
{
    const char *value = setting_error_value(message), *reason;

    if (value == NULL) {
        bool has_end = *message != '\0' && strchr(".?", message[strlen(message) - 1]) != NULL;

        snprintf(ret, bytes, "%s%s", message, has_end ? "" : ".");
        return;
    }
    int head_bytes = (int)(value - message);

    value += strlen(" = ");
    if ((reason = strstr(value, ": expected ")) != NULL &&
        memmem(reason, strlen(reason), value, (size_t)(reason - value)) != NULL)
        reason = NULL;
    if (reason == NULL) reason = strstr(value, ": cannot load plugin ");
    snprintf(ret, bytes, "%.*s%s.", head_bytes, message,
             reason != NULL ? reason
                            : " has an unusable value (loomcache --check-config FILE shows why)");
}
