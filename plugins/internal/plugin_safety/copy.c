/* This file finishes the copy from which a third-party plugin runs.
 *
 * perf and the reader of a core dump need the copy after the process has ended, so it is kept as
 * $TMPDIR/loomcache-UID/HASH-NAME where that is possible. A node holds a shared lock on each copy
 * that it uses, and removes those that no node has started with for a day. */
#include <dirent.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <link.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "plugins/internal/plugin_safety/plugin_safety.h"

#define KEPT_S (24 * 60 * 60)

/* GCC makes the static members of C++ classes and of inline functions unique in the process, so a
 * new build would use the tables, and thus the code, of the first. Weak symbols, which Clang emits
 * for them, bind within the build. elf_check() has checked the bounds of the section headers.
 * The result is true if the file had such a symbol. */
static bool weaken_unique_symbols(char *file, size_t bytes)
{
    const ElfW(Ehdr) *header = (const void *)file;
    bool is_changed = false;

    if (header->e_shoff == 0 || header->e_shentsize != sizeof(ElfW(Shdr))) return false;
    for (size_t i = 0; i < header->e_shnum; i++) {
        ElfW(Shdr) table;

        memcpy(&table, file + header->e_shoff + i * sizeof table, sizeof table);
        if (table.sh_type != SHT_DYNSYM || table.sh_offset > bytes ||
            table.sh_size > bytes - table.sh_offset)
            continue;
        for (size_t k = 0; k < table.sh_size / sizeof(ElfW(Sym)); k++) {
            unsigned char *info = (unsigned char *)file + table.sh_offset + k * sizeof(ElfW(Sym)) +
                                  offsetof(ElfW(Sym), st_info);

            if (ELF64_ST_BIND(*info) != STB_GNU_UNIQUE) continue;
            *info = ELF64_ST_INFO(STB_WEAK, ELF64_ST_TYPE(*info));
            is_changed = true;
        }
    }
    return is_changed;
}

/* A container with a read-only root has no place for a copy, but nothing overwrites the files of
 * its image. If the dynamic linker knows the path, the file has been replaced nevertheless. */
static bool is_in_image(const char *path)
{
    struct statfs system;

    if (statfs(path, &system) != 0 || system.f_type != OVERLAYFS_SUPER_MAGIC ||
        !(system.f_flags & ST_RDONLY))
        return false;
    void *loaded = dlopen(path, RTLD_LAZY | RTLD_NOLOAD);

    if (loaded == NULL) return true;
    dlclose(loaded);
    return false;
}

/* open_copies() returns the directory of the copies, or -1 if another user could replace it. */
static int open_copies(char ret[PATH_MAX])
{
    const char *parent = getenv("TMPDIR");
    struct stat st;

    if (parent == NULL || *parent != '/' || strlen(parent) > PATH_MAX / 2) parent = "/tmp";
    if (stat(parent, &st) != 0 || (st.st_uid != 0 && st.st_uid != geteuid()) ||
        ((st.st_mode & (S_IWGRP | S_IWOTH)) && !(st.st_mode & S_ISVTX)))
        return -1;
    snprintf(ret, PATH_MAX, "%s/loomcache-%u", parent, (unsigned)geteuid());
    mkdir(ret, 0700);
    int dir = open(ret, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (dir < 0 || (fstat(dir, &st) == 0 && st.st_uid == geteuid() && !(st.st_mode & 077)))
        return dir;
    close(dir);
    return -1;
}

static void remove_old_copies(int dir)
{
    struct dirent **entries = NULL;
    int n = scandirat(dir, ".", &entries, NULL, NULL);

    for (int i = 0; i < n; free(entries[i++])) {
        int fd = openat(dir, entries[i]->d_name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
        struct stat st;

        if (fd < 0) continue;
        if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_mtime < time(NULL) - KEPT_S &&
            flock(fd, LOCK_EX | LOCK_NB) == 0)
            unlinkat(dir, entries[i]->d_name, 0);
        close(fd);
    }
    free(entries);
}

/* use_copy() returns true if the file has these contents and may be executed. Its descriptor then
 * stays open, because it holds the lock. */
static bool use_copy(int dir, const char *name, const char *contents, size_t bytes)
{
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    void *at = MAP_FAILED;
    struct stat st;

    if (fd < 0) return false;
    if (flock(fd, LOCK_SH | LOCK_NB) == 0 && fstat(fd, &st) == 0 && st.st_nlink > 0 &&
        (size_t)st.st_size == bytes)
        at = mmap(NULL, bytes, PROT_READ | PROT_EXEC, MAP_PRIVATE, fd, 0);
    bool is_usable = at != MAP_FAILED && memcmp(at, contents, bytes) == 0;

    if (at != MAP_FAILED) munmap(at, bytes);
    if (is_usable) futimens(fd, NULL);
    else close(fd);
    /* cppcheck-suppress resourceLeak */
    return is_usable;
}

static bool write_copy(int dir, const char *name, const char *contents, size_t bytes)
{
    char part[32];

    snprintf(part, sizeof part, "part-%d", (int)gettid());
    int fd = openat(dir, part, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0500);

    if (fd < 0) return false;
    bool is_written = write(fd, contents, bytes) == (ssize_t)bytes;

    if (close(fd) == 0 && is_written && renameat(dir, part, dir, name) == 0) {
        if (use_copy(dir, name, contents, bytes)) return true;
        unlinkat(dir, name, 0);
    }
    unlinkat(dir, part, 0);
    return false;
}

bool copy_finish(int fd, const char *path, uint64_t content_hash, char *name)
{
    size_t bytes = (size_t)lseek(fd, 0, SEEK_END);
    char *contents = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    char copies[PATH_MAX], file[NAME_MAX];
    bool is_kept = false;

    if (contents == MAP_FAILED) return false;
    bool is_changed = weaken_unique_symbols(contents, bytes);

    snprintf(file, sizeof file, "%016" PRIx64 "-%.200s", content_hash, strrchr(path, '/') + 1);
    int dir = open_copies(copies);

    if (dir >= 0) {
        is_kept = use_copy(dir, file, contents, bytes) || write_copy(dir, file, contents, bytes);
        remove_old_copies(dir);
        close(dir);
    }
    munmap(contents, bytes);
    if (is_kept) snprintf(name, PATH_MAX, "%.3000s/%s", copies, file);
    else if ((is_kept = !is_changed && is_in_image(path))) snprintf(name, PATH_MAX, "%s", path);
    return is_kept;
}
