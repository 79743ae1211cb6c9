/* This file implements the commands that set, remove and report the expiry times of hash fields.
 *
 * If several errors apply, each command reports the same error as Valkey. That order of checks
 * differs between commands. */
#include "plugins/command/hashes/hashes.h"

enum field_result { NO_FIELD = -2, NO_TIME = -1, NOT_MET = 0, DONE = 1, REMOVED = 2 };

/* ---- arguments ------------------------------------------------------------------------------- */

enum option {
    NX = 1 << 0,
    XX = 1 << 1,
    GT = 1 << 2,
    LT = 1 << 3,
    FNX = 1 << 4,
    FXX = 1 << 5,
    EX = 1 << 6,
    PX = 1 << 7,
    EXAT = 1 << 8,
    PXAT = 1 << 9,
    KEEPTTL = 1 << 10,
    PERSIST = 1 << 11
};
#define WITH_TIME (EX | PX | EXAT | PXAT)

struct request {
    unsigned options;
    uint32_t time_arg, first; /* Argument indexes of the time and of the first field. */
    uint64_t expires_ms;
};

/* Element i has the bit 1 << i of enum option. */
static const struct loom_command_option field_options[] = {
    {"nx", 0, 0},
    {"xx", 0, 0},
    {"gt", 0, 0},
    {"lt", 0, 0},
    {"fnx", 0, 0},
    {"fxx", 0, 0},
    {"ex", 1, 0},
    {"px", 1, 0},
    {"exat", 1, LOOM_ARG_UNIXTIME_S},
    {"pxat", 1, LOOM_ARG_UNIXTIME_MS},
    {"keepttl", 0, 0},
    {"persist", 0, 0},
    {"fields", LOOM_ANY_ARGC, 0},
    {0},
};

/* option_of() returns the enum option bit for a keyword, or 0 if the keyword is unknown. */
static unsigned option_of(struct loom_slice word)
{
    for (unsigned i = 0; 1u << i <= PERSIST; i++)
        if (loom_slice_is(word, field_options[i].name)) return 1u << i;
    return 0;
}

static bool has_several(unsigned options) { return (options & (options - 1)) != 0; }

/* find_fields_word() returns the index of the FIELDS keyword, which must be followed by another
 * argument. It returns 0 after an error reply. */
static uint32_t find_fields_word(struct loom_call *call, uint32_t from)
{
    for (uint32_t i = from; i + 1 < call->argc; i++)
        if (loom_slice_is(call->argv[i], "fields")) return i;
    loom_reply_error(call, FIELDS_MISCOUNTED);
    return 0;
}

/* check_count() checks that numfields, the argument before index `first`, matches the number of
 * fields that follow. Each field takes `each` arguments. `error` is the reply for a mismatch. */
static int check_count(struct loom_call *call, uint32_t first, uint32_t each, const char *error)
{
    uint32_t rest = call->argc - first;
    int64_t n;

    if (loom_parse_int(call, call->argv[first - 1], &n) != 0) return LOOM_E_INVALID;
    return n > 0 && rest % each == 0 && n == rest / each ? 0 : loom_reply_error(call, "%s", error);
}

/* parse_time() converts the time argument, if any, to r->expires_ms. A time in the past is raised
 * to now_ms, because 0 would mean no expiry. */
static int parse_time(struct loom_call *call, struct request *r)
{
    int64_t ms, from_ms = r->options & (EX | PX) ? (int64_t)call->now_ms : 0;

    if (!(r->options & WITH_TIME)) return 0;
    if (loom_parse_int(call, call->argv[r->time_arg], &ms) != 0) return LOOM_E_INVALID;
    if (ms < 0 || __builtin_mul_overflow(ms, r->options & (EX | EXAT) ? 1000 : 1, &ms) ||
        __builtin_add_overflow(ms, from_ms, &ms))
        return loom_reply_error(call, "ERR invalid expire time in '%s' command", call->name);
    r->expires_ms = (uint64_t)ms > call->now_ms ? (uint64_t)ms : call->now_ms;
    return 0;
}

/* parse_conditions() parses the NX, XX, GT and LT options and the field count of HEXPIRE, HPEXPIRE,
 * HEXPIREAT and HPEXPIREAT. */
