/* This file adapts settings to the addresses and the memory of this machine (see launcher.h). */
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <unistd.h>

#include "core/base/cgroup.h"
#include "tools/launcher/launcher.h"

#define PROCESS_OVERHEAD_MIB 24u

const char *machine_resolve(const char *word, const char *origin)
{
    bool is_optional = *word == '-';
    const char *host = word + is_optional;
    const struct addrinfo hints = {.ai_family = strchr(host, ':') != NULL ? AF_INET6 : AF_INET,
                                   .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    char numeric[NI_MAXHOST];

    if (strcmp(host, "*") == 0) host = "0.0.0.0";
    if (strcmp(host, "::*") == 0) host = "::";
    int rc = getaddrinfo(host, "0", &hints, &found);

    if (rc == 0)
        rc = getnameinfo(found->ai_addr, found->ai_addrlen, numeric, sizeof numeric, NULL, 0,
                         NI_NUMERICHOST);
    if (rc != 0) launcher_fail("%s: cannot resolve %s: %s", origin, host, gai_strerror(rc));
    int fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd < 0 && errno == EAFNOSUPPORT) return NULL;
    bool is_missing = is_optional && fd >= 0 && bind(fd, found->ai_addr, found->ai_addrlen) != 0 &&
                      errno == EADDRNOTAVAIL;

    if (fd >= 0) close(fd);
    return is_missing ? NULL : launcher_format("%s", numeric);
}

void machine_fit_max_memory(uint64_t bytes, const char *origin)
{
    const uint64_t container_mib = cgroup_read("").memory_bytes >> 20;

    /* The node reports a container that is too small for any data. */
    if (container_mib < 2 * PROCESS_OVERHEAD_MIB) return;
    const uint64_t fitting_mib = container_mib * 3 / 4 - PROCESS_OVERHEAD_MIB;

    if (strcmp(settings_get("eviction.policy"), "noeviction") == 0 || bytes <= fitting_mib << 20)
        return;
    launcher_log("warning: %s is lowered to %" PRIu64 " MiB, so that keys are evicted "
                 "before the container of %" PRIu64 " MiB is full. Give it more memory",
                 origin, fitting_mib, container_mib);
    settings_put("storage.max_memory", launcher_format("%" PRIu64 "MiB", fitting_mib), origin);
}
