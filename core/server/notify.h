/* notify.h - tells the service manager that started this process how it is: systemd's protocol of
 * datagrams to the socket in NOTIFY_SOCKET (sd_notify(3), "Standalone Implementations"), without
 * its library.
 */
#ifndef CORE_SERVER_NOTIFY_H
#define CORE_SERVER_NOTIFY_H

#include "core/base/error.h"

#define NOTIFY_READY "READY=1\nSTATUS=serving"
#define NOTIFY_STOPPING "STOPPING=1\nSTATUS=stopping"

/* notify_send - hands over lines such as NOTIFY_READY; waits a second at most.  Without
 * NOTIFY_SOCKET there is no manager to tell: 0.  LOOM_E_IO: it was not taken.
 * Thread: any; calls getenv(). */
int notify_send(const char *lines, struct error *error);

#endif
