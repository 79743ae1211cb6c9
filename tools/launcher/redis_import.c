/* This file runs loomctl import against a private node (see redis.h). */
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/launcher/redis.h"

#define POLL_US 10000

/* Any user can create an entry in /tmp, so a symbolic link is not followed. */
static void remove_socket_dir(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (fd < 0) return;
    unlinkat(fd, "socket", 0);
    close(fd);
    rmdir(path);
}

/* The socket is not put into dir, because a volume may not support sockets. /dev/shm is writable
 * even in a read-only container. The name identifies dir, which the caller has locked, so an
 * existing directory with such a name was left by an import that was killed. */
static const char *make_socket_dir(void)
{
    static const char *const parents[] = {"/dev/shm", "/tmp"};
    struct stat dir;

    if (stat(".", &dir) != 0) launcher_fail("cannot access dir: %s", strerror(errno));
    for (size_t i = 0; i < sizeof parents / sizeof *parents; i++) {
        const char *prefix = launcher_format("%s/loomcache-import.%ju.%ju.", parents[i],
                                             (uintmax_t)dir.st_dev, (uintmax_t)dir.st_ino);
        char *path = launcher_format("%sXXXXXX", prefix);
        glob_t left;

        if (glob(launcher_format("%s*", prefix), 0, NULL, &left) == 0)
            for (size_t k = 0; k < left.gl_pathc; k++) remove_socket_dir(left.gl_pathv[k]);
        if (mkdtemp(path) != NULL) return path;
    }
    launcher_fail("cannot create a directory in /dev/shm or /tmp: %s", strerror(errno));
}

/* private_environment() omits the variables that would open a port, limit the data, ask for a
 * password or notify systemd. It keeps the plugins, and the layout of the data directory. */
static char *const *private_environment(void)
{
    struct text kept = {0};

    for (char **at = environ; *at != NULL; at++) {
        struct loom_slice entry = slice_of_text(*at);

        if (slice_begins(entry, "LOOMCACHE_PLUGINS_") ||
            slice_begins(entry, "LOOMCACHE_PERSISTENCE_") ||
            slice_begins(entry, "LOOMCACHE_CLUSTER_GROUPS=") ||
            slice_begins(entry, "LOOMCACHE_STORAGE_PARTITIONS=") ||
            !(slice_begins(entry, "LOOMCACHE_") || slice_begins(entry, "LOOMCTL_") ||
              slice_begins(entry, "NOTIFY_SOCKET=")))
            text_add_bytes(&kept, at, sizeof *at);
    }
    const char *renames = settings_get("launcher.renames"); /* An AOF has the new names. */

    if (renames != NULL)
        text_add_bytes(&kept, &(char *){launcher_format("LOOMCTL_SOURCE_RENAMES=%s", renames)},
                       sizeof(char *));
    text_add_bytes(&kept, &(char *){NULL}, sizeof(char *));
    return (void *)launcher_string(&kept);
}

static bool node_serves_data(const char *socket_path)
{
    static const char line[] = "DBSIZE\r\n";
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char reply[256];

    if (fd < 0) launcher_fail("cannot create a socket: %s", strerror(errno));
    snprintf(to.sun_path, sizeof to.sun_path, "%s", socket_path);
    bool succeeds = connect(fd, (struct sockaddr *)&to, sizeof to) == 0 &&
                    send(fd, line, strlen(line), MSG_NOSIGNAL) == (ssize_t)strlen(line) &&
                    read(fd, reply, sizeof reply) > 0 && *reply != '-';

    close(fd);
    return succeeds;
}

/* Only its container limits the private node, because Redis loads all of its data too. The real
 * node applies maxmemory afterwards. */
static pid_t spawn_private_node(const char *target, const char *policy, const char *socket_path,
                                char *const *environment)
{
    const char *const argv[] = {"loomcache",
                                launcher_format("--set=persistence.dir=%s", target),
                                launcher_format("--set=server.admin_socket=%s", socket_path),
                                "--set=server.port=0",
                                "--set=health.port=0",
                                "--set=exporter.plugins=",
                                "--set=server.persistence_enabled=true",
                                "--set=persistence.sync=never",
                                "--set=persistence.retain=0",
                                "--set=persistence.stall_timeout=1h",
                                "--set=storage.max_memory=0",
                                launcher_format("--set=eviction.policy=%s", policy),
                                "--set=server.command_timeout=0",
                                "--set=server.transaction_max=0",
                                "--set=log.level=warn",
                                NULL};

    return node_spawn(argv, environment, STDERR_FILENO);
}

/* wait_until_ready() returns false if the node exits, and leaves its status to node_succeeds(). */
static bool wait_until_ready(pid_t node, const char *socket_path)
{
    while (!node_serves_data(socket_path)) {
        siginfo_t ended = {0};

        if (waitid(P_PID, (id_t)node, &ended, WEXITED | WNOHANG | WNOWAIT) != 0 ||
            ended.si_pid != 0)
            return false;
        usleep(POLL_US);
    }
    return true;
}

bool redis_import(const char *source, const char *target, const char *policy)
{
    bool evicts = strcmp(policy, "noeviction") != 0;
    const char *socket_dir = make_socket_dir();
    const char *socket_path = launcher_format("%s/socket", socket_dir);
    const char *const loomctl[] = {
        "loomctl", "--host", socket_path, "import", source, evicts ? "--evict" : NULL, NULL};
    char *const *environment = private_environment();
    pid_t node = spawn_private_node(target, policy, socket_path, environment);
    bool is_complete = wait_until_ready(node, socket_path) &&
                       node_succeeds(node_spawn(loomctl, environment, STDERR_FILENO));

    kill(node, SIGTERM);
    is_complete &= node_succeeds(node);
    remove_socket_dir(socket_dir);
    return is_complete;
}
