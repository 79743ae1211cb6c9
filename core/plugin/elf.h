/* elf.h - look at a file before the dynamic linker does.
 *
 * dlopen() maps what the program headers promise.  When the file is shorter than that, the first
 * touch of a missing page kills the process.  So the headers are read here, with read() and with
 * bounds, and a file whose parts do not lie inside it is refused.  A file that is shortened
 * after the check is not covered.  Damage inside a file is found only if it has a stamp.
 */
#ifndef CORE_PLUGIN_ELF_H
#define CORE_PLUGIN_ELF_H

#include "core/base/error.h"

/* Our own plugins have a stamp: an ELF note (cmake/bundled_stamp.c.in) with the build id, and with
 * a CRC-32C of all that the dynamic linker reads.  Neither changes when the file is stripped. */
#define ELF_STAMP_OWNER "LoomCache"
#define ELF_STAMP_VERSION 1u /* the note's type */
#define ELF_BUILD_ID_BYTES 16u

struct elf_stamp {
    char build_id[ELF_BUILD_ID_BYTES + 1];
    uint32_t stored_checksum, checksum; /* The second is computed from the file's contents. */
    uint64_t checksum_offset;           /* of the stored one, in the file */
};
/* elf_check - is this a whole shared object for this machine, with a valid checksum if it has a
 * stamp?  *ret is zeroed if it has none.  LOOM_E_CONFIG with "is not a shared object (no ELF
 * header)", "is truncated: ..." and so on, without the file's name; LOOM_E_IO. */
int elf_check(const char *path, struct elf_stamp *ret, struct error *error);
/* elf_read_stamp - the same, but a wrong checksum is no error. */
int elf_read_stamp(const char *path, struct elf_stamp *ret, struct error *error);

#endif
