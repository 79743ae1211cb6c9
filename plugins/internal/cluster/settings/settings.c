/* This file runs the thread of the cluster-wide settings, and connects it to clients. */
#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/audit.h"
#include "core/server/conn_requests.h"
#include "core/server/login.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/cluster/settings/settings_private.h"
#include "plugins/internal/common/may_defer.h"
#include "plugins/internal/common/reply_texts.h"

#define COMMIT_POLL_MS 10u
/* This is not cluster.wait, which may be 0, or so long that other requests and loomctl time out. */
#define COMMIT_WAIT_MS 3000u
#define REQUESTS_MAX 256u
#define UNCOMMITTED                                                                                \
    REPLY_UNCOMMITTED ", but this node has not seen it committed. Send the command again"
#define START_CONFLICT                                                                             \
    "this node's configuration conflicts with the cluster-wide settings. Correct it, or change "   \
    "them at another member and delete this node's file 'members'"
#define EDIT_WAITS                                                                                 \
    "edit waits for the other members: this file has %s = %.80s, but the cluster uses %.80s. "     \
    "If the edit also lowers a limit, keys may be evicted meanwhile. Lower limits in a second "    \
    "step"

static struct settings *settings_of(const struct server *server)
{
    return clustering_of(server)->settings;
}

/* ---- clients --------------------------------------------------------------------------------- */

static void send_outcome(struct loop *loop, void *arg)
{
    struct settings_request *request = arg;
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    if (*request->error == '\0') reply_ok(&reply);
    else reply_error(&reply, "%s", request->error);
    requests_answer(request->pending, loop, &reply);
    mem_free(MEM_CONN, request);
}

static const char *queue_request(struct settings *s, struct settings_request *request)
{
    pthread_mutex_lock(&s->protocol.lock);
    const char *refusal = !s->has_thread                  ? "LOADING the node is still starting"
                          : s->is_stopping                ? "CLUSTERDOWN the node is shutting down"
                          : s->n_requests == REQUESTS_MAX ? "TRYAGAIN too many changes are waiting"
                                                          : NULL;

    if (refusal == NULL) {
        STAILQ_INSERT_TAIL(&s->requests, request, link);
        s->n_requests++;
        s->is_woken = true;
        uv_cond_signal(&s->has_work);
    }
    pthread_mutex_unlock(&s->protocol.lock);
    return refusal;
}

/* hold_client() defers the call's reply. It returns NULL if memory is exhausted. */
static struct settings_request *hold_client(struct call *call, const struct config_pair *pairs,
                                            size_t n_pairs)
{
    size_t bytes = sizeof(struct settings_request) + n_pairs * sizeof *pairs;

    for (size_t i = 0; i < n_pairs; i++) bytes += pairs[i].name.len + pairs[i].value.len;
    struct settings_request *request = mem_zalloc(MEM_CONN, bytes);

    if (request == NULL || (request->pending = requests_defer(call)) == NULL) {
        mem_free(MEM_CONN, request);
        return NULL;
    }
    char *at = (char *)&request->pairs[n_pairs];

    request->n_pairs = n_pairs;
    for (size_t i = 0; i < n_pairs; i++) {
        request->pairs[i].name = slice_of(at, pairs[i].name.len);
        at = mempcpy(at, pairs[i].name.data, pairs[i].name.len);
        request->pairs[i].value = slice_of(at, pairs[i].value.len);
        at = mempcpy(at, pairs[i].value.data, pairs[i].value.len);
    }
    call->session->waiting = SESSION_HELD;
    request->loop = conn_of(call->session)->loop;
    request->received_ms = clock_boot_ms();
    return request;
}

static void refuse_request(struct settings_request *request, const char *refusal)
{
    snprintf(request->error, sizeof request->error, "%s", refusal);
    while (loop_post(request->loop, send_outcome, request) != 0) uv_sleep(1);
}

