/* rights.h - what one user may do, in the words of ACL SETUSER; and whether a call is within it.
 *
 *   rights -> selector, selector ...   a call must be allowed as a whole by one of them
 *             selector: rules on commands in their order, keys, channels, databases
 *
 * Users and their passwords are in user.h.  Other plugins use this header too, because a log
 * entry carries the rights of a script's caller as text (record.h), and every replica judges the
 * script's commands by that text alone.
 *
 * Thread: those of rights_parse() never change, and any thread may use, hold and drop them.
 * Cost of a check: a load for the command, and a match with each pattern for each key.
 */
#ifndef PLUGINS_ACL_RIGHTS_H
#define PLUGINS_ACL_RIGHTS_H

#include "plugins/acl/category.h"

#define RIGHTS_ALL_DBS UINT32_MAX
#define RIGHTS_WORD_MAX 1024u /* bytes of a pattern or a rule */

struct rights_word {
    struct slice text; /* a pattern; or "get", "config|set", "select|0", "@read", in any case */
    uint8_t needs;     /* of a key's pattern: enum key_need */
    uint8_t category;  /* of a rule: enum category; CATEGORIES: it names a command */
    bool allows;       /* likewise */
};
struct rights_list {
    struct rights_word *all;
    uint32_t n, room;
};

struct selector {
    struct rights_list rules, keys, channels;
    bool all_commands; /* before the rules */
    bool all_keys, all_channels;
    uint32_t dbs;                   /* a bit each */
    uint8_t verdicts[COMMANDS_MAX]; /* atomic: of the rules by command_index(), as far as asked */
};

struct rights {
    uint32_t refs; /* atomic */
    uint32_t n_selectors;
    struct selector *selectors; /* the first is the user's own, the others stand in parentheses */
    struct slice name, text;    /* the user's name; that, a blank and the rules */
};

/* ---- making them ----------------------------------------------------------------------------- */

enum rights_option {
    RIGHTS_ALL_CHANNELS = 1, /* what a new selector begins with */
    RIGHTS_ANY_NAME = 2,     /* commands need not exist */
    RIGHTS_AS_WRITTEN = 4 /* the same; and no word repeats an earlier one: it is not looked for */
};

/* rights_new - to nothing, in all databases.  NULL: no memory. */
struct rights *rights_new(unsigned options);
/* rights_change - by one word, or one whole selector; they borrow it.  LOOM_E_NOMEM;
 * LOOM_E_INVALID, with Valkey's sentence. */
int rights_change(struct rights *rights, struct slice word, unsigned options, const char **ret_why);
/* rights_next_word - off the front of words with blanks between them; a selector counts as one.
 * false: there are no more. */
bool rights_next_word(struct slice *rest, struct slice *ret);
/* rights_parse - a name and rules, as in ACL LIST; copied.  LOOM_E_NOMEM, LOOM_E_INVALID. */
int rights_parse(struct slice text, struct rights **ret);
struct rights *rights_hold(struct rights *rights); /* NULL is fine, here and below */
void rights_drop(struct rights *rights);

/* ---- judging: rights_check.c ----------------------------------------------------------------- */

/* Of the refusals of several selectors the one that came furthest is told. */
enum refusal_kind {
    REFUSED_DATABASE,
    REFUSED_COMMAND,
    REFUSED_KEY,
    REFUSED_PATTERN, /* of SORT, without the right to read all keys */
    REFUSED_CHANNEL
};
struct refusal {
    enum refusal_kind kind;
    uint32_t argument;
    struct slice object; /* an argument, or a row's name */
};

/* rights_allow - this row with these arguments, which fit its arity, in this database? */
bool rights_allow(const struct rights *rights, const struct command *row, uint32_t argc,
                  const struct slice *argv, uint8_t db, struct refusal *ret);
/* rights_allow_channel - a pattern must be one of theirs, to the letter. */
bool rights_allow_channel(const struct rights *rights, struct slice name, bool is_pattern);
bool rights_allow_all(const struct rights *rights);

#define REFUSAL_TEXT_BYTES 512
/* refusal_text - without an error's code.  names_it: the key, channel or database too. */
const char *refusal_text(const struct refusal *refusal, const struct rights *rights, bool names_it,
                         char ret[REFUSAL_TEXT_BYTES]);

/* rights_travel - does it run commands that are judged where it is applied? */
bool rights_travel(const struct command *row);

#endif
