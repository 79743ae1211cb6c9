/* This file changes cluster-wide settings, for a client or because the files have changed. */
#include <string.h>

#include "core/base/log.h"
#include "core/server/audit.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/cluster/settings/settings_private.h"

#define READY_POLL_MS 20u
#define REPLICAS_RETRY_MS 1000u
#define NO_CHANGES slice_of("", 0)

/* ---- the rounds ------------------------------------------------------------------------------ */

static int find_refusal(struct settings *s, struct error *error)
{
    SETTINGS_PEERS_EACH (peer, s)
        if (*peer->refusal != '\0')
            return error_set(error, LOOM_E_CONFIG, "%s cannot apply it: %s", peer->name,
                             peer->refusal);
    return 0;
}

/* Only a command's version follows the clock. A change for the files must lose against a concurrent
 * command, and is due again if that command has not seen the edit. */
static struct text agreed_with(const struct settings *s, struct loom_slice changes)
{
    struct loom_slice rest = changes;
    struct setting first;
    bool is_command = setting_next(&rest, &first) && *first.author != '\0';
    struct text next = {0};

    text_add_bytes(&next, text_bytes(&s->agreed).data, s->agreed.used);
    setting_list_stamp(&next, changes, is_command ? clock_unix_ms() : 0, cluster_self(s->cluster));
    return next;
}

/* change_here() applies the changes on this node, and then makes them part of its agreed list. */
static int change_here(struct settings *s, struct loom_slice changes, struct loom_slice local,
                       bool is_trial, struct error *error)
{
    struct text next = agreed_with(s, changes);
    int rc = next.failed ? error_set(error, LOOM_E_NOMEM, "out of memory")
                         : settings_apply(s, text_bytes(&next), local, is_trial, error);

    if (rc == 0 && !is_trial) settings_adopt(s, &next);
    else text_free(&next);
    if (rc == 0) return 0;
    error_wrap(error, "%s cannot apply it", s->server->config->node.id);
    return error->code = LOOM_E_CONFIG;
}

/* try_and_change() runs the second round, and begins the third. A change for the files fails with
 * LOOM_E_BUSY if the agreed list has changed meanwhile, because it may no longer be due. */
static int try_and_change(struct settings *s, struct loom_slice changes, struct loom_slice local,
                          struct error *error)
{
    uint64_t digest = setting_list_digest(text_bytes(&s->agreed));
    int rc = change_here(s, changes, local, true, error);

    if (rc == 0 && (rc = settings_check_capacity(s, changes, error)) != 0)
        error_wrap(error, "%s cannot apply it", s->server->config->node.id);
    if (rc == 0) rc = settings_ask(s, changes, error);
    if (rc == 0 && s->client == NULL && digest != setting_list_digest(text_bytes(&s->agreed)))
        return LOOM_E_BUSY;
    if (rc == 0) rc = find_refusal(s, error);
    return rc != 0 ? rc : change_here(s, changes, local, false, error);
}

static int confirm_change(struct settings *s, struct error *error)
{
    settings_settle(s, true);
    int rc = settings_ask(s, NO_CHANGES, error);
    size_t n = s->is_voter && settings_are_stored(s);

    if (rc == 0) rc = find_refusal(s, error);
    SETTINGS_PEERS_EACH (peer, s) n += peer->is_voter && peer->has_stored;
    if (rc != 0 || 2 * n > s->n_voters) return rc;
    return error_set(error, LOOM_E_IO, "only %zu of %zu voting members have stored it on disk", n,
                     s->n_voters);
}

/* ---- the files ------------------------------------------------------------------------------- */

/* Until a node is ready, its table of members may be old, and would give a wrong majority. */
static bool is_ready(struct settings *s, struct error *error)
{
    struct cluster_view view;

    cluster_view(s->cluster, &view);
    if (!view.ready) error_set(error, LOOM_E_STATE, "%s", view.why);
    return view.ready;
}

static struct text due_changes(struct settings *s)
{
    struct setting_votes votes;
    struct text due = {0};

    settings_votes(s, &votes);
    setting_list_due(text_bytes(&s->agreed), &votes, &due);
    if (due.failed) text_free(&due);
    return due;
}

/* collect() runs the first round. It also creates the first agreed list, which no node may refuse,
 * because the members would otherwise keep different values without a sign. */
static int collect(struct settings *s, struct error *error)
{
    int rc = settings_ask(s, NO_CHANGES, error);

    if (rc != 0 || s->agreed.used > 0) return rc;
    struct text due = due_changes(s), first = agreed_with(s, text_bytes(&due));

    settings_adopt(s, &first);
    text_free(&due);
    settings_settle(s, true);
    if (s->agreed.used == 0) return error_set(error, LOOM_E_STATE, "the cluster is still forming");
    return settings_ask(s, NO_CHANGES, error);
}

static void set_refusal(struct settings *s, struct loom_slice due, const char *why)
{
    char refusal[sizeof s->refusal] = "";
    struct setting first;

    if (setting_next(&due, &first))
        snprintf(refusal, sizeof refusal, "a majority of the files has %.80s = %.60s%s, but %.310s",
                 first.name, first.value, due.len > 0 ? " and other changes" : "", why);
    if (*refusal != '\0' && strcmp(refusal, s->refusal) != 0)
        LOG_WARN("config", "change of cluster-wide settings postponed: %s", refusal);
    pthread_mutex_lock(&s->lock);
    memcpy(s->refusal, refusal, sizeof refusal);
    pthread_mutex_unlock(&s->lock);
}

