/* This file has main() of the program loomcache. Depending on the command line, it runs a node,
 * checks or describes the configuration, lists the commands, probes a running node, or prints the
 * help or the version. */
#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <threads.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/version.h"
#include "core/plugin/builds.h"
#include "core/plugin/safety.h"
#include "core/server/config_core.h"
#include "core/server/process.h"
#include "core/server/run.h"
#include "core/server/sandbox.h"
#include "core/server/service.h"
#include "core/server/shutdown.h"
#include "core/server/sizing.h"
#include "core/server/watchdog.h"

#define THREAD_STACK_BYTES (8u << 20)

extern char **environ;

static void print_error(void *arg, enum loom_log_level level, const char *message)
{
    (void)arg, (void)level;
    fprintf(stderr, "loomcache: %s\n", message);
}

static int report_failure(const struct error *error)
{
    print_error(NULL, LOOM_LOG_ERROR, error->text);
    return error->code == LOOM_E_CONFIG ? EXIT_CONFIG : EXIT_START;
}

/* enter_sandbox() treats a failure as a warning only. A container runtime may forbid a seccomp
 * filter because it has installed its own. */
static void enter_sandbox(struct config *config)
{
    struct error error = {0};

    if (config->server.sandbox && sandbox_enter(&error) != 0)
        config_warn(config, "the sandbox ([server] sandbox) is incomplete: %s", error.text);
}

/* Threads would take the size of their stack from `ulimit -s`, but a script may need 2 MiB. */
static void set_thread_stack_size(void)
{
    pthread_attr_t attributes;

    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, THREAD_STACK_BYTES);
    pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
}

/* This definition replaces that of libc, so that it also covers the threads of plugins and their
 * libraries. A sanitizer has its own. */
#if !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)
LOOM_EXPORT int pthread_create(pthread_t *ret, const pthread_attr_t *attributes,
                               void *(*run)(void *), void *arg)
{
    typeof(pthread_create) *create;

    *(void **)&create = dlsym(RTLD_NEXT, "pthread_create");
    if (safety_hooks.create_thread == NULL) return create(ret, attributes, run, arg);
    return safety_hooks.create_thread(create, ret, attributes, run, arg);
}

/* That of libc would not call the function above. Both kinds of result are in the same register. */
LOOM_EXPORT int thrd_create(thrd_t *ret, thrd_start_t run, void *arg)
{
    void *(*start)(void *) = (void *(*)(void *))(void (*)(void))run;

    return pthread_create(ret, NULL, start, arg) == 0 ? thrd_success : thrd_error;
}
#endif

static int run_node(const struct config_args *args)
{
    static struct server server;
    struct config *config;
    struct error error = {0};

    shutdown_watch_startup();
    if (config_load(args, environ, &config, &error) != 0) {
        report_failure(&error);
        return EXIT_CONFIG;
    }
    int code = 0;

    server.config = config;
    set_thread_stack_size();
    mem_saves_addresses = sizing_address_limit(config) < config->machine_bytes;
    enter_sandbox(config);
    if (sizing_check(config, &error) != 0 || server_apply_log(&server, &error) != 0 ||
        watchdog_start(config->plugins.watchdog_ms, config->plugins.slow_ms, &error) != 0) {
        code = report_failure(&error);
        config_free(config);
        return code;
    }
    for (size_t i = 0; i < config->n_warnings; i++) LOG_WARN("config", "%s", config->warnings[i]);
    if (server_open(&server, config, &error) == 0) code = server_run(&server);
    else code = report_failure(&error);
    server_close(&server);
    watchdog_stop();
    config_free(config);
    return code;
}

/* run_without_node() runs a mode such as --check-config, and returns the exit code. A container
 * engine runs --healthcheck every few seconds, so that mode prints no warnings. Its only exit code
 * for a failure is 1. */
static int run_without_node(const struct config_args *args)
{
    bool is_probe = args->mode == CONFIG_HEALTHCHECK;
    struct config *config = NULL;
    struct error error = {0};
    int rc = args->mode == CONFIG_COMMANDS ? server_register_commands(&error)
                                           : config_load(args, environ, &config, &error);
    const struct command_line_service *service = service_find(SERVICE_COMMAND_LINE);

    for (size_t i = 0; config != NULL && !is_probe && i < config->n_warnings; i++)
        fprintf(stderr, "loomcache: warning: %s\n", config->warnings[i]);
    if (rc == 0) rc = service->run(args, config, stdout, &error);
    config_free(config);
    if (rc == 0) return 0;
    report_failure(&error);
    return is_probe ? EXIT_START : EXIT_CONFIG;
}

int main(int argc, char **argv)
{
    struct config_args args;
    struct error error = {0};

    process_argv = argv;
    if (config_args_parse(argc, argv, &args, &error) != 0) return report_failure(&error);
    args.errors = &(struct ini_errors){.report = print_error};
    switch (args.mode) {
    case CONFIG_HELP: config_usage(stdout); return 0;
    case CONFIG_VERSION: printf("loomcache %s (%s)\n", LOOM_VERSION, version_commit); return 0;
    case CONFIG_RUN: plugin_file_use_copies(); return run_node(&args);
    default: return run_without_node(&args);
    }
}
