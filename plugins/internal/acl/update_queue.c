/* The update queue processes ACL updates one at a time on the control thread. An update passes
 * through these stages:
 *
 *   arrived -> current -> propagating -> answered
 *
 * The current update is computed and proposed. That is repeated if another update is committed
 * first. The update then propagates until two conditions hold. This node has rechecked its
 * connections against the new users. Every other node has reported the same, or its lease on the
 * older version has expired.
 *
 * Nodes report their version with this message:
 *
 *   BROADCAST_USERS   u64 id of the sender | u64 version that is active on the sender */
#include <sched.h>

#include "core/server/conn_requests.h"
#include "plugins/common/pack.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/common/peer_messages.h"

#define UPDATES_MAX 1024u
#define STEP_MS 20u
/* Time that an update may wait in addition to cluster.wait. */
#define EXTRA_WAIT_NS UINT64_C(1000000000)

static const char needs_all_members[] =
    "TRYAGAIN cannot confirm the first ACL update with every cluster member: check that all "
    "members are reachable and have free space in their data directory";

void update_queue_wake(struct acl *acl)
{
    pthread_mutex_lock(&acl->updates.lock);
    if (acl->updates.is_open) uv_async_send(&acl->updates.wake);
    pthread_mutex_unlock(&acl->updates.lock);
}

void update_queue_submit(struct call *call, enum acl_update_kind kind)
{
    struct update_queue *queue = &acl_of(server_of(call))->updates;
    struct acl_update *update = acl_update_new(call, kind);

    pthread_mutex_lock(&queue->lock);
    if (!queue->is_open) {
        reply_error(call->reply, "TRYAGAIN ACL update refused: the node is shutting down");
    } else if (queue->n_updates >= UPDATES_MAX) {
        reply_error(call->reply,
                    "TRYAGAIN ACL update refused: too many updates are pending on this node");
    } else if (update == NULL || (update->request = requests_defer_write(call)) == NULL) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        call->session->waiting = SESSION_HELD;
        *queue->arrived_end = update;
        queue->arrived_end = &update->next;
        queue->n_updates++;
        uv_async_send(&queue->wake);
        update = NULL;
    }
    pthread_mutex_unlock(&queue->lock);
    acl_update_free(update);
}

/* ---- this node's connections ----------------------------------------------------------------- */

static void update_queue_sweep(struct loop *loop, void *arg)
{
    struct acl *acl = arg;
    uint32_t generation = __atomic_load_n(&acl->updates.sweep_for, __ATOMIC_ACQUIRE);

    auth_sweep(acl, loop);
    __atomic_store_n(&acl->updates.swept[loop->index], generation, __ATOMIC_RELEASE);
    update_queue_wake(acl);
}

/* update_queue_has_swept() returns true if every I/O thread has rechecked its connections since the
 * users last changed. It posts a sweep to each thread that has not. */
static bool update_queue_has_swept(struct acl *acl)
{
    uint32_t generation = __atomic_load_n(&acl->user_table.generation, __ATOMIC_ACQUIRE);
    struct update_queue *queue = &acl->updates;
    bool all = true;

    __atomic_store_n(&queue->sweep_for, generation, __ATOMIC_RELEASE);
    for (uint32_t i = 0; i < acl->server->n_loops; i++) {
        if (queue->posted[i] != generation &&
            loop_post(acl->server->loops[i], update_queue_sweep, acl) == 0)
            queue->posted[i] = generation;
        all &= __atomic_load_n(&queue->swept[i], __ATOMIC_ACQUIRE) == generation;
    }
    return all;
}

/* ---- the other nodes ------------------------------------------------------------------------- */

/* on_version_received() records the version that another node has broadcast. It reuses that node's
 * slot, or else the least recently updated slot. */
