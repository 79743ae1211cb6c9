/* This file implements the MC.* commands. The README describes their arguments and replies.
 *
 * A command writes its reply before it changes the key, because the change invalidates the data
 * that it has read. If the change fails, the error replaces the reply. */
#include "item.h"

#define TTL_MAX_S (1ull << 40)
#define DIGITS_MAX 20

/* ---- arguments ------------------------------------------------------------------------------- */

/* The options from MC_CAS onward have a number, which from MC_TTL onward is a TTL. */
enum mc_option {
    MC_WITHCAS,
    MC_FULL,
    MC_NOVALUE,
    MC_ADD,
    MC_REPLACE,
    MC_APPEND,
    MC_PREPEND,
    MC_DECR,
    MC_STALE,
    MC_EMPTY,
    MC_LEASE,
    MC_SHOWTTL,
    MC_NOTOUCH,
    MC_USAGE,
    MC_CAS,
    MC_NEWCAS,
    MC_INITIAL,
    MC_MAXLEN,
    MC_TTL,
    MC_CREATE,
    MC_RECACHE,
    MC_N_OPTIONS
};

static const char *const option_names[MC_N_OPTIONS] = {
    "withcas", "full",   "novalue", "add",    "replace", "append",  "prepend",
    "decr",    "stale",  "empty",   "lease",  "showttl", "notouch", "usage",
    "cas",     "newcas", "initial", "maxlen", "ttl",     "create",  "recache"};

#define BIT(option) (1u << MC_##option)
#define MODES (BIT(ADD) | BIT(REPLACE) | BIT(APPEND) | BIT(PREPEND))

struct mc_options {
    uint32_t given; /* One bit for each option. The arrays are valid only for these options. */
    uint32_t position[MC_N_OPTIONS];
    uint64_t number[MC_N_OPTIONS]; /* For a TTL, this is the expiry time in milliseconds. */
};

/* mc_digits_scan() parses the digits at the beginning of `text`. It returns their count, or 0 if
 * the number exceeds 64 bits. */
static size_t mc_digits_scan(struct loom_slice text, uint64_t *ret)
{
    uint64_t n = 0;
    size_t i = 0;

    for (; i < text.len && (unsigned)(text.data[i] - '0') < 10; i++)
        if (__builtin_mul_overflow(n, 10, &n) ||
            __builtin_add_overflow(n, (unsigned)(text.data[i] - '0'), &n))
            return 0;
    *ret = n;
    return i;
}

static struct loom_slice mc_digits_format(uint64_t n, char buffer[DIGITS_MAX])
{
    size_t first = DIGITS_MAX;

    do buffer[--first] = (char)('0' + n % 10);
    while ((n /= 10) != 0);
    return loom_slice_of(buffer + first, DIGITS_MAX - first);
}

static inline bool mc_number_arg(struct loom_call *c, struct loom_slice text, uint64_t max,
                                 uint64_t *ret)
{
    if (text.len > 0 && mc_digits_scan(text, ret) == text.len && *ret <= max) return true;
    loom_reply_error(c, "ERR value is not an integer or out of range");
    return false;
}

static inline bool mc_ttl_arg(struct loom_call *c, struct loom_slice text, uint64_t *ret_ms)
{
    bool is_negative = text.len > 0 && text.data[0] == '-';
    uint64_t ttl_s;

    if (!mc_number_arg(c, loom_slice_of(text.data + is_negative, text.len - is_negative), TTL_MAX_S,
                       &ttl_s))
        return false;
    *ret_ms = ttl_s == 0 ? 0 : is_negative ? MC_ITEM_EXPIRED_MS : c->now_ms + ttl_s * 1000;
    return true;
}

/* mc_options_parse() accepts each of the `allowed` options once, from the argument `first`. */
static bool mc_options_parse(struct loom_call *c, uint32_t first, uint32_t allowed,
                             struct mc_options *o)
{
    o->given = 0;
    for (uint32_t i = first; i < c->argc; i++) {
        uint32_t left = allowed & ~o->given;

        while (left != 0 && !loom_slice_is(c->argv[i], option_names[__builtin_ctz(left)]))
            left &= left - 1;
        int option = left != 0 ? __builtin_ctz(left) : MC_N_OPTIONS;

        if (left == 0 || (option >= MC_CAS && ++i == c->argc)) {
            loom_reply_syntax_error(c);
            return false;
        }
        o->given |= 1u << option;
        o->position[option] = i;
        if (option < MC_CAS) continue;
        if (option >= MC_TTL ? !mc_ttl_arg(c, c->argv[i], &o->number[option])
                             : !mc_number_arg(c, c->argv[i], UINT64_MAX, &o->number[option]))
            return false;
    }
    if (!(o->given & BIT(NEWCAS)) || o->number[MC_NEWCAS] != 0) return true;
    loom_reply_error(c, "ERR NEWCAS must not be 0");
    return false;
}

