/* This file implements the sandbox: it drops capabilities and installs a seccomp filter (see
 * sandbox.h). */
#include "core/server/sandbox.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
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

/* These capabilities are kept, because the operator may run the node as root in order to access
 * other users' files, bind a low port or use the reserved blocks of a disk. */
#define KEPT_CAPABILITIES                                                                          \
    (1u << CAP_CHOWN | 1u << CAP_DAC_OVERRIDE | 1u << CAP_FOWNER | 1u << CAP_NET_BIND_SERVICE |    \
     1u << CAP_SYS_RESOURCE)

/* restart_allocator_thread() restarts jemalloc's background thread. That thread started before
 * main() with all capabilities. The new thread inherits the caller's reduced set. */
static void restart_allocator_thread(void)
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
    /* capset() is skipped if there is nothing to drop, because systemd's filter denies it. */
    if (memcmp(had, kept, sizeof had) == 0) return 0;
    if (syscall(SYS_capset, &header, kept) != 0) return -1;
    restart_allocator_thread();
    return 0;
}

#ifdef OWN_ARCH
#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define IF(test, value, n_then, n_else) BPF_JUMP(BPF_JMP | (test) | BPF_K, value, n_then, n_else)
#define ALLOW BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
#define FAIL(errno_) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (errno_))
#define DENY(name) IF(BPF_JEQ, SYS_##name, 0, 1), FAIL(EPERM)
/* This bit marks x32 system calls, which are the same calls under other numbers. */
#define OTHER_ABI 0x40000000u
#define NAMESPACES                                                                                 \
    (CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID |  \
     CLONE_NEWNET)

/* The kernel caches the result for each system call that the filter decides by its number alone.
 * The length of the filter therefore does not slow down read() and write(). */
/* clang-format off */
static struct sock_filter filter[] = {
    LOAD(arch), IF(BPF_JEQ, OWN_ARCH, 1, 0), FAIL(EPERM),
    LOAD(nr), IF(BPF_JGE, OTHER_ABI, 0, 1), FAIL(EPERM),
#ifndef HAS_LEAK_CHECK /* LeakSanitizer needs ptrace() to stop the threads. */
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
    /* A filter cannot inspect the flags of clone3(). ENOSYS makes libc fall back to clone(). */
    IF(BPF_JEQ, SYS_clone3, 0, 1), FAIL(ENOSYS),
    IF(BPF_JEQ, SYS_clone, 0, 4),
        LOAD(args[0]), IF(BPF_JSET, NAMESPACES, 0, 1), FAIL(EPERM), ALLOW,
    IF(BPF_JEQ, SYS_socket, 0, 6),
        LOAD(args[0]), IF(BPF_JEQ, AF_INET, 4, 0), IF(BPF_JEQ, AF_INET6, 3, 0),
        IF(BPF_JEQ, AF_UNIX, 2, 0), IF(BPF_JEQ, AF_NETLINK, 1, 0), FAIL(EAFNOSUPPORT),
    ALLOW,
};
/* clang-format on */

/* SECCOMP_FILTER_FLAG_SPEC_ALLOW is set because older kernels otherwise enable a costly
 * speculative-execution mitigation for sandboxed processes. */
static int install_filter(void)
{
    const struct sock_fprog program = {sizeof filter / sizeof *filter, filter};

    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                        SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_SPEC_ALLOW, &program);
}
#else
static int install_filter(void)
{
    errno = ENOSYS; /* No filter has been written for this CPU architecture. */
    return -1;
}
#endif

int sandbox_enter(struct error *error)
{
    int rc = 0;

    if (drop_capabilities() != 0)
        rc = error_set(error, LOOM_E_UNSUPPORTED, "cannot drop capabilities: %s", strerror(errno));
    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0 || install_filter() != 0)
        rc = error_set(error, LOOM_E_UNSUPPORTED, "cannot install the seccomp filter: %s",
                       strerror(errno));
    return rc;
}
