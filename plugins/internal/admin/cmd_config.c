/* This file implements CONFIG, which reads and changes settings on a running node.
 *
 * Inside MULTI, CONFIG runs after the other commands. EXEC holds partition locks, and a change of
 * the memory limit takes them while it holds the configuration lock.
 *
 * In a database with its own limit, Redis' names maxmemory and maxmemory-policy stand for the
 * settings of that database. */
#include <ctype.h>
#include <inttypes.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/text.h"
#include "core/command/unit.h"
#include "core/config/config_table.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_requests.h"
#include "core/store/pool.h"
#include "plugins/internal/acl/unconfirmed.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/config_get.h"

/* ---- GET ------------------------------------------------------------------------------------- */

struct config_matches {
    struct reply *reply;
    const struct pool *pool; /* The pool of the client's database. */
    struct text names;       /* The names already in the reply, each NUL-terminated. */
    uint64_t n;
    bool hides_password;
};

static bool seen(const struct config_matches *matches, const char *name)
{
    const char *at = matches->names.at, *end = at + matches->names.used;

    for (; at < end; at += strlen(at) + 1)
        if (strcmp(at, name) == 0) return true;
    return false;
}

static void get_one(void *arg, const char *name, const char *value)
{
    struct config_matches *matches = arg;
    const struct pool *pool = matches->pool;
    char own[POOL_POLICY_BYTES];

    if (seen(matches, name)) return;
    if (pool->index != POOL_SHARED && strcmp(name, "maxmemory") == 0) {
        snprintf(own, sizeof own, "%" PRId64, LOAD_RELAXED(pool->max_bytes));
        value = own;
    } else if (pool->index != POOL_SHARED && strcmp(name, "maxmemory-policy") == 0) {
        value = config_policy_for_redis(pool_policy(pool, own));
    }
    if (matches->hides_password && *value != '\0' && strstr(name, "requirepass") != NULL)
        value = "******";
    text_add_bytes(&matches->names, name, strlen(name) + 1);
    reply_text(matches->reply, name);
    reply_text(matches->reply, value);
    matches->n++;
}

static void run_get(struct call *call)
{
    struct config_matches matches = {.reply = call->reply,
                                     .pool = store_pool(call->store, call->session->db),
                                     .hides_password = auth_is_unconfirmed(call)};
    size_t before = call->reply->bytes;
    size_t header_at = reply_later(call->reply);
    int rc = 0;

    for (uint32_t i = 2; rc == 0 && i < call->argc && !unit_charge(UNIT_POLL_BYTES / 16); i++)
        rc = config_get(server_of(call)->config, call->argv[i], get_one, &matches);
    if (rc != 0 || matches.names.failed) {
        reply_rewind(call->reply, before);
        call_failed(call, LOOM_E_NOMEM);
    } else {
        reply_map_at(call->reply, header_at, matches.n);
    }
    text_free(&matches.names);
}

/* ---- SET ------------------------------------------------------------------------------------- */

static void reply_refused(struct call *call, struct loom_slice name, int code,
                          const struct error *error)
{
    if (code == LOOM_E_UNSUPPORTED)
        call_error(call, "Unknown option or number of arguments for CONFIG SET - '%.*s'",
                   CMD_SHOWN(name, 128));
    else
        call_error(call, "CONFIG SET failed (possibly related to argument '%.*s') - %s",
                   CMD_SHOWN(name, 128), error->text);
}

void config_pair_translate(const struct call *call, struct config_pair *pair,
                           struct own_setting own[2])
{
    uint8_t db = call->session->db;
    bool is_policy = slice_is(pair->name, "maxmemory-policy");
    struct own_setting *to = &own[is_policy];
    uint64_t bytes;

    if (store_pool(call->store, db)->index == POOL_SHARED) return;
    if (!is_policy && !slice_is(pair->name, "maxmemory")) return;
    snprintf(to->name, sizeof to->name, "database.%u.%s", db, is_policy ? "policy" : "max_memory");
    pair->name = slice_of_text(to->name);
    if (pair->value.len >= sizeof to->value || memchr(pair->value.data, '\0', pair->value.len))
        return;
    for (size_t i = 0; i < pair->value.len; i++)
        to->value[i] = (char)tolower((unsigned char)pair->value.data[i]);
    to->value[pair->value.len] = '\0';
    if (!is_policy && !config_redis_size(to->value, &bytes)) return;
    if (!is_policy) snprintf(to->value, sizeof to->value, "%" PRIu64 "B", bytes);
    pair->value = slice_of_text(to->value);
}

