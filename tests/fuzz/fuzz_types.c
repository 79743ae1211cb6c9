/* This fuzz target tests the decoders of the data types. Any input must be refused or become the value of the key "k".
 * All commands of that type must then handle the value, and its checkpoint must load again. The first byte selects how
 * the input arrives:
 *
 *   0       through RESTORE with a correct checksum, whose log entry must give a replica the same value
 *   n > 0   as n snapshot records, from a file or from a peer
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/command/command_api.h"
#include "core/command/execute.h"
#include "core/plugin/registry.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/effects_kit.h"

#define INPUT_MAX (8u << 10)
#define NOW_MS 1700000000000ull

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* clang-format off */
static const char *const lines[] = {
    "OBJECT ENCODING k", "DUMP k", "COPY k copy",
    "HGETALL k", "HSCAN k 0", "HRANDFIELD k 3 WITHVALUES", "HTTL k FIELDS 1 a", "HSET k a 1 z 2",
    "HPEXPIRE k 5 FIELDS 2 a b", "HDEL k a b c",
    "LRANGE k 0 -1", "LINSERT k AFTER a b", "LPOS k b RANK -1", "LSET k 1 c", "LREM k 0 a", "RPOP k 3", "LTRIM k 1 -2",
    "SMEMBERS k", "SSCAN k 0", "SADD k 1 a", "SUNIONSTORE other k copy", "SREM k 2 b", "SPOP k 3",
    "ZRANGE k 0 -1 WITHSCORES", "ZSCAN k 0", "ZRANK k a", "ZINCRBY k 1.5 a", "ZADD k 1 z", "GEOPOS k a",
    "ZUNIONSTORE other 2 k copy", "ZREM k b", "ZPOPMIN k 3",
    "XRANGE k - +", "XREVRANGE k + -", "XINFO STREAM k FULL", "XINFO GROUPS k", "XPENDING k g", "XADD k * f v",
    "XREADGROUP GROUP g c STREAMS k >", "XREADGROUP GROUP g c STREAMS k 0", "XAUTOCLAIM k g d 0 0", "XACK k g 1-1",
    "XACKDEL k g ACKED IDS 1 2-1", "XDELEX k DELREF IDS 1 3-1",
    "XTRIM k MAXLEN 3 ACKED", "XTRIM k MAXLEN 2 DELREF",
    "XDEL k 2-1", "XTRIM k MAXLEN 1", "XGROUP DELCONSUMER k g c", "XGROUP DESTROY k g",
    "PFCOUNT k", "PFADD k a", "PFMERGE other k", "DUMP k", "DEL k"};
/* clang-format on */

static struct store_policy choice;

/* The plugins lie beside the programs of the tests. */
static void prepare(void)
{
    static const struct command *const tables[] = {keyspace_key_commands, keyspace_dump_commands,
                                                   keyspace_object_commands};
    struct registry *registry;
    struct error error;
    char path[4096 + 16];
    ssize_t n = readlink("/proc/self/exe", path, 4096);

    ASSERT(n > 0);
    path[n] = '\0';
    *strrchr(path, '/') = '\0';
    strcpy(strrchr(path, '/'), "/plugins");
    if (registry_create(path, &registry, &error) != 0 ||
        registry_find(registry, PLUGIN_EVICTION, "s3fifo", &choice.plugin, &error) != 0) {
        fprintf(stderr, "fuzz_types: %s\n", error.text);
        exit(1);
    }
    script_host = &scripting_host;
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) ASSERT(command_register(tables[i]) == 0);
    commands_kit_register_all();
}

static struct store *open_store(void)
{
    const struct store_settings settings = {
        .n_partitions = 1, .max_memory = 8 << 20, .inline_max = 4096, .hash_seed = 1};
    struct store *store = store_open(&settings, &choice, &(struct error){0});

    ASSERT(store != NULL);
    return store;
}

struct client {
    struct executor executor;
    struct session session;
    struct reply reply;
};

static void ask(struct client *c, uint32_t argc, const struct loom_slice *argv)
{
    reply_begin(&c->reply, 2, 1 << 20);
    execute_batch(&c->executor, &c->session, &c->reply, &(struct execute_item){argc, argv, NULL}, 1, NOW_MS);
}

static void say(struct client *c, const char *line)
{
    struct loom_slice argv[12];
    uint32_t argc = 0;

    for (size_t bytes; *line != '\0'; line += bytes + (line[bytes] == ' '))
        argv[argc++] = slice_of(line, bytes = strcspn(line, " "));
    ask(c, argc, argv);
}

static void apply_too(const struct loom_slice argv[4], uint64_t n_items)
{
    struct effects_node leader, follower;
    uint32_t mismatches;

    effects_node_open(&leader, open_store(), NOW_MS);
    effects_node_open(&follower, open_store(), NOW_MS);
    effects_node_begin(&leader);
    effects_node_run(&leader, 4, argv);
    ASSERT(effects_node_apply(&follower, effects_node_seal(&leader), &mismatches) == 0 && mismatches == 0);
    ASSERT(store_db_items(follower.store, 0, NULL) == n_items);
    ASSERT(effects_node_digest(&follower) == effects_node_digest(&leader));
    effects_node_close(&leader);
    effects_node_close(&follower);
}

static void restore(struct client *c, struct loom_slice body)
{
    char *payload = malloc(body.len + RDB_TAIL_BYTES);

    ASSERT(payload != NULL);
    memcpy(payload, body.data, body.len);
    const struct loom_slice argv[] = {
        {"RESTORE", 7}, {"k", 1}, {"0", 1}, {payload, rdb_seal(payload, body.len, RDB_VERSION_MAX)}};

    ask(c, 4, argv);
    if (memcmp(c->reply.at, "-OOM", 4) != 0) apply_too(argv, store_db_items(c->executor.store, 0, NULL));
    free(payload);
}

static void cut_all(struct store *store, struct checkpoint_records *ret)
{
    int rc = checkpoint_attach(store);

    if (rc == 0) rc = checkpoint_begin(store);
    ASSERT(rc == 0);
    do rc = checkpoint_step(store, 0, ret, 1000, 1000000, 1);
    while (rc == 1);
    ASSERT(rc == 0);
    checkpoint_end(store);
}

static void reload(struct store *store)
{
    struct checkpoint_records records = {0};
    struct store *other = open_store();

    cut_all(store, &records);
    ASSERT(checkpoint_load(other, slice_of(records.at, records.bytes), records.n, NULL, NULL, &(struct error){0}) == 0);
    checkpoint_records_free(&records);
    store_close(other);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct client c = {0};
    struct error error = {0};
    int rc = 0;

    if (size < 2 || size > INPUT_MAX) return 0;
    if (choice.plugin == NULL) prepare();
    struct store *store = open_store();
    const struct loom_slice input = slice_of(data + 1, size - 1);

    ASSERT(executor_open(&c.executor, store, &error) == 0);
    session_init(&c.session, 1);
    c.session.authenticated = true;
    if (data[0] == 0) restore(&c, input);
    else rc = checkpoint_load(store, input, data[0], NULL, NULL, &error);
    ASSERT(rc == 0 || ((rc == LOOM_E_CORRUPT || rc == LOOM_E_CONFIG) && error.text[0] != '\0'));
    if (rc == 0 && store_db_items(store, 0, NULL) > 0) {
        if (data[0] == 0) reload(store);
        for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) say(&c, lines[i]);
    }
    reply_free(&c.reply);
    session_close(&c.session);
    executor_close(&c.executor);
    store_close(store);
    return 0;
}
