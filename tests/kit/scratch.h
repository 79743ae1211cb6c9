/* This header provides a temporary directory that is removed after the test.
 *
 *     TestSuite(ini, .init = scratch_open, .fini = scratch_close);
 *
 * Any failure ends the test. Each process has one directory, and Criterion forks for each test. */
#ifndef TESTS_KIT_SCRATCH_H
#define TESTS_KIT_SCRATCH_H

#include <stddef.h>

void scratch_open(void);
void scratch_close(void);
const char *scratch_dir(void);
/* scratch_path() returns the path of name in the directory. The result is valid until scratch_close(). */
const char *scratch_path(const char *name);
/* scratch_write() creates a file and returns its path. If bytes is SIZE_MAX, at is a NUL-terminated string. */
const char *scratch_write(const char *name, const void *at, size_t bytes);
#define scratch_text(name, text) scratch_write(name, text, SIZE_MAX)
/* scratch_copy() copies a file into the directory under the given name. */
const char *scratch_copy(const char *from, const char *name);
/* scratch_read() returns the NUL-terminated contents of a file. The result is valid until scratch_close(). */
char *scratch_read(const char *path, size_t *ret_bytes);
/* fixture_path() returns <build>/tests/fixtures/<name>, and plugins_path() returns <build>/plugins. */
const char *fixture_path(const char *name);
const char *plugins_path(void);

#endif
