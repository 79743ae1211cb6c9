/* disk_sim.h - a disk in memory that fails when it is told to, and whose power can be cut.
 *
 * It keeps two pictures: what the kernel has, and what is on the platter.  sync() brings a file's
 * bytes from one to the other, sync_dir() the names of a folder.  A power cut loses what is only in
 * the first: of the bytes, each sector of 512 for itself survives or does not; of the names, what
 * happened last is gone, back to some moment since the last sync_dir (as file systems with a journal
 * do it).  Which, a seed says.
 *
 * Thread: [any-thread].
 */
#ifndef TESTS_KIT_DISK_SIM_H
#define TESTS_KIT_DISK_SIM_H

#include "core/base/disk.h"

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
    SIM_ANY /* of those that change something */
};
#define SIM_SHORT 1 /* a result: the call does half of what it should */

struct disk_sim;
struct disk_sim *disk_sim_new(void);
void disk_sim_free(struct disk_sim *sim);
struct disk *disk_sim_disk(struct disk_sim *sim);
/* disk_sim_clone - the same files, the very same: what is told from a copy is no copy here. */
struct disk_sim *disk_sim_clone(struct disk_sim *sim);

/* disk_sim_fail - the k-th such call from now on (1: the next) returns rc, a negative errno or
 * SIM_SHORT; times of them in a row. */
void disk_sim_fail(struct disk_sim *sim, enum disk_sim_call call, uint64_t k, uint64_t times, int rc);
uint64_t disk_sim_calls(struct disk_sim *sim, enum disk_sim_call call); /* so far */
/* disk_sim_hold - every sync() waits until it is let go. */
void disk_sim_hold(struct disk_sim *sim, bool held);
/* disk_sim_capacity - bytes that files may have written; SIZE_MAX at first. */
void disk_sim_capacity(struct disk_sim *sim, uint64_t bytes);
uint64_t disk_sim_used(struct disk_sim *sim);

/* disk_sim_cut - the power goes at the k-th call that changes something; from then on every call is
 * -EIO, until disk_sim_reboot() has decided what is left.  Descriptors are void then. */
void disk_sim_cut(struct disk_sim *sim, uint64_t k);
bool disk_sim_dark(struct disk_sim *sim);
void disk_sim_reboot(struct disk_sim *sim, uint64_t seed);
/* disk_sim_restart - instead of that: only the process was killed.  Nothing is lost, and what was not
 * synced still is not. */
void disk_sim_restart(struct disk_sim *sim);

/* ---- looking at files, and making them ---------------------------------------------------------- */

/* disk_sim_data - a file's bytes as they are, to be looked at or spoilt; NULL: there is none. */
char *disk_sim_data(struct disk_sim *sim, const char *path, size_t *ret_bytes);
/* disk_sim_put - a new file (replacing an old one), synced; somebody's copy, that is. */
void disk_sim_put(struct disk_sim *sim, const char *path, const void *at, size_t bytes);
/* disk_sim_find - the i-th path, by name, that contains this; NULL.  Good until names change. */
const char *disk_sim_find(struct disk_sim *sim, const char *part, size_t i);

#endif
