/* This file finds and kills the slow scripts of all nodes (see busy.h). */
#include "plugins/internal/scripting/busy.h"

#include "core/base/clock.h"
#include "core/command/unit.h"
#include "plugins/common/pack.h"
#include "plugins/internal/common/reply_helpers.h"

#define SHOWN_WORDS 8u
#define SHOWN_BYTES 128u
#define ANNOUNCEMENT_MS 3000u /* An announcement that is not repeated expires after this time. */
#define SCRIPT_KINDS (1u << UNIT_SCRIPT | 1u << UNIT_FUNCTION)

/* The slow scripts of one node. Both masks have a bit for each enum unit_kind. */
struct node_scripts {
    uint64_t node, newest_id, until_ms;
    uint8_t kinds, killable;
};

/* The lock protects `others`. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct node_scripts others[CLUSTER_NODES_MAX];

static void note_script(struct slow_unit *slow, void *arg)
{
    struct node_scripts *found = arg;
    uint8_t bit = (uint8_t)(1u << slow->kind & SCRIPT_KINDS);

    found->kinds |= bit;
    if (slow->can_stop) found->killable |= bit;
    if (slow->id > found->newest_id) found->newest_id = slow->id;
}

static struct node_scripts own_scripts(void)
{
    struct node_scripts found = {0};

    unit_each_slow(note_script, &found);
    return found;
}

/* The id keeps a late message from killing a script that began afterward. */
static void kill_script(struct slow_unit *slow, void *arg)
{
    const struct node_scripts *wanted = arg;

    if (slow->can_stop && slow->id <= wanted->newest_id && (wanted->killable >> slow->kind & 1))
        STORE_RELAXED(slow->is_killed, true);
}

bool busy_is_running(void) { return own_scripts().kinds != 0; }

/* ---- other nodes ----------------------------------------------------------------------------- */

void busy_announce(struct server *server)
{
    char at[1 + 8 + 8 + 2] = {SCRIPT_MESSAGE_RUNNING};
    const struct loom_slice message = slice_of(at, sizeof at);
    const struct node_scripts own = own_scripts();
    char *end = le_put(at + 1, server->broadcast->self(server->cluster), 8);

    le_put(le_put(le_put(end, own.newest_id, 8), own.kinds, 1), own.killable, 1);
    server->broadcast->to_all(server->cluster, BROADCAST_SCRIPT, &message, 1);
}

static void remember_scripts(const struct node_scripts *scripts)
{
    struct node_scripts *slot = others;

    pthread_mutex_lock(&lock);
    for (struct node_scripts *at = others; at < others + CLUSTER_NODES_MAX; at++)
        if (slot->node != scripts->node &&
            (at->node == scripts->node || at->until_ms < slot->until_ms))
            slot = at;
    *slot = *scripts;
    pthread_mutex_unlock(&lock);
}

int busy_receive(struct loom_slice message)
{
    struct unpack u = unpack_of(message);
    struct node_scripts scripts = {.until_ms = clock_boot_ms() + ANNOUNCEMENT_MS};
    uint8_t type = unpack_u8(&u);

    if (u.bad) return LOOM_E_INVALID;
    if (type != SCRIPT_MESSAGE_RUNNING && type != SCRIPT_MESSAGE_KILL) return 0; /* It is newer. */
    if (type == SCRIPT_MESSAGE_RUNNING) scripts.node = unpack_u64(&u);
    scripts.newest_id = unpack_u64(&u);
    if (type == SCRIPT_MESSAGE_RUNNING) scripts.kinds = unpack_u8(&u) & SCRIPT_KINDS;
    scripts.killable = unpack_u8(&u) & SCRIPT_KINDS;
    if (u.bad) return LOOM_E_INVALID;
    if (type == SCRIPT_MESSAGE_RUNNING) remember_scripts(&scripts);
    else unit_each_slow(kill_script, &scripts);
    return 0;
}

/* kill_elsewhere() kills the scripts of one kind on the other nodes, and adds their masks to *all.
 * It returns false if a message could not be sent. */
static bool kill_elsewhere(struct server *server, uint8_t bit, struct node_scripts *all)
{
    char at[1 + 8 + 1] = {SCRIPT_MESSAGE_KILL};
    const struct loom_slice message = slice_of(at, sizeof at);
    bool is_sent = true;

    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        pthread_mutex_lock(&lock);
        const struct node_scripts other = others[i];

        pthread_mutex_unlock(&lock);
        if (other.until_ms <= clock_boot_ms()) continue;
        all->kinds |= other.kinds;
        all->killable |= other.killable;
        le_put(le_put(at + 1, other.newest_id, 8), bit, 1);
        if (other.killable & bit)
            is_sent &= server->broadcast->to_one(server->cluster, other.node, BROADCAST_SCRIPT,
                                                 &message, 1);
    }
    return is_sent;
}

/* ---- commands -------------------------------------------------------------------------------- */

void busy_kill(struct call *call)
{
    bool is_function = slice_is(call->argv[0], "function");
    uint8_t bit = is_function ? 1u << UNIT_FUNCTION : 1u << UNIT_SCRIPT;
    struct server *server = server_of(call);
    struct node_scripts all = own_scripts();

    unit_each_slow(kill_script,
                   &(struct node_scripts){.newest_id = all.newest_id, .killable = bit});
    if (server != NULL && server->cluster != NULL && !kill_elsewhere(server, bit, &all))
        reply_error(call->reply, "TRYAGAIN cannot reach the node that runs the script");
    else if (all.killable & bit) reply_ok(call->reply);
    else if (all.kinds & bit)
        reply_error(call->reply,
                    "UNKILLABLE Sorry the script already executed write commands against the "
                    "dataset that cannot be rolled back. Wait for it to end, or "
                    "restart the node that runs it.");
    else if (all.kinds != 0)
        reply_error(call->reply, "%s", unit_busy_text(is_function ? UNIT_SCRIPT : UNIT_FUNCTION));
    else reply_error(call->reply, "NOTBUSY No scripts in execution right now.");
}

static void busy_reply_word(struct reply *reply, struct loom_slice word)
{
    reply_bulk(reply, word.data, word.len < SHOWN_BYTES ? word.len : SHOWN_BYTES);
}

/* describe_function() describes the first function that it sees, and then clears *arg. */
static void describe_function(struct slow_unit *slow, void *arg)
{
    struct reply **unwritten = arg, *reply = *unwritten;
    uint32_t n = slow->call->argc < SHOWN_WORDS ? slow->call->argc : SHOWN_WORDS;

    if (reply == NULL || slow->kind != UNIT_FUNCTION) return;
    reply_map(reply, 3);
    reply_text(reply, "name");
    busy_reply_word(reply, slow->call->argv[1]);
    reply_text(reply, "command");
    reply_array(reply, n);
    for (uint32_t i = 0; i < n; i++) busy_reply_word(reply, slow->call->argv[i]);
    reply_pair_int(reply, "duration_ms", (int64_t)(clock_boot_ms() - slow->since_ms));
    *unwritten = NULL;
}

void busy_describe(struct reply *reply)
{
    unit_each_slow(describe_function, &reply);
    if (reply != NULL) reply_null(reply);
}
