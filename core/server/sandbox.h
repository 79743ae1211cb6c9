/* This header declares the sandbox, which removes privileges that a cache does not need. It does
 * not depend on a container runtime or a service manager.
 *
 * A sandboxed process cannot gain privileges by executing a program. It keeps only root's
 * capabilities for files and low ports. A seccomp filter returns EPERM for the system calls that
 * administer the machine or access other processes. The sandbox also applies to plugins and child
 * processes, and it cannot be removed. The filter is a deny list, so that third-party plugins keep
 * working (see docs/security/README.md). */
#ifndef CORE_SERVER_SANDBOX_H
#define CORE_SERVER_SANDBOX_H

#include "core/base/error.h"

/* sandbox_enter() puts the process into the sandbox. Call it before the node's threads start,
 * because capabilities are per thread. It returns LOOM_E_UNSUPPORTED if the kernel, or an emulation
 * of it, refused one of the steps.
 * Thread: [init]. */
int sandbox_enter(struct error *error);

#endif
