/* This header reports the node's state to the service manager that started the process. It
 * implements systemd's protocol of datagrams to NOTIFY_SOCKET without libsystemd (see "Standalone
 * Implementations" in sd_notify(3)). */
#ifndef CORE_SERVER_NOTIFY_H
#define CORE_SERVER_NOTIFY_H

#include "core/base/error.h"

#define NOTIFY_READY "READY=1\nSTATUS=serving"
#define NOTIFY_STOPPING "STOPPING=1\nSTATUS=stopping"

/* notify_send() sends lines such as NOTIFY_READY, and blocks for at most one second. It returns 0
 * on success, and also if NOTIFY_SOCKET is not set. It returns LOOM_E_IO if the message could not
 * be sent.
 * Thread: any. The function calls getenv(). */
int notify_send(const char *lines, struct error *error);

#endif
