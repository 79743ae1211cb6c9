/* This file locates and loads the shared objects of plugins (see plugin_file.h). */
#include "core/plugin/plugin_file.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/error.h"
#include "core/base/hash.h"
#include "core/plugin/builds.h"
#include "core/plugin/elf.h"
#include "core/plugin/safety.h"

/* The build defines this relative path from the executable's directory to the installed plugins. */
#ifndef LOOM_PLUGINS_FROM_BIN
#define LOOM_PLUGINS_FROM_BIN "../lib/loomcache/plugins"
#endif

/* The build defines this list of the file names of its own plugins. */
#ifndef LOOM_OWN_PLUGINS
#define LOOM_OWN_PLUGINS ""
#endif

/* This is the size of struct loom_plugin in ABI 1.0. It is not sizeof, because the struct may grow
 * and old plugins must still load. */
#define ABOUT_BYTES_1_0 40u

/* ---- the owner and the permissions of the file ----------------------------------------------- */

/* This check permits a plugin file to be loaded only if no other user could have created or
 * modified it.
 *
 * The file and its directory must belong to root or to the user of this process. They may be
 * group-writable only if the group is root's or this process's. They must not be world-writable,
 * except for a directory with the sticky bit, such as /tmp. For a symbolic link, the same rules
 * also apply to the directory that contains the link. Directories further up are not checked. */

/* check_inode() checks the owner and the mode of one path. For a symbolic link, it checks only the
 * owner, because the mode has no meaning. */
static int check_inode(const char *path, struct error *error)
{
    struct stat st;

    if (lstat(path, &st) != 0)
        return error_set(error, LOOM_E_CONFIG, "the file cannot be opened: %s", strerror(errno));
    bool is_own_group = st.st_gid == 0 || st.st_gid == getegid();
    bool is_exempt = S_ISLNK(st.st_mode) || (S_ISDIR(st.st_mode) && (st.st_mode & S_ISVTX));

    if (st.st_uid != 0 && st.st_uid != geteuid())
        return error_set(error, LOOM_E_CONFIG,
                         "the file is not trusted: %.150s belongs to user %u, expected root or the "
                         "user of this process (%u). Fix it with chown",
                         path, (unsigned)st.st_uid, (unsigned)geteuid());
    if (!is_exempt && (st.st_mode & (is_own_group ? S_IWOTH : S_IWOTH | S_IWGRP)))
        return error_set(error, LOOM_E_CONFIG,
                         "the file is not trusted: other users can write %.150s (mode %04o). Fix "
                         "it with chmod go-w",
                         path, (unsigned)(st.st_mode & 07777));
    return 0;
}

static int check_with_directory(const char *path, struct error *error)
{
    char dir[PATH_MAX + 1];
    int rc = check_inode(path, error);

    /* The trailing slash makes lstat() follow a symbolic link to the directory. */
    snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(path, '/') + 1 - path), path);
    return rc != 0 ? rc : check_inode(dir, error);
}

/* trust_check() applies these rules to `path`, which must contain a '/'. It writes the path without
 * symbolic links to ret[], and the caller must open that path. It may be called on any thread.
 * Errors: LOOM_E_CONFIG, with a message that the caller prefixes with the plugin's path. */
static int trust_check(const char *path, char ret[PATH_MAX], struct error *error)
{
    if (realpath(path, ret) == NULL)
        return error_set(error, LOOM_E_CONFIG, "the file cannot be opened: %s", strerror(errno));
    int rc = check_with_directory(path, error);

    return rc != 0 ? rc : check_with_directory(ret, error);
}

/* ---- opening the file ------------------------------------------------------------------------ */

/* find_entry() loads a shared object and looks up its entry function. `path` must contain a '/'.
 * The object is never unloaded, even on failure, because its constructors may have started threads
 * or registered addresses. */
static int find_entry(const char *path, const struct loom_plugin *(**ret)(void),
                      struct error *error)
{
    void *handle = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    int rc = 0;

