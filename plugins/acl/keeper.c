/* keeper.c - changes of the users, one after the other, on the control thread; see acl.h.
 *
 *   arrived -> current: made, proposed, again if another came first -> spreading -> answered
 *
 * A change spreads until this node's connections have been held against it, and every other node
 * has said the same of its own, or cannot be relying on an older version any more.
 *
 *   BROADCAST_USERS   u64 the sender's id | u64 the version that is in force there
 */
#include <sched.h>

#include "core/base/pack.h"
#include "core/server/conn_requests.h"
#include "plugins/acl/acl.h"

#define CHANGES_MAX 1024u
#define STEP_MS 20u
#define PATIENCE_NS UINT64_C(1000000000) /* of a change, beyond cluster.wait */

static const char needs_all[] = "TRYAGAIN the first change of users needs every member of the "
                                "cluster, and room in its data folder";

void keeper_wake(struct acl *acl)
{
    pthread_mutex_lock(&acl->keeper.lock);
    if (acl->keeper.is_open) uv_async_send(&acl->keeper.wake);
    pthread_mutex_unlock(&acl->keeper.lock);
}

void keeper_take(struct call *call, enum change_kind kind)
{
    struct keeper *keeper = &acl_of(server_of(call))->keeper;
    struct change *change = change_new(call, kind);

    pthread_mutex_lock(&keeper->lock);
    if (!keeper->is_open || keeper->n_changes >= CHANGES_MAX) {
        reply_error(call->reply, "TRYAGAIN the node takes no more changes of users now");
    } else if (change == NULL || (change->request = requests_defer(call)) == NULL) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        call->session->waiting = SESSION_HELD;
        *keeper->arrived_end = change;
        keeper->arrived_end = &change->next;
        keeper->n_changes++;
        uv_async_send(&keeper->wake);
        change = NULL;
    }
    pthread_mutex_unlock(&keeper->lock);
    change_free(change);
}

/* ---- this node's connections ----------------------------------------------------------------- */

static void keeper_sweep(struct loop *loop, void *arg)
{
    struct acl *acl = arg;
    uint32_t generation = __atomic_load_n(&acl->keeper.sweep_for, __ATOMIC_ACQUIRE);

    guard_sweep(acl, loop);
    __atomic_store_n(&acl->keeper.swept[loop->index], generation, __ATOMIC_RELEASE);
    keeper_wake(acl);
}

/* keeper_has_swept - has every I/O thread, since the last change?  The others are asked to. */
static bool keeper_has_swept(struct acl *acl)
{
    uint32_t generation = __atomic_load_n(&acl->directory.generation, __ATOMIC_ACQUIRE);
    struct keeper *keeper = &acl->keeper;
    bool all = true;

    __atomic_store_n(&keeper->sweep_for, generation, __ATOMIC_RELEASE);
    for (uint32_t i = 0; i < acl->server->n_loops; i++) {
        if (keeper->posted[i] != generation &&
            loop_post(acl->server->loops[i], keeper_sweep, acl) == 0)
            keeper->posted[i] = generation;
        all &= __atomic_load_n(&keeper->swept[i], __ATOMIC_ACQUIRE) == generation;
    }
    return all;
}

/* ---- the other nodes ------------------------------------------------------------------------- */

static int keeper_heard(void *arg, struct slice payload)
{
    struct keeper *keeper = &((struct acl *)arg)->keeper;
    struct unpack u = unpack_of(payload);
    struct node_version heard = {.id = unpack_u64(&u), .heard_ns = clock_monotonic_ns()};
    struct node_version *place = keeper->nodes;

    heard.version = unpack_u64(&u);
    if (u.bad) return LOOM_E_INVALID;
    pthread_mutex_lock(&keeper->lock);
    for (struct node_version *at = place; at < keeper->nodes + CLUSTER_NODES_MAX; at++)
        if (place->id != heard.id && (at->id == heard.id || at->heard_ns < place->heard_ns))
            place = at;
    if (keeper->is_open && (place->version != heard.version || place->id != heard.id ||
                            heard.version != METRIC_READ(((struct acl *)arg)->ledger.version)))
        uv_async_send(&keeper->wake);
    *place = heard;
    pthread_mutex_unlock(&keeper->lock);
    return 0;
}

static void keeper_tell(struct acl *acl)
{
    char at[16];
    struct pack p = pack_into(at, sizeof at);

    pack_u64(&p, acl->server->broadcast->self(acl->server->cluster));
    pack_u64(&p, acl->ledger.version);
    acl->server->broadcast->to_all(acl->server->cluster, BROADCAST_USERS,
                                   (struct slice[]){packed(&p)}, 1);
    acl->keeper.told_version = acl->ledger.version;
}

