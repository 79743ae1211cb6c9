/* This file connects the advisor to a node: its thread and its settings (see worker.h). */
#include "plugins/internal/advisor/worker.h"

#include <math.h>
#include <string.h>

#include "core/base/log.h"
#include "core/store/extension.h"
#include "plugins/internal/advisor/evidence.h"
#include "plugins/internal/advisor/options.h"
#include "plugins/internal/common/peer_messages.h"

static const struct plugin *policy_in_use(const struct server *server)
{
    return __atomic_load_n(&server->config->eviction_plugin, __ATOMIC_ACQUIRE);
}

/* state_of_node() returns ADVISOR_COLLECTING if the node should simulate, and otherwise the reason
 * why it should not. A simulation that has started continues when the cache is emptied. */
static enum advisor_state state_of_node(const struct advisor_worker *w,
                                        const struct advisor_scope *scope)
{
    const struct loom_eviction_ops *ops = policy_in_use(w->server)->ops;

    if (!LOAD_RELAXED(advisor_config(w->server->config)->is_enabled)) return ADVISOR_DISABLED;
    if (store_has_tier(w->server->store)) return ADVISOR_TIERED;
    if (scope->max_bytes == 0 && scope->max_items == 0) return ADVISOR_NO_LIMIT;
    if (ops->evict == NULL) return ADVISOR_NO_EVICTION;
    if (scope->led_share == 0) return ADVISOR_FOLLOWING;
    return LOAD_RELAXED(w->is_simulating) || advisor_scope_fill(scope) >= ADVISOR_START_FILL
               ? ADVISOR_COLLECTING
               : ADVISOR_FILLING;
}

/* describe_node() brings the worker's estimates up to date. They become invalid if the policy or a
 * limit has changed since they were computed, and provisional if the cache has been flushed. */
static void describe_node(const struct advisor_worker *w, struct estimates *e)
{
    const struct config *config = w->server->config;
    const struct advisor_scope scope = advisor_scope_of(w->server->store);
    const char *policy = policy_in_use(w->server)->name;
    enum advisor_state state = state_of_node(w, &scope);
    bool only_expiring = LOAD_RELAXED(config->only_expiring);
    bool is_outdated = e->max_bytes != scope.max_bytes || e->max_items != scope.max_items ||
                       e->only_expiring != only_expiring || strcmp(e->policy, policy) != 0;

    if (state != ADVISOR_COLLECTING || is_outdated) *e = (struct estimates){0};
    if (!estimates_have_figures(e)) {
        e->state = state;
    } else if (fabs(advisor_scope_fill(&scope) - e->fill) > EVIDENCE_FILL_TOLERANCE) {
        e->state = ADVISOR_PROVISIONAL;
        e->doubt = DOUBT_CHANGING;
        e->progress = 0;
        e->supports_halving = false;
    }
    snprintf(e->node, sizeof e->node, "%s", config->node.id);
    snprintf(e->policy, sizeof e->policy, "%s", policy);
    e->only_expiring = only_expiring;
    e->led_share = scope.led_share;
    e->max_bytes = scope.max_bytes;
    e->max_items = scope.max_items;
    e->reserved_bytes = scope.reserved_bytes;
    e->fill = advisor_scope_fill(&scope);
    e->is_bound_by_items =
        scope.max_items != 0 && (double)scope.n_items / (double)scope.max_items >= e->fill;
}

struct estimates *advisor_worker_estimates(struct advisor_worker *w, bool local, size_t *ret_n)
{
    if (w->server == NULL || w->server->store == NULL) return NULL;
    struct estimates *all = board_copy(&w->board, local, clock_boot_ms(), ret_n);

    if (all != NULL) describe_node(w, &all[0]);
    return all;
}

static void wake_worker(void *arg)
{
    struct advisor_worker *w = arg;

    pthread_mutex_lock(&w->lock);
    w->has_work = true;
    pthread_cond_signal(&w->woken);
    pthread_mutex_unlock(&w->lock);
}

void advisor_worker_reset(struct advisor_worker *w)
{
    pthread_mutex_lock(&w->lock);
    w->must_reset = true;
    pthread_mutex_unlock(&w->lock);
    wake_worker(w);
}

/* ---- the thread ------------------------------------------------------------------------------ */

static bool has_policies; /* It is accessed atomically. */

bool advisor_worker_has_policies(void) { return LOAD_RELAXED(has_policies); }

static void end_simulation(struct advisor_worker *w)
{
    advisor_free(w->advisor);
    w->advisor = NULL;
    candidates_close(&w->candidates);
    STORE_RELAXED(has_policies, false);
    STORE_RELAXED(w->is_simulating, false);
    STORE_RELAXED(w->memory_bytes, 0);
}

/* prepare_simulation() starts the simulation, or restarts it if its policies have changed. It
 * returns the CPU budget. */
static uint32_t prepare_simulation(struct advisor_worker *w)
{
    struct config *config = w->server->config;
    struct error error = {.text = "out of memory"};

    config_lock(config);
    uint64_t digest = advisor_candidates_digest(config);
    uint32_t cpu_percent = advisor_config(config)->cpu_percent;

    if (w->advisor != NULL &&
        (digest != w->candidates_digest || config->only_expiring != w->only_expiring)) {
        config_unlock(config);
        end_simulation(w);
        config_lock(config);
        digest = advisor_candidates_digest(config);
    }
    w->candidates_digest = digest;
    w->only_expiring = config->only_expiring;
    STORE_RELAXED(has_policies, true);
    int rc = w->advisor == NULL ? advisor_load_candidates(config, &w->candidates, &error) : 0;

    config_unlock(config);
    if (w->advisor == NULL && rc == 0)
        w->advisor =
            advisor_new(w->server->store, &w->candidates, w->only_expiring, wake_worker, w);
    if (w->advisor == NULL) {
        LOG_WARN("advisor", "cannot start the simulation: out of memory");
        end_simulation(w);
    }
    STORE_RELAXED(w->is_simulating, w->advisor != NULL);
    return cpu_percent;
}

