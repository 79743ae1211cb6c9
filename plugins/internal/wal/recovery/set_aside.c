/* This file moves the files of a data directory to its subdirectory set-aside (set_aside.h). */
#include "plugins/internal/wal/recovery/set_aside.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/log.h"
#include "plugins/internal/common/state_file.h"

#define REQUEST_FILE state_file_name(STATE_FILE_SET_ASIDE)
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
static int visit_files(const struct wal_node *w, bool are_aside, int (*visit)(void *, const char *))
{
    struct move m = {.disk = w->disk, .dir = w->dir};
    int rc = join_path(m.aside, w->dir, SET_ASIDE_DIR);

    if (rc == 0) rc = w->disk->ops->make_dir(w->disk, m.aside);
    if (rc == 0) rc = w->disk->ops->list(w->disk, are_aside ? m.aside : w->dir, visit, &m);
    if (rc == 0) rc = m.rc;
    if (rc == 0) rc = w->disk->ops->sync_dir(w->disk, m.aside);
    return rc == 0 ? w->disk->ops->sync_dir(w->disk, w->dir) : rc;
}

static int set_aside_failed(const struct wal_node *w, int rc, struct error *error)
{
    return error_set(error, LOOM_E_IO,
                     "cannot move the files of %s to its subdirectory " SET_ASIDE_DIR
                     ": %s. Empty the data directory, and start the node again",
                     w->dir, strerror(-rc));
}

int set_aside_request(const struct wal_node *w, struct error *error)
{
    int rc = visit_files(w, true, delete_file);

    if (rc == 0)
        rc = state_file_write(w->disk, w->dir, STATE_FILE_SET_ASIDE, slice_of("", 0), NULL);
    return rc == 0 ? 0 : set_aside_failed(w, rc, error);
}

int set_aside_if_requested(const struct wal_node *w, struct error *error)
{
    char path[PATH_BYTES];
    struct error why;
    int rc = state_file_read(w->disk, w->dir, STATE_FILE_SET_ASIDE, NULL, &why);

    if (rc == STATE_FILE_MISSING) return 0;
    if (rc != 0) return error_set(error, rc, "%s", why.text);
    rc = visit_files(w, false, move_file);
    if (rc == 0) rc = join_path(path, w->dir, REQUEST_FILE);
    if (rc == 0) rc = w->disk->ops->unlink(w->disk, path);
    if (rc == 0) rc = w->disk->ops->sync_dir(w->disk, w->dir);
    if (rc != 0) return set_aside_failed(w, rc, error);
    LOG_WARN("wal",
             "starting as a new node: the previous data is in %s/" SET_ASIDE_DIR
             ". Keep that directory until loomctl doctor reports no problem",
             w->dir);
    return 0;
}
