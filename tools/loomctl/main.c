/* The program loomctl runs one administrative command, against a node or on a node's files. */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "core/base/version.h"
#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/client/link.h"
#include "tools/loomctl/commands.h"

static int print_failure(const struct error *error)
{
    fflush(stdout); /* If both streams go to one pipe, the error must follow the output. */
    fprintf(stderr, "loomctl: %s\n", error->text);
    return error->code == LOOM_E_CONFIG ? CTL_USAGE : CTL_FAILED;
}

static int run(const struct ctl_args *args)
{
    struct error error = {0};
    struct link link = {.tls = args->tls, .user = args->user};
    bool offline = ctl_is_offline(args);
    int code = CTL_OK;

    if (!offline &&
        link_open(&link, args->node.host, args->node.port, args->password, &error) != 0) {
        print_failure(&error);
        return CTL_FAILED;
    }
    int rc = args->command->run(offline ? NULL : &link, args, &error);

    if (rc != 0 && rc != CONFIRM_DRY_RUN) code = print_failure(&error);
    link_close(&link);
    return code;
}

/* A connection must not get the number of a closed standard stream, because the node would then
 * execute the output as commands. Writes to the placeholder fail. */
static bool reserve_standard_streams(void)
{
    for (int fd = 0; fd <= STDERR_FILENO; fd++) {
        /* cppcheck-suppress leakReturnValNotUsed ; the placeholder stays open until the exit */
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDONLY | O_CLOEXEC) != fd) return false;
    }
    return true;
}

int main(int argc, char **argv)
{
    struct ctl_args args;
    struct error error = {0};
    int code = CTL_OK;

    if (!reserve_standard_streams()) return CTL_FAILED;
    /* A closed connection or pipe must give an error message instead of killing the program. */
    signal(SIGPIPE, SIG_IGN);
    if (argc == 2 && strcmp(argv[1], "__complete") == 0) completion_offer();
    else if (ctl_args_parse(argc, argv, &args, &error) != 0) return print_failure(&error);
    else if (args.command == NULL) printf("loomctl %s (%s)\n", LOOM_VERSION, version_commit);
    else code = run(&args);
    if (print_json_has_failed()) {
        fputs("loomctl: cannot print the result as JSON: out of memory\n", stderr);
        return CTL_FAILED;
    }
    if (fflush(stdout) != 0 || ferror(stdout)) {
        fputs("loomctl: cannot write to standard output\n", stderr);
        return CTL_FAILED;
    }
    return code;
}
