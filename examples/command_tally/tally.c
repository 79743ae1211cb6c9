/* This example plugin adds a data type and its commands. The type is a counter with an upper limit
 * (the ceiling), and a client can block until the counter is large enough.
 *
 *   TALLY.ADD key n        adds n, up to the ceiling, and replies with the new sum
 *   TALLY.GET key          replies with the sum
 *   TALLY.TAKE key n ms    waits up to ms milliseconds until the sum is at least n, subtracts n,
 *                          and replies with the remainder, or with nil on timeout
 *   TALLY.RESET key        sets the sum to 0
 *
 * The command definitions are all that the host needs for the write-ahead log, replication,
 * snapshots, MULTI, scripts and COMMAND DOCS. */
#include <loomcache/args.h>
#include <loomcache/command.h>

#include <string.h>

struct settings {
    /* This option affects the results of commands, so it is cluster-wide. */
    uint32_t ceiling;
};

/* A value is an 8-byte integer. The host calls is_valid() on values from a snapshot before any
 * command reads them. */
static bool is_valid(struct loom_slice packed) { return packed.len == sizeof(int64_t); }

static const struct loom_type type = {
    .struct_size = sizeof type, .version = 1, .name = "tally", .validate = is_valid};

/* read_sum() stores the key's sum in *ret, or 0 if the key does not exist. Like the host's
 * functions, it has already written an error reply if it does not return 0. */
static int read_sum(struct loom_call *call, int64_t *ret)
{
    struct loom_value value;
    int rc = loom_value_get(call, 0, &type, &value);

    *ret = 0;
    if (rc == 0 && value.packed.data != NULL) memcpy(ret, value.packed.data, sizeof *ret);
    return rc;
}

static void write_sum(struct loom_call *call, int64_t sum, const char *event)
{
    const struct loom_slice packed = {(const char *)&sum, sizeof sum};

    if (loom_value_set(call, 0, &type, packed, LOOM_KEEP_TTL) != 0) return;
    loom_key_notify(call, 0, LOOM_EVENT_MODULE, event);
    loom_reply_int(call, sum);
}

static int read_count(struct loom_call *call, uint32_t argument, int64_t *ret)
{
    return loom_parse_range(call, call->argv[argument], 0, INT64_MAX, NULL, ret);
}

static void run_add(struct loom_call *call)
{
    const struct settings *settings = call->self;
    int64_t n, sum;

    if (read_count(call, 2, &n) != 0 || read_sum(call, &sum) != 0) return;
    write_sum(call, n < settings->ceiling - sum ? sum + n : settings->ceiling, "tally.add");
}

static void run_get(struct loom_call *call)
{
    int64_t sum;

    if (read_sum(call, &sum) == 0) loom_reply_int(call, sum);
}

static void run_reset(struct loom_call *call)
{
    int64_t sum;

    if (read_sum(call, &sum) == 0) write_sum(call, 0, "tally.reset");
}

/* run_take() blocks the client if the sum is too small. When the key is written, the host calls the
 * function again from the start. */
static void run_take(struct loom_call *call)
{
    struct loom_wait wait = {0};
    int64_t n, sum;

    if (loom_parse_timeout(call, call->argv[3], LOOM_UNIT_MILLISECONDS, &wait.timeout_ms) != 0)
        return;
    if (read_count(call, 2, &n) != 0 || read_sum(call, &sum) != 0) return;
    if (sum >= n) {
        write_sum(call, sum - n, "tally.take");
        return;
    }
    loom_block(call, &wait);
    loom_reply_null(call); /* The client receives this reply on timeout. */
}

static const struct loom_command commands[] = {
    {.name = "tally.add",
     .run = run_add,
     .arity = 3,
     .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     .syntax = "key increment",
     .summary = "Adds to a tally, up to the ceiling."},
    {.name = "tally.get",
     .run = run_get,
     .arity = 2,
     .flags = LOOM_CMD_FAST,
     .keys = {LOOM_KEY(LOOM_KEY_READ, 1)},
     .syntax = "key",
     .summary = "Returns the sum of a tally."},
    {.name = "tally.take",
     .run = run_take,
     .arity = 4,
     .flags = LOOM_CMD_BLOCKING,
     .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     .syntax = "key count milliseconds",
     .summary = "Subtracts from a tally, and blocks until its sum is large enough."},
    {.name = "tally.reset",
     .run = run_reset,
     .arity = 2,
     .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     .syntax = "key",
     .summary = "Sets a tally to zero.",
     /* The old sum is not revealed, so the write permission is enough. */
     .acl = {.categories = LOOM_CATEGORY_DANGEROUS, .first_key = LOOM_PERM_WRITE}},
    {0},
};
static const struct loom_command *const tables[] = {commands, NULL};

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_CLUSTER_WIDE, U32, "ceiling", struct settings, ceiling, "1000000",
                      1, 4e9, "The maximum sum of a tally."),
    LOOM_OPTION_END,
};

static const struct loom_command_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct settings),
    .options = options,
    LOOM_COMMANDS(tables),
    .type = &type,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("tally",
                                   "Counters with an upper limit that clients can block on.", &ops))
