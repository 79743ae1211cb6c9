/* This file has main() of the program loomcache. Depending on the command line, it runs a node,
 * checks or describes the configuration, lists the commands, probes a running node, or prints the
 * help or the version. */
#include <stdio.h>

#include "core/base/log.h"
#include "core/plugin/builds.h"
#include "core/server/config_core.h"
#include "core/server/module.h"
#include "core/server/process.h"
#include "core/server/run.h"
#include "core/server/sandbox.h"
#include "core/server/sizing.h"
#include "core/server/watchdog.h"

extern char **environ;

static int report_failure(const struct error *error)
{
    fprintf(stderr, "loomcache: %s\n", error->text);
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

static int run_node(const struct config_args *args)
{
    static struct server server;
    struct config *config;
    struct error error = {0};

    if (config_load(args, environ, &config, &error) != 0) {
        report_failure(&error);
        return EXIT_CONFIG;
    }
    int code = 0;

    server.config = config;

    enter_sandbox(config);
    if (server_apply_log(&server, &error) != 0 ||
        watchdog_start(config->plugins.watchdog_ms, config->plugins.slow_ms, &error) != 0) {
        code = report_failure(&error);
        config_free(config);
        return code;
    }
    for (size_t i = 0; i < config->n_warnings; i++) LOG_WARN("config", "%s", config->warnings[i]);
    sizing_log(config, config_threads(config));
    if (server_open(&server, config, &error) == 0) code = server_run(&server);
    else code = report_failure(&error);
    server_close(&server);
    watchdog_stop();
    config_free(config);
    return code;
}

/* run_healthcheck_hook() calls the first healthcheck hook. One always exists, because the admin
 * plugin provides it and cannot be disabled. */
static int run_healthcheck_hook(const struct config *config, struct error *error)
{
    const struct module *const *module = modules;

    while (*module != NULL && (*module)->healthcheck == NULL) module++;
    LOOM_ASSERT(*module != NULL);
    return (*module)->healthcheck(config, error);
}

/* healthcheck() implements --healthcheck, which a container engine runs every few seconds. It
 * returns 0 silently if the node is alive. Otherwise it prints an error and returns 1. */
static int healthcheck(const struct config_args *args)
{
    struct error error = {0};
    struct config *config;
    int rc = config_load(args, environ, &config, &error);

    if (rc == 0) {
        rc = run_healthcheck_hook(config, &error);
        config_free(config);
    }
    if (rc != 0) fprintf(stderr, "loomcache: %s\n", error.text);
    return rc == 0 ? 0 : EXIT_START;
}

int main(int argc, char **argv)
{
    struct config_args args;
    struct error error = {0};

    process_keep_arguments(argv);
    if (config_args_parse(argc, argv, &args, &error) != 0) return report_failure(&error);
    switch (args.mode) {
    case CONFIG_HELP: config_usage(stdout); return 0;
    case CONFIG_COMMANDS:
        if (server_register_commands(&error) != 0) return report_failure(&error);
        MODULES_NOTIFY(document_commands, stdout);
        return 0;
    case CONFIG_HEALTHCHECK: return healthcheck(&args);
    case CONFIG_VERSION: printf("loomcache %s\n", LOOM_VERSION); return 0;
    case CONFIG_CHECK: return config_check(&args, environ, stdout, stderr);
    case CONFIG_DESCRIBE: return config_describe(&args, environ, stdout, stderr);
    default: plugin_file_use_copies(); return run_node(&args);
    }
}