/* All due changes take effect together, because one alone could evict keys that another keeps. */
static void propose_file_values(struct settings *s)
{
    struct error error = {0};
    int rc = collect(s, &error);
    struct text due = due_changes(s);

    if (rc == 0 && due.used > 0) rc = try_and_change(s, text_bytes(&due), NO_CHANGES, &error);
    set_refusal(s, rc != 0 && rc != LOOM_E_BUSY ? text_bytes(&due) : NO_CHANGES, error.text);
    if (rc == LOOM_E_CONFIG) s->next_proposal_ms = clock_boot_ms() + SETTINGS_RETRY_MS;
    text_free(&due);
}

/* The groups follow the membership table, so the agreed number of replicas is proposed there. */
static void propose_replicas(struct settings *s)
{
    struct config *config = s->server->config;
    struct error error;

    if (!is_replicated(s->server) || s->agreed.used == 0 || *s->problem != '\0' ||
        clock_boot_ms() < s->next_replicas_ms)
        return;
    s->next_replicas_ms = clock_boot_ms() + REPLICAS_RETRY_MS;
    config_lock(config);
    uint32_t n = cluster_config(config)->replicas;

    config_unlock(config);
    if (n != cluster_replicas(s->cluster) && is_ready(s, &error))
        cluster_set_replicas(s->cluster, n, &error);
}

void settings_follow_files(struct settings *s)
{
    struct setting_votes votes;
    bool is_proposer = settings_votes(s, &votes) && 2 * votes.n_files > votes.n_voters;
    struct text due = is_proposer ? due_changes(s) : (struct text){0};
    bool has_due = due.used > 0;

    text_free(&due);
    if (is_proposer) propose_replicas(s);
    if (!has_due) set_refusal(s, NO_CHANGES, "");
    else if (clock_boot_ms() >= s->next_proposal_ms && is_ready(s, &(struct error){0}))
        propose_file_values(s);
}

/* ---- CONFIG SET ------------------------------------------------------------------------------ */

struct client_change {
    struct settings *s;
    struct setting_votes votes;
    struct text changes, local;
};

static void add_staged(void *arg, const struct config_key *key, const char *text)
{
    struct client_change *change = arg;
    const struct settings *s = change->s;
    struct setting setting = {.name = key->name, .value = text};

    if (!config_needs_agreement(s->server->config, key)) {
        setting_put(&change->local, &setting);
        return;
    }
    setting.author = s->server->config->node.id;
    setting_put_command(&change->changes, setting, text_bytes(&s->agreed), &change->votes);
}

/* The time in the queue counts, so that the waits of several commands do not add up. */
static int await_readiness(struct settings *s, uint64_t received_ms, struct error *error)
{
    uint64_t until_ms = received_ms + cluster_config(s->server->config)->wait_ms;

    while (!is_ready(s, error))
        if (clock_boot_ms() >= until_ms || !settings_exchange(s, READY_POLL_MS)) return error->code;
    return 0;
}

static int change_for_client(struct settings *s, const struct settings_request *request,
                             size_t *ret_at, struct error *error)
{
    struct client_change change = {.s = s};
    int rc = await_readiness(s, request->received_ms, error);

    if (rc == 0) rc = collect(s, error);
    if (rc != 0) return rc;
    settings_answered_votes(s, &change.votes);
    if (config_set_agreed(s->server->config, request->pairs, request->n_pairs,
                          &(struct config_trial){add_staged, &change}, ret_at, error) != 0)
        rc = LOOM_E_CONFIG;
    else if (change.changes.failed || change.local.failed)
        rc = error_set(error, LOOM_E_NOMEM, "out of memory");
    else rc = try_and_change(s, text_bytes(&change.changes), text_bytes(&change.local), error);
    text_free(&change.changes);
    text_free(&change.local);
    return rc;
}

void settings_run_request(struct settings *s, struct settings_request *request)
{
    struct error error = {0};
    char *reply = request->error;
    size_t at = 0, bytes = sizeof request->error;

    s->client = request->client;
    int rc = change_for_client(s, request, &at, &error);

    s->client = NULL;
    if (rc == 0 && confirm_change(s, &error) == 0) return;
    if (rc == 0)
        snprintf(reply, bytes,
                 "UNCERTAIN the setting has changed on this node, but %.330s. Check the other "
                 "members with loomctl config diff",
                 error.text);
    else if (rc == LOOM_E_STATE || rc == LOOM_E_TIMEOUT)
        snprintf(reply, bytes, "%s cannot change a cluster-wide setting: %.400s",
                 rc == LOOM_E_STATE ? "CLUSTERDOWN" : "TRYAGAIN", error.text);
    else if (request->is_config_set)
        snprintf(reply, bytes,
                 "ERR CONFIG SET failed (possibly related to argument '%.*s') - %.380s",
                 CMD_SHOWN(request->pairs[at].name, 64), error.text);
    else snprintf(reply, bytes, "ERR %.500s", error.text);
    audit_report(s->server, &(struct audit_event){AUDIT_CONFIG, .outcome = AUDIT_FAILED},
                 "%.*s: %.*s", CMD_SHOWN(request->pairs[at].name, 64), (int)strcspn(reply, " "),
                 reply);
}