/* keeper_listen - a node that has a newer version is a reason to read. */
static void keeper_listen(struct acl *acl, uint64_t now_ns)
{
    struct keeper *keeper = &acl->keeper;
    struct ledger *ledger = &acl->ledger;
    bool knows_newer = false;

    pthread_mutex_lock(&keeper->lock);
    for (const struct node_version *at = keeper->nodes; at < keeper->nodes + CLUSTER_NODES_MAX;
         at++)
        if (at->version > ledger->version && at->heard_ns + 2 * ledger->lease_ns > now_ns) {
            knows_newer = true;
            if (at->heard_ns > ledger->read.sent_ns && ledger->doubted_ns == 0)
                ledger->doubted_ns = now_ns;
        }
    pthread_mutex_unlock(&keeper->lock);
    /* Messages come from that node, and for subscribers there is no command that could wait. */
    bool is_outdated = knows_newer && !ledger_is_sure(ledger, now_ns);

    if (is_outdated && !keeper->is_outdated)
        __atomic_fetch_add(&acl->directory.generation, 1, __ATOMIC_RELEASE); /* for a sweep */
    METRIC_SET(keeper->is_outdated, is_outdated);
}

/* others_have - has each said so since then, be it a member or one that was heard lately? */
static bool others_have(struct acl *acl, uint64_t version, uint64_t since_ns)
{
    struct broadcast_node members[CLUSTER_NODES_MAX];
    struct cluster *cluster = acl->server->cluster;
    size_t n = cluster != NULL ? acl->server->broadcast->others(cluster, members) : 0;
    const struct node_version *nodes = acl->keeper.nodes, *end = nodes + CLUSTER_NODES_MAX, *at;
    bool all = true;

    pthread_mutex_lock(&acl->keeper.lock);
    for (at = nodes; at < end; at++)
        if (at->id != 0 && at->heard_ns + 2 * acl->ledger.lease_ns > since_ns)
            all &= at->version >= version && at->heard_ns >= since_ns;
    for (size_t i = 0; i < n; i++) {
        if (members[i].leaving && !members[i].linked) continue;
        for (at = nodes; at < end && at->id != members[i].id;) at++;
        all &= at < end && at->version >= version && at->heard_ns >= since_ns;
    }
    pthread_mutex_unlock(&acl->keeper.lock);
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

/* ---- changes --------------------------------------------------------------------------------- */

/* current_spread - it has its version, or its error. */
static void current_spread(struct acl *acl, uint64_t now_ns)
{
    struct keeper *keeper = &acl->keeper;
    struct change *change = keeper->current;

    change->spread_ns = now_ns + acl->ledger.lease_ns + acl->ledger.lease_ns / 4;
    change->next = keeper->spreading;
    keeper->spreading = change;
    keeper->current = NULL;
}

/* current_obstacle - why no change can be made now, as an error; NULL: one can. */
static const char *current_obstacle(struct acl *acl, const struct change *change, uint64_t now_ns)
{
    const struct ledger *ledger = &acl->ledger;
    const struct cluster *cluster = acl->server->cluster;

    if (cluster != NULL && !acl->server->broadcast->carries(cluster, BROADCAST_USERS))
        return COMMAND_TOO_NEW;
    if (!ledger_is_sure(ledger, now_ns) || ledger->doubted_ns != 0) return USERS_UNCONFIRMED;
    if (ledger->version != VERSION_ANNOUNCED || change->kind == CHANGE_SAVE) return NULL;
    return ledger->is_marked && others_have(acl, VERSION_ANNOUNCED, change->began_ns) ? NULL
                                                                                      : needs_all;
}

static void current_propose(struct acl *acl, struct change *change, uint64_t now_ns)
{
    struct ledger *ledger = &acl->ledger;
    bool announces = ledger->folder != NULL && ledger->version == 0, differs;
    uint64_t born = ledger->version < VERSION_FIRST ? VERSION_FIRST : ledger->version + 1;
    bool may_announce = !announces || others_are_linked(acl);
    struct text text = {0};

    pthread_mutex_lock(&acl->directory.edit_lock);
    if (change_make(change, &acl->directory, born, &text, &differs)) {
        /* The files of other nodes may say something else. */
        differs |= change->kind == CHANGE_LOAD && acl->server->cluster != NULL &&
                   ledger->version < VERSION_FIRST;
        if (differs && !may_announce) error_set(&change->error, LOOM_E_STATE, needs_all);
        if (announces) text_free(&text);
        acl->keeper.is_writing = differs && may_announce;
    }
    if (acl->keeper.is_writing) ledger_propose(acl, &text, now_ns);
    pthread_mutex_unlock(&acl->directory.edit_lock);
    text_free(&text);
    change->version = ledger->version;
}

/* current_step - true: it is over, and the next one's turn has come. */
static bool current_step(struct acl *acl, uint64_t now_ns)
{
    struct keeper *keeper = &acl->keeper;
    struct change *change = keeper->current;

    if (change->began_ns == 0) change->began_ns = now_ns;
    if (keeper->is_writing) {
        int rc = ledger_outcome(acl, &change->version, &change->error);

        if (rc == LOOM_E_BUSY) return false;
        keeper->is_writing = false;
        if (rc != LOOM_E_CANCELLED && (rc != 0 || change->version != VERSION_ANNOUNCED))
            return true;
        change->began_ns = rc == 0 ? now_ns : change->began_ns;
    }
    const char *obstacle = current_obstacle(acl, change, now_ns);

    if (obstacle == NULL) current_propose(acl, change, now_ns);
    else if (now_ns < change->began_ns + acl->ledger.wait_ns + PATIENCE_NS) return false;
    else error_set(&change->error, LOOM_E_STATE, "%s", obstacle);
    return !keeper->is_writing;
}

static bool keeper_next(struct keeper *keeper)
{
    pthread_mutex_lock(&keeper->lock);
    if (keeper->current == NULL && keeper->arrived != NULL) {
        keeper->current = keeper->arrived;
        keeper->arrived = keeper->current->next;
        if (keeper->arrived == NULL) keeper->arrived_end = &keeper->arrived;
    }
    pthread_mutex_unlock(&keeper->lock);
    return keeper->current != NULL;
}

static bool has_spread(struct acl *acl, const struct change *change, bool has_swept,
                       uint64_t now_ns)
{
    if (change->error.code != 0 || change->kind == CHANGE_SAVE) return true;
    if (!has_swept) return false;
    if (acl->server->cluster == NULL) return acl->ledger.version >= change->version;
    return change->version == 0 || now_ns >= change->spread_ns ||
           (acl->ledger.version >= change->version &&
            others_have(acl, change->version, change->began_ns));
}

static void keeper_answer(struct acl *acl, bool has_swept, uint64_t now_ns)
{
    struct keeper *keeper = &acl->keeper;

    for (struct change **at = &keeper->spreading, *change; (change = *at) != NULL;) {
        struct change *next = change->next;

        if (!has_spread(acl, change, has_swept, now_ns) || !change_end(change)) {
            at = &change->next;
            continue;
        }
        *at = next;
        pthread_mutex_lock(&keeper->lock);
        keeper->n_changes--;
        pthread_mutex_unlock(&keeper->lock);
    }
}

static void on_keeper_timer(uv_timer_t *timer);

static void keeper_step(struct acl *acl)
{
    struct keeper *keeper = &acl->keeper;
    const struct ledger *ledger = &acl->ledger;
    bool is_renewed = false;

    if (METRIC_READ(acl->server->serving)) {
        keeper_listen(acl, clock_monotonic_ns());
        is_renewed = ledger_step(acl, clock_monotonic_ns());
        while (keeper_next(keeper) && current_step(acl, clock_monotonic_ns()))
            current_spread(acl, clock_monotonic_ns());
    }
    bool has_swept = keeper_has_swept(acl);

    if (acl->server->cluster != NULL && has_swept && ledger->version != 0 && ledger->is_marked &&
        (is_renewed || keeper->told_version != ledger->version))
        keeper_tell(acl);
    keeper_answer(acl, has_swept, clock_monotonic_ns());
    if (keeper->current == NULL && keeper->spreading == NULL && has_swept &&
        ledger->sure_until_ns == FOR_EVER && ledger->doubted_ns == 0 &&
        METRIC_READ(acl->server->serving))
        return;
    uint64_t ms = ledger->lease_ns / 10000000; /* a tenth of it */

    uv_timer_start(&keeper->timer, on_keeper_timer, ms != 0 && ms < STEP_MS ? ms : STEP_MS, 0);
}

static void on_keeper_timer(uv_timer_t *timer) { keeper_step(timer->data); }
static void on_keeper_wake(uv_async_t *wake) { keeper_step(wake->data); }

/* ---- the node's life ------------------------------------------------------------------------- */

void keeper_open(struct acl *acl)
{
    struct keeper *keeper = &acl->keeper;

    uv_async_init(&acl->server->uv, &keeper->wake, on_keeper_wake);
    uv_timer_init(&acl->server->uv, &keeper->timer);
    keeper->wake.data = keeper->timer.data = acl;
    keeper->arrived_end = &keeper->arrived;
    keeper->is_open = true;
    if (acl->server->cluster != NULL)
        acl->server->broadcast->listen(acl->server->cluster, BROADCAST_USERS, keeper_heard, acl);
}

void keeper_close(struct acl *acl)
{
    struct keeper *keeper = &acl->keeper;

    if (keeper->wake.data == NULL) return;
    pthread_mutex_lock(&keeper->lock);
    keeper->is_open = false;
    pthread_mutex_unlock(&keeper->lock);
    uv_close((uv_handle_t *)&keeper->wake, NULL);
    uv_close((uv_handle_t *)&keeper->timer, NULL);
    while (keeper_next(keeper)) current_spread(acl, 0);
    for (struct change *change = keeper->spreading, *next; change != NULL; change = next) {
        next = change->next;
        error_set(&change->error, LOOM_E_CANCELLED,
                  "UNCERTAIN the node stops: the change may have been made");
        while (!change_end(change)) sched_yield();
    }
    keeper->spreading = NULL;
}