    if (handle == NULL)
        return error_set(error, LOOM_E_CONFIG, "dlopen() failed: %.300s", dlerror());
    *(void **)(void *)ret = dlsym(handle, LOOM_PLUGIN_ENTRY);
    if (*ret == NULL)
        rc = error_set(error, LOOM_E_CONFIG,
                       "the file does not export %s(): it is not a LoomCache plugin, or was built "
                       "without LOOM_PLUGIN()",
                       LOOM_PLUGIN_ENTRY);
    /* cppcheck-suppress resourceLeak */
    return rc;
}

/* This struct describes a loaded file without a build stamp. The dynamic linker would return it
 * again for the same path or inode, whatever the file contains by then. */
static struct image {
    uint64_t content_hash, path_hash;
    ino_t inode;
    bool is_own;
    const struct loom_plugin *(*entry)(void); /* NULL if the file could not be loaded. */
} images[REGISTRY_PLUGINS_MAX + BUILDS_MAX];
static size_t n_images;
static bool uses_copies;
struct safety_hooks safety_hooks;

void plugin_file_use_copies(void) { uses_copies = true; }

/* scan_file() fills in *ret, and copies the file to copy_fd unless that is negative. */
static bool scan_file(const char *path, int copy_fd, struct image *ret)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    char block[16384];
    struct stat st;
    ssize_t n = -1;

    if (fd < 0) return false;
    if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode)) {
        *ret = (struct image){.path_hash = hash_key(path, strlen(path), 0, 0), .inode = st.st_ino};
        while ((n = read(fd, block, sizeof block)) > 0 &&
               (copy_fd < 0 || write(copy_fd, block, (size_t)n) == n))
            ret->content_hash = hash_key(block, (size_t)n, 0, ret->content_hash);
    }
    close(fd);
    return n == 0;
}

static const struct image *find_image(const struct loom_plugin *about)
{
    for (size_t i = 0; i < n_images; i++)
        if (images[i].entry != NULL && images[i].entry() == about) return &images[i];
    return NULL;
}

bool plugin_file_differs(const char *path, const struct loom_plugin *about)
{
    const struct image *image = find_image(about);
    struct image now;

    return image != NULL && (scan_file(path, -1, &now) ? now.content_hash != image->content_hash
                                                       : access(path, F_OK) == 0);
}

uint64_t plugin_file_hash(const struct loom_plugin *about)
{
    const struct image *image = find_image(about);

    return image != NULL && !image->is_own ? image->content_hash : 0;
}

/* is_own_file() returns true if the real path `path` is that of a plugin of this release. */
static bool is_own_file(const char *path)
{
    const char *name = strrchr(path, '/') + 1;
    char given[PATH_MAX], dir[PATH_MAX];

    plugin_file_default_path(given, sizeof given);
    return option_lists_word(LOOM_OWN_PLUGINS, name) && realpath(given, dir) != NULL &&
           path + strlen(dir) + 1 == name && strncmp(path, dir, strlen(dir)) == 0;
}

/* load_copy() loads a copy. The descriptor of one in memory stays open, so that its name stays
 * unique and a debugger can read it. A debugger would take /proc/self for its own process. */
static int load_copy(const char *path, struct image *image, struct error *error)
{
    char pid[24] = "", name[PATH_MAX];
    int rc, fd = memfd_create(strrchr(path, '/') + 1, MFD_CLOEXEC);

    if (fd < 0 || !scan_file(path, fd, image) || readlink("/proc/self", pid, sizeof pid - 1) < 0) {
        rc = error_set(error, LOOM_E_CONFIG, "the file cannot be copied: %s", strerror(errno));
    } else {
        snprintf(name, sizeof name, "/proc/%s/fd/%d", pid, fd);
        rc = elf_check(name, &(struct elf_stamp){0}, error);
        if (rc == 0 && SAFETY_CALL(finish_copy, fd, path, image->content_hash, name)) close(fd);
        if (rc == 0) return find_entry(name, &image->entry, error);
    }
    if (fd >= 0) close(fd);
    return rc;
}

