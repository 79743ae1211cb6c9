/* confine.c - see confine.h. */
#include "core/server/confine.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifdef LOOM_JEMALLOC
#include <jemalloc/jemalloc.h>
#endif

#if defined(__x86_64__) && !defined(__ILP32__)
#define OWN_ARCH AUDIT_ARCH_X86_64
#elif defined(__aarch64__) && !defined(__AARCH64EB__)
#define OWN_ARCH AUDIT_ARCH_AARCH64
#endif

#if defined(__SANITIZE_ADDRESS__)
#define HAS_LEAK_CHECK
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define HAS_LEAK_CHECK
#endif
#endif

/* Root may have been chosen for these: others' files, a low port, the last blocks of a disk. */
#define KEPT_CAPABILITIES                                                                          \
    (1u << CAP_CHOWN | 1u << CAP_DAC_OVERRIDE | 1u << CAP_FOWNER | 1u << CAP_NET_BIND_SERVICE |    \
     1u << CAP_SYS_RESOURCE)

/* The allocator has started a thread before main(); a new one has the caller's capabilities. */
static void renew_allocator_thread(void)
{
#ifdef LOOM_JEMALLOC
    bool was_on = false, off = false;
    size_t bytes = sizeof was_on;

    if (mallctl("background_thread", &was_on, &bytes, &off, sizeof off) == 0 && was_on)
        mallctl("background_thread", NULL, NULL, &was_on, sizeof was_on);
#endif
}

static int drop_capabilities(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct had[2] = {{0}}, kept[2] = {{0}};

    if (syscall(SYS_capget, &header, had) != 0) return -1;
    kept[0].permitted = had[0].permitted & KEPT_CAPABILITIES;
    kept[0].effective = had[0].effective & KEPT_CAPABILITIES;
    kept[0].inheritable = had[0].inheritable & KEPT_CAPABILITIES;
    /* Only if there is something to drop: systemd's filter denies the call. */
    if (memcmp(had, kept, sizeof had) == 0) return 0;
    if (syscall(SYS_capset, &header, kept) != 0) return -1;
    renew_allocator_thread();
    return 0;
}

#ifdef OWN_ARCH
#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define IF(test, value, n_then, n_else) BPF_JUMP(BPF_JMP | (test) | BPF_K, value, n_then, n_else)
#define ALLOW BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
#define FAIL(errno_) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (errno_))
#define DENY(name) IF(BPF_JEQ, SYS_##name, 0, 1), FAIL(EPERM)
#define OTHER_ABI 0x40000000u /* x32 has the same calls by other numbers */
#define NAMESPACES                                                                                 \
    (CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID |  \
     CLONE_NEWNET)

/* A call that is judged by its number alone is looked up by the kernel in a table, once it has seen
 * the filter: the length of this costs reads and writes nothing. */
/* clang-format off */
static struct sock_filter filter[] = {
    LOAD(arch), IF(BPF_JEQ, OWN_ARCH, 1, 0), FAIL(EPERM),
    LOAD(nr), IF(BPF_JGE, OTHER_ABI, 0, 1), FAIL(EPERM),
#ifndef HAS_LEAK_CHECK /* which stops the threads with it */
    DENY(ptrace),
#endif
    DENY(process_vm_readv), DENY(process_vm_writev), DENY(pidfd_getfd), DENY(kcmp),
    DENY(mount), DENY(umount2), DENY(pivot_root), DENY(chroot), DENY(open_tree), DENY(move_mount),
    DENY(fsopen), DENY(fsconfig), DENY(fsmount), DENY(fspick), DENY(mount_setattr),
    DENY(open_by_handle_at), DENY(quotactl), DENY(swapon), DENY(swapoff), DENY(fanotify_init),
    DENY(unshare), DENY(setns),
    DENY(init_module), DENY(finit_module), DENY(delete_module), DENY(kexec_load),
    DENY(kexec_file_load), DENY(reboot), DENY(acct), DENY(syslog), DENY(vhangup),
    DENY(sethostname), DENY(setdomainname), DENY(settimeofday), DENY(clock_settime),
    DENY(bpf), DENY(perf_event_open), DENY(userfaultfd), DENY(io_uring_setup),
    DENY(add_key), DENY(request_key), DENY(keyctl),
#ifdef __x86_64__
    DENY(iopl), DENY(ioperm), DENY(modify_ldt), DENY(uselib),
#endif
    /* Its flags are out of a filter's sight; the C library takes clone then. */
    IF(BPF_JEQ, SYS_clone3, 0, 1), FAIL(ENOSYS),
    IF(BPF_JEQ, SYS_clone, 0, 4),
        LOAD(args[0]), IF(BPF_JSET, NAMESPACES, 0, 1), FAIL(EPERM), ALLOW,
    IF(BPF_JEQ, SYS_socket, 0, 6),
        LOAD(args[0]), IF(BPF_JEQ, AF_INET, 4, 0), IF(BPF_JEQ, AF_INET6, 3, 0),
        IF(BPF_JEQ, AF_UNIX, 2, 0), IF(BPF_JEQ, AF_NETLINK, 1, 0), FAIL(EAFNOSUPPORT),
    ALLOW,
};
/* clang-format on */

/* SPEC_ALLOW: else older kernels slow the process down with a mitigation for sandboxed code. */
static int install_filter(void)
{
    const struct sock_fprog program = {sizeof filter / sizeof *filter, filter};

    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                        SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_SPEC_ALLOW, &program);
}
#else
static int install_filter(void)
{
    errno = ENOSYS; /* none is written for this processor */
    return -1;
}
#endif

int confine_process(struct error *error)
{
    int rc = 0;

    if (drop_capabilities() != 0)
        rc = error_set(error, LOOM_E_UNSUPPORTED, "capabilities stay: %s", strerror(errno));
    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0 || install_filter() != 0)
        rc = error_set(error, LOOM_E_UNSUPPORTED, "system calls are not filtered: %s",
                       strerror(errno));
    return rc;
}
