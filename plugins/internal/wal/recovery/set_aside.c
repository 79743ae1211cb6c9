/* This file moves the files of a data directory to its subdirectory set-aside (set_aside.h). */
#include "plugins/internal/wal/recovery/set_aside.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/log.h"

#define REQUEST_FILE "set-aside-requested"
#define PATH_BYTES 4096

struct move {
    struct disk *disk;
    const char *dir;
    char aside[PATH_BYTES];
    int rc; /* The first failure, as a negative errno. */
};

static int join_path(char ret[PATH_BYTES], const char *dir, const char *name)
{
    return snprintf(ret, PATH_BYTES, "%s/%s", dir, name) < PATH_BYTES ? 0 : -ENAMETOOLONG;
}

static int delete_file(void *arg, const char *name)
{
    struct move *m = arg;
    char path[PATH_BYTES];

    m->rc = join_path(path, m->aside, name);
    if (m->rc == 0) m->rc = m->disk->ops->unlink(m->disk, path);
    return m->rc;
}

/* move_file() leaves directories, such as lost+found, in place. */
static int move_file(void *arg, const char *name)
{
    struct move *m = arg;
    char from[PATH_BYTES], to[PATH_BYTES];

    if (strcmp(name, "lock") == 0 || strcmp(name, REQUEST_FILE) == 0) return 0;
    m->rc = join_path(from, m->dir, name);
    if (m->rc == 0) m->rc = join_path(to, m->aside, name);
    if (m->rc != 0) return m->rc;
    int fd = m->disk->ops->open(m->disk, from, DISK_DIRECTORY);

    if (fd >= 0) m->disk->ops->close(m->disk, fd);
    else if (fd == -ENOTDIR) m->rc = m->disk->ops->rename(m->disk, from, to);
    else if (fd != -EACCES) m->rc = fd;
    return m->rc;
}

/* visit_files() creates the subdirectory, and calls visit() for each file of one of the two
 * directories. It returns 0 or a negative errno. */
static int visit_files(const struct replica *r, bool are_aside, int (*visit)(void *, const char *))
{
    struct move m = {.disk = r->disk, .dir = r->dir};
    int rc = join_path(m.aside, r->dir, SET_ASIDE_DIR);

    if (rc == 0) rc = r->disk->ops->make_dir(r->disk, m.aside);
    if (rc == 0) rc = r->disk->ops->list(r->disk, are_aside ? m.aside : r->dir, visit, &m);
    if (rc == 0) rc = m.rc;
    if (rc == 0) rc = r->disk->ops->sync_dir(r->disk, m.aside);
    return rc == 0 ? r->disk->ops->sync_dir(r->disk, r->dir) : rc;
}

static int set_aside_failed(const struct replica *r, int rc, struct error *error)
{
    return error_set(error, LOOM_E_IO,
                     "cannot move the files of %s to its subdirectory " SET_ASIDE_DIR
                     ": %s. Empty the data directory, and start the node again",
                     r->dir, strerror(-rc));
}

int set_aside_request(const struct replica *r, struct error *error)
{
    int rc = visit_files(r, true, delete_file);

    if (rc == 0) rc = disk_replace(r->disk, r->dir, REQUEST_FILE, "1\n", 2, NULL);
    return rc == 0 ? 0 : set_aside_failed(r, rc, error);
}

int set_aside_if_requested(const struct replica *r, struct error *error)
{
    char path[PATH_BYTES], version;
    ssize_t bytes = disk_read_file(r->disk, r->dir, REQUEST_FILE, &version, 1);

    if (bytes == -ENOENT) return 0;
    int rc = bytes < 0 ? (int)bytes : visit_files(r, false, move_file);

    if (rc == 0) rc = join_path(path, r->dir, REQUEST_FILE);
    if (rc == 0) rc = r->disk->ops->unlink(r->disk, path);
    if (rc == 0) rc = r->disk->ops->sync_dir(r->disk, r->dir);
    if (rc != 0) return set_aside_failed(r, rc, error);
    LOG_WARN("replica",
             "starting as a new node: the previous data is in %s/" SET_ASIDE_DIR
             ". Keep that directory until loomctl doctor reports no problem",
             r->dir);
    return 0;
}
