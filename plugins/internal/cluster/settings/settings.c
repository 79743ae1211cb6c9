/* This file runs the thread of the cluster-wide settings, and connects it to clients. */
#include <string.h>

#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "core/server/login.h"
#include "plugins/internal/cluster/settings/settings_private.h"
#include "plugins/internal/wal/options.h"

#define IDLE_POLL_MS 200u
#define HOLDING_POLL_MS 10u
/* A starting node holds commands for at most this long, because a sharded cluster can serve some
 * of its keys without a majority of the members. */
#define HOLD_MAX_MS 2000u
/* This is not cluster.wait, which may be 0, or so long that other requests and loomctl time out. */
#define COMMIT_WAIT_MS 3000u
#define REQUESTS_MAX 256u
#define UNCOMMITTED                                                                                \
    "UNCERTAIN the change was proposed, but this node has not seen it committed. Send the "        \
    "command again"

static struct settings *settings_of(const struct server *server)
{
    return clustering_of(server)->settings;
}

/* ---- clients --------------------------------------------------------------------------------- */

static struct settings_request *settings_request_new(const struct config_pair *pairs,
                                                     size_t n_pairs)
{
    size_t bytes = sizeof(struct settings_request) + n_pairs * sizeof *pairs;

    for (size_t i = 0; i < n_pairs; i++) bytes += pairs[i].name.len + pairs[i].value.len;
    struct settings_request *request = mem_zalloc(MEM_CONN, bytes);

    if (request == NULL) return NULL;
    char *at = (char *)&request->pairs[n_pairs];

    request->n_pairs = n_pairs;
    for (size_t i = 0; i < n_pairs; i++) {
        request->pairs[i].name = slice_of(at, pairs[i].name.len);
        at = mempcpy(at, pairs[i].name.data, pairs[i].name.len);
        request->pairs[i].value = slice_of(at, pairs[i].value.len);
        at = mempcpy(at, pairs[i].value.data, pairs[i].value.len);
    }
    return request;
}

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
    pthread_mutex_lock(&s->lock);
    const char *refusal = !s->has_thread                  ? "LOADING the node is still starting"
                          : s->is_stopping                ? "CLUSTERDOWN the node is shutting down"
                          : s->n_requests == REQUESTS_MAX ? "TRYAGAIN too many changes are waiting"
                                                          : NULL;

    if (refusal == NULL) {
        STAILQ_INSERT_TAIL(&s->requests, request, link);
        s->n_requests++;
        s->has_new_request = true;
        pthread_cond_signal(&s->has_work);
    }
    pthread_mutex_unlock(&s->lock);
    return refusal;
}