/* set_pairs_from() implements CONFIG SET for the words from argv[first] on. */
static void set_pairs_from(struct call *call, uint32_t first, unsigned flags)
{
    size_t n = (call->argc - first) / 2;
    struct config_pair *pairs;
    struct own_setting own[2];
    struct control_result r;

    if (n == 0 || (call->argc - first) % 2 != 0) {
        call_syntax_error(call);
        return;
    }
    pairs = mem_alloc(MEM_CONFIG, n * sizeof *pairs);
    if (pairs == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    bool is_privileged = admin_is_privileged(call);

    for (size_t i = 0; i < n; i++)
        pairs[i] = (struct config_pair){call->argv[first + 2 * i], call->argv[first + 1 + 2 * i],
                                        is_privileged};
    for (size_t i = 0; i < n; i++) config_pair_translate(call, &pairs[i], own);
    if (control_set(call, pairs, n, &r)) {
        if (r.rc == 0 && control_sets_discovery(pairs, n)) control_reply(call, r.n_earlier_swaps);
        else if (r.rc == 0) reply_ok(call->reply);
        else if (r.rc == CONFIG_E_AGREEMENT) admin_settings()->change(call, pairs, n, flags);
        else reply_refused(call, call->argv[first + 2 * (r.at < n ? r.at : n - 1)], r.rc, &r.error);
    }
    mem_free(MEM_CONFIG, pairs);
}

static void run_set(struct call *call) { set_pairs_from(call, 2, 0); }

/* ---- RESET and FORCE ------------------------------------------------------------------------- */

/* reset_local() resets the named settings, or all of them for an empty name. */
static int reset_local(struct config *config, const struct config_pair *names, size_t n_names,
                       size_t *ret_at, struct error *error)
{
    struct config_pair pairs[CONFIG_KEYS_MAX];
    struct config_key *key, *keys[CONFIG_KEYS_MAX];
    size_t n = 0;

    config_lock(config);
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        bool is_named = names->name.len == 0 && !key->def.secret &&
                        (key->def.apply != NULL || key->plugin != NULL);

        for (size_t k = 0; k < n_names; k++) is_named |= slice_is(names[k].name, key->name);
        if (!is_named || key->origin != CONFIG_FROM_CLIENT || key->def.section == NULL) continue;
        keys[n] = key;
        pairs[n++] = (struct config_pair){slice_of_text(key->name), slice_of_text(key->loaded),
                                          names->is_privileged};
    }
    int rc = n > 0 ? config_set(config, pairs, n, ret_at, error) : 0;

    for (size_t i = 0; rc == 0 && i < n; i++) keys[i]->origin = keys[i]->loaded_origin;
    config_unlock(config);
    return rc;
}

/* sort_names() puts the names of the local keys into `local`, and returns the number of the other
 * names, which it puts into `others`. It needs the lock. */
static size_t sort_names(const struct call *call, uint32_t first, struct config_pair *local,
                         struct config_pair *others)
{
    const struct config *config = server_of(call)->config;
    size_t n = 0;

    for (uint32_t i = first; i < call->argc; i++) {
        struct config_pair pair = {call->argv[i], slice_of("", 0), false};
        struct own_setting own[2];

        config_pair_translate(call, &pair, own);
        const struct config_key *key = apply_find_setting(config, pair.name);

        if (key == NULL) others[n++] = (struct config_pair){call->argv[i], slice_of("", 0), false};
        else if (!config_needs_agreement(config, key))
            *local++ = (struct config_pair){slice_of_text(*key->name ? key->name : "-"),
                                            slice_of("", 0), admin_is_privileged(call)};
        else
            others[n++] =
                (struct config_pair){slice_of_text(key->name), slice_of_text(key->name), false};
    }
    return n;
}

