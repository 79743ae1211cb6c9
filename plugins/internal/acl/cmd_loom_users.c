/* This file implements LOOM.USERS, which stores the ACL users in the replicated metadata of the
 * first Raft group.
 *
 * The users are stored as an opaque text with a version. The node that receives an ACL command
 * computes the new text and proposes to replace one range of the text that it last read. Applying a
 * log entry therefore parses no rules, and no plaintext password enters the log. Only nodes send
 * these commands; clients are refused. */

#include "core/command/normalize.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/common/metadata.h"

uint64_t acl_state_fingerprint(uint64_t version, struct loom_slice text)
{
    return version != 0 ? hash_key(text.len > 0 ? text.data : "", text.len, 0, 0) + version : 0;
}

struct stored_users {
    uint64_t version, fingerprint;
    struct loom_slice text;
};

static struct stored_users stored_users_of(const struct metadata *metadata)
{
    const struct metadata_item *item = metadata->users;
    struct stored_users stored = {.text = slice_of("", 0)};

    if (item == NULL || !bytes_to_u64(item->name, &stored.version)) return stored;
    return (struct stored_users){stored.version, item->hash + stored.version, item->body};
}

/* The reply is the integer 0 if the caller's fingerprint is current. Otherwise it is a bulk string
 * with the version on its first line, followed by the serialized users. */
void acl_state_reply(const struct metadata *metadata, uint64_t fingerprint, struct reply *reply)
{
    const struct stored_users stored = stored_users_of(metadata);
    char digits[24];
    size_t n = bytes_from_u64(digits, stored.version);

    if (fingerprint == stored.fingerprint) {
        reply_int(reply, 0);
        return;
    }
    digits[n++] = '\n';
    reply_head_only(reply, '$', n + stored.text.len);
    reply_raw(reply, digits, n);
    reply_raw(reply, stored.text.data, stored.text.len);
    reply_raw(reply, "\r\n", 2);
}

static bool parse_numbers(struct call *call, uint32_t n, uint64_t *ret)
{
    bool is_valid = call_first(call) == 0;

    for (uint32_t i = 0; is_valid && i < n; i++)
        is_valid = bytes_to_u64(call->argv[2 + i], &ret[i]);
    if (!is_valid) call_syntax_error(call);
    return is_valid;
}

static void run_users_get(struct call *call)
{
    uint64_t fingerprint;

    if (parse_numbers(call, 1, &fingerprint))
        acl_state_reply(store_partition(call->store, 0)->metadata, fingerprint, call->reply);
}

/* run_users_set() replaces a byte range of the stored text and increments the version. It replies 1
 * on success, and 0 if the fingerprint is outdated or the range or resulting size is invalid. */
static void run_users_set(struct call *call)
{
    enum { FINGERPRINT, OFFSET, BYTES };
    struct partition *first = store_partition(call->store, 0);
    struct loom_slice replacement = call->argv[5];
    struct text text = {0};
    char digits[24];
    uint64_t n[3];

    if (!parse_numbers(call, 3, n)) return;
    const struct stored_users stored = stored_users_of(first->metadata);

    if (n[FINGERPRINT] != stored.fingerprint || n[OFFSET] > stored.text.len ||
        n[BYTES] > stored.text.len - n[OFFSET] ||
        stored.text.len - n[BYTES] + replacement.len > METADATA_BYTES_MAX) {
        reply_int(call->reply, 0);
        return;
    }
    text_add_bytes(&text, stored.text.data, n[OFFSET]);
    text_add_bytes(&text, replacement.data, replacement.len);
    text_add_bytes(&text, stored.text.data + n[OFFSET] + n[BYTES],
                   stored.text.len - n[OFFSET] - n[BYTES]);
    if (text.failed ||
        metadata_set_users(first->metadata,
                           slice_of(digits, bytes_from_u64(digits, stored.version + 1)),
                           text_bytes(&text)) != 0)
        call_failed(call, LOOM_E_NOMEM);
    else reply_int(call->reply, 1);
    text_free(&text);
}

static void run_refused(struct call *call)
{
    call_error(call, "LOOM.USERS is an internal command and cannot be called by clients: use ACL");
}

/* refuse_client_call() is the normalize hook, which replaces a client's call with an error. The
 * node's own internal requests bypass this hook. */
static int refuse_client_call(struct call *call, struct normalized *n)
{
    static const struct command refused =
        CMD_DEF("loom.users|set", run_refused, -2, COMMAND_NO_SLOWLOG, "server", "1.0.0", "", "");

    (void)n;
    if (server_of(call) != NULL) call->command = &refused;
    return 0;
}

#define SUBCOMMAND(name_, run_, arity_, access_, syntax_, ...)                                     \
    CMD_DEF("loom.users|" name_, run_, arity_,                                                     \
            (access_) | COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT | COMMAND_ADMIN |    \
                COMMAND_NO_SLOWLOG | COMMAND_NORMALIZED,                                           \
            "server", "1.0.0", syntax_, __VA_ARGS__, .normalize = refuse_client_call)

static const struct command users_subcommands[] = {
    SUBCOMMAND("get", run_users_get, 3, COMMAND_READ, "fingerprint",
               "Returns the replicated ACL users unless they match the given fingerprint.",
               .acl.redis_commands = "acl|list"),
    CMD_DEF("loom.users|help", cmd_help, 2, COMMAND_LOADING, "server", "1.0.0", "",
            "Lists the subcommands."),
    SUBCOMMAND(
        "set", run_users_set, 6, COMMAND_WRITE, "fingerprint offset bytes text",
        "Replaces a byte range of the serialized ACL users if they match the given fingerprint.",
        .acl.redis_commands = "acl|setuser"),
    CMD_END,
};

const struct command command_defs_loom_users[] = {
    CMD_DEF("loom.users", cmd_help, -2, COMMAND_SUBCOMMANDS, "server", "1.0.0", "",
            "Replicates the ACL users between nodes. This command is internal; clients use ACL.",
            .children = users_subcommands),
    CMD_END,
};

#undef SUBCOMMAND