/* hold_client() defers the call's reply. It returns NULL if memory is exhausted. */
static struct settings_request *hold_client(struct call *call, const struct config_pair *pairs,
                                            size_t n_pairs)
{
    struct settings_request *request = settings_request_new(pairs, n_pairs);

    if (request == NULL || (request->pending = requests_defer(call)) == NULL) {
        mem_free(MEM_CONN, request);
        return NULL;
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

static void set_for_client(struct call *call, const struct config_pair *pairs, size_t n_pairs)
{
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
    request->is_config_set = slice_is(call->argv[0], "config");
    conn_peer(conn_of(call->session), from, sizeof from);
    snprintf(request->client, sizeof request->client, "%s %.200s", from,
             login_name(conn_of(call->session)));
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

static void await_commit(struct settings *s, struct settings_request *request)
{
    uint64_t until_ms = request->received_ms + COMMIT_WAIT_MS;

    while (!request->is_committed(s->cluster, request->word))
        if (clock_boot_ms() >= until_ms || !settings_exchange(s, HOLDING_POLL_MS)) {
            strcpy(request->error, UNCOMMITTED);
            return;
        }
}

static struct settings_request *take_request(struct settings *s)
{
    pthread_mutex_lock(&s->lock);
    struct settings_request *request = STAILQ_FIRST(&s->requests);

    if (request != NULL) {
        STAILQ_REMOVE_HEAD(&s->requests, link);
        s->n_requests--;
    }
    pthread_mutex_unlock(&s->lock);
    return request;
}

static void describe_setting(const struct server *server, const char *name,
                             struct setting_status *ret)
{
    struct settings *s = settings_of(server);

    pthread_mutex_lock(&s->lock);
    ret->is_agreed = s->agreed.used > 0 && *s->problem == '\0';
    ret->is_pending = settings_is_pending(s, name);
    snprintf(ret->author, sizeof ret->author, "%s",
             setting_find(text_bytes(&s->agreed), name).author);
    pthread_mutex_unlock(&s->lock);
}

const struct settings_service settings_service = {set_for_client, describe_setting};

/* ---- a starting node ------------------------------------------------------------------------- */

static bool is_holding(const struct server *server)
{
    const struct settings *s = settings_of(server);

    return s != NULL && LOAD_RELAXED(s->is_holding) && cluster_is_formed(s->cluster);
}

static bool admit_command(struct call *call, bool again)
{
    (void)again;
    return (call->command->flags & COMMAND_LOADING) || !is_holding(server_of(call));
}

const struct command_filter settings_filter = {.selects = FILTER_ALL, .before = admit_command};

void settings_statistics(struct statistics_reader *reader)
{
    if (is_holding(reader->server))
        statistics_problem(reader, PROBLEM_WAITING,
                           "waiting for the cluster-wide settings of the other members");
}

static void stop_holding_if_due(struct settings *s, uint64_t *until_ms)
{
    struct setting_votes votes;

    if (!s->is_holding || !cluster_is_formed(s->cluster)) return;
    if (*until_ms == 0) *until_ms = clock_boot_ms() + HOLD_MAX_MS;
    settings_votes(s, &votes);
    if ((s->agreed.used == 0 || 2 * votes.n_files <= votes.n_voters) && clock_boot_ms() < *until_ms)
        return;
    STORE_RELAXED(s->is_holding, false);
    server_enable_filter(s->server, &settings_filter, false);
    requests_wake(s->server);
}

/* ---- the thread ------------------------------------------------------------------------------ */

static void note_pending_edit(struct settings *s)
{
    bool is_pending = false;

    pthread_mutex_lock(&s->lock);
    SETTINGS_EACH (own, text_bytes(&s->files)) is_pending |= settings_is_pending(s, own.name);
    SETTINGS_EACH (agreed, text_bytes(&s->agreed))
        is_pending |= settings_is_pending(s, agreed.name);
    pthread_mutex_unlock(&s->lock);
    cluster_note_pending_edit(s->cluster, is_pending);
}

static void *settings_main(void *arg)
{
    struct settings *s = arg;
    struct settings_request *request = NULL;
    uint64_t hold_until_ms = 0;

    pthread_setname_np(pthread_self(), "settings");
    for (bool runs = true; runs || request != NULL;) {
        bool is_busy = request != NULL;

        runs = settings_exchange(s, is_busy ? 0 : s->is_holding ? HOLDING_POLL_MS : IDLE_POLL_MS);
        if (runs) settings_follow_files(s);
        if (runs) note_pending_edit(s);
        if (runs) settings_release_limits(s);
        if (runs) stop_holding_if_due(s, &hold_until_ms);
        if ((request = take_request(s)) == NULL) continue;
        if (request->is_committed != NULL) await_commit(s, request);
        else if (runs) settings_run_request(s, request);
        else strcpy(request->error, "CLUSTERDOWN the node is shutting down");
        while (loop_post(request->loop, send_outcome, request) != 0) uv_sleep(1);
    }
    return NULL;
}

int settings_open(struct server *server, struct error *error)
{
    pthread_condattr_t attributes;

    if (server->cluster == NULL) return 0;
    struct settings *s = mem_zalloc(MEM_CONFIG, sizeof *s);

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for the settings");
    s->server = server;
    s->cluster = server->cluster;
    s->dir = is_replicated(server) ? wal_config(server->config)->persistence.dir : NULL;
    s->is_holding = true;
    /* A late answer to a question of an earlier process must not match a question of this one. */
    random_entropy(&s->last_question, sizeof s->last_question);
    pthread_mutex_init(&s->lock, NULL);
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&s->has_work, &attributes);
    STAILQ_INIT(&s->inbox);
    STAILQ_INIT(&s->requests);
    clustering_of(server)->settings = s;
    settings_read_files(s);
    text_add_bytes(&s->applied, text_bytes(&s->files).data, s->files.used);
    return s->dir != NULL ? settings_load(s, error) : 0;
}

int settings_restore(struct server *server, struct error *error)
{
    (void)error;
    if (settings_of(server) != NULL) settings_settle(settings_of(server), true);
    return 0;
}

int settings_start(struct server *server, struct error *error)
{
    struct settings *s = settings_of(server);

    cluster_listen(s->cluster, BROADCAST_SETTINGS, settings_receive, s);
    server_enable_filter(server, &settings_filter, true);
    pthread_mutex_lock(&s->lock);
    bool has_started = s->has_thread = pthread_create(&s->thread, NULL, settings_main, s) == 0;

    pthread_mutex_unlock(&s->lock);
    if (has_started) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot start the thread for cluster-wide settings");
}

void settings_stop(struct server *server)
{
    struct settings *s = settings_of(server);

    if (s == NULL || !s->has_thread) return;
    pthread_mutex_lock(&s->lock);
    s->is_stopping = true;
    pthread_cond_signal(&s->has_work);
    pthread_mutex_unlock(&s->lock);
    pthread_join(s->thread, NULL);
}

void settings_close(struct server *server)
{
    struct settings *s = settings_of(server);

    if (s == NULL) return;
    for (struct settings_message *m = STAILQ_FIRST(&s->inbox), *next; m != NULL; m = next) {
        next = STAILQ_NEXT(m, link);
        mem_free(MEM_CONFIG, m);
    }
    SETTINGS_PEERS_EACH (peer, s) text_free(&peer->files);
    text_free(&s->agreed);
    text_free(&s->files);
    text_free(&s->alike);
    text_free(&s->applied);
    pthread_cond_destroy(&s->has_work);
    pthread_mutex_destroy(&s->lock);
    mem_free(MEM_CONFIG, s);
    clustering_of(server)->settings = NULL;
}