static int parse_conditions(struct loom_call *call, struct request *r)
{
    uint32_t end = find_fields_word(call, 3);

    if (end == 0) return LOOM_E_INVALID;
    for (uint32_t i = 3; i < end; i++) {
        struct loom_slice word = call->argv[i];
        unsigned option = option_of(word) & (NX | XX | GT | LT);

        if (option == 0)
            return loom_reply_error(call, "ERR Unsupported option %.*s",
                                    word.len < 128 ? (int)word.len : 128, word.data);
        r->options |= option;
    }
    if ((r->options & NX) && (r->options & (XX | GT | LT)))
        return loom_reply_error(
            call, "ERR NX and XX, GT or LT options at the same time are not compatible");
    if ((r->options & GT) && (r->options & LT))
        return loom_reply_error(call, "ERR GT and LT options at the same time are not compatible");
    r->first = end + 2;
    return check_count(call, r->first, 1, FIELDS_MISCOUNTED);
}

/* parse_request() parses the options and the field count of HGETEX and HSETEX. */
static int parse_request(struct loom_call *call, unsigned allowed, uint32_t each, struct request *r)
{
    uint32_t end = find_fields_word(call, 2);

    if (end == 0) return LOOM_E_INVALID;
    for (uint32_t i = 2; i < end; i++) {
        unsigned option = option_of(call->argv[i]) & allowed;

        if (option & WITH_TIME) r->time_arg = ++i;
        if (option == 0 || i == end) return loom_reply_syntax_error(call);
        r->options |= option;
    }
    if (has_several(r->options & (NX | XX)) || has_several(r->options & (FNX | FXX)) ||
        has_several(r->options & (WITH_TIME | KEEPTTL | PERSIST)))
        return loom_reply_syntax_error(call);
    r->first = end + 2;
    return check_count(call, r->first, each, FIELDS_MISCOUNTED);
}

static bool is_past(const struct loom_call *call, const struct request *r)
{
    return (r->options & WITH_TIME) && r->expires_ms <= call->now_ms;
}

/* ---- setting and removing expiry times ------------------------------------------------------- */

/* is_met() evaluates the NX, XX, GT and LT conditions for a field that expires at old_ms. No expiry
 * (0) counts as later than any time. */
static bool is_met(const struct request *r, uint64_t old_ms)
{
    if (old_ms == 0) return !(r->options & (XX | GT));
    return !(r->options & NX) && !((r->options & GT) && r->expires_ms <= old_ms) &&
           !((r->options & LT) && r->expires_ms >= old_ms);
}

static void expire_fields(struct loom_call *call, enum option unit)
{
    struct request r = {.options = unit, .time_arg = 2};
    struct hash hash;
    struct field field;

    if (parse_conditions(call, &r) != 0 || parse_time(call, &r) != 0) return;
    int rc = hashes_open_to_write(&hash, call);
    if (rc == 0) loom_reply_array(call, call->argc - r.first);
    for (uint32_t i = r.first; i < call->argc && rc == 0; i++) {
        enum field_result result = is_past(call, &r) ? REMOVED : DONE;

        if (!field_find(&hash, call->argv[i], &field)) result = NO_FIELD;
        else if (!is_met(&r, field.expires_ms)) result = NOT_MET;
        else if (result == REMOVED) rc = field_remove(&hash, &field);
        else rc = field_set(&hash, &field, NULL, r.expires_ms);
        if (rc == 0 && result == REMOVED) loom_object_report_expired(call, 0, 1);
        if (rc == 0) loom_reply_int(call, result);
    }
    hashes_commit_as(&hash, rc, is_past(call, &r) ? "hexpired" : "hexpire");
}

static void run_hexpire(struct loom_call *call) { expire_fields(call, EX); }
static void run_hpexpire(struct loom_call *call) { expire_fields(call, PX); }
static void run_hexpireat(struct loom_call *call) { expire_fields(call, EXAT); }
static void run_hpexpireat(struct loom_call *call) { expire_fields(call, PXAT); }

static void run_hpersist(struct loom_call *call)
{
    struct hash hash;
    struct field field;

    if (check_count(call, 4, 1, FIELDS_MISCOUNTED) != 0) return;
    int rc = hashes_open_to_write(&hash, call);
    if (rc == 0) loom_reply_array(call, call->argc - 4);
    for (uint32_t i = 4; i < call->argc && rc == 0; i++) {
        if (!field_find(&hash, call->argv[i], &field)) loom_reply_int(call, NO_FIELD);
        else if (field.expires_ms == 0) loom_reply_int(call, NO_TIME);
        else if ((rc = field_set(&hash, &field, NULL, 0)) == 0) loom_reply_int(call, DONE);
    }
    hashes_commit_as(&hash, rc, "hpersist");
}

