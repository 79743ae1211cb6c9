/* `loomcache-stamp FILE` writes the checksum of a bundled plugin into the plugin's ELF note
 * (core/plugin/elf.h). The build runs it after linking. A packager who later changes the file's
 * code or dynamic section must run it again. Stripping does not change the checksum. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/plugin/elf.h"

static int write_checksum(const char *path, const struct elf_stamp *stamp, struct error *error)
{
    if (stamp->checksum_offset == 0)
        return error_set(error, LOOM_E_INVALID, "the file has no LoomCache ELF note");
    int fd = open(path, O_WRONLY | O_CLOEXEC), rc = 0;

    if (fd < 0 || pwrite(fd, &stamp->checksum, sizeof stamp->checksum,
                         (off_t)stamp->checksum_offset) != sizeof stamp->checksum)
        rc = error_set(error, LOOM_E_IO, "write failed: %s", strerror(errno));
    if (fd >= 0) close(fd);
    return rc;
}

int main(int argc, char **argv)
{
    struct elf_stamp stamp;
    struct error error;

    if (argc != 2) {
        fprintf(stderr, "usage: loomcache-stamp FILE\n");
        return 2;
    }
    if (elf_read_stamp(argv[1], &stamp, &error) == 0 &&
        write_checksum(argv[1], &stamp, &error) == 0)
        return 0;
    fprintf(stderr, "loomcache-stamp: cannot stamp %s: %s\n", argv[1], error.text);
    return 1;
}