/* mc_item_args() parses "data flags ttl" after the key. */
static inline bool mc_item_args(struct loom_call *c, struct mc_item *ret)
{
    uint64_t flags;

    *ret = (struct mc_item){.data = c->argv[2]};
    if (!mc_number_arg(c, c->argv[3], UINT32_MAX, &flags)) return false;
    ret->flags = (uint32_t)flags;
    return mc_ttl_arg(c, c->argv[4], &ret->expires_ms);
}

/* mc_expiry_before() applies TTL, and CREATE for a new item, as far as they precede the option
 * `limit`. memcached also applies the flags of a meta command from left to right. */
static uint64_t mc_expiry_before(const struct mc_options *o, enum mc_option limit, bool is_new,
                                 uint64_t expires_ms)
{
    uint32_t end = limit < MC_N_OPTIONS && o->given >> limit & 1 ? o->position[limit] : UINT32_MAX;
    bool by_ttl = (o->given & BIT(TTL)) && o->position[MC_TTL] < end;

    if (is_new && o->position[MC_CREATE] < end &&
        (!by_ttl || o->position[MC_TTL] < o->position[MC_CREATE]))
        return o->number[MC_CREATE];
    return by_ttl ? o->number[MC_TTL] : expires_ms;
}

static bool mc_cas_differs(const struct mc_options *o, const struct mc_item *item)
{
    return (o->given & BIT(CAS)) && o->number[MC_CAS] != mc_item_cas(item);
}

/* mc_cas_renew() gives a changed item its number. A string stays a string, so that Redis clients
 * can still read it, unless it must hold a number of the client's choice. */
static void mc_cas_renew(struct loom_call *c, const struct mc_options *o, struct mc_item *item)
{
    if (o->given & BIT(NEWCAS)) {
        item->cas = o->number[MC_NEWCAS];
        item->is_string = false;
    } else {
        item->cas = mc_item_next_cas(c, item->cas);
    }
}

/* ---- replies --------------------------------------------------------------------------------- */

#define NO_SUFFIX ((struct loom_slice){NULL, 0})

static void mc_reply_word(struct loom_call *c, const char *word)
{
    loom_reply_status(c, word, strlen(word));
}

/* A CAS number is a string, because RESP integers are signed. */
static void mc_reply_cas(struct loom_call *c, uint64_t cas)
{
    char buffer[DIGITS_MAX];
    struct loom_slice digits = mc_digits_format(cas, buffer);

    loom_reply_bulk(c, digits.data, digits.len);
}

/* mc_ttl_of() returns the remaining seconds, rounded up, or -1 if there is no expiry. */
static int64_t mc_ttl_of(const struct loom_call *c, uint64_t expires_ms)
{
    if (expires_ms <= c->now_ms) return expires_ms == 0 ? -1 : 0;
    return (int64_t)((expires_ms - c->now_ms + 999) / 1000);
}

/* mc_reply_item() writes the full description. `event` is 'W', 'N' or 0, for the state.
 * `usage` is NULL, or the key's metadata from before this command. */
static void mc_reply_item(struct loom_call *c, const struct mc_item *item, bool has_data,
                          uint64_t expires_ms, char event, const struct loom_key_info *usage)
{
    char state[3];
    size_t n = 0;

    if (item->state & MC_ITEM_LEASED) state[n++] = 'Z';
    if (item->state & MC_ITEM_STALE) state[n++] = 'X';
    if (event != 0) state[n++] = event;
    loom_reply_array(c, usage != NULL ? 7 : 5);
    if (has_data) loom_reply_bulk(c, item->data.data, item->data.len);
    else loom_reply_int(c, (int64_t)item->data.len);
    loom_reply_int(c, item->flags);
    mc_reply_cas(c, mc_item_cas(item));
    loom_reply_int(c, mc_ttl_of(c, expires_ms));
    loom_reply_status(c, n > 0 ? state : "", n);
    if (usage == NULL) return;
    loom_reply_int(c, usage->n_hits);
    loom_reply_int(c,
                   usage->idle_s != UINT32_MAX ? usage->idle_s : (int64_t)mc_item_age_s(c, item));
}

