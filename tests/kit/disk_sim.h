/* This header provides an in-memory disk with fault injection and simulated power loss.
 *
 * The disk tracks both the page cache and the persistent state. sync() persists a file's bytes, and sync_dir() persists
 * a directory's entries. After a power loss, each unsynced 512-byte sector independently survives or is lost. Directory
 * entries roll back to some point since the last sync_dir(), as in a journaling file system. A seed determines the
 * outcome.
 *
 * Thread: Any thread may call these functions. */
#ifndef TESTS_KIT_DISK_SIM_H
#define TESTS_KIT_DISK_SIM_H

#include "plugins/internal/common/disk.h"

enum disk_sim_call {
    SIM_OPEN,
    SIM_READ,
    SIM_WRITE,
    SIM_SYNC,
    SIM_SYNC_DIR,
    SIM_RESIZE,
    SIM_RENAME,
    SIM_UNLINK,
    SIM_MAKE_DIR,
    SIM_LIST,
    SIM_ANY /* Any call that modifies the disk. */
};
#define SIM_SHORT 1 /* Injected result: the call transfers only half of the bytes. */

struct disk_sim;
struct disk_sim *disk_sim_new(void);
void disk_sim_free(struct disk_sim *sim);
struct disk *disk_sim_disk(struct disk_sim *sim);
/* disk_sim_clone() duplicates the disk. The files keep their identity, so the WAL does not detect them as copies. */
struct disk_sim *disk_sim_clone(struct disk_sim *sim);

/* disk_sim_fail() makes `times` consecutive calls of this kind return rc, starting with the k-th from now (1 is the
 * next). rc is a negative errno or SIM_SHORT. */
void disk_sim_fail(struct disk_sim *sim, enum disk_sim_call call, uint64_t k, uint64_t times, int rc);
/* disk_sim_calls() returns the number of calls of this kind so far. */
uint64_t disk_sim_calls(struct disk_sim *sim, enum disk_sim_call call);
/* disk_sim_hold() blocks every sync() while held is true. */
void disk_sim_hold(struct disk_sim *sim, bool held);
/* disk_sim_capacity() limits the total bytes in files. The default is SIZE_MAX. */
void disk_sim_capacity(struct disk_sim *sim, uint64_t bytes);
uint64_t disk_sim_used(struct disk_sim *sim);

/* disk_sim_cut() schedules a power loss at the k-th modifying call. Every call then returns -EIO until
 * disk_sim_reboot() determines which data survives. A reboot invalidates all descriptors. */
void disk_sim_cut(struct disk_sim *sim, uint64_t k);
bool disk_sim_dark(struct disk_sim *sim);
void disk_sim_reboot(struct disk_sim *sim, uint64_t seed);
/* disk_sim_restart() is the alternative to disk_sim_reboot() that simulates a killed process. No data is lost, and
 * unsynced data stays unsynced. */
void disk_sim_restart(struct disk_sim *sim);

/* ---- looking at files, and making them ---------------------------------------------------------- */

/* disk_sim_data() returns a file's current bytes for inspection or corruption, or NULL if the file does not exist. */
char *disk_sim_data(struct disk_sim *sim, const char *path, size_t *ret_bytes);
/* disk_sim_put() creates or replaces a synced file. The file has a new identity, like a copy. */
void disk_sim_put(struct disk_sim *sim, const char *path, const void *at, size_t bytes);
/* disk_sim_find() returns the i-th path, in name order, that contains part, or NULL. The result is valid until a
 * directory entry changes. */
const char *disk_sim_find(struct disk_sim *sim, const char *part, size_t i);

#endif