static void simulate_events(struct advisor_worker *w, bool must_reset, struct estimates *ret)
{
    uint32_t cpu_percent = prepare_simulation(w);
    const struct advisor_input input = {advisor_scope_of(w->server->store),
                                        policy_in_use(w->server)->name, cpu_percent,
                                        clock_boot_ms()};

    if (w->advisor == NULL || state_of_node(w, &input.scope) != ADVISOR_COLLECTING) return;
    const struct advisor_costs costs = advisor_step(w->advisor, &input);

    if (must_reset) advisor_reset(w->advisor);
    advisor_estimate(w->advisor, ret);
    snprintf(ret->policy, sizeof ret->policy, "%s", input.policy);
    ret->only_expiring = w->only_expiring;
    ret->fill = advisor_scope_fill(&input.scope);
    ret->max_bytes = input.scope.max_bytes;
    ret->max_items = input.scope.max_items;
    METRIC_ADD(w->n_events, costs.n_events);
    METRIC_ADD(w->n_dropped, costs.n_dropped);
    STORE_RELAXED(w->memory_bytes, costs.memory_bytes);
}

static void work_once(struct advisor_worker *w, bool must_reset)
{
    const struct advisor_scope scope = advisor_scope_of(w->server->store);
    enum advisor_state state = state_of_node(w, &scope);
    struct estimates estimates = {0};

    if (state == ADVISOR_COLLECTING) simulate_events(w, must_reset, &estimates);
    else end_simulation(w);
    board_set_own(&w->board, &estimates);
    STORE_RELAXED(w->cpu_ns, clock_thread_ns());
}

static void *advisor_thread(void *arg)
{
    struct advisor_worker *w = arg;

    pthread_setname_np(pthread_self(), "advisor");
    pthread_mutex_lock(&w->lock);
    while (!w->must_stop) {
        if (!w->has_work) {
            pthread_cond_wait(&w->woken, &w->lock);
            continue;
        }
        bool must_reset = w->must_reset;

        w->has_work = w->must_reset = false;
        pthread_mutex_unlock(&w->lock);
        work_once(w, must_reset);
        pthread_mutex_lock(&w->lock);
    }
    pthread_mutex_unlock(&w->lock);
    end_simulation(w);
    return NULL;
}

void advisor_worker_stop(struct advisor_worker *w)
{
    if (!w->has_thread) return;
    pthread_mutex_lock(&w->lock);
    w->must_stop = true;
    pthread_cond_signal(&w->woken);
    pthread_mutex_unlock(&w->lock);
    pthread_join(w->thread, NULL);
    w->has_thread = false;
}

/* ---- the tick -------------------------------------------------------------------------------- */

/* activity_of() returns a number that changes with the traffic, the keys and the settings. */
static uint64_t activity_of(const struct server *server, const struct advisor_scope *scope)
{
    uint64_t sum = (uintptr_t)policy_in_use(server) + scope->max_bytes + scope->max_items +
                   scope->n_items + LOAD_RELAXED(server->config->only_expiring);

    for (uint32_t i = 0; i < store_n_partitions(server->store); i++) {
        const struct partition *p = store_partition(server->store, i);

        sum += LOAD_RELAXED(p->stats.hits) + LOAD_RELAXED(p->stats.misses) +
               LOAD_RELAXED(p->stats.inserts) + LOAD_RELAXED(p->stats.overwrites) +
               LOAD_RELAXED(p->sampling.n_reported_hits) +
               LOAD_RELAXED(p->sampling.n_reported_misses);
    }
    return sum;
}

/* send_estimates() sends a new state at once, so that no node keeps giving outdated advice. */
static void send_estimates(struct advisor_worker *w, uint64_t now_ms)
{
    char message[ESTIMATES_PACKED_BYTES];
    struct pack p = pack_into(message, sizeof message);
    struct estimates own;

    board_get_own(&w->board, &own);
    describe_node(w, &own);
    if (own.state == w->sent_state && now_ms - w->sent_ms < BOARD_SEND_MS) return;
    w->sent_state = own.state;
    w->sent_ms = now_ms;
    estimates_pack(&p, &own);
    w->server->broadcast->to_all(w->server->cluster, BROADCAST_ESTIMATES,
                                 (struct loom_slice[]){packed(&p)}, 1);
}

void advisor_worker_tick(struct advisor_worker *w)
{
    const struct advisor_scope scope = advisor_scope_of(w->server->store);
    enum advisor_state state = state_of_node(w, &scope);
    bool is_simulating = LOAD_RELAXED(w->is_simulating);
    bool has_work = is_simulating != (state == ADVISOR_COLLECTING);

    if (is_simulating) {
        uint64_t activity = activity_of(w->server, &scope);

        has_work |= activity != w->activity;
        w->activity = activity;
        if (w->server->cluster != NULL) send_estimates(w, clock_boot_ms());
    }
    if (!has_work) return;
    wake_worker(w);
    /* After a failure, the next tick tries again. */
    if (!w->has_thread) w->has_thread = pthread_create(&w->thread, NULL, advisor_thread, w) == 0;
}