/* ---- reading --------------------------------------------------------------------------------- */

/* mc_item_fetch() is mc_item_load() with the options NOTOUCH and USAGE. */
static inline int mc_item_fetch(struct loom_call *c, const struct mc_options *o,
                                enum loom_lookup mode, struct mc_item *item,
                                struct loom_key_info *usage)
{
    if (o->given & BIT(USAGE)) loom_key_stat(c, 0, LOOM_LOOKUP_NOTOUCH, usage);
    return mc_item_load(c, o->given & BIT(NOTOUCH) ? LOOM_LOOKUP_NOTOUCH : mode, item);
}

static void run_mc_get(struct loom_call *c)
{
    const uint32_t allowed = BIT(WITHCAS) | BIT(FULL) | BIT(NOVALUE) | BIT(NOTOUCH) | BIT(USAGE);
    struct loom_key_info usage;
    struct mc_options o;
    struct mc_item item;

    o.given = 0;
    if (c->argc > 2 && !mc_options_parse(c, 2, allowed, &o)) return;
    if (mc_item_fetch(c, &o, LOOM_LOOKUP_READ, &item, &usage) != 0) return;
    if (item.data.data == NULL) {
        loom_reply_null(c);
    } else if (o.given & (BIT(FULL) | BIT(NOVALUE) | BIT(USAGE))) {
        mc_reply_item(c, &item, !(o.given & BIT(NOVALUE)), item.expires_ms, 0,
                      o.given & BIT(USAGE) ? &usage : NULL);
    } else {
        loom_reply_array(c, o.given & BIT(WITHCAS) ? 3 : 2);
        loom_reply_bulk(c, item.data.data, item.data.len);
        loom_reply_int(c, item.flags);
        if (o.given & BIT(WITHCAS)) mc_reply_cas(c, mc_item_cas(&item));
    }
}

static bool mc_lease_is_due(const struct loom_call *c, const struct mc_options *o,
                            const struct mc_item *item)
{
    if (!(o->given & (BIT(LEASE) | BIT(CREATE) | BIT(RECACHE))) || (item->state & MC_ITEM_LEASED))
        return false;
    int64_t ttl_s = mc_ttl_of(c, mc_expiry_before(o, MC_RECACHE, false, item->expires_ms));

    return (item->state & MC_ITEM_STALE) ||
           ((o->given & BIT(RECACHE)) && ttl_s >= 0 && ttl_s < mc_ttl_of(c, o->number[MC_RECACHE]));
}

static void run_mc_touch(struct loom_call *c)
{
    const uint32_t allowed = BIT(TTL) | BIT(NOVALUE) | BIT(LEASE) | BIT(CREATE) | BIT(RECACHE) |
                             BIT(NEWCAS) | BIT(SHOWTTL) | BIT(NOTOUCH) | BIT(USAGE);
    struct loom_key_info usage;
    struct mc_options o;
    struct mc_item item;

    if (!mc_options_parse(c, 2, allowed, &o)) return;
    /* Like GETEX, a call that returns data or asks for a lease counts as a hit or a miss. */
    bool reads = !(o.given & BIT(NOVALUE)) || (o.given & BIT(LEASE));

    if (mc_item_fetch(c, &o, reads ? LOOM_LOOKUP_READ : LOOM_LOOKUP_WRITE, &item, &usage) != 0)
        return;
    bool is_new = item.data.data == NULL;

    if (is_new && !(o.given & BIT(CREATE))) {
        loom_reply_null(c);
        return;
    }
    if (is_new) {
        item.data = loom_slice_of("", 0);
        mc_cas_renew(c, &o, &item);
    }
    bool wins = is_new || mc_lease_is_due(c, &o, &item);
    uint64_t old_ms = item.expires_ms;

    mc_reply_item(c, &item, !(o.given & BIT(NOVALUE)),
                  mc_expiry_before(&o, MC_SHOWTTL, is_new, old_ms), wins ? 'W' : 0,
                  o.given & BIT(USAGE) ? &usage : NULL);
    item.expires_ms = mc_expiry_before(&o, MC_N_OPTIONS, is_new, old_ms);
    if (wins) {
        /* A string becomes an item with the same CAS number, which the winner has just received. */
        item.cas = mc_item_cas(&item);
        item.is_string = false;
        item.state |= MC_ITEM_LEASED;
        mc_item_save(c, &item, NO_SUFFIX);
    } else if (item.expires_ms == MC_ITEM_EXPIRED_MS) {
        loom_key_delete(c, 0);
    } else if (item.expires_ms != old_ms && loom_key_set_expiry(c, 0, item.expires_ms) == 0) {
        loom_key_notify(c, 0, LOOM_EVENT_GENERIC, item.expires_ms != 0 ? "expire" : "persist");
    }
}

