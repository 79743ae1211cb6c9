/* confine.h - the process gives up what a cache has no use for, in whichever runtime it is started.
 *
 * It can gain no privilege by running a program, keeps of root's capabilities only those for files
 * and low ports, and gets EPERM from the system calls that administer the machine or reach into
 * other processes (a seccomp filter).  That holds for plugins and children too, and cannot be
 * undone.  The filter lists what is denied, so that plugins work: docs/security/README.md.
 */
#ifndef CORE_SERVER_CONFINE_H
#define CORE_SERVER_CONFINE_H

#include "core/base/error.h"

/* confine_process - before the node's threads start: capabilities are each thread's own.
 * LOOM_E_UNSUPPORTED: the kernel, or what stands in for it, has refused a part.  [init] */
int confine_process(struct error *error);

#endif