static void run_hgetex(struct loom_call *call)
{
    struct request r = {0};
    struct hash hash;
    struct field field;
    int rc = 0;

    if (parse_request(call, WITH_TIME | PERSIST, 1, &r) != 0 ||
        hashes_open_to_write(&hash, call) != 0 || parse_time(call, &r) != 0)
        return;
    if (is_past(call, &r)) {
        uint64_t n_removed = fields_take(&hash, r.first, "hexpired");

        loom_object_report_expired(call, 0, n_removed);
        return;
    }
    loom_reply_array(call, call->argc - r.first);
    for (uint32_t i = r.first; i < call->argc && rc == 0; i++) {
        field_find(&hash, call->argv[i], &field);
        field_reply(call, &field);
        if (field.exists && r.options != 0) rc = field_set(&hash, &field, NULL, r.expires_ms);
    }
    hashes_commit_as(&hash, rc, r.options & PERSIST ? "hpersist" : "hexpire");
}

/* fields_allow() returns false if FNX is given and one of the fields exists, or if FXX is given and
 * one is missing. */
static bool fields_allow(struct hash *hash, const struct request *r)
{
    const struct loom_call *call = hash->all.call;
    struct field field;

    for (uint32_t i = r->first; i < call->argc && (r->options & (FNX | FXX)); i += 2)
        if (r->options & (field_find(hash, call->argv[i], &field) ? FNX : FXX)) return false;
    return true;
}

/* commit_expired() finishes an HSETEX with an expiry time in the past. The fields are never stored,
 * but the keyspace events are published as if they had been set and had then expired. */
static int commit_expired(struct hash *hash, int rc, uint32_t n_fields)
{
    struct loom_call *call = hash->all.call;
    bool was_absent = !hash->changed && hashes_count(hash) == 0;

    loom_key_notify(call, 0, LOOM_EVENT_HASH, "hset");
    loom_key_notify(call, 0, LOOM_EVENT_HASH, "hexpire");
    rc = hashes_commit(hash, rc);
    if (rc == 0) loom_object_report_expired(call, 0, n_fields);
    loom_key_notify(call, 0, LOOM_EVENT_HASH, "hexpired");
    if (was_absent) loom_key_notify(call, 0, LOOM_EVENT_GENERIC, "del");
    return rc;
}

static void run_hsetex(struct loom_call *call)
{
    struct request r = {0};
    struct hash hash;
    struct field field;
    int rc = 0;

    if (parse_request(call, NX | XX | FNX | FXX | WITH_TIME | KEEPTTL, 2, &r) != 0 ||
        hashes_open_to_write(&hash, call) != 0)
        return;
    bool key_allows = !(r.options & (hashes_count(&hash) > 0 ? NX : XX));
    if (key_allows && parse_time(call, &r) != 0) return;
    if (!key_allows || !fields_allow(&hash, &r)) {
        loom_reply_int(call, 0);
        return;
    }
    if (r.options & KEEPTTL) r.expires_ms = LOOM_KEEP_TTL;
    for (uint32_t i = r.first; i < call->argc && rc == 0; i += 2) {
        field_find(&hash, call->argv[i], &field);
        if (!is_past(call, &r)) rc = field_set(&hash, &field, &call->argv[i + 1], r.expires_ms);
        else if (field.exists) rc = field_remove(&hash, &field);
    }
    rc = is_past(call, &r) ? commit_expired(&hash, rc, (call->argc - r.first) / 2)
                           : hashes_commit_as(&hash, rc, "hset");
    if (rc != 0) return;
    if ((r.options & WITH_TIME) && !is_past(call, &r))
        loom_key_notify(call, 0, LOOM_EVENT_HASH, "hexpire");
    loom_reply_int(call, 1);
}

/* ---- reading expiry times -------------------------------------------------------------------- */

/* reply_times() replies with each field's expiry time minus from_ms, rounded to the nearest unit of
 * unit_ms. The subtraction is modulo 2^64, so from_ms may be a negative clock skew. */