/* ---- storing --------------------------------------------------------------------------------- */

static void mc_delete_outdated(struct loom_call *c)
{
    if (loom_key_delete(c, 0)) loom_key_notify(c, 0, LOOM_EVENT_GENERIC, "del");
}

/* Clients that send noreply cannot see a refusal. As in memcached, the old value therefore goes if
 * the new one does not fit. */
static void run_mc_set(struct loom_call *c)
{
    struct mc_options o;
    struct mc_item item;

    if (c->argc == 2) {
        mc_delete_outdated(c);
        loom_reply_ok(c);
        return;
    }
    o.given = 0;
    if (!mc_item_args(c, &item) ||
        (c->argc > 5 && !mc_options_parse(c, 5, BIT(WITHCAS) | BIT(NEWCAS), &o)))
        return;
    loom_key_stat(c, 0, LOOM_LOOKUP_WRITE, NULL); /* The eviction policy counts the access. */
    mc_cas_renew(c, &o, &item);
    int rc = mc_item_save(c, &item, NO_SUFFIX);

    if (rc == LOOM_E_NOSPACE) mc_delete_outdated(c);
    if (rc != 0) return;
    if (o.given & BIT(WITHCAS)) mc_reply_cas(c, item.cas);
    else loom_reply_ok(c);
}

/* mc_store_refusal() returns the reply if a condition of MC.STORE fails, and otherwise NULL. */
static const char *mc_store_refusal(const struct mc_options *o, const struct mc_item *old,
                                    size_t data_bytes)
{
    bool joins = o->given & (BIT(APPEND) | BIT(PREPEND));

    if (old->data.data == NULL) {
        if (joins && !(o->given & BIT(CREATE))) return "NOT_STORED";
        if (!joins && (o->given & BIT(CAS))) return "NOT_FOUND";
        if (o->given & BIT(REPLACE)) return "NOT_STORED";
    } else if (o->given & BIT(ADD)) {
        return "NOT_STORED";
    } else if (mc_cas_differs(o, old) &&
               (joins || !(o->given & BIT(STALE)) || o->number[MC_CAS] - 1 >= mc_item_cas(old))) {
        return "EXISTS";
    }
    if (joins) data_bytes += old->data.len;
    return (o->given & BIT(MAXLEN)) && data_bytes > o->number[MC_MAXLEN] ? "NOT_STORED" : NULL;
}

static void run_mc_store(struct loom_call *c)
{
    const uint32_t allowed =
        MODES | BIT(CAS) | BIT(STALE) | BIT(NEWCAS) | BIT(CREATE) | BIT(MAXLEN);
    struct loom_slice suffix = NO_SUFFIX;
    struct mc_item item, old;
    struct mc_options o;

    if (!mc_item_args(c, &item) || !mc_options_parse(c, 5, allowed, &o)) return;
    bool joins = o.given & (BIT(APPEND) | BIT(PREPEND));

    if (__builtin_popcount(o.given & MODES) > 1 || (!joins && (o.given & BIT(CREATE)))) {
        loom_reply_syntax_error(c);
        return;
    }
    if (mc_item_load(c, LOOM_LOOKUP_WRITE, &old) != 0) return;
    const char *refusal = mc_store_refusal(&o, &old, item.data.len);

    if (refusal != NULL) {
        mc_reply_word(c, refusal);
        return;
    }
    if (joins && old.data.data == NULL) {
        item.expires_ms = o.number[MC_CREATE];
    } else if (joins) {
        suffix = o.given & BIT(APPEND) ? item.data : old.data;
        if (o.given & BIT(APPEND)) item.data = old.data;
        item.flags = old.flags;
        item.expires_ms = old.expires_ms;
        item.is_string = old.is_string;
    } else if (mc_cas_differs(&o, &old)) {
        item.expires_ms = old.expires_ms;
        item.state = old.state | MC_ITEM_STALE;
    }
    item.cas = old.cas;
    mc_cas_renew(c, &o, &item);
    if (mc_item_save(c, &item, suffix) != 0) return;
    /* The CAS number of a string depends on the joined bytes. The key cannot have been deleted,
     * because a string keeps its expiry. */
    if (!item.is_string) item.data.len += suffix.len;
    else if (loom_string_get(c, 0, LOOM_LOOKUP_NOTOUCH, &item.data) != 0) return;
    mc_reply_item(c, &item, false, item.expires_ms, 0, NULL);
}

