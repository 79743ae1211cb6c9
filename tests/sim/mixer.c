/* This file implements the mixer, a simulated client on each node that sends the examples of all data commands
 * (tests/command-examples.txt): directly, in LOOM.ONCE, and in MULTI with WATCH. It uses databases 1 and 2, which are
 * not in the history; replicas.c checks the results. The mixer also increments a counter under WATCH in database 3,
 * where no two EXECs may succeed from the same value. Finally, it watches keys that no other command writes, and only a
 * new leader may abort such an EXEC. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/protocol/inline.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/kit/command_examples.h"
#include "tests/sim/sim_private.h"

#define THINK_US 60000
#define LONG_VALUE_BYTES 1500 /* Three such values make a collection a tree. */
#define KEYS_PER_TYPE 3
#define REPEATS_MAX 4

static void mixer_later(struct sim_node *node, uint64_t within_us)
{
    sim_at(node->sim, 1 + sim_below(node->sim, within_us),
           (struct sim_event){.kind = EVENT_MIXER, .node = node->index, .life = node->life});
}

void mixer_start(struct sim_node *node)
{
    node->mixer = (struct sim_mixer){0};
    session_init(&node->mixer.session, 50 + node->index);
    node->mixer.session.authenticated = true;
    if (!node->sim->setup.mixers) return;
    for (size_t i = 0; i < command_count(); i++)
        if ((command_at(i)->flags & COMMAND_ROUTED) && !examples_cover(command_at(i)))
            sim_wrong(node->sim, "add an example of %s to %s", command_at(i)->name, EXAMPLES_FILE);
    mixer_later(node, THINK_US);
}

void mixer_stop(struct sim_node *node)
{
    if (node->mixer.request != NULL) node->mixer.request->owner = NULL;
    session_close(&node->mixer.session);
}

/* ---- what is sent ---------------------------------------------------------------------------- */

/* type_of() returns the section of an example. The commands for any key belong to the type of their data. */
static const char *type_of(const struct example *example)
{
    const char *type = example->section;

    if (strcmp(type, "keyspace") == 0 && example->n_keys > 0) type = example->keys[0].data->section;
    return strcmp(type, "keyspace") == 0 ? "strings" : type;
}

/* Every seed has the common types and one other type: its few commands are not spread over all of them. */
static bool is_common(const char *type) { return strstr("strings memcached hyperloglog bloom", type) != NULL; }

static const char *type_of_seed(uint64_t seed)
{
    const char *types[32];
    size_t n = 0;

    for (const struct example *example = examples_all(); example->text != NULL; example++)
        if (!is_common(type_of(example)) && type_of(example) == example->section &&
            (n == 0 || types[n - 1] != example->section)) {
            ASSERT(n < sizeof types / sizeof *types);
            types[n++] = example->section;
        }
    return types[seed % n];
}

/* any_example() returns an example of the type, or of a common type if that is NULL. */
static const struct example *any_example(struct sim *sim, const char *type)
{
    static size_t n;

    while (examples_all()[n].text != NULL) n++;
    for (;;) {
        const struct example *example = &examples_all()[sim_below(sim, n)];

        if (type != NULL ? strcmp(type_of(example), type) == 0 : is_common(type_of(example))) return example;
    }
}

static void plan_command(struct sim_mixer *m, struct mixer_step step, const char *command)
{
    step.command = command;
    for (; step.index < (example_is_repeated(command) ? step.n_repeats : 1); step.index++) {
        ASSERT(m->n < sizeof m->plan / sizeof m->plan[0]);
        m->plan[m->n++] = step;
    }
}

/* The data and the first commands of an example are often left out, so that it also meets whatever the keys hold. */
static void plan_example(struct sim *sim, struct sim_mixer *m, const struct example *example)
{
    struct mixer_step step = {.example = example, .n_repeats = 1 + (uint32_t)sim_below(sim, REPEATS_MAX)};
    bool is_whole = strncmp(example->commands[0], "MULTI", 5) == 0 || sim_below(sim, 3) != 0;

    /* probe.c checks that every message is one of its own. */
    if (strcmp(example->subject->name, "publish") == 0) return;
    /* Where nothing is evicted the history of database 0 is checked; elsewhere the store must get full. */
    if (strcmp(example->subject->name, "flushall") == 0 && (sim->setup.max_items == 0 || sim_below(sim, 8) != 0))
        return;
    for (size_t i = 0; i < sizeof step.key_numbers; i++) step.key_numbers[i] = (uint8_t)sim_below(sim, KEYS_PER_TYPE);
    for (const struct example_key *key = example->keys; key->name != NULL; key++) {
        if (sim_below(sim, 3) != 0) continue;
        step.key = key->name;
        if (sim_below(sim, 3) == 0) plan_command(m, step, "DEL @");
        for (uint32_t i = 0; i < key->data->n_commands; i++) plan_command(m, step, key->data->commands[i]);
    }
    for (uint32_t i = is_whole ? 0 : example->n_commands - 1; i < example->n_commands; i++)
        plan_command(m, step, example->commands[i]);
}