static void reply_times(struct loom_call *call, uint64_t unit_ms, uint64_t from_ms)
{
    struct hash hash;
    struct field field;

    if (check_count(call, 4, 1, "ERR syntax error") != 0 || hashes_open(&hash, call) != 0) return;
    loom_reply_array(call, call->argc - 4);
    for (uint32_t i = 4; i < call->argc; i++) {
        struct element wanted = {.order = collection_hash(call->argv[i]), .name = call->argv[i]};
        uint64_t ms = hashes_time_of(&hash.all, &wanted);

        if (ms > call->now_ms)
            loom_reply_int(call, (int64_t)((ms - from_ms + unit_ms / 2) / unit_ms));
        else loom_reply_int(call, field_find(&hash, wanted.name, &field) ? NO_TIME : NO_FIELD);
    }
}

static void run_httl(struct loom_call *call) { reply_times(call, 1000, call->now_ms); }
static void run_hpttl(struct loom_call *call) { reply_times(call, 1, call->now_ms); }
static void run_hexpiretime(struct loom_call *call)
{
    reply_times(call, 1000, (uint64_t)loom_clock_skew_ms(call));
}
static void run_hpexpiretime(struct loom_call *call)
{
    reply_times(call, 1, (uint64_t)loom_clock_skew_ms(call));
}

#define FIELDS "FIELDS numfields field [field ...]"
#define CONDITIONS " [NX | XX | GT | LT] " FIELDS
#define TIMES "EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds"

/* clang-format off */
const struct loom_command hashes_expire_defs[] = {
    {.name = "hexpire", .run = run_hexpire, .arity = -6, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "7.4.0", .syntax = "key seconds" CONDITIONS,
     .summary = "Makes fields of a hash expire after a number of seconds.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "hpexpire", .run = run_hpexpire, .arity = -6, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "7.4.0", .syntax = "key milliseconds" CONDITIONS,
     .summary = "Makes fields of a hash expire after a number of milliseconds.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "hexpireat", .run = run_hexpireat, .arity = -6,
     .flags = LOOM_CMD_FAST | LOOM_CMD_UNIXTIME_S, .keys = UPDATES, .since = "7.4.0",
     .syntax = "key unix-seconds" CONDITIONS,
     .summary = "Makes fields of a hash expire at a Unix time in seconds.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "hpexpireat", .run = run_hpexpireat, .arity = -6,
     .flags = LOOM_CMD_FAST | LOOM_CMD_UNIXTIME_MS, .keys = UPDATES, .since = "7.4.0",
     .syntax = "key unix-milliseconds" CONDITIONS,
     .summary = "Makes fields of a hash expire at a Unix time in milliseconds.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "hpersist", .run = run_hpersist, .arity = -5, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "7.4.0", .syntax = "key " FIELDS,
     .summary = "Removes the expiry time from fields of a hash.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "httl", .run = run_httl, .arity = -5, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "7.4.0", .syntax = "key " FIELDS,
     .summary = "Returns the number of seconds until each given field of a hash expires."},
    {.name = "hpttl", .run = run_hpttl, .arity = -5, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "7.4.0", .syntax = "key " FIELDS,
     .summary = "Returns the number of milliseconds until each given field of a hash expires."},
    {.name = "hexpiretime", .run = run_hexpiretime, .arity = -5, .flags = LOOM_CMD_FAST,
     .keys = READS, .since = "7.4.0", .syntax = "key " FIELDS,
     .summary = "Returns the Unix time in seconds at which each given field of a hash expires."},
    {.name = "hpexpiretime", .run = run_hpexpiretime, .arity = -5, .flags = LOOM_CMD_FAST,
     .keys = READS, .since = "7.4.0", .syntax = "key " FIELDS,
     .summary = "Returns the Unix time in milliseconds at which each given field of a hash "
                "expires."},
    {.name = "hgetex", .run = run_hgetex, .arity = -5, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .options = field_options, .first_option = 2, .since = "8.0.0",
     .syntax = "key [" TIMES " | PERSIST] " FIELDS,
     .summary = "Returns the values of hash fields, and can set or remove their expiry time."},
    {.name = "hsetex", .run = run_hsetex, .arity = -6, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .growth = LOOM_GROWTH_BY_ARGS, .options = field_options, .first_option = 2, .since = "8.0.0",
     .syntax = "key [NX | XX] [FNX | FXX] [" TIMES " | KEEPTTL] FIELDS numfields field value "
               "[field value ...]",
     .summary = "Writes fields of a hash together with their expiry time.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {0},
};
/* clang-format on */