static void reset_names_from(struct call *call, uint32_t first, unsigned flags)
{
    struct server *server = server_of(call);
    size_t n = call->argc - first;
    struct config_pair *others = mem_alloc(MEM_CONFIG, (2 * n + 1) * sizeof *others);
    struct control_result r;

    if (others == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    struct config_pair *local = others + n;

    *local = (struct config_pair){slice_of("", 0), slice_of("", 0), admin_is_privileged(call)};
    config_lock(server->config);
    size_t n_others = sort_names(call, first, local, others);
    bool is_agreed = n_others == n && config_is_clustered(server->config);

    if (is_agreed) admin_settings()->change(call, others, n, flags | SETTINGS_RESET);
    else if (n_others > 0 && others->value.len == 0)
        call_error(call, "unknown setting '%.*s'", CMD_SHOWN(others->name, 64));
    else if (n_others > 0)
        call_error(call, "cannot reset local and cluster-wide settings together. Use two commands");
    config_unlock(server->config);
    if (!is_agreed && n_others == 0 &&
        control_run(call, &(struct control_change){reset_local, local, n + (n == 0), true}, &r)) {
        if (r.rc == 0) control_reply(call, r.n_earlier_swaps);
        else call_error(call, "%s", r.error.text);
    }
    mem_free(MEM_CONFIG, others);
}

static void run_config_reset(struct call *call) { reset_names_from(call, 2, 0); }

static void run_force(struct call *call)
{
    if (slice_is(call->argv[2], "set")) set_pairs_from(call, 3, SETTINGS_FORCED);
    else if (slice_is(call->argv[2], "reset")) reset_names_from(call, 3, SETTINGS_FORCED);
    else call_syntax_error(call);
}

/* ---- REWRITE and RESETSTAT ------------------------------------------------------------------- */

static void run_rewrite(struct call *call)
{
    struct error error = {0};
    int code;

    if (config_file(server_of(call)->config) == NULL) {
        call_error(call, "The server is running without a config file");
        return;
    }
    code = config_rewrite(server_of(call)->config, &error);
    if (code == 0) reply_ok(call->reply);
    else call_error(call, "Rewriting config file: %s", error.text);
}

static void run_resetstat(struct call *call)
{
    int rc = 0;

    MODULES_EACH (module)
        if (rc == 0 && module->reset_stats != NULL)
            rc = module->reset_stats(server_of(call), conn_of(call->session)->loop);
    if (rc == 0) reply_ok(call->reply);
    else call_failed(call, rc);
}

#define SUBCOMMAND(name, run, arity, flags, syntax, ...)                                           \
    CMD_DEF("config|" name, run, arity, COMMAND_ADMIN | COMMAND_LOADING | (flags), "server",       \
            "2.0.0", syntax, __VA_ARGS__)

const struct command config_subcommands[] = {
    SUBCOMMAND("force", run_force, -3, COMMAND_UNLOCKED | COMMAND_NO_SLOWLOG | COMMAND_NO_MULTI,
               "<SET parameter value [parameter value ...] | RESET [parameter [parameter ...]]>",
               "Changes or resets cluster-wide settings although a member is unreachable.",
               .acl.redis_commands = "config|set"),
    SUBCOMMAND("get", run_get, -3, COMMAND_UNLOCKED, "parameter [parameter ...]",
               "Returns the settings that match glob patterns, by their LoomCache or Redis names."),
    SUBCOMMAND("help", cmd_help, 2, 0, "", "Lists the subcommands.",
               .excluded_categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    SUBCOMMAND("reset", run_config_reset, -2, COMMAND_UNLOCKED | COMMAND_NO_MULTI,
               "[parameter [parameter ...]]",
               "Undoes CONFIG SET, so that settings have the values of the configuration files.",
               .acl.redis_commands = "config|set"),
    SUBCOMMAND("resetstat", run_resetstat, 2, COMMAND_UNLOCKED, "",
               "Resets the statistics that INFO shows."),
    SUBCOMMAND("rewrite", run_rewrite, 2, COMMAND_UNLOCKED, "",
               "Writes the changes made by CONFIG SET to the configuration file."),
    SUBCOMMAND("set", run_set, -4, COMMAND_UNLOCKED | COMMAND_NO_SLOWLOG,
               "parameter value [parameter value ...]", "Changes one or more settings atomically."),
    CMD_END,
};

#undef SUBCOMMAND