static bool mc_is_space(char byte) { return byte == ' ' || (byte >= '\t' && byte <= '\r'); }

/* mc_counter_parse() reads a counter as memcached does, which allows white space around it. */
static bool mc_counter_parse(struct loom_slice text, uint64_t *ret)
{
    size_t i = 0;

    while (i < text.len && mc_is_space(text.data[i])) i++;
    bool is_negative = i < text.len && text.data[i] == '-';

    i += is_negative || (i < text.len && text.data[i] == '+');
    size_t n = mc_digits_scan(loom_slice_of(text.data + i, text.len - i), ret);

    i += n;
    return n > 0 && (!is_negative || *ret == 0) &&
           (i == text.len || text.data[i] == '\0' || mc_is_space(text.data[i]));
}

static void run_mc_arith(struct loom_call *c)
{
    const uint32_t allowed =
        BIT(DECR) | BIT(CAS) | BIT(NEWCAS) | BIT(TTL) | BIT(CREATE) | BIT(INITIAL) | BIT(SHOWTTL);
    char buffer[DIGITS_MAX];
    struct mc_options o;
    struct mc_item item;
    uint64_t delta, n;

    if (!mc_number_arg(c, c->argv[2], UINT64_MAX, &delta) || !mc_options_parse(c, 3, allowed, &o) ||
        mc_item_load(c, LOOM_LOOKUP_WRITE, &item) != 0)
        return;
    bool is_new = item.data.data == NULL;
    uint64_t old_ms = item.expires_ms;

    if (is_new ? !(o.given & BIT(CREATE)) : item.data.len > 0 && mc_cas_differs(&o, &item)) {
        mc_reply_word(c, is_new ? "NOT_FOUND" : "EXISTS");
        return;
    }
    if (is_new) {
        n = o.given & BIT(INITIAL) ? o.number[MC_INITIAL] : 0;
    } else if (!mc_counter_parse(item.data, &n)) {
        loom_reply_error(c, "NOTNUMERIC the value is not an unsigned 64-bit decimal number");
        return;
    } else {
        n = !(o.given & BIT(DECR)) ? n + delta : n > delta ? n - delta : 0;
    }
    item.data = mc_digits_format(n, buffer);
    item.expires_ms = mc_expiry_before(&o, MC_N_OPTIONS, is_new, old_ms);
    mc_cas_renew(c, &o, &item);
    if (mc_item_save(c, &item, NO_SUFFIX) == 0)
        mc_reply_item(c, &item, true, mc_expiry_before(&o, MC_SHOWTTL, is_new, old_ms),
                      is_new ? 'N' : 0, NULL);
}

/* ---- deleting -------------------------------------------------------------------------------- */

static void run_mc_delete(struct loom_call *c)
{
    mc_reply_word(c, loom_key_delete(c, 0) ? "OK" : "NOT_FOUND");
}

static void run_mc_invalidate(struct loom_call *c)
{
    struct mc_options o;
    struct mc_item item;

    if (!mc_options_parse(c, 2, BIT(CAS) | BIT(STALE) | BIT(EMPTY) | BIT(TTL) | BIT(NEWCAS), &o) ||
        mc_item_load(c, LOOM_LOOKUP_WRITE, &item) != 0)
        return;
    if (item.data.data == NULL || mc_cas_differs(&o, &item)) {
        mc_reply_word(c, item.data.data == NULL ? "NOT_FOUND" : "EXISTS");
        return;
    }
    loom_reply_ok(c);
    if (!(o.given & (BIT(STALE) | BIT(EMPTY)))) {
        loom_key_delete(c, 0);
        return;
    }
    if (o.given & BIT(EMPTY)) item.data.len = item.flags = 0;
    if (o.given & BIT(TTL)) item.expires_ms = o.number[MC_TTL];
    item.state = o.given & BIT(STALE) ? MC_ITEM_STALE : 0;
    item.is_string = false;
    mc_cas_renew(c, &o, &item);
    mc_item_save(c, &item, NO_SUFFIX);
}

