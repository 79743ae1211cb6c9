/* This program flips each bit of a state file, and cuts the file at each length. The server's reader must report every
 * such change. The file is intact again afterward.
 *
 *   damage_state_file DIR NAME    prints the last error, or exits with 1 if a change went unnoticed
 *   damage_state_file             prints the names of all state files
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "plugins/internal/common/state_file.h"

static const char *dir;
static enum state_file file;
static char path[PATH_MAX];
static struct error error;

static void require(bool holds, const char *change, ssize_t at)
{
    if (holds) return;
    fprintf(stderr, "%s: %s %zd: unexpected result: %s\n", path, change, at, error.text);
    exit(1);
}

static int read_file(void)
{
    error = (struct error){0};
    return state_file_read(disk_real(), dir, file, NULL, &error);
}

static bool is_reported(void) { return read_file() == LOOM_E_CORRUPT && strstr(error.text, path) != NULL; }

int main(int argc, char **argv)
{
    static char intact[1 << 16];

    for (; file < STATE_FILE_COUNT && (argc != 3 || strcmp(argv[2], state_file_name(file)) != 0); file++)
        if (argc == 1) puts(state_file_name(file));
    if (file == STATE_FILE_COUNT) return argc == 1 ? 0 : 2;
    snprintf(path, sizeof path, "%s/%s", dir = argv[1], argv[2]);
    int fd = open(path, O_RDWR);
    ssize_t bytes = pread(fd, intact, sizeof intact, 0);

    require(read_file() == 0 && bytes < (ssize_t)sizeof intact, "intact file of size", bytes);
    for (ssize_t bit = 0; bit < 8 * bytes; bit++) {
        const char flipped = (char)(intact[bit / 8] ^ 1 << bit % 8);

        require(pwrite(fd, &flipped, 1, bit / 8) == 1 && is_reported(), "flipped bit", bit);
        require(pwrite(fd, intact + bit / 8, 1, bit / 8) == 1, "restored bit", bit);
    }
    require(ftruncate(fd, bytes + 1) == 0 && is_reported(), "length", bytes + 1);
    for (ssize_t n = bytes - 1; n >= 0; n--) require(ftruncate(fd, n) == 0 && is_reported(), "length", n);
    puts(error.text);
    require(pwrite(fd, intact, (size_t)bytes, 0) == bytes && read_file() == 0, "restored file of size", bytes);
    return close(fd);
}
