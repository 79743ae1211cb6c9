/* This file implements LOOM.USERS, which stores the ACL users in the replicated metadata of the
 * first Raft group.
 *
 * The users are stored as an opaque text with a version. The node that receives an ACL command
 * computes the new text and proposes to replace one range of the text that it last read. Applying a
 * log entry therefore parses no rules, and no plaintext password enters the log. Only nodes send
 * these commands; clients are refused. */

#include "core/command/normalize.h"
#include "core/server/cmd_rows.h"
#include "core/store/catalog.h"
#include "core/store/digest.h"
#include "plugins/acl/acl.h"

uint64_t ledger_print(uint64_t version, struct slice text)
{
    return version != 0 ? hash_key(text.bytes > 0 ? text.at : "", text.bytes, 0, 0) + version : 0;
}

struct kept {
    uint64_t version, print;
    struct slice text;
};

static struct kept kept_in(const struct store *store)
{
    const struct catalog_item *item = store_partition(store, 0)->catalog->users;
    struct kept kept = {.text = slice_of("", 0)};

    if (item == NULL || !bytes_to_u64(item->name, &kept.version)) return kept;
    return (struct kept){kept.version, item->hash + kept.version, item->body};
}

/* The reply is the integer 0 if the caller's fingerprint is current. Otherwise it is a bulk string
 * with the version on its first line, followed by the serialized users. */
void ledger_reply(const struct store *store, uint64_t print, struct reply *reply)
{
    const struct kept kept = kept_in(store);
    char digits[24];
    size_t n = bytes_from_u64(digits, kept.version);

    if (print == kept.print) {
        reply_int(reply, 0);
        return;
    }
    digits[n++] = '\n';
    reply_head_only(reply, '$', n + kept.text.bytes);
    reply_raw(reply, digits, n);
    reply_raw(reply, kept.text.at, kept.text.bytes);
    reply_raw(reply, "\r\n", 2);
}

static bool parse_numbers(struct call *call, uint32_t n, uint64_t *ret)
{
    bool good = call_first(call) == 0;

    for (uint32_t i = 0; good && i < n; i++) good = bytes_to_u64(call->argv[2 + i], &ret[i]);
    if (!good) call_syntax_error(call);
    return good;
}

static void run_ledger_get(struct call *call)
{
    uint64_t print;

    if (parse_numbers(call, 1, &print)) ledger_reply(call->store, print, call->reply);
}

/* run_users_set() replaces a byte range of the stored text and increments the version. It replies 1
 * on success, and 0 if the fingerprint is outdated or the range or resulting size is invalid. */
static void run_ledger_set(struct call *call)
{
    enum { PRINT, OFFSET, BYTES };
    struct partition *first = store_partition(call->store, 0);
    struct slice piece = call->argv[5];
    struct text text = {0};
    char digits[24];
    uint64_t n[3];

    if (!parse_numbers(call, 3, n)) return;
    const struct kept kept = kept_in(call->store);

    if (n[PRINT] != kept.print || n[OFFSET] > kept.text.bytes ||
        n[BYTES] > kept.text.bytes - n[OFFSET] ||
        kept.text.bytes - n[BYTES] + piece.bytes > CATALOG_BYTES_MAX) {
        reply_int(call->reply, 0);
        return;
    }
    text_add_bytes(&text, kept.text.at, n[OFFSET]);
    text_add_bytes(&text, piece.at, piece.bytes);
    text_add_bytes(&text, kept.text.at + n[OFFSET] + n[BYTES],
                   kept.text.bytes - n[OFFSET] - n[BYTES]);
    if (text.failed || catalog_set_users(first->catalog,
                                         slice_of(digits, bytes_from_u64(digits, kept.version + 1)),
                                         text_bytes(&text)) != 0)
        call_failed(call, LOOM_E_NOMEM);
    else reply_int(call->reply, 1);
    digest_add_catalog(first);
    text_free(&text);
}

static void run_refused(struct call *call)
{
    call_error(call, "LOOM.USERS is for the nodes themselves: use ACL");
}

/* refuse_client_call() is the normalize hook, which replaces a client's call with an error. The
 * node's own internal requests bypass this hook. */
static int ledger_arrives(struct call *call, struct normalized *n)
{
    static const struct command refused =
        CMD_ROW("loom.users|set", run_refused, -2, COMMAND_NO_SLOWLOG, "server", "1.0.0", "", "");

    (void)n;
    if (server_of(call) != NULL) call->command = &refused;
    return 0;
}

#define ROW(name_, run_, arity_, access_, syntax_, summary_)                                       \
    CMD_ROW("loom.users|" name_, run_, arity_,                                                     \
            (access_) | COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT | COMMAND_ADMIN |    \
                COMMAND_NO_SLOWLOG | COMMAND_NORMALIZED,                                           \
            "server", "1.0.0", syntax_, summary_, .normalize = ledger_arrives, .epoch = ACL_EPOCH, \
            .excluded_categories =                                                                 \
                LOOM_CATEGORY_READ | LOOM_CATEGORY_WRITE | LOOM_CATEGORY_KEYSPACE)

static const struct command ledger_rows[] = {
    ROW("get", run_ledger_get, 3, COMMAND_READ, "print",
        "Replies the users that the log keeps, unless they have this print."),
    CMD_ROW("loom.users|help", cmd_help, 2, COMMAND_LOADING, "server", "1.0.0", "",
            "Lists the subcommands."),
    ROW("set", run_ledger_set, 6, COMMAND_WRITE, "print offset bytes text",
        "Replaces a piece of their text, if they have this print."),
    CMD_END,
};

const struct command command_rows_ledger[] = {
    CMD_ROW("loom.users", cmd_help, -2, COMMAND_SUBCOMMANDS, "server", "1.0.0", "",
            "How nodes keep the users in the log; clients use ACL.", .epoch = ACL_EPOCH,
            .children = ledger_rows),
    CMD_END,
};
