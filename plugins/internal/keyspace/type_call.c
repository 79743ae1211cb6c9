/* This file calls data types on behalf of the commands of this plugin (see type_call.h). */
#include "plugins/internal/keyspace/type_call.h"

#include "core/command/admit.h"
#include "core/command/call.h"
#include "core/store/types.h"

const char *type_call_encoding(struct call *call, const struct loom_type *type)
{
    struct command_api_call api;

    if (type->encoding == NULL) return type->name;
    command_api_call_begin(&api, call, command_api_set_of_type(type));
    api.only_peeks = true;
    const char *name = type->encoding(&api.public);

    command_api_call_end(&api);
    return api.failed ? NULL : name;
}

/* These are the arguments and the result of a type's dump() or restore(). */
struct type_job {
    const struct loom_type *type;
    struct loom_writer *to;
    struct loom_slice rdb;
    int rc;
};

static void enter_type(struct loom_call *call, void *arg)
{
    struct type_job *job = arg;

    job->rc = job->to != NULL ? job->type->dump(call, job->to) : job->type->restore(call, job->rdb);
}

static int run_type_job(struct command_api_call *api, struct type_job job)
{
    bool has_returned =
        command_api_call_run(api, command_api_set_of_type(job.type), enter_type, &job);

    return has_returned && !(api->failed && job.rc >= 0) ? job.rc : LOOM_E_CANCELLED;
}

int type_call_dump_begun(struct command_api_call *api, const struct loom_type *type,
                         struct loom_writer *to)
{
    api->only_peeks = true; /* DUMP has already counted the access. */
    int rc = run_type_job(api, (struct type_job){type, .to = to});

    command_api_call_end(api);
    return rc;
}

int type_call_dump(struct call *call, const struct loom_type *type, struct loom_writer *to,
                   uint16_t *ret_rdb_version)
{
    struct command_api_call api;

    command_api_call_begin(&api, call, command_api_set_of_type(type));
    int rc = type_call_dump_begun(&api, type, to);

    if (rc < 0 && !api.failed) call_failed(call, rc);
    if (rc >= 0) *ret_rdb_version = (uint16_t)rc;
    return rc < 0 ? rc : 0;
}

int type_call_restore(struct call *call, struct loom_slice rdb)
{
    const struct loom_type *type;
    struct command_api_call api = {0};
    int rc = LOOM_E_UNSUPPORTED;

    if (!command_api_reserve(call, &call->keys[0], (uint64_t)admit_argument_bytes(call)))
        return LOOM_E_CANCELLED;
    for (size_t i = 0; rc == LOOM_E_UNSUPPORTED && (type = types_at(i)) != NULL; i++) {
        uint8_t set = command_api_set_of_type(type);

        command_api_call_begin(&api, call, set);
        command_api_call_set_limits(&api);
        if (type->restore != NULL && (set == EPOCH_OWN_SET || api.public.epoch != 0))
            rc = run_type_job(&api, (struct type_job){type, .rdb = rdb});
        command_api_call_end(&api);
    }
    if (rc != 0 && !api.failed) call_error(call, "Bad data format");
    return rc;
}
