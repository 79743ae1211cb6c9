/* This file defines the module "plugin_safety", and compares the builds of the members. */
#include <inttypes.h>
#include <sys/utsname.h>

#include "core/plugin/attribution.h"
#include "core/plugin/host.h"
#include "plugins/internal/plugin_safety/crash_marker.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"
#include "plugins/internal/plugin_safety/restart.h"

/* ---- the builds of the members --------------------------------------------------------------- */

struct build_use {
    const struct plugin *plugin;
    bool is_running;
};

static void note_instance(void *arg, const struct plugin_instance *instance)
{
    struct build_use *use = arg;

    use->is_running |= instance->plugin == use->plugin && !instance->env.quiet;
}

/* The name has the architecture, because the builds for two of them always differ. */
static void state_build(void *arg, const struct plugin *plugin)
{
    struct build_use use = {.plugin = plugin};
    struct diagnosis *d = arg;
    char name[200], build[100];
    struct utsname system;

    if (plugin_is_third_party(plugin)) plugin_instances_each(plugin->registry, note_instance, &use);
    if (!use.is_running || uname(&system) != 0) return;
    snprintf(name, sizeof name, "%s for %s", plugin->section, system.machine);
    snprintf(build, sizeof build, "version %.48s (hash %016" PRIx64 ")", plugin->version,
             plugin->content_hash);
    d->property(d, name, build);
}

static void state_builds(struct diagnosis *d)
{
    attribution_each(d->server->config->registry, state_build, d);
}

static void report_builds_differ(struct diagnosis *d, const struct property_difference *difference)
{
    d->report(d, FINDING_WARN, "",
              "plugin builds differ: %s is %s. Install the same file on all members, and then swap "
              "the plugin again or restart them",
              difference->name, difference->summary);
}

static const struct doctor_check safety_checks[] = {
    {"plugin_builds_differ", .run = state_builds, .differs = report_builds_differ},
    {"policy_crashed", .run = crash_marker_diagnose},
    {"restart_fails", .run = restart_diagnose, .uses_disk = true},
    {0},
};

/* ---- the module ------------------------------------------------------------------------------ */

/* This hook is the only one that runs before the first third-party plugin is loaded. */
static int safety_prepare(struct config *config, char *const *environment, struct error *error)
{
    (void)config, (void)environment, (void)error;
    safety_hooks = (struct safety_hooks){.check_file = preflight_check_file,
                                         .finish_copy = copy_finish,
                                         .foresee = preflight_foresee,
                                         .check_plugin = preflight_check_plugin,
                                         .check_marker = crash_marker_check,
                                         .substitute = crash_marker_substitute,
                                         .blame = crash_marker_blame,
                                         .create_thread = threads_create};
    dry_start_prepare();
    crash_report_install();
    return 0;
}

static void safety_loaded(struct config *config)
{
    crash_marker_open(config);
    dry_start_describe(config);
}

static void safety_close(struct server *server)
{
    crash_marker_close(server);
    restart_close();
}

const struct module plugin_safety_module = {
    .name = "plugin_safety",
    .options = &(const struct config_table){.defs = (const struct config_def[]){{0}},
                                            .prepare = safety_prepare,
                                            .check_sections = dry_start_check_early,
                                            .loaded = safety_loaded},
    .services = (const struct service[]){{SERVICE_CHECKS, safety_checks}, {0}},
    .start = {[MODULE_PREPARE] = restart_open,
              [MODULE_LOAD] = crash_marker_begin_start,
              [MODULE_SERVE] = crash_marker_end_start},
    .stop = {[MODULE_CLOSE] = safety_close},
    .check_config = dry_start_check,
    .audited = restart_audited,
};
