/* This header declares the files that the console serves. embed.cmake generates the table from ui/
 * and from the chart library. */
#ifndef PLUGINS_INTERNAL_CONSOLE_FILES_H
#define PLUGINS_INTERNAL_CONSOLE_FILES_H

#include <stddef.h>

struct console_file {
    const char *name;
    const unsigned char *at;
    size_t bytes;
};
/* The table ends with a zeroed entry. */
extern const struct console_file console_files[];

#endif
