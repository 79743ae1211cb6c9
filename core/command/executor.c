/* This file creates and destroys executors, and hashes the keys of a call (see execute.h). */
#include "core/base/mem.h"
#include "core/command/execute.h"
#include "core/command/script_host.h"
#include "core/command/validate.h"

int executor_open(struct executor *x, struct store *store, struct error *error)
{
    size_t n = command_count();

    x->store = store;
    x->epochs = epochs_newest();
    x->slow_ns = UINT64_MAX;
    x->stats = mem_zalloc(MEM_METRIC, n * sizeof *x->stats);
    if (x->stats == NULL)
        return error_set(error, LOOM_E_NOMEM,
                         "out of memory allocating statistics for %zu commands", n);
    return 0;
}

bool executor_keys(struct executor *x, uint32_t n)
{
    if (n <= x->keys_capacity) return true;
    void *to = mem_realloc(MEM_BUFFER, x->keys, n * sizeof *x->keys);
    if (to == NULL) return false;
    x->keys = to;
    x->keys_capacity = n;
    return true;
}

void executor_close(struct executor *x)
{
    effects_free(&x->effects);
    for (size_t i = 0; x->stats != NULL && i < command_count(); i++)
        mem_free(MEM_METRIC, x->stats[i].latency);
    mem_free(MEM_METRIC, x->stats);
    mem_free(MEM_BUFFER, x->keys);
    if (x->script != NULL) script_host->free_buffers(x->script);
    x->script = NULL;
    x->stats = NULL;
    x->keys = NULL;
    x->keys_capacity = 0;
}

bool execute_hash_keys(struct executor *x, struct call *call)
{
    struct key_positions positions;

    call->n_keys = 0;
    if (!command_key_positions(call->command, call->argc, call->argv, &positions))
        return call_syntax_error(call);
    if (!executor_keys(x, positions.n)) return call_failed(call, LOOM_E_NOMEM);
    for (uint32_t i = 0; i < positions.n; i++) {
        struct slice name = call->argv[key_positions_at(&positions, i)];

        if (!key_fits(call, name)) return false;
        store_key_make(x->store, name, call->session->db, &x->keys[i]);
    }
    call->keys = x->keys;
    call->n_keys = positions.n;
    return true;
}
