/* This file implements the simulated configuration and operator (settings_sim.h). The value of a command is a number, a
 * dot and the command's own number. */
#include "tests/kit/settings_sim.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/base/clock.h"

#define OPERATOR_MS 100u
#define SLOW_SETTER_MS 2500u
#define WAIT_MS 1500u

static const char *const names[2] = {"low", "high"};

static uint32_t draw_below(struct settings_sim *sim, uint32_t n) { return (uint32_t)random_below(&sim->random, n); }

static void report(const struct settings_sim_node *node, const char *what)
{
    char text[200];

    snprintf(text, sizeof text, "%s %.160s", node->name, what);
    node->sim->wrong(text);
}

static struct text read_file(const struct settings_sim_node *node)
{
    struct text files = {0};
    char value[16];

    for (int i = 0; i < 2; i++) {
        snprintf(value, sizeof value, "%u", node->file[i]);
        setting_put(&files, &(struct setting){.name = names[i], .value = value, .file_value = value});
    }
    return files;
}

static bool is_valid(struct loom_slice list)
{
    return strtoul(setting_find(list, "low").value, NULL, 10) < strtoul(setting_find(list, "high").value, NULL, 10);
}

static int validate(void *node, struct loom_slice record, const char *client, struct error *error)
{
    (void)node, (void)client;
    return is_valid(settings_record_parse(record).list) ? 0 : error_set(error, LOOM_E_CONFIG, "low is not below high");
}

static int apply(void *arg, struct loom_slice record, uint64_t *ret_version, struct error *error)
{
    struct settings_sim_node *node = arg;
    const struct settings_fields fields = settings_record_parse(record);

    (void)ret_version, (void)error;
    if (!is_valid(fields.list)) report(node, "applies an invalid record");
    SETTINGS_EACH (setting, fields.list) {
        const char *dot = strchr(setting.value, '.');
        uint32_t command = dot != NULL ? (uint32_t)strtoul(dot + 1, NULL, 10) : 0;

        if (node->sim->values[command] == VALUE_REFUSED) report(node, "applies the value of a refused command");
        node->sim->values[command] = VALUE_APPLIED;
    }
    node->version = fields.version;
    node->id = fields.id;
    return 0;
}

static void wake_protocol(void *arg)
{
    struct settings_sim_node *node = arg;

    node->next_ms = 0;
    if (node->wake != NULL) node->wake(node->arg);
}

void settings_sim_init(struct settings_sim *sim, uint64_t seed, void (*wrong)(const char *text))
{
    *sim = (struct settings_sim){.edited = {3, 7}, .wrong = wrong};
    random_seed(&sim->random, seed ^ UINT64_C(0x5e771265));
}

void settings_sim_start(struct settings_sim *sim, struct settings_sim_node *node, const char *name,
                        struct cluster *cluster, void (*wake)(void *arg), void *arg)
{
    const struct settings_hooks hooks = {validate, apply, wake_protocol, node, cluster->settings.replicas};
    bool reads_edit = node->sim == NULL || draw_below(sim, 2) == 0;
    const uint32_t *file = reads_edit ? sim->edited : node->file;
    struct error error;

    *node = (struct settings_sim_node){
        sim,          name,      {file[0], file[1]}, calloc(1, sizeof *node->protocol), .cluster = node->cluster,
        .wake = wake, .arg = arg};
    struct text files = read_file(node);

    if (settings_protocol_open(node->protocol, cluster, &hooks, &files, &error) != 0 ||
        settings_protocol_restore(node->protocol, &error) != 0)
        report(node, error.text);
    node->files_id = settings_fields_of(&node->protocol->next).id;
    text_free(&files);
}

void settings_sim_stop(struct settings_sim_node *node)
{
    if (node->protocol == NULL) return;
    settings_protocol_close(node->protocol);
    free(node->protocol);
    node->protocol = NULL;
    text_free(&node->changes);
}

/* ---- the operator ---------------------------------------------------------------------------------------------- */

static void begin_command(struct settings_sim_node *node, bool is_reset)
{
    struct settings_sim *sim = node->sim;
    uint32_t which = draw_below(sim, 2);
    char value[32];

    if (sim->n_commands + 1 == SETTINGS_SIM_COMMANDS_MAX) return;
    node->command = ++sim->n_commands;
    snprintf(value, sizeof value, "%u.%u", 1 + 3 * which + draw_below(sim, 6), node->command);
    text_free(&node->changes);
    for (uint32_t i = 0; i < 2; i++)
        if (is_reset || i == which)
            setting_put(&node->changes, &(struct setting){names[i], value, .author = is_reset ? "" : node->name});
    settings_protocol_begin(node->protocol,
                            &(struct settings_command){text_bytes(&node->changes), "client", clock_boot_ms() + WAIT_MS,
                                                       .is_forced = sim->is_active && draw_below(sim, 4) == 0});
    node->next_ms = 0;
}

