/* This header defines the permissions of one user, expressed as the rules of ACL SETUSER, and
 * checks commands against them.
 *
 * Permissions consist of one or more selectors. A selector has an ordered list of command rules,
 * key patterns, channel patterns and a set of databases. A command is allowed if a single selector
 * allows all of it.
 *
 * Users and their passwords are in user.h. Other plugins use this header too, because a forwarded
 * script carries the permissions of its caller as text
 * (plugins/internal/wal/records/forward_record.h). The leader authorizes the script's commands by
 * that text alone.
 *
 * Thread: permissions from permissions_parse() are immutable, and any thread may use, hold and drop
 * them.
 * Cost: a check needs one memory load for the command, and one match per key and pattern. A match
 * is linear in the length of the key, and a check gives up after server.command_timeout. */
#ifndef PLUGINS_INTERNAL_ACL_PERMISSIONS_H
#define PLUGINS_INTERNAL_ACL_PERMISSIONS_H

#include "plugins/internal/acl/category.h"

#define PERMISSIONS_ALL_DBS UINT32_MAX
#define PERMISSIONS_WORD_MAX 1024u /* Maximum length of a pattern or rule in bytes. */

struct permissions_rule {
    /* A pattern, or a case-insensitive name such as "get", "config|set", "select|0" or "@read". */
    struct loom_slice text;
    uint8_t needs; /* For a key pattern, the access that it grants (enum key_need). */
    /* For a command rule, its enum category, or CATEGORIES if the rule names a command. */
    uint8_t category;
    bool allows; /* For a command rule, true if it allows (+) and false if it denies (-). */
};
struct permissions_list {
    struct permissions_rule *all;
    uint32_t n, capacity;
};

struct selector {
    struct permissions_list rules, keys, channels;
    bool all_commands; /* True if all commands are allowed before `rules` are applied. */
    bool all_keys, all_channels;
    uint32_t dbs; /* Bit mask of the allowed databases. */
    /* Atomic. Cached result of the command rules for each command_index(), filled on first use. */
    uint8_t command_cache[COMMANDS_MAX];
};

struct permissions {
    uint32_t refs; /* Atomic reference count. */
    uint32_t n_selectors;
    /* The first selector is the root selector. The others are written in parentheses. */
    struct selector *selectors;
    /* The user's name, and the full text: the name, a space and the rules. */
    struct loom_slice name, text;
};

/* ---- creating permissions -------------------------------------------------------------------- */

enum permissions_option {
    PERMISSIONS_ALL_CHANNELS = 1, /* A new selector starts with access to all channels. */
    PERMISSIONS_ANY_NAME = 2,     /* Rules may name unknown commands and categories. */
    /* The rules were serialized by this plugin. Command names are not validated, and duplicate
     * rules are not searched for. */
    PERMISSIONS_AS_WRITTEN = 4
};

/* permissions_new() creates permissions that allow all databases but no commands or keys. `options`
 * is a mask of enum permissions_option. It returns NULL if memory is exhausted. */
struct permissions *permissions_new(unsigned options);
/* permissions_apply_rule() applies one rule, or one whole selector in parentheses. The permissions
 * borrow the bytes of `word`, which must outlive them.
 * Errors: LOOM_E_NOMEM, or LOOM_E_INVALID with Valkey's error text in *ret_reason. */
int permissions_apply_rule(struct permissions *permissions, struct loom_slice word,
                           unsigned options, const char **ret_reason);
/* permissions_next_word() removes the next whitespace-separated rule from the front of *rest and
 * stores it in *ret. A selector in parentheses counts as one rule. It returns false if no rule is
 * left. */
bool permissions_next_word(struct loom_slice *rest, struct loom_slice *ret);
/* permissions_parse() parses a user name followed by rules in the format of ACL LIST. It copies the
 * text and returns a new reference in *ret.
 * Errors: LOOM_E_NOMEM or LOOM_E_INVALID. */
int permissions_parse(struct loom_slice text, struct permissions **ret);
/* permissions_hold() adds a reference and permissions_drop() releases one. Both accept NULL. */
struct permissions *permissions_hold(struct permissions *permissions);
void permissions_drop(struct permissions *permissions);

/* ---- authorization: permissions_check.c ------------------------------------------------------ */

/* The reasons for denying a command, in the order in which they are checked. If several selectors
 * deny a command, the latest reason in this order is reported. */
enum refusal_kind {
    REFUSED_DATABASE,
    REFUSED_COMMAND,
    REFUSED_KEY,
    REFUSED_PATTERN, /* SORT uses a BY or GET pattern, and the user may not read all keys. */
    REFUSED_CHANNEL,
    REFUSED_TIMEOUT /* The check took longer than server.command_timeout, and decided nothing. */
};
struct refusal {
    enum refusal_kind kind;
    /* Index in argv of the denied argument; 0 refers to the command itself. */
    uint32_t argument;
    struct loom_slice object; /* The denied argument, or the name of the command. */
};

/* permissions_allow() returns true if the command may run with these arguments in database `db`.
 * Otherwise it stores the reason in *ret. The arguments must match the command's arity. */
bool permissions_allow(const struct permissions *permissions, const struct command *def,
                       uint32_t argc, const struct loom_slice *argv, uint8_t db,
                       struct refusal *ret);
/* A command is checked before its unit begins (unit.h), so the check has a timer of its own.
 * permissions_allow_timed() lets several checks share one, which must be zeroed at first. */
struct permissions_timer {
    uint64_t work_bytes, since_ms;
    bool is_over;
};
bool permissions_allow_timed(const struct permissions *permissions, const struct command *def,
                             uint32_t argc, const struct loom_slice *argv, uint8_t db,
                             struct permissions_timer *timer, struct refusal *ret);
/* permissions_allow_channel() returns true if any selector allows the channel. A subscription
 * pattern must be identical to one of the user's channel patterns. */
bool permissions_allow_channel(const struct permissions *permissions, struct loom_slice name,
                               bool is_pattern);
/* permissions_allow_reading() returns true if one selector has the database, a command with
 * category_reveals_value(), and a pattern that allows reading the key. If is_prefix is true, the
 * pattern must allow every key that begins with `name`. */
bool permissions_allow_reading(const struct permissions *permissions, uint8_t db,
                               struct loom_slice name, bool is_prefix);
/* permissions_allow_all() returns true if one selector allows every command, key, channel and
 * database. */
bool permissions_allow_all(const struct permissions *permissions);

#define REFUSAL_TEXT_BYTES 512
/* refusal_text() formats the error message for a denial into `ret` and returns it. The message has
 * no error code such as NOPERM. If is_verbose is true, it names the denied key, channel or
 * database. */
const char *refusal_text(const struct refusal *refusal, const struct permissions *permissions,
                         bool is_verbose, char ret[REFUSAL_TEXT_BYTES]);

/* permissions_are_forwarded() returns true if the command runs a script. The script's commands are
 * authorized on the node that executes it, so the caller's permissions must accompany the
 * request. */
bool permissions_are_forwarded(const struct command *def);

#endif
