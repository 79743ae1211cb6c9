/* main.c - loomcache-stamp FILE: write the checksum of a bundled plugin into its stamp
 * (core/plugin/elf.h).  The build runs it after linking.  A packager who changes the code or the
 * dynamic section of such a file afterwards runs it again; stripping needs no new checksum. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/plugin/elf.h"

static int write_checksum(const char *path, const struct elf_stamp *stamp, struct error *error)
{
    if (stamp->checksum_offset == 0) return error_set(error, LOOM_E_INVALID, "has no stamp");
    int fd = open(path, O_WRONLY | O_CLOEXEC), rc = 0;

    if (fd < 0 || pwrite(fd, &stamp->checksum, sizeof stamp->checksum,
                         (off_t)stamp->checksum_offset) != sizeof stamp->checksum)
        rc = error_set(error, LOOM_E_IO, "cannot be written: %s", strerror(errno));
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
    fprintf(stderr, "loomcache-stamp: %s: %s\n", argv[1], error.text);
    return 1;
}