/* ---- the table ------------------------------------------------------------------------------- */

/* With LOOM_CMD_STRINGS, a write evicts exactly as much as its whole value needs, like SET. */
/* clang-format off */
#define WRITES(access, more) \
    .flags = LOOM_CMD_FAST | LOOM_CMD_STRINGS | LOOM_CMD_COUNTS_LOOKUPS | (more), \
    .growth = LOOM_GROWTH_BY_ARGS, .keys = {LOOM_KEY(access, 1)}

static const struct loom_command definitions[] = {
    {.name = "mc.get", .run = run_mc_get, .arity = -2,
     .flags = LOOM_CMD_FAST | LOOM_CMD_COUNTS_LOOKUPS, .keys = {LOOM_KEY(LOOM_KEY_READ, 1)},
     .syntax = "key [WITHCAS | FULL | NOVALUE] [NOTOUCH] [USAGE]",
     .summary = "Returns the data and the flags of a memcached item.",
     .acl.redis_commands = "get mget"},
    {.name = "mc.set", .run = run_mc_set, .arity = -5,
     WRITES(LOOM_KEY_OVERWRITE, LOOM_CMD_NO_VALUE_READ | LOOM_CMD_SEES_REFUSAL),
     .syntax = "key data flags ttl [WITHCAS] [NEWCAS cas]",
     .summary = "Stores a memcached item. If it exceeds the memory limit, deletes the key.",
     .acl.redis_commands = "set setex psetex", .acl.categories = LOOM_CATEGORY_SLOW,
     .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "mc.store", .run = run_mc_store, .arity = -5, WRITES(LOOM_KEY_UPDATE, 0),
     .syntax = "key data flags ttl [ADD | REPLACE | APPEND | PREPEND] [CAS cas] [STALE] "
               "[CREATE ttl] [MAXLEN bytes] [NEWCAS cas]",
     .summary = "Stores or extends a memcached item if a condition holds.",
     .acl.redis_commands = "set setex psetex setnx append",
     .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "mc.arith", .run = run_mc_arith, .arity = -3, WRITES(LOOM_KEY_UPDATE, 0),
     .syntax = "key delta [DECR] [CAS cas] [TTL ttl] [CREATE ttl] [INITIAL number] [SHOWTTL] "
               "[NEWCAS cas]",
     .summary = "Increments or decrements the unsigned number in a memcached item.",
     .acl.redis_commands = "incr incrby decr decrby expire pexpire",
     .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "mc.touch", .run = run_mc_touch, .arity = -2, WRITES(LOOM_KEY_UPDATE, 0),
     .syntax = "key [TTL ttl] [NOVALUE] [LEASE] [CREATE ttl] [RECACHE ttl] [SHOWTTL] [NEWCAS cas] "
               "[NOTOUCH] [USAGE]",
     .summary = "Returns a memcached item, and changes its TTL or takes its lease.",
     .acl.redis_commands = "get getex expire pexpire persist set setnx"},
    {.name = "mc.delete", .run = run_mc_delete, .arity = 2,
     .flags = LOOM_CMD_FAST | LOOM_CMD_NO_VALUE_READ, .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     LOOM_PERMS(LOOM_PERM_WRITE), .syntax = "key", .summary = "Deletes a key of any type.",
     .acl.redis_commands = "del unlink",
     .no_undo_argc = 2},
    {.name = "mc.invalidate", .run = run_mc_invalidate, .arity = -2, WRITES(LOOM_KEY_UPDATE, 0),
     .syntax = "key [CAS cas] [STALE] [EMPTY] [TTL ttl] [NEWCAS cas]",
     .summary = "Deletes a memcached item, marks it as stale, or empties it.",
     .acl.redis_commands = "del unlink set expire pexpire"},
    {0},
};
/* clang-format on */

static const struct loom_command *const tables[] = {definitions, NULL};

const struct loom_command_ops memcached_commands = {
    .struct_size = sizeof memcached_commands,
    LOOM_COMMANDS(tables),
    .type = &mc_item_type,
    .group = "memcached",
    .category = "memcached",
};