static int on_version_received(void *arg, struct loom_slice payload)
{
    struct update_queue *queue = &((struct acl *)arg)->updates;
    struct unpack u = unpack_of(payload);
    struct node_version received = {.id = unpack_u64(&u), .received_ns = clock_monotonic_ns()};
    struct node_version *slot = queue->nodes;

    received.version = unpack_u64(&u);
    if (u.bad) return LOOM_E_INVALID;
    pthread_mutex_lock(&queue->lock);
    for (struct node_version *at = slot; at < queue->nodes + CLUSTER_NODES_MAX; at++)
        if (slot->id != received.id &&
            (at->id == received.id || at->received_ns < slot->received_ns))
            slot = at;
    if (queue->is_open && (slot->version != received.version || slot->id != received.id ||
                           received.version != LOAD_RELAXED(((struct acl *)arg)->state.version)))
        uv_async_send(&queue->wake);
    *slot = received;
    pthread_mutex_unlock(&queue->lock);
    return 0;
}

static void broadcast_version(struct acl *acl)
{
    char at[16];
    struct pack p = pack_into(at, sizeof at);

    pack_u64(&p, acl->server->broadcast->self(acl->server->cluster));
    pack_u64(&p, acl->state.version);
    acl->server->broadcast->to_all(acl->server->cluster, BROADCAST_USERS,
                                   (struct loom_slice[]){packed(&p)}, 1);
    acl->updates.announced_version = acl->state.version;
}

/* check_peer_versions() requests a new read of the ACL state if another node has announced a newer
 * version. */
static void check_peer_versions(struct acl *acl, uint64_t now_ns)
{
    struct update_queue *queue = &acl->updates;
    struct acl_state *state = &acl->state;
    bool has_newer_peer = false;

    pthread_mutex_lock(&queue->lock);
    for (const struct node_version *at = queue->nodes; at < queue->nodes + CLUSTER_NODES_MAX; at++)
        if (at->version > state->version && at->received_ns + 2 * state->lease_ns > now_ns) {
            has_newer_peer = true;
            if (at->received_ns > state->read.sent_ns && state->refresh_after_ns == 0)
                state->refresh_after_ns = now_ns;
        }
    pthread_mutex_unlock(&queue->lock);
    /* An outdated node must disconnect its subscribers. They still receive messages from the other
     * node, and they send no command that could be postponed. */
    bool is_outdated = has_newer_peer && !acl_state_has_lease(state, now_ns);

    if (is_outdated && !queue->is_outdated) /* The new generation triggers a sweep. */
        __atomic_fetch_add(&acl->user_table.generation, 1, __ATOMIC_RELEASE);
    STORE_RELAXED(queue->is_outdated, is_outdated);
}

/* others_have() returns true if every other node has announced at least `version` since since_ns.
 * It considers all members, and any other node that has sent an announcement recently. */
static bool others_have(struct acl *acl, uint64_t version, uint64_t since_ns)
{
    struct broadcast_node members[CLUSTER_NODES_MAX];
    struct cluster *cluster = acl->server->cluster;
    size_t n = cluster != NULL ? acl->server->broadcast->others(cluster, members) : 0;
    const struct node_version *nodes = acl->updates.nodes, *end = nodes + CLUSTER_NODES_MAX, *at;
    bool all = true;

    pthread_mutex_lock(&acl->updates.lock);
    for (at = nodes; at < end; at++)
        if (at->id != 0 && at->received_ns + 2 * acl->state.lease_ns > since_ns)
            all &= at->version >= version && at->received_ns >= since_ns;
    for (size_t i = 0; i < n; i++) {
        if (members[i].leaving && !members[i].linked) continue;
        for (at = nodes; at < end && at->id != members[i].id;) at++;
        all &= at < end && at->version >= version && at->received_ns >= since_ns;
    }
    pthread_mutex_unlock(&acl->updates.lock);
    return all;
}

static bool others_are_linked(struct acl *acl)
{
    struct broadcast_node members[CLUSTER_NODES_MAX];
    struct cluster *cluster = acl->server->cluster;
    size_t n = cluster != NULL ? acl->server->broadcast->others(cluster, members) : 0;

    while (n > 0 && (members[n - 1].linked || members[n - 1].leaving)) n--;
    return n == 0;
}

/* ---- processing updates ---------------------------------------------------------------------- */