void settings_sim_change(struct settings_sim_node *node)
{
    if (node->command == 0) begin_command(node, false);
}

/* An edit changes one value, so it can contradict an override of the other one. */
static void operate(struct settings_sim_node *node)
{
    struct settings_sim *sim = node->sim;
    uint32_t low = 1 + draw_below(sim, 8);

    if (sim->is_active && draw_below(sim, 400) == 0) {
        if (low < sim->edited[1]) sim->edited[0] = low;
        else sim->edited[1] = low + 1;
        sim->n_edits++;
    }
    if (memcmp(node->file, sim->edited, sizeof node->file) != 0 && (!sim->is_active || draw_below(sim, 10) == 0)) {
        memcpy(node->file, sim->edited, sizeof node->file);
        struct text files = read_file(node);

        settings_protocol_read_files(node->protocol, &files);
        node->next_ms = 0;
    }
    if (node->command != 0) return;
    if (sim->is_active && draw_below(sim, 25) == 0) begin_command(node, draw_below(sim, 5) == 0);
    else if (!sim->is_active && strstr(node->protocol->obstacle, "low is not below high")) begin_command(node, true);
}

static bool end_command(struct settings_sim_node *node)
{
    const struct settings_protocol *p = node->protocol;
    struct settings_sim *sim = node->sim;
    uint32_t command = node->command;

    node->command = 0;
    if (p->outcome.code != 0 && p->was_proposed) {
        sim->n_uncertain++;
    } else if (p->outcome.code != 0) {
        if (sim->values[command] == VALUE_APPLIED) report(node, "refuses a command whose value has been applied");
        sim->values[command] = VALUE_REFUSED;
        sim->n_refused++;
    } else {
        SETTINGS_EACH (change, text_bytes(&node->changes))
            if (*change.author != '\0' && sim->values[command] != VALUE_APPLIED)
                report(node, "replies OK for a value that no node has applied");
        sim->n_ok++;
    }
    if (p->outcome.code != 0 || (node->cluster == sim->ok_cluster && node->version < sim->ok_version)) return false;
    if (node->cluster == sim->ok_cluster && node->version == sim->ok_version && node->id != sim->ok_id)
        report(node, "replies OK for a second record of the same version");
    sim->ok_version = node->version;
    sim->ok_id = node->id;
    sim->ok_cluster = node->cluster;
    return true;
}

/* is_in_setter() delays the tick that would apply a new record. */
static bool is_in_setter(struct settings_sim_node *node)
{
    uint64_t id = settings_record_id(&node->protocol->cluster->members->record), now_ms = clock_boot_ms();

    if (id != node->delayed_id && id != node->id && node->sim->is_active && draw_below(node->sim, 8) == 0)
        node->busy_until_ms = now_ms + draw_below(node->sim, SLOW_SETTER_MS);
    node->delayed_id = id;
    return now_ms < node->busy_until_ms;
}

bool settings_sim_step(struct settings_sim_node *node, uint64_t cluster)
{
    uint64_t now_ms = clock_boot_ms();

    if (node->protocol == NULL) return false;
    node->cluster = cluster;
    if (now_ms >= node->next_operator_ms) {
        node->next_operator_ms = now_ms + OPERATOR_MS;
        operate(node);
    }
    if (is_in_setter(node) || now_ms < node->next_ms) return false;
    node->next_ms = UINT64_MAX;
    uint64_t next_ms = now_ms + settings_protocol_tick(node->protocol);

    if (node->next_ms != 0) node->next_ms = next_ms;
    if (next_ms == now_ms) wake_protocol(node);
    return node->command != 0 && !node->protocol->has_command && end_command(node);
}

bool settings_sim_is_behind(const struct settings_sim_node *node)
{
    const struct settings_sim *sim = node->sim;

    if (node->version == 0 && node->files_id == sim->ok_id) return false; /* It has founded the cluster. */
    return node->protocol != NULL && node->cluster == sim->ok_cluster &&
           (node->version < sim->ok_version || (node->version == sim->ok_version && node->id != sim->ok_id));
}

bool settings_sim_is_settled(const struct settings_sim_node *node, const struct settings_sim_node *other)
{
    const struct settings_protocol *p = node->protocol;

    return p == NULL || (node->id == other->id && node->id == p->settled_id && !p->has_command &&
                         memcmp(node->file, node->sim->edited, sizeof node->file) == 0 &&
                         p->files_digest == setting_list_files_digest(settings_fields_of(&p->record).list));
}
