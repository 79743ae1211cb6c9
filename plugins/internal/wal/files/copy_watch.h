/* A copy watch detects that another program, such as tar, is copying the data directory.
 *
 * Such a program lists the directory once and then opens each file once. Its copy is usable if the
 * files that were needed at its start remain until it has read them. Keeping only those files takes
 * a bounded amount of space, however much is written meanwhile.
 *
 * The watch uses inotify to see which segments and snapshot files are opened. A copy begins when
 * another program opens one. It ends when no file has been opened for a given time. A file that is
 * opened a second time, or that is newer than the copy, marks the beginning of the next copy.
 *
 * inotify does not name the process. The node must therefore open its own files through
 * copy_watch_disk(), which records them. A process can have only one watch.
 *
 * Thread: The caller provides the locking for a watch. Any thread may use copy_watch_disk().
 * Cost: copy_watch_poll() is one system call if nothing happened, and never waits for the disk. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_COPY_WATCH_H
#define PLUGINS_INTERNAL_WAL_FILES_COPY_WATCH_H

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"

struct copy_watch;
enum copy_change { COPY_UNCHANGED, COPY_BEGAN, COPY_ENDED };

/* copy_watch_disk() returns disk_owned(), wrapped so that the watch ignores its opens. */
struct disk *copy_watch_disk(void);
/* copy_watch_open() starts to watch dir. A copy ends after quiet_ms in which it opens no file.
 * Errors: LOOM_E_NOMEM; LOOM_E_IO if inotify is not available. */
int copy_watch_open(const char *dir, uint64_t quiet_ms, struct copy_watch **ret,
                    struct error *error);
void copy_watch_close(struct copy_watch *watch); /* watch may be NULL. */
/* copy_watch_poll() returns the change since its last call. now_ms is a monotonic time. */
enum copy_change copy_watch_poll(struct copy_watch *watch, uint64_t now_ms);

#endif
