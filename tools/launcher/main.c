/* The program loomcache-launcher chooses a front end by the name under which it runs, or else by
 * its first argument. This file also implements the messages of launcher.h. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "core/base/version.h"
#include "tools/launcher/launcher.h"

#define READ_MAX_BYTES (16u << 20)

/* tools/CMakeLists.txt creates a symbolic link for each name. */
static const struct {
    const char *name;
    void (*run)(int argc, char **argv);
} front_ends[] = {
    {"redis-server", redis_main}, {"valkey-server", redis_main}, {"memcached", memcached_main}};

const char *launcher_name = "loomcache-launcher";

LOOM_PRINTF(1, 0) static void print_line(const char *format, va_list args)
{
    struct text line = {0};

    text_add_va(&line, format, args);
    fprintf(stderr, "%s: %s\n", launcher_name, line.failed ? format : line.at);
    text_free(&line);
}

void launcher_log(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    print_line(format, args);
    va_end(args);
}

void launcher_fail(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    print_line(format, args);
    va_end(args);
    _exit(1);
}

void launcher_finish(void)
{
    if (fflush(stdout) != 0 || ferror(stdout))
        launcher_fail("cannot write to standard output: %s", strerror(errno));
    _exit(0);
}

char *launcher_string(struct text *text)
{
    text_add_bytes(text, "", 1);
    if (text->failed) launcher_fail("out of memory");
    char *string = text->at;

    *text = (struct text){0};
    return string;
}

char *launcher_format(const char *format, ...)
{
    struct text text = {0};
    va_list args;

    va_start(args, format);
    text_add_va(&text, format, args);
    va_end(args);
    return launcher_string(&text);
}

char *launcher_read(int fd, const char *name)
{
    struct text text = {0};
    char block[4096];
    ssize_t n;

    while ((n = read(fd, block, sizeof block)) > 0) {
        if (text.used > READ_MAX_BYTES || memchr(block, '\0', (size_t)n) != NULL)
            launcher_fail("cannot read %s: expected at most 16 MiB of text", name);
        text_add_bytes(&text, block, (size_t)n);
    }
    if (n < 0) launcher_fail("cannot read %s: %s", name, strerror(errno));
    close(fd);
    return launcher_string(&text);
}

static void on_stop_signal(int number) { _exit(128 + number); }

static void prepare_process(void)
{
    /* A closed standard stream must not be taken by a file that the node needs. */
    int fd;

    do fd = open("/dev/null", O_RDWR);
    while (fd >= 0 && fd <= STDERR_FILENO);
    if (fd >= 0) close(fd);
    /* The first process of a container does not receive a signal without a handler. */
    signal(SIGTERM, on_stop_signal);
    signal(SIGINT, on_stop_signal);
    signal(SIGHUP, SIG_IGN);
    signal(SIGCHLD, SIG_DFL);
}

/* hide_arguments() replaces the arguments with copies, so that ps shows no password during an
 * import. */
static void hide_arguments(int argc, char **argv)
{
    for (int i = 0; i < argc; i++) {
        char *original = argv[i];

        argv[i] = launcher_format("%s", original);
        explicit_bzero(original, strlen(original));
    }
}

int main(int argc, char **argv)
{
    prepare_process();
    for (int at = 0; at < 2 && at < argc; at++)
        for (size_t i = 0; i < sizeof front_ends / sizeof *front_ends; i++) {
            const char *slash = strrchr(argv[at], '/');

            if (strcmp(slash != NULL ? slash + 1 : argv[at], front_ends[i].name) != 0) continue;
            launcher_name = front_ends[i].name;
            hide_arguments(argc - at - 1, argv + at + 1);
            front_ends[i].run(argc - at - 1, argv + at + 1);
        }
    if (argc == 2 && strcmp(argv[1], "--version") == 0) {
        printf("loomcache-launcher %s (%s)\n", LOOM_VERSION, version_commit);
        launcher_finish();
    }
    fputs("Usage: loomcache-launcher SERVER [ARGUMENT...]\n\n"
          "Starts LoomCache with the arguments of another server. SERVER is one of:\n",
          stderr);
    for (size_t i = 0; i < sizeof front_ends / sizeof *front_ends; i++)
        fprintf(stderr, "  %s\n", front_ends[i].name);
    return 2;
}