static void mixer_plan(struct sim *sim, struct sim_mixer *m)
{
    static const char *const count[] = {"UNWATCH", "SELECT 3",          "WATCH counter", "GET counter",
                                        "MULTI",   "SET counter $next", "EXEC"};
    static const char *const own[] = {"UNWATCH", "SELECT 3", "SET $own 1", "WATCH $own", "MULTI", "DEL $own", "EXEC"};
    uint64_t dice = sim_below(sim, 5);
    struct mixer_step step = {0};

    m->next = m->n = 0;
    m->seen = -1;
    m->tag = (char)('a' + sim_below(sim, 2));
    m->counts = dice == 0;
    m->own_key = dice == 4 && sim->setup.max_items == 0 ? ++sim->n_own_keys : 0;
    if (m->counts || m->own_key != 0) {
        static_assert(sizeof count == sizeof own, "one loop copies either");
        for (size_t i = 0; i < sizeof count / sizeof count[0]; i++) plan_command(m, step, (m->counts ? count : own)[i]);
        return;
    }
    const char *type = sim_below(sim, 3) == 0 ? NULL : type_of_seed(sim->setup.seed);

    step.key_numbers[0] = (uint8_t)sim_below(sim, KEYS_PER_TYPE);
    step.key_numbers[1] = (uint8_t)sim_below(sim, KEYS_PER_TYPE);
    plan_command(m, step, "SELECT $db");
    if (dice == 1) plan_command(m, step, "WATCH @string @string2");
    if (dice <= 2) plan_command(m, step, "MULTI");
    for (int i = 0; i < 3; i++) plan_example(sim, m, any_example(sim, type));
    if (dice <= 2) plan_command(m, step, sim_below(sim, 10) == 0 ? "DISCARD" : "EXEC");
}

static uint64_t users_print(const struct sim_node *node)
{
    const struct metadata_item *users = node->wal_node->groups[0].metadata.users;
    uint64_t version = 0;

    return users != NULL && bytes_to_u64(users->name, &version) ? acl_state_fingerprint(version, users->body) : 0;
}

/* All data of one section share a few keys, and so does @new, so that the commands of different examples meet. */
static void put_key(const struct sim_node *node, const char *name, char *to)
{
    const struct mixer_step *step = &node->mixer.plan[node->mixer.next];
    const char *type = step->example != NULL ? type_of(step->example) : "strings";

    for (uint32_t i = 0; step->example != NULL && i < step->example->n_keys; i++)
        if (strcmp(step->example->keys[i].name, name) == 0) type = step->example->keys[i].data->section;
    sprintf(to, sim_max_groups(node->sim) > 1 ? "{%c}%u%.3s" : "%c%u%.3s", node->mixer.tag,
            step->key_numbers[(strchr(name, '2') != NULL) + 2 * (strncmp(name, "@new", 4) == 0)],
            strcmp(type, "strings") == 0 ? "" : type);
}

static const char *mixer_lookup(const char *name, void *arg)
{
    static char text[LONG_VALUE_BYTES + 1];
    struct sim_node *node = arg;
    unsigned long long now_ms = SIM_UNIX_MS + node->sim->now_us / 1000, n = sim_below(node->sim, 12);
    bool is_short = node->sim->setup.chunk_bytes == 1;

#define IS(text) (strcmp(name, text) == 0)
    if (name[0] == '@') put_key(node, name, text);
    else if (IS("$value") || IS("$member"))
        sprintf(text, "%0*llu", is_short || n > 5 ? 1 : n > 2 ? 90 : LONG_VALUE_BYTES, n % 6);
    else if (IS("$long")) sprintf(text, "%0*llu", is_short ? 1 : LONG_VALUE_BYTES, n);
    else if (IS("$i")) sprintf(text, "%llu", n % 6);
    else if (IS("$count") || IS("$most") || IS("$few") || IS("$capacity") || IS("$token")) sprintf(text, "%llu", n + 1);
    else if (IS("$bits")) sprintf(text, "%llu99", n + 1);
    else if (IS("$db") || IS("$home")) sprintf(text, "%llu", 1 + n % 2);
    else if (IS("$seconds")) return "1";
    else if (IS("$ms")) sprintf(text, "%llu", n < 9 ? 10 * n + 1 : 100 * n);
    else if (IS("$unixms")) sprintf(text, "%llu", now_ms + n * 10);
    else if (IS("$unixtime")) sprintf(text, "%llu", now_ms / 1000 + 1);
    else if (IS("$users")) sprintf(text, "%llu", (unsigned long long)users_print(node));
    else if (IS("$next")) sprintf(text, "%d", node->mixer.seen + 1);
    else if (IS("$own")) sprintf(text, "own%u", node->mixer.own_key);
    else return NULL;
#undef IS
    return text;
}

/* ---- what is answered ------------------------------------------------------------------------ */