static void change_for_client(struct call *call, const struct config_pair *pairs, size_t n_pairs,
                              unsigned flags)
{
    struct config *config = server_of(call)->config;
    char from[64];

    if (!requests_may_defer(call)) {
        call_error(call, "cannot change a cluster-wide setting inside a transaction: send the "
                         "command outside MULTI");
        return;
    }
    struct settings_request *request = hold_client(call, pairs, n_pairs);

    if (request == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    request->flags = flags;
    request->is_config_set = slice_is(call->argv[0], "config") && !(flags & SETTINGS_RESET);
    conn_peer(conn_of(call->session), from, sizeof from);
    snprintf(request->client, sizeof request->client, "%d%d%.127s %s %.200s",
             settings_are_socket_only(config), (int)protection_route_of(call), config->node.id,
             from, login_name(conn_of(call->session)));
    const char *refusal = queue_request(settings_of(server_of(call)), request);

    if (refusal != NULL) refuse_request(request, refusal);
}

void settings_await_proposal(struct call *call,
                             bool (*is_committed)(struct cluster *, const char *word))
{
    struct settings_request *request = requests_may_defer(call) ? hold_client(call, NULL, 0) : NULL;

    if (request == NULL) {
        reply_error(call->reply, UNCOMMITTED);
        return;
    }
    request->is_committed = is_committed;
    snprintf(request->word, sizeof request->word, "%.*s",
             CMD_SHOWN(call->argv[2], sizeof request->word));
    if (queue_request(settings_of(server_of(call)), request) != NULL)
        refuse_request(request, UNCOMMITTED);
}

static struct settings_request *take_request(struct settings *s)
{
    pthread_mutex_lock(&s->protocol.lock);
    struct settings_request *request = STAILQ_FIRST(&s->requests);

    if (request != NULL) {
        STAILQ_REMOVE_HEAD(&s->requests, link);
        s->n_requests--;
    }
    pthread_mutex_unlock(&s->protocol.lock);
    return request;
}

static const char *describe_origin(const struct server *server, const char *name, char *ret,
                                   size_t capacity)
{
    struct settings *s = settings_of(server);
    struct settings_protocol *p = &s->protocol;
    const char *kind = NULL;

    pthread_mutex_lock(&p->lock);
    const struct setting agreed = setting_find(settings_fields_of(&p->record).list, name);

    if (p->record.used == 0 || *p->failure != '\0' ||
        strcmp(setting_find(text_bytes(&s->unapplied), name).value, SETTING_DEFAULT) != 0) {
        kind = ORIGIN_UNAPPLIED;
        snprintf(ret, capacity, "this node only");
    } else if (*agreed.author != '\0') {
        kind = ORIGIN_CONFIG_SET;
        snprintf(ret, capacity, "CONFIG SET at %s", agreed.author);
    } else if (strcmp(agreed.value, SETTING_DEFAULT) != 0) {
        kind = ORIGIN_FILE;
        snprintf(ret, capacity, "the members' files");
    }
    pthread_mutex_unlock(&p->lock);
    return kind;
}

const struct settings_service settings_service = {change_for_client, describe_origin};

/* ---- the thread ------------------------------------------------------------------------------ */

static void wake_thread(void *settings)
{
    struct settings *s = settings;

    pthread_mutex_lock(&s->protocol.lock);
    s->is_woken = true;
    uv_cond_signal(&s->has_work);
    pthread_mutex_unlock(&s->protocol.lock);
}

/* run_protocol() waits up to *wait_ms, and then ticks. It returns false once the node stops. */
static bool run_protocol(struct settings *s, uint32_t *wait_ms)
{
    pthread_mutex_lock(&s->protocol.lock);
    if (*wait_ms > 0 && !s->is_woken && !s->is_stopping)
        uv_cond_timedwait(&s->has_work, &s->protocol.lock, *wait_ms * UINT64_C(1000000));
    bool runs = !s->is_stopping;

    s->is_woken = false;
    pthread_mutex_unlock(&s->protocol.lock);
    if (!runs) return false;
    struct text files = settings_read_files(s);

    settings_protocol_read_files(&s->protocol, &files);
    *wait_ms = settings_protocol_tick(&s->protocol);
    return true;
}

static void await_commit(struct settings *s, struct settings_request *request)
{
    while (!request->is_committed(s->server->cluster, request->word))
        if (clock_boot_ms() >= request->received_ms + COMMIT_WAIT_MS ||
            !run_protocol(s, &(uint32_t){COMMIT_POLL_MS})) {
            strcpy(request->error, UNCOMMITTED);
            return;
        }
}

/* The time in the queue counts, so that the waits of several commands do not add up. */
static int run_command(struct settings *s, const struct settings_request *request,
                       struct error *error)
{
    struct settings_protocol *p = &s->protocol;
    const struct settings_command command = {.changes = text_bytes(&s->changes),
                                             .client = request->client,
                                             .until_ms = request->received_ms +
                                                         cluster_config(s->server->config)->wait_ms,
                                             .is_forced = request->flags & SETTINGS_FORCED,
                                             .needs_record = s->needs_record};
    uint32_t wait_ms = 0;

    s->local_error = (struct error){0};
    settings_protocol_begin(p, &command);
    while (p->has_command && run_protocol(s, &wait_ms)) continue;
    if (p->has_command) {
        p->was_proposed |= !p->is_edit && p->step >= CHANGE_PROPOSING;
        return error_set(error, LOOM_E_STATE, "the node is shutting down");
    }
    *error = p->outcome.code != 0 ? p->outcome : s->local_error;
    return error->code;
}

static void run_request(struct settings *s, struct settings_request *request)
{
    struct error error = {0};
    char *reply = request->error;
    size_t at = 0, bytes = sizeof request->error;
    int rc = settings_stage(s, request, &at, &error) != 0 ? LOOM_E_INVALID : 0;
    bool has_begun = rc == 0;

    if (has_begun) rc = run_command(s, request, &error);
    text_free(&s->changes);
    text_free(&s->local);
    if (rc == 0) return;
    const struct loom_slice name =
        request->n_pairs > 0 ? request->pairs[at].name : slice_of_text("reset");

    if (has_begun && s->protocol.was_proposed)
        snprintf(reply, bytes, "UNCERTAIN not every member may use the new value: %.400s",
                 error.text);
    else if (rc == LOOM_E_STATE || rc == LOOM_E_TIMEOUT)
        snprintf(reply, bytes, "%s cannot change a cluster-wide setting: %.400s",
                 rc == LOOM_E_STATE ? "CLUSTERDOWN" : "TRYAGAIN", error.text);
    else if (request->is_config_set)
        snprintf(reply, bytes,
                 "ERR CONFIG SET failed (possibly related to argument '%.*s') - %.500s",
                 CMD_SHOWN(name, 64), error.text);
    else snprintf(reply, bytes, "ERR %.500s", error.text);
    audit_report(s->server, &(struct audit_event){AUDIT_CONFIG, .outcome = AUDIT_FAILED},
                 "%.*s: %.*s", CMD_SHOWN(name, 64), (int)strcspn(reply, " "), reply);
}

static void *settings_main(void *arg)
{
    struct settings *s = arg;
    uint32_t wait_ms = 0;

    pthread_setname_np(pthread_self(), "settings");
    for (;;) {
        bool runs = run_protocol(s, &wait_ms);
        struct settings_request *request = take_request(s);

        if (request == NULL && !runs) return NULL;
        if (request == NULL) continue;
        if (request->is_committed != NULL) await_commit(s, request);
        else if (runs) run_request(s, request);
        else strcpy(request->error, "CLUSTERDOWN the node is shutting down");
        while (loop_post(request->loop, send_outcome, request) != 0) uv_sleep(1);
        wait_ms = 0;
    }
}

int settings_open(struct server *server, struct error *error)
{
    if (server->cluster == NULL) return 0;
    struct settings *s = mem_zalloc(MEM_CONFIG, sizeof *s);

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for the settings");
    const char *replicas =
        config_find(server->config, "cluster.replicas")->def.option.default_value;
    const struct settings_hooks hooks = {settings_validate, settings_apply, wake_thread, s,
                                         (uint32_t)strtoul(replicas, NULL, 10)};

    s->server = server;
    uv_cond_init(&s->has_work);
    STAILQ_INIT(&s->requests);
    clustering_of(server)->settings = s;
    s->applied = settings_read_files(s);
    return settings_protocol_open(&s->protocol, server->cluster, &hooks, &s->applied, error);
}

int settings_restore(struct server *server, struct error *error)
{
    struct config *config = server->config;
    const struct config_key *key;

    if (settings_of(server) == NULL) return 0;
    if (settings_protocol_restore(&settings_of(server)->protocol, error) != 0)
        return error_wrap(error, START_CONFLICT);
    struct text files = settings_read_files(settings_of(server));

    text_free(&files);
    config_lock(config);
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (key->is_pending && key->def.can_evict)
            LOG_WARN("config", EDIT_WAITS, key->name, key->loaded, key->text);
    config_unlock(config);
    return 0;
}

int settings_reloaded(struct server *server, const struct ini *sources, struct error *error)
{
    (void)sources, (void)error;
    if (settings_of(server) != NULL) wake_thread(settings_of(server));
    return 0;
}

int settings_start(struct server *server, struct error *error)
{
    struct settings *s = settings_of(server);

    pthread_mutex_lock(&s->protocol.lock);
    bool has_started = s->has_thread = pthread_create(&s->thread, NULL, settings_main, s) == 0;

    pthread_mutex_unlock(&s->protocol.lock);
    if (has_started) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot start the thread for cluster-wide settings");
}

void settings_stop(struct server *server)
{
    struct settings *s = settings_of(server);

    if (s == NULL || !s->has_thread) return;
    pthread_mutex_lock(&s->protocol.lock);
    s->is_stopping = true;
    uv_cond_signal(&s->has_work);
    pthread_mutex_unlock(&s->protocol.lock);
    pthread_join(s->thread, NULL);
}

void settings_close(struct server *server)
{
    struct settings *s = settings_of(server);

    if (s == NULL) return;
    settings_protocol_close(&s->protocol);
    text_free(&s->applied);
    text_free(&s->unapplied);
    uv_cond_destroy(&s->has_work);
    mem_free(MEM_CONFIG, s);
    clustering_of(server)->settings = NULL;
}
