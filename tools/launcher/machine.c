/* This file adapts settings to the addresses of this machine (see launcher.h). */
#include <errno.h>
#include <netdb.h>
#include <unistd.h>

#include "tools/launcher/launcher.h"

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
