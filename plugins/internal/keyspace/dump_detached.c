/* This file encodes a value that is no longer in the store (see keyspace.h).
 *
 * A type's dump() reads its value through the host of a call. Here that host answers from the
 * detached value, so the function needs no lock and has no time limit. */
#include "core/command/call.h"
#include "core/command/command_api.h"
#include "core/store/types.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/keyspace/type_call.h"

struct detached_call {
    struct command_api_call api; /* This member must be first. */
    const struct detached_value *value;
};

static const struct detached_value *detached_of(struct loom_call *c)
{
    return ((struct detached_call *)(void *)c)->value;
}

static bool detached_has_type(struct loom_call *c, uint32_t, const struct loom_type *type)
{
    return detached_of(c)->type == type;
}

static int detached_get(struct loom_call *c, uint32_t, const struct loom_type *type,
                        struct loom_value *ret)
{
    const struct detached_value *value = detached_of(c);

    *ret = (struct loom_value){{NULL, 0}, NULL};
    if (value->type != type) return loom_reply_error(c, CALL_WRONGTYPE);
    if (value->object != NULL) ret->object = value->object->data;
    else ret->packed = value->packed;
    return 0;
}

static enum loom_keytype detached_stat(struct loom_call *c, uint32_t, enum loom_lookup,
                                       struct loom_key_info *ret)
{
    if (ret != NULL) *ret = (struct loom_key_info){.expires_ms = detached_of(c)->expires_ms};
    return LOOM_KEYTYPE_OTHER;
}

static int detached_string(struct loom_call *c, uint32_t, enum loom_lookup, struct loom_slice *ret)
{
    *ret = slice_of(NULL, 0);
    return loom_reply_error(c, CALL_WRONGTYPE);
}

static bool detached_reply_range(struct loom_call *c, uint32_t, uint64_t, uint64_t)
{
    return loom_reply_error(c, CALL_WRONGTYPE) != 0;
}

static bool detached_reply(struct loom_call *c, uint32_t key, enum loom_lookup)
{
    return detached_reply_range(c, key, 0, 0);
}

static bool detached_interrupted(struct loom_call *c)
{
    c->work_left_bytes = INT64_MAX;
    return false;
}

static int64_t detached_skew_ms(struct loom_call *c) { return detached_of(c)->skew_ms; }

static struct loom_call_host detached_host(void)
{
    struct loom_call_host host = command_api_host;

    host.key_has_type = detached_has_type;
    host.value_get = detached_get;
    host.key_stat = detached_stat;
    host.string_get = detached_string;
    host.reply_value = detached_reply;
    host.reply_value_range = detached_reply_range;
    host.interrupted = detached_interrupted;
    host.clock_skew_ms = detached_skew_ms;
    return host;
}

static int call_detached(const struct detached_value *value, struct loom_writer *to,
                         struct error *error)
{
    static const struct command command = {.name = "dump", .flags = COMMAND_READ};
    static struct partition no_partition;
    const struct loom_call_host host = detached_host();
    const struct loom_slice argv[] = {slice_of_text("DUMP"), value->name,
                                      slice_of_text(value->server)};
    struct reply reply = {0};
    struct call call = {.command = &command,
                        .store = value->store,
                        .reply = &reply,
                        .argc = 3,
                        .argv = argv,
                        .now_ms = value->now_ms,
                        .n_keys = 1,
                        .keys = &(struct store_key){.partition = &no_partition},
                        .seed = 1};
    struct detached_call detached = {.value = value};

    command_api_call_begin(&detached.api, &call, command_api_set_of_type(value->type));
    detached.api.public.host = &host;
    int rc = type_call_dump_begun(&detached.api, value->type, to);

    if (rc < 0 && reply.bytes > 3) error_set(error, rc, "%.*s", (int)reply.bytes - 3, reply.at + 1);
    else if (rc < 0) error_set(error, rc, "%s", error_name(rc));
    reply_free(&reply);
    return rc;
}

int dump_detached(const struct detached_value *value, struct loom_writer *to, struct error *error)
{
    if (value->type->dump != NULL) return call_detached(value, to, error);
    if (value->object == NULL && value->type->validate == NULL)
        return error_set(error, LOOM_E_UNSUPPORTED, "%s", DUMP_NEEDS_VALIDATE);
    int rc = dump_plugin_encode(value->type, value->object, value->packed, to);

    return rc == 0 ? 0 : error_set(error, rc, "%s", error_name(rc));
}
