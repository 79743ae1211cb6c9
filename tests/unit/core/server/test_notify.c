/* This file tests the notifications to a service manager such as systemd. */
#include "core/server/notify.h"

#include <criterion/criterion.h>
#include <criterion/new/assert.h>
#include <poll.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* A socket such as systemd's; named: what NOTIFY_SOCKET says. */
static int manager_open(const char *named)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    size_t n = strlen(named);
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0);

    memcpy(at.sun_path, named, n);
    if (*named == '@') at.sun_path[0] = '\0';
    cr_assert(fd >= 0 &&
              bind(fd, (struct sockaddr *)&at, (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n)) == 0);
    setenv("NOTIFY_SOCKET", named, 1);
    return fd;
}

static void heard(int fd, const char *want)
{
    struct pollfd one = {.fd = fd, .events = POLLIN};
    char output[200] = "";

    cr_assert(poll(&one, 1, 5000) == 1);
    cr_assert(recv(fd, output, sizeof output - 1, 0) > 0);
    cr_expect(eq(str, output, (char *)want));
}

Test(notify, no_socket_is_configured)
{
    struct error error = {0};

    unsetenv("NOTIFY_SOCKET");
    cr_expect(notify_send(NOTIFY_READY, &error) == 0);
    setenv("NOTIFY_SOCKET", "", 1);
    cr_expect(notify_send(NOTIFY_READY, &error) == 0);
}

Test(notify, a_socket_in_a_directory)
{
    char directory[] = "/tmp/loomcache-notify-XXXXXX", path[80];
    struct error error = {0};
    int fd;

    cr_assert(mkdtemp(directory) != NULL);
    snprintf(path, sizeof path, "%s/socket", directory);
    fd = manager_open(path);
    cr_expect(notify_send(NOTIFY_READY, &error) == 0, "%s", error.text);
    heard(fd, "READY=1\nSTATUS=serving");
    cr_expect(notify_send(NOTIFY_STOPPING, &error) == 0, "%s", error.text);
    heard(fd, "STOPPING=1\nSTATUS=stopping");
    close(fd);
    unlink(path);
    rmdir(directory);
}

Test(notify, a_socket_without_a_directory)
{
    struct error error = {0};
    char name[60];
    int fd;

    snprintf(name, sizeof name, "@loomcache-test-%d", (int)getpid());
    fd = manager_open(name);
    cr_expect(notify_send("READY=1", &error) == 0, "%s", error.text);
    heard(fd, "READY=1");
    close(fd);
}

Test(notify, a_manager_that_is_not_there)
{
    struct error error = {0};
    char far[200];

    setenv("NOTIFY_SOCKET", "/nonexistent/socket", 1);
    cr_expect(notify_send("READY=1", &error) == LOOM_E_IO);
    cr_expect(strstr(error.text, "No such file or directory") != NULL, "%s", error.text);
    setenv("NOTIFY_SOCKET", "vsock:2:3", 1);
    cr_expect(notify_send("READY=1", &error) == LOOM_E_IO);
    cr_expect(strstr(error.text, "expected /path or @name") != NULL, "%s", error.text);
    memset(far, 'x', sizeof far - 1);
    far[0] = '/';
    far[sizeof far - 1] = '\0';
    setenv("NOTIFY_SOCKET", far, 1);
    cr_expect(notify_send("READY=1", &error) == LOOM_E_IO);
}