/* current_start_propagation() moves the current update, which has been committed or has failed, to
 * the `propagating` list. The deadline is 1.25 leases, to allow for clock drift. */
static void current_start_propagation(struct acl *acl, uint64_t now_ns)
{
    struct update_queue *queue = &acl->updates;
    struct acl_update *update = queue->current;

    update->propagated_ns = now_ns + acl->state.lease_ns + acl->state.lease_ns / 4;
    update->next = queue->propagating;
    queue->propagating = update;
    queue->current = NULL;
}

/* current_obstacle() returns an error reply that explains why no update can be made now, or NULL if
 * one can. */
static const char *current_obstacle(struct acl *acl, const struct acl_update *update,
                                    uint64_t now_ns)
{
    const struct acl_state *state = &acl->state;
    const struct cluster *cluster = acl->server->cluster;

    if (cluster != NULL && !acl->server->broadcast->is_formed(cluster))
        return "TRYAGAIN cannot change users yet: the cluster has not formed";
    if (!acl_state_has_lease(state, now_ns) || state->refresh_after_ns != 0)
        return USERS_UNCONFIRMED ": no user can be changed now";
    if (state->version != VERSION_ANNOUNCED || update->kind == ACL_UPDATE_SAVE) return NULL;
    return state->has_users_marker && others_have(acl, VERSION_ANNOUNCED, update->began_ns)
               ? NULL
               : needs_all_members;
}

static void current_propose(struct acl *acl, struct acl_update *update, uint64_t now_ns)
{
    struct acl_state *state = &acl->state;
    bool announces = user_table_is_logged(&acl->user_table) && state->version == 0, differs;
    uint64_t created_version = state->version < VERSION_FIRST ? VERSION_FIRST : state->version + 1;
    bool may_announce = !announces || others_are_linked(acl);
    struct text text = {0};

    pthread_mutex_lock(&acl->user_table.edit_lock);
    if (acl_update_compute(update, &acl->user_table, created_version, &text, &differs)) {
        /* Replicate an ACL LOAD even if it changes nothing here, because the ACL files of other
         * nodes may differ. */
        differs |= update->kind == ACL_UPDATE_LOAD && acl->server->cluster != NULL &&
                   state->version < VERSION_FIRST;
        if (differs && !may_announce) error_set(&update->error, LOOM_E_STATE, needs_all_members);
        if (announces) text_free(&text);
        acl->updates.is_writing = differs && may_announce;
    }
    if (acl->updates.is_writing) acl_state_propose(acl, &text, now_ns);
    pthread_mutex_unlock(&acl->user_table.edit_lock);
    text_free(&text);
    update->version = state->version;
}

/* current_step() advances the current update. It returns true if the update has been committed or
 * has failed, so that the next update can begin. */
static bool current_step(struct acl *acl, uint64_t now_ns)
{
    struct update_queue *queue = &acl->updates;
    struct acl_update *update = queue->current;

    if (update->began_ns == 0) update->began_ns = now_ns;
    if (queue->is_writing) {
        int rc = acl_state_take_result(acl, &update->version, &update->error);

        if (rc == LOOM_E_BUSY) return false;
        queue->is_writing = false;
        if (rc != LOOM_E_CANCELLED && (rc != 0 || update->version != VERSION_ANNOUNCED))
            return true;
        update->began_ns = rc == 0 ? now_ns : update->began_ns;
    }
    const char *obstacle = current_obstacle(acl, update, now_ns);

    if (obstacle == NULL) current_propose(acl, update, now_ns);
    else if (now_ns < update->began_ns + acl->state.wait_ns + EXTRA_WAIT_NS) return false;
    else error_set(&update->error, LOOM_E_STATE, "%s", obstacle);
    return !queue->is_writing;
}

static bool update_queue_next(struct update_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    if (queue->current == NULL && queue->arrived != NULL) {
        queue->current = queue->arrived;
        queue->arrived = queue->current->next;
        if (queue->arrived == NULL) queue->arrived_end = &queue->arrived;
    }
    pthread_mutex_unlock(&queue->lock);
    return queue->current != NULL;
}