/* find_build() is like find_entry(), but always returns the build that the file contains now. */
static int find_build(const char *path, const struct loom_plugin *(**ret)(void),
                      struct error *error)
{
    bool is_new = true;
    struct image image;
    int rc = LOOM_E_CONFIG;

    if (!scan_file(path, -1, &image))
        return error_set(error, LOOM_E_CONFIG, "the file cannot be read: %s", strerror(errno));
    for (const struct image *old = images; old < images + n_images; old++) {
        if (old->content_hash == image.content_hash && (*ret = old->entry) != NULL) return 0;
        is_new &= old->path_hash != image.path_hash && old->inode != image.inode;
    }
    if (n_images == sizeof images / sizeof *images)
        return error_set(error, LOOM_E_CONFIG,
                         "too many files were loaded: the limit is %zu. Restart the node",
                         n_images);
    image.is_own = is_new && is_own_file(path);
    if (SAFETY_CALL(check_file, path, image.is_own ? 0 : image.content_hash, error) != 0)
        return error->code;
    if (!is_new || (uses_copies && !image.is_own)) rc = load_copy(path, &image, error);
    /* A copy finds no library through $ORIGIN, and a security policy may forbid running it. */
    if (rc != 0 && is_new) rc = find_entry(path, &image.entry, error);
    images[n_images++] = image;
    *ret = image.entry;
    return rc;
}

int plugin_file_open(const char *path, const struct loom_plugin **ret, struct error *error)
{
    const struct loom_plugin *(*entry)(void) = NULL;
    const struct loom_plugin *about;
    char real[PATH_MAX];
    struct error why;
    struct elf_stamp stamp;
    int rc = elf_check(path, &stamp, &why);

    if (rc != 0)
        return error_set(error, rc, "%.200s. Reinstall the plugin, or choose another one",
                         why.text);
    rc = trust_check(path, real, error);
    if (rc == 0) rc = (*stamp.build_id != '\0' ? find_entry : find_build)(real, &entry, error);
    if (rc != 0) return rc;
    about = entry();
    if (about == NULL)
        return error_set(error, LOOM_E_CONFIG, "%s() returned NULL", LOOM_PLUGIN_ENTRY);
    if (about->struct_size < ABOUT_BYTES_1_0 || about->struct_size > UINT16_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid struct loom_plugin: its struct_size is %u bytes, expected at "
                         "least %u; define it with LOOM_PLUGIN()",
                         about->struct_size, ABOUT_BYTES_1_0);
    if (about->abi / 1000 != LOOM_ABI / 1000)
        return error_set(error, LOOM_E_CONFIG,
                         "unsupported plugin ABI version %u.%u, expected %u.x: rebuild the plugin "
                         "with the headers of this release",
                         about->abi / 1000, about->abi % 1000, LOOM_ABI / 1000);
    if (about->descriptors == NULL || about->descriptors->struct_size == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "the file contains no plugin: its list of descriptors is empty");
    *ret = about;
    return 0;
}

void plugin_file_default_path(char *ret, size_t bytes)
{
    char program[PATH_MAX - 64] = "", installed[PATH_MAX], real[PATH_MAX], *slash;
    struct stat st;

    if (readlink("/proc/self/exe", program, sizeof program - 1) > 0 &&
        (slash = strrchr(program, '/')) != NULL)
        *slash = '\0';
    snprintf(ret, bytes, "%s/plugins", program);
    if (stat(ret, &st) == 0 && S_ISDIR(st.st_mode)) return;
    snprintf(installed, sizeof installed, "%s/" LOOM_PLUGINS_FROM_BIN, program);
    if (realpath(installed, real) != NULL) snprintf(ret, bytes, "%s", real);
}
