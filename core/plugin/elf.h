/* These functions validate an ELF file before the dynamic linker loads it.
 *
 * dlopen() maps the ranges that the program headers specify. If the file is shorter than that, the
 * first access to a missing page kills the process. These functions therefore read the headers with
 * bounds-checked read() calls, and refuse a file if any part lies beyond its end. They cannot
 * protect against a file that is truncated after the check. They detect corruption inside a file
 * only if it has a build stamp (see below). */
#ifndef CORE_PLUGIN_ELF_H
#define CORE_PLUGIN_ELF_H

#include "core/base/error.h"

/* Bundled plugins have a build stamp. It is an ELF note (cmake/bundled_stamp.c.in) that contains
 * the build id and a CRC-32C of all bytes that the dynamic linker reads. Stripping the file changes
 * neither value. */
#define ELF_STAMP_OWNER "LoomCache"
#define ELF_STAMP_VERSION 1u /* The type field of the ELF note. */
#define ELF_BUILD_ID_BYTES 16u

struct elf_stamp {
    char build_id[ELF_BUILD_ID_BYTES + 1];
    uint32_t stored_checksum, checksum; /* The second is computed from the file's contents. */
    uint64_t checksum_offset;           /* The file offset of stored_checksum. */
};
/* elf_check() verifies that `path` is a complete shared object for this architecture, and that its
 * checksum is valid if it has a build stamp. It stores the stamp in *ret, or zeroes *ret if there
 * is none.
 * Errors: LOOM_E_IO if the file cannot be read, or LOOM_E_CONFIG if it is invalid. The message does
 * not include the file's name, as in "the file is truncated: ...". */
int elf_check(const char *path, struct elf_stamp *ret, struct error *error);
/* elf_read_stamp() is like elf_check(), but does not treat a wrong checksum as an error. */
int elf_read_stamp(const char *path, struct elf_stamp *ret, struct error *error);

#endif