static uint64_t own_term(const struct sim_node *node)
{
    char key[16];

    snprintf(key, sizeof key, "own%u", node->mixer.own_key);
    /* A split forgets the watched keys, as a new leader does. */
    return node->sim->terms[splits_group_of(node, key)] + ((uint64_t)node->sim->n_splits << 32);
}

static void mixer_hears(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct sim_mixer *m = &node->mixer;
    const char *pattern = m->plan[m->next++].command;
    char output[sizeof m->dump] = "";
    size_t bytes = node->reply.bytes - node->reply.start;

    if (bytes > 0)
        memcpy(output, node->reply.at + node->reply.start, bytes < sizeof output ? bytes : sizeof output - 1);
    if (strstr(output, "ERR forwarded command refused") != NULL)
        sim_wrong(sim, "%s: %s: %s", node->name, pattern, output);
    if (m->next < m->n && strstr(m->plan[m->next].command, "$reply") != NULL) {
        /* Inside MULTI, and after a long reply, the next command gets an earlier one. */
        if (output[0] != '+' && reply_waiting(&node->reply) == bytes && bytes < sizeof output)
            memcpy(m->dump, output, m->dump_bytes = bytes);
    } else if (strcmp(pattern, "GET counter") == 0) {
        if (output[0] == '$') m->seen = atoi(strchr(output, '\n') + 1);
        else m->next = m->n;
    } else if (m->own_key != 0) {
        if (output[0] == '-' && !session_in_multi(&m->session)) m->next = m->n; /* the SET may still be on its way */
        if (strncmp(output, "*-1", 3) == 0 && m->own_term == own_term(node))
            sim_wrong(sim, "%s: EXEC was refused, though own%u had not changed", node->name, m->own_key);
    } else if (m->counts && strncmp(output, "*1\r\n+OK", 7) == 0 && sim->setup.max_items == 0) {
        ASSERT(m->seen >= 0 && (size_t)m->seen < sizeof sim->counted);
        if (sim->counted[m->seen]) sim_wrong(sim, "two transactions under WATCH counted up from %d", m->seen);
        sim->counted[m->seen] = true;
    }
    reply_begin(&node->reply, 2, 0);
    mixer_later(node, m->next == m->n ? THINK_US : THINK_US / 4);
}

void mixer_done(struct sim_node *node)
{
    struct sim_mixer *m = &node->mixer;

    reply_begin(&node->reply, 2, 0);
    request_conclude(m->request, &m->session);
    request_reply(m->request, &node->reply);
    request_free(m->request);
    m->request = NULL;
    m->session.waiting = SESSION_CLEAR;
    mixer_hears(node);
}

static enum execute_action mixer_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct sim_node *node = arg;
    enum execute_action way = submit_queue_propose(node->threads[0].queue, call, key, &node->mixer.request);

    if (node->mixer.request != NULL) node->mixer.request->owner = &node->mixer;
    return way;
}

/* Waiting is a matter of connections, which are not simulated: the plan goes on. */
static bool mixer_block(void *arg, struct call *call, size_t offset)
{
    (void)arg, (void)call, (void)offset;
    return true;
}

static struct permissions *few_permissions(void)
{
    static const char text[] = "few ~*[01]* %R~* +@all -append";
    static struct permissions *permissions;

    if (permissions == NULL) ASSERT(permissions_parse(slice_of(text, sizeof text - 1), &permissions) == 0);
    return permissions;
}

void mixer_event(struct sim_node *node)
{
    struct sim_mixer *m = &node->mixer;
    struct loom_slice argv[64];
    char token[16];

    if (!thread_can_run(&node->threads[0])) {
        mixer_later(node, THINK_US);
        return;
    }
    if (m->next == m->n) {
        mixer_plan(node->sim, m);
        m->own_term = own_term(node);
    }
    const struct mixer_step *step = &m->plan[m->next];
    char *line = example_expand(step->command, &(struct example_values){mixer_lookup, node, step->key, step->n_repeats,
                                                                        step->index, slice_of(m->dump, m->dump_bytes)});
    bool is_once = strchr(step->command, '@') != NULL && !session_in_multi(&m->session) && sim_below(node->sim, 6) == 0;

    argv[0] = slice_of_text("LOOM.ONCE");
    argv[1] = slice_of(token, (size_t)sprintf(token, "m%u", (unsigned)sim_below(node->sim, 500)));
    const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv + 2) + 2 * is_once,
                                      argv + 2 * !is_once, NULL};

    /* Every other node's scripts are refused some keys and commands: its replicas must refuse the same. */
    m->session.permissions = node->index % 2 == 1 ? few_permissions() : NULL;
    reply_begin(&node->reply, 2, 0);
    node->threads[0].executor.hooks =
        (struct execute_hooks){.propose = mixer_propose, .block = mixer_block, .arg = node};
    execute_batch(&node->threads[0].executor, &m->session, &node->reply, &item, 1, node_unix_ms(node));
    node->threads[0].executor.hooks = (struct execute_hooks){0};
    if (m->request == NULL) mixer_hears(node);
    else if (m->request->done) mixer_done(node);
    else node_turn_soon(node, 5);
}