static bool has_propagated(struct acl *acl, const struct acl_update *update, bool has_swept,
                           uint64_t now_ns)
{
    if (update->error.code != 0 || update->kind == ACL_UPDATE_SAVE) return true;
    if (!has_swept) return false;
    if (acl->server->cluster == NULL) return acl->state.version >= update->version;
    return update->version == 0 || now_ns >= update->propagated_ns ||
           (acl->state.version >= update->version &&
            others_have(acl, update->version, update->began_ns));
}

static void update_queue_reply(struct acl *acl, bool has_swept, uint64_t now_ns)
{
    struct update_queue *queue = &acl->updates;

    for (struct acl_update **at = &queue->propagating, *update; (update = *at) != NULL;) {
        struct acl_update *next = update->next;

        if (!has_propagated(acl, update, has_swept, now_ns) || !acl_update_finish(update)) {
            at = &update->next;
            continue;
        }
        *at = next;
        pthread_mutex_lock(&queue->lock);
        queue->n_updates--;
        pthread_mutex_unlock(&queue->lock);
    }
}

static void on_queue_timer(uv_timer_t *timer);

static void update_queue_step(struct acl *acl)
{
    struct update_queue *queue = &acl->updates;
    const struct acl_state *state = &acl->state;
    bool is_renewed = false;

    if (LOAD_RELAXED(acl->server->serving)) {
        check_peer_versions(acl, clock_monotonic_ns());
        is_renewed = acl_state_step(acl, clock_monotonic_ns());
        while (update_queue_next(queue) && current_step(acl, clock_monotonic_ns()))
            current_start_propagation(acl, clock_monotonic_ns());
    }
    bool has_swept = update_queue_has_swept(acl);

    if (acl->server->cluster != NULL && has_swept && state->version != 0 &&
        state->has_users_marker && (is_renewed || queue->announced_version != state->version))
        broadcast_version(acl);
    update_queue_reply(acl, has_swept, clock_monotonic_ns());
    if (queue->current == NULL && queue->propagating == NULL && has_swept &&
        state->lease_expiry_ns == ACL_NO_EXPIRY && state->refresh_after_ns == 0 &&
        LOAD_RELAXED(acl->server->serving))
        return;
    uint64_t ms = state->lease_ns / 10000000; /* A tenth of the lease, in milliseconds. */

    uv_timer_start(&queue->timer, on_queue_timer, ms != 0 && ms < STEP_MS ? ms : STEP_MS, 0);
}

static void on_queue_timer(uv_timer_t *timer) { update_queue_step(timer->data); }
static void on_queue_wake(uv_async_t *wake) { update_queue_step(wake->data); }

/* ---- startup and shutdown -------------------------------------------------------------------- */

void update_queue_open(struct acl *acl)
{
    struct update_queue *queue = &acl->updates;

    uv_async_init(&acl->server->uv, &queue->wake, on_queue_wake);
    uv_timer_init(&acl->server->uv, &queue->timer);
    queue->wake.data = queue->timer.data = acl;
    queue->arrived_end = &queue->arrived;
    queue->is_open = true;
    if (acl->server->cluster != NULL)
        acl->server->broadcast->listen(acl->server->cluster, BROADCAST_USERS, on_version_received,
                                       acl);
}

void update_queue_close(struct acl *acl)
{
    struct update_queue *queue = &acl->updates;

    if (queue->wake.data == NULL) return;
    pthread_mutex_lock(&queue->lock);
    queue->is_open = false;
    pthread_mutex_unlock(&queue->lock);
    uv_close((uv_handle_t *)&queue->wake, NULL);
    uv_close((uv_handle_t *)&queue->timer, NULL);
    while (update_queue_next(queue)) current_start_propagation(acl, 0);
    for (struct acl_update *update = queue->propagating, *next; update != NULL; update = next) {
        next = update->next;
        error_set(
            &update->error, LOOM_E_CANCELLED,
            "UNCERTAIN the node is shutting down: the ACL update may or may not have been applied");
        while (!acl_update_finish(update)) sched_yield();
    }
    queue->propagating = NULL;
}
