/* This header reads the memory limit and the CPU quota of the control group (cgroup) in which the
 * process runs. Container engines and systemd use cgroups to enforce their limits.
 *
 * Both cgroup v1 and cgroup v2 are supported. The limit of a parent also binds its children, so the
 * result is the lowest limit of the process's own cgroup and of all its visible ancestors. A file
 * that is missing or malformed counts as no limit.
 *
 * Thread: any. A call reads a few small files. */
#ifndef CORE_BASE_CGROUP_H
#define CORE_BASE_CGROUP_H

#include <stdint.h>

struct cgroup_limits {
    uint64_t memory_bytes; /* The memory limit, or 0 if there is none. */
    uint32_t n_cpus;       /* The CPU quota in processors, rounded up, or 0 if there is none. */
    bool counts_sockets;   /* True if socket buffers count towards the limit, as they do in v2. */
    char memory_dir[512];  /* The directory of the cgroup that has the memory limit. */
};

/* cgroup_read() returns the limits of this process. root is put before every path, so it is "" for
 * the real file system. */
struct cgroup_limits cgroup_read(const char *root);
/* cgroup_socket_bytes() returns the socket buffers that count towards the memory limit. */
uint64_t cgroup_socket_bytes(const struct cgroup_limits *limits);

#endif
