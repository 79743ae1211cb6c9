/* This header reads the memory limit and the CPU quota of the control group (cgroup) in which the
 * process runs. Container engines and systemd use cgroups to enforce their limits.
 *
 * Both cgroup v1 and cgroup v2 are supported. The limit of a parent also binds its children, so the
 * result is the lowest limit of the process's own cgroup and of all its visible ancestors. A file
 * that is missing or malformed counts as no limit.
 *
 * Thread: any. A call reads a few small files, so it is meant for startup. */
#ifndef CORE_BASE_CGROUP_H
#define CORE_BASE_CGROUP_H

#include <stdint.h>

struct cgroup_limits {
    uint64_t memory_bytes; /* The memory limit, or 0 if there is none. */
    uint32_t n_cpus;       /* The CPU quota in processors, rounded up, or 0 if there is none. */
};

/* cgroup_read() returns the limits of this process. root is put before every path, so it is "" for
 * the real file system. */
struct cgroup_limits cgroup_read(const char *root);

#endif
