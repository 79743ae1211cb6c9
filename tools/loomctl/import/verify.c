/* This file implements `loomctl import --from HOST:PORT --verify`, which compares a source and a
 * target with ordinary read commands. It shares no code with the import, and depends on no
 * encoding.
 *
 * The keys of one SCAN page are compared together. In each round, every key that is not finished
 * sends the commands of its next step, which reads one bounded part of the value. A key can expire
 * between the two reads, so a difference counts only if it is found again. */
#include "tools/loomctl/commands.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/transfer/target.h"
#include "tools/loomctl/transfer/walk.h"

#define VERIFY_KEYS 128u
#define VERIFY_ELEMENTS 100u
#define VERIFY_STRING_BYTES 65536u
#define VERIFY_ROUND_BYTES (8u << 20) /* The keys of a round have this size, plus one key. */
#define VERIFY_NAMED_MAX 20u
#define VERIFY_PAUSE_NS 250000000L
/* Redis before 7.0 has only PTTL, which the two sides answer at different moments. */
#define VERIFY_TTL_TOLERANCE_MS 1000
#define HLL_REGISTERS 16384u
#define HLL_HEADER_BYTES 16u

enum { SOURCE, TARGET, SIDES };

struct verify;
struct compared_key;
/* A step adds commands to the round, and later evaluates their replies. */
struct verify_step {
    void (*ask)(struct verify *v, struct compared_key *key);
    void (*check)(struct verify *v, struct compared_key *key);
};

struct compared_key {
    struct loom_slice name;
    const struct verify_step *step; /* This is NULL once the key is finished. */
    size_t reply_at[SIDES];
    uint64_t bytes;       /* The memory that the key uses on the target. */
    uint64_t position;    /* An offset, an index or a cursor. */
    char id[48];          /* The next ID in a stream or in a group. */
    size_t group;         /* The index of the current consumer group. */
    redisReply *kept;     /* A page of a scan, or the consumer groups. */
    bool is_missing;      /* True for a hash that only the source has. */
    char difference[200]; /* This is "" if none was found. */
};

struct verify {
    struct link source, *links[SIDES];
    struct error *error;
    struct pipeline round[SIDES];
    bool has_expiretime, has_field_times;
    uint64_t db, n_keys, n_expected, n_differences;
    bool json;
    struct progress_bar progress;
};

static const redisReply *answer_of(const struct verify *v, const struct compared_key *key, int side,
                                   size_t i)
{
    return pipeline_reply(&v->round[side], key->reply_at[side] + i);
}
#define ANSWERS(v, key, i) answer_of(v, key, SOURCE, i), answer_of(v, key, TARGET, i)
#define ASK_BOTH(v, ...)                                                                           \
    (PIPELINE_ADD(&(v)->round[SOURCE], __VA_ARGS__), PIPELINE_ADD(&(v)->round[TARGET], __VA_ARGS__))

#define DIFFERS(key, ...)                                                                          \
    ((key)->step = NULL, (void)snprintf((key)->difference, sizeof(key)->difference, __VA_ARGS__))

static bool are_replies_equal(const redisReply *a, const redisReply *b)
{
    if (a == NULL || b == NULL) return a == b;
    if (a->type != b->type || a->type == REDIS_REPLY_ERROR || a->integer != b->integer ||
        a->elements != b->elements || !slice_equal(bulk_of(a), bulk_of(b)))
        return false;
    for (size_t i = 0; i < a->elements; i++)
        if (!are_replies_equal(a->element[i], b->element[i])) return false;
    return true;
}

/* keep_answer() takes a reply of the source out of the round. */
static void keep_answer(struct verify *v, struct compared_key *key, size_t i)
{
    freeReplyObject(key->kept);
    key->kept = pipeline_take(&v->round[SOURCE], key->reply_at[SOURCE] + i);
}

/* ---- strings, lists and sorted sets ---------------------------------------------------------- */

/* read_registers() decodes a HyperLogLog, and returns false for any other string. */
static bool read_registers(struct loom_slice value, uint8_t ret[HLL_REGISTERS])
{
    if (value.len <= HLL_HEADER_BYTES || !slice_begins(value, "HYLL")) return false;
    const uint8_t *at = (const uint8_t *)value.data + HLL_HEADER_BYTES;
    const size_t bytes = value.len - HLL_HEADER_BYTES;
    size_t n = 0;

    if (value.data[4] == 0 && bytes == HLL_REGISTERS * 6 / 8) {
        for (size_t bit = 0; n < HLL_REGISTERS; n++, bit += 6)
            ret[n] = (at[bit / 8] | (bit % 8 > 2 ? at[bit / 8 + 1] << 8 : 0)) >> bit % 8 & 63;
        return true;
    }
    for (size_t i = 0; value.data[4] == 1 && i < bytes; i++) {
        const unsigned code = at[i];
        size_t run = 1 + (code & (code & 0x80 ? 3 : 63));

        if (code >> 6 == 1) run = ++i < bytes ? 1 + ((code & 63) << 8 | at[i]) : SIZE_MAX;
        if (run > HLL_REGISTERS - n) return false;
        memset(ret + n, code & 0x80 ? 1 + (code >> 2 & 31) : 0, run);
        n += run;
    }
    return n == HLL_REGISTERS;
}

static bool are_registers_equal(const redisReply *a, const redisReply *b)
{
    uint8_t registers[SIDES][HLL_REGISTERS];

    return read_registers(bulk_of(a), registers[SOURCE]) &&
           read_registers(bulk_of(b), registers[TARGET]) &&
           memcmp(registers[SOURCE], registers[TARGET], HLL_REGISTERS) == 0;
}

static void ask_string(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("GETRANGE"), key->name, DIGITS(key->position),
             DIGITS(key->position + VERIFY_STRING_BYTES - 1));
}

static void check_string(struct verify *v, struct compared_key *key)
{
    if (!are_replies_equal(ANSWERS(v, key, 0)) &&
        (key->position > 0 || !are_registers_equal(ANSWERS(v, key, 0))))
        DIFFERS(key, "the values differ");
    if (answer_of(v, key, SOURCE, 0)->len < VERIFY_STRING_BYTES) key->step = NULL;
    key->position += VERIFY_STRING_BYTES;
}

static void ask_list(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("LRANGE"), key->name, DIGITS(key->position),
             DIGITS(key->position + VERIFY_ELEMENTS - 1));
}

static void ask_sorted_set(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("ZRANGE"), key->name, DIGITS(key->position),
             DIGITS(key->position + VERIFY_ELEMENTS - 1), WORD("WITHSCORES"));
}

/* The versions of Redis print the same score in different ways. */
static void check_range(struct verify *v, struct compared_key *key)
{
    const redisReply *a = answer_of(v, key, SOURCE, 0), *b = answer_of(v, key, TARGET, 0);
    const size_t per_element = key->step->ask == ask_sorted_set ? 2 : 1;
    size_t i = 0;

    for (; i < a->elements && i < b->elements; i++) {
        const redisReply *x = a->element[i], *y = b->element[i];
        bool is_score = i % per_element == 1 && x->str != NULL && y->str != NULL;

        if (is_score ? strtod(x->str, NULL) != strtod(y->str, NULL) : !are_replies_equal(x, y))
            break;
    }
    if (i < a->elements || i < b->elements)
        DIFFERS(key, "the elements at index %" PRIu64 " differ", key->position + i / per_element);
    if (a->elements < per_element * VERIFY_ELEMENTS) key->step = NULL;
    key->position += VERIFY_ELEMENTS;
}

/* ---- sets and hashes ------------------------------------------------------------------------- */

/* The steps of these types are: scan a page of the source, look it up, and compare the sizes. */
static void ask_set_page(struct verify *v, struct compared_key *key)
{
    PIPELINE_ADD(&v->round[SOURCE], WORD("SSCAN"), key->name, DIGITS(key->position), WORD("COUNT"),
                 DIGITS(VERIFY_ELEMENTS));
}

static void ask_hash_page(struct verify *v, struct compared_key *key)
{
    PIPELINE_ADD(&v->round[SOURCE], WORD("HSCAN"), key->name, DIGITS(key->position), WORD("COUNT"),
                 DIGITS(VERIFY_ELEMENTS));
}

static void check_page(struct verify *v, struct compared_key *key)
{
    keep_answer(v, key, 0);
    if (!resp_is_scan_page(key->kept, &key->position)) DIFFERS(key, "the source cannot scan it");
    else if (key->kept->element[1]->elements > 0) key->step++;
    else if (key->position == 0) key->step += 2;
}

static void ask_members(struct verify *v, struct compared_key *key)
{
    pipeline_add_fields(&v->round[TARGET], 2, (struct loom_slice[]){WORD("SMISMEMBER"), key->name},
                        key->kept->element[1], 1);
}

static void check_members(struct verify *v, struct compared_key *key)
{
    const redisReply *members = key->kept->element[1], *found = answer_of(v, key, TARGET, 0);

    key->step += key->position == 0 ? 1 : -1;
    for (size_t i = 0; key->step != NULL && i < members->elements; i++)
        if (i >= found->elements || found->element[i]->integer != 1)
            DIFFERS(key, "the target lacks the member \"%s\"",
                    PLAIN(80, bulk_of(members->element[i])));
}

static void ask_fields(struct verify *v, struct compared_key *key)
{
    const redisReply *pairs = key->kept->element[1];
    const struct loom_slice head[] = {WORD("HPEXPIRETIME"), key->name, WORD("FIELDS"),
                                      DIGITS(pairs->elements / 2)};

    pipeline_add_fields(&v->round[TARGET], 2, (struct loom_slice[]){WORD("HMGET"), key->name},
                        pairs, 2);
    pipeline_add_fields(&v->round[TARGET], 4, head, pairs, 2);
    if (v->has_field_times) pipeline_add_fields(&v->round[SOURCE], 4, head, pairs, 2);
}

static void check_fields(struct verify *v, struct compared_key *key)
{
    const redisReply *pairs = key->kept->element[1], *values = answer_of(v, key, TARGET, 0);
    const redisReply *times = answer_of(v, key, TARGET, 1);
    const redisReply *wanted = v->has_field_times ? answer_of(v, key, SOURCE, 0) : NULL;

    key->step += key->position == 0 ? 1 : -1;
    for (size_t i = 0; key->step != NULL && i < pairs->elements / 2; i++) {
        const struct loom_slice field = bulk_of(pairs->element[2 * i]);
        long long ms = wanted != NULL && i < wanted->elements ? wanted->element[i]->integer : -1;

        if (ms == -2) continue; /* The field has just expired. */
        if (key->is_missing) DIFFERS(key, "the target lacks it");
        else if (i >= values->elements ||
                 !are_replies_equal(pairs->element[2 * i + 1], values->element[i]))
            DIFFERS(key, "the field \"%s\" is missing or has another value", PLAIN(80, field));
        else if (i >= times->elements || times->element[i]->integer != ms)
            DIFFERS(key, "the expiry times of the field \"%s\" differ", PLAIN(80, field));
    }
}

static void ask_set_size(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("SCARD"), key->name);
}

static void check_set_size(struct verify *v, struct compared_key *key)
{
    key->step = NULL;
    if (!are_replies_equal(ANSWERS(v, key, 0))) DIFFERS(key, "the target has additional members");
}

/* HLEN of the source may count expired fields, so the fields of the target are looked up too. */
static void ask_target_fields(struct verify *v, struct compared_key *key)
{
    PIPELINE_ADD(&v->round[TARGET], WORD("HSCAN"), key->name, DIGITS(key->position), WORD("COUNT"),
                 DIGITS(VERIFY_ELEMENTS), WORD("NOVALUES"));
}

static void check_target_fields(struct verify *v, struct compared_key *key)
{
    freeReplyObject(key->kept);
    key->kept = pipeline_take(&v->round[TARGET], key->reply_at[TARGET]);
    if (!resp_is_scan_page(key->kept, &key->position)) DIFFERS(key, "the target cannot scan it");
    else if (key->kept->element[1]->elements > 0) key->step++;
    else if (key->position == 0) key->step = NULL;
}

static void ask_source_fields(struct verify *v, struct compared_key *key)
{
    pipeline_add_fields(&v->round[SOURCE], 2, (struct loom_slice[]){WORD("HMGET"), key->name},
                        key->kept->element[1], 1);
}

static void check_source_fields(struct verify *v, struct compared_key *key)
{
    const redisReply *fields = key->kept->element[1], *values = answer_of(v, key, SOURCE, 0);

    key->step = key->position == 0 ? NULL : key->step - 1;
    for (size_t i = 0; i < fields->elements; i++) {
        if (i < values->elements && values->element[i]->type == REDIS_REPLY_STRING) continue;
        DIFFERS(key, "the source lacks the field \"%s\"", PLAIN(80, bulk_of(fields->element[i])));
        break;
    }
}

/* ---- streams --------------------------------------------------------------------------------- */

/* advance_id() moves key->id behind a full page, which has rows that begin with an ID. Redis 5 has
 * no exclusive ranges. It returns false after the last page. */
static bool advance_id(struct compared_key *key, const redisReply *page)
{
    uint64_t ms = 0, sequence = 0;

    strcpy(key->id, "-");
    if (page->elements < VERIFY_ELEMENTS || page->element[page->elements - 1]->elements == 0)
        return false;
    struct loom_slice id = bulk_of(page->element[page->elements - 1]->element[0]);

    if (!bytes_to_u64(slice_cut(&id, '-'), &ms) || !bytes_to_u64(id, &sequence) ||
        (++sequence == 0 && ++ms == 0))
        return false;
    snprintf(key->id, sizeof key->id, "%" PRIu64 "-%" PRIu64, ms, sequence);
    return true;
}

/* first_different_field() skips the fields that the source's version lacks. */
static const char *first_different_field(const redisReply *a, const redisReply *b,
                                         const char *const *names)
{
    for (; *names != NULL; names++)
        if (link_field(a, *names, 0) != NULL &&
            !are_replies_equal(link_field(a, *names, 0), link_field(b, *names, 0)))
            break;
    return *names;
}

/* compare_rows() compares two lists of maps in the same order. */
static const char *compare_rows(const redisReply *a, const redisReply *b, const char *const *names)
{
    const char *field = a->elements != b->elements ? "number" : NULL;

    for (size_t i = 0; field == NULL && i < a->elements; i++)
        field = first_different_field(a->element[i], b->element[i], names);
    return field;
}

static void ask_entries(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("XRANGE"), key->name, WORD(key->id), WORD("+"), WORD("COUNT"),
             DIGITS(VERIFY_ELEMENTS));
}

static void check_entries(struct verify *v, struct compared_key *key)
{
    if (!are_replies_equal(ANSWERS(v, key, 0))) DIFFERS(key, "the entries differ");
    else if (!advance_id(key, answer_of(v, key, SOURCE, 0))) key->step++;
}

static void ask_stream_state(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("XINFO"), WORD("STREAM"), key->name);
    ASK_BOTH(v, WORD("XINFO"), WORD("GROUPS"), key->name);
}

static void check_stream_state(struct verify *v, struct compared_key *key)
{
    const char *of_stream = first_different_field(
        ANSWERS(v, key, 0), WORDS("last-generated-id", "entries-added", "max-deleted-entry-id"));
    const char *of_group = compare_rows(ANSWERS(v, key, 1), WORDS("name", "last-delivered-id"));

    keep_answer(v, key, 1);
    key->step = key->kept->elements > 0 ? key->step + 1 : NULL;
    if (of_stream != NULL) DIFFERS(key, "the streams differ in %s", of_stream);
    else if (of_group != NULL) DIFFERS(key, "the consumer groups differ in their %s", of_group);
}

static struct loom_slice group_name_of(const struct compared_key *key)
{
    return link_text(key->kept->element[key->group], "name");
}

static void ask_pending(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("XPENDING"), key->name, group_name_of(key), WORD(key->id), WORD("+"),
             DIGITS(VERIFY_ELEMENTS));
}

/* A source does not always replicate delivery times and counts, or a consumer without entries. */
static void check_pending(struct verify *v, struct compared_key *key)
{
    const redisReply *a = answer_of(v, key, SOURCE, 0), *b = answer_of(v, key, TARGET, 0);
    bool is_equal = a->elements == b->elements;

    for (size_t i = 0; is_equal && i < a->elements; i++)
        for (size_t k = 0; is_equal && k < 2; k++)
            is_equal = a->element[i]->elements > k && b->element[i]->elements > k &&
                       are_replies_equal(a->element[i]->element[k], b->element[i]->element[k]);
    if (!is_equal)
        DIFFERS(key, "the pending entries of the group \"%s\" differ",
                PLAIN(80, group_name_of(key)));
    else if (!advance_id(key, a) && ++key->group == key->kept->elements) key->step = NULL;
}

/* ---- JSON documents -------------------------------------------------------------------------- */

/* are_documents_equal() ignores the order of members, and how a number is written. */
static bool are_documents_equal(json_t *a, json_t *b)
{
    bool is_equal = true;

    if (json_is_number(a) && json_is_number(b) && json_typeof(a) != json_typeof(b))
        return json_number_value(a) == json_number_value(b);
    if (json_is_array(a) && json_is_array(b) && json_array_size(a) == json_array_size(b)) {
        for (size_t i = 0; is_equal && i < json_array_size(a); i++)
            is_equal = are_documents_equal(json_array_get(a, i), json_array_get(b, i));
        return is_equal;
    }
    if (json_is_object(a) && json_is_object(b) && json_object_size(a) == json_object_size(b)) {
        for (void *at = json_object_iter(a); is_equal && at; at = json_object_iter_next(a, at))
            is_equal = are_documents_equal(json_object_iter_value(at),
                                           json_object_get(b, json_object_iter_key(at)));
        return is_equal;
    }
    return json_equal(a, b);
}

/* parse_document() returns NULL for invalid JSON. jansson has no integers beyond 64 bits. */
static json_t *parse_document(const redisReply *reply)
{
    const size_t flags = JSON_DECODE_ANY | JSON_ALLOW_NUL;

    if (reply->type != REDIS_REPLY_STRING) return NULL;
    json_t *document = json_loadb(reply->str, reply->len, flags, NULL);

    if (document != NULL) return document;
    return json_loadb(reply->str, reply->len, flags | JSON_DECODE_INT_AS_REAL, NULL);
}

static void ask_document(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("JSON.GET"), key->name);
}

static void check_document(struct verify *v, struct compared_key *key)
{
    key->step = NULL;
    if (are_replies_equal(ANSWERS(v, key, 0))) return;
    json_t *a = parse_document(answer_of(v, key, SOURCE, 0));
    json_t *b = parse_document(answer_of(v, key, TARGET, 0));

    if (!are_documents_equal(a, b)) DIFFERS(key, "the documents differ");
    json_decref(a);
    json_decref(b);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static const struct {
    const char *name;
    struct verify_step steps[4];
} verified_types[] = {
    {"string", {{ask_string, check_string}}},
    {"ReJSON-RL", {{ask_document, check_document}}},
    {"list", {{ask_list, check_range}}},
    {"zset", {{ask_sorted_set, check_range}}},
    {"set",
     {{ask_set_page, check_page}, {ask_members, check_members}, {ask_set_size, check_set_size}}},
    {"hash",
     {{ask_hash_page, check_page},
      {ask_fields, check_fields},
      {ask_target_fields, check_target_fields},
      {ask_source_fields, check_source_fields}}},
    {"stream",
     {{ask_entries, check_entries},
      {ask_stream_state, check_stream_state},
      {ask_pending, check_pending}}},
};

static void ask_type(struct verify *v, struct compared_key *key)
{
    ASK_BOTH(v, WORD("TYPE"), key->name);
    ASK_BOTH(v, WORD(v->has_expiretime ? "PEXPIRETIME" : "PTTL"), key->name);
    PIPELINE_ADD(&v->round[TARGET], WORD("MEMORY"), WORD("USAGE"), key->name);
}

static void check_type(struct verify *v, struct compared_key *key)
{
    const struct loom_slice type = bulk_of(answer_of(v, key, SOURCE, 0));
    const struct loom_slice found = bulk_of(answer_of(v, key, TARGET, 0));
    const long long ms = answer_of(v, key, SOURCE, 1)->integer;
    const long long found_ms = answer_of(v, key, TARGET, 1)->integer;
    const bool is_near = !v->has_expiretime && ms >= 0 && found_ms >= 0 &&
                         llabs(ms - found_ms) <= VERIFY_TTL_TOLERANCE_MS;

    key->step = NULL;
    key->bytes = (uint64_t)answer_of(v, key, TARGET, 2)->integer;
    for (size_t i = 0; i < sizeof verified_types / sizeof *verified_types; i++)
        if (slice_is(type, verified_types[i].name)) key->step = verified_types[i].steps;
    if (slice_is(type, "none") && slice_is(found, "none")) return;
    /* Valkey keeps a hash for a while after its last field has expired. */
    if (slice_is(type, "hash") && slice_is(found, "none") && v->has_field_times)
        key->is_missing = true;
    else if (slice_is(found, "none")) DIFFERS(key, "the target lacks it");
    else if (slice_is(type, "none")) DIFFERS(key, "the source lacks it");
    else if (!slice_equal(type, found))
        DIFFERS(key, "its type is %s on the source, and %s on the target", PLAIN(32, type),
                PLAIN(32, found));
    else if (ms != found_ms && !is_near)
        DIFFERS(key, "its %s is %lld on the source, and %lld on the target",
                v->has_expiretime ? "PEXPIRETIME" : "PTTL", ms, found_ms);
    else if (key->step == NULL)
        DIFFERS(key, "values of the type %s cannot be compared", PLAIN(32, type));
}

static const struct verify_step first_step = {ask_type, check_type};

/* run_round() accepts the errors of a key that has disappeared or changed its type. */
static int run_round(struct verify *v)
{
    for (int side = 0; side < SIDES; side++) {
        struct pipeline *round = &v->round[side];
        int rc = pipeline_run(round, v->links[side], v->error);

        if (rc != 0 && rc != LOOM_E_INVALID) return rc;
        for (size_t i = round->refused; i < round->n_commands; i++) {
            const redisReply *reply = pipeline_reply(round, i);

            if (reply->type == REDIS_REPLY_ERROR &&
                !(refusal_of(reply) & (REFUSAL_WRONGTYPE | REFUSAL_NOGROUP | REFUSAL_NO_KEY)))
                return link_refused(v->links[side], reply, v->error);
        }
    }
    return interrupt_is_noted() ? error_set(v->error, LOOM_E_CANCELLED, "interrupted") : 0;
}

static int compare_keys(struct verify *v, struct compared_key *keys, size_t n)
{
    int rc = 0;

    for (struct compared_key *first = keys, *end; rc == 0 && first < keys + n;) {
        uint64_t bytes = 0;

        for (end = first; end < keys + n && bytes < VERIFY_ROUND_BYTES; end++) {
            if (end->step == NULL) continue;
            for (int side = 0; side < SIDES; side++)
                end->reply_at[side] = v->round[side].n_commands;
            end->step->ask(v, end);
            bytes += end->bytes;
        }
        rc = run_round(v);
        for (struct compared_key *key = first; rc == 0 && key < end; key++)
            if (key->step != NULL) key->step->check(v, key);
        while (first < keys + n && first->step == NULL) first++;
        for (int side = 0; side < SIDES; side++) pipeline_clear(&v->round[side]);
    }
    for (size_t i = 0; i < n; i++) freeReplyObject(keys[i].kept);
    return rc;
}

static void report_difference(struct verify *v, const char *subject, const char *difference)
{
    if (v->n_differences++ >= VERIFY_NAMED_MAX) return;
    progress_bar_clear(&v->progress);
    if (v->json)
        print_json(JSON_OF({"subject", json_of_string(subject)},
                           {"difference", json_of_string(difference)}));
    else printf("%s: %s\n", subject, difference);
}

static struct compared_key new_compared_key(struct loom_slice name)
{
    return (struct compared_key){.name = name, .step = &first_step, .id = "-"};
}

/* verify_keys() compares at most VERIFY_KEYS keys. The pause lets a key that was just expiring end
 * on both sides. It is pointless once the result is certain. */
static int verify_keys(struct verify *v, redisReply *const *names, size_t n)
{
    struct compared_key keys[VERIFY_KEYS];
    size_t n_again = 0;

    for (size_t i = 0; i < n; i++) keys[i] = new_compared_key(bulk_of(names[i]));
    int rc = compare_keys(v, keys, n);

    for (size_t i = 0; i < n; i++)
        if (*keys[i].difference != '\0') keys[n_again++] = new_compared_key(keys[i].name);
    if (rc != 0 || n_again == 0) return rc;
    if (v->n_differences < VERIFY_NAMED_MAX)
        nanosleep(&(struct timespec){0, VERIFY_PAUSE_NS}, NULL);
    rc = compare_keys(v, keys, n_again);
    for (size_t i = 0; rc == 0 && i < n_again; i++) {
        char subject[128];

        snprintf(subject, sizeof subject, "database %" PRIu64 ", key \"%s\"", v->db,
                 PLAIN(80, keys[i].name));
        if (*keys[i].difference != '\0') report_difference(v, subject, keys[i].difference);
    }
    return rc;
}

/* ---- databases ------------------------------------------------------------------------------- */

/* select_extra_keys() moves the keys that the source lacks to the front, and counts them. */
static int select_extra_keys(struct verify *v, redisReply *keys, size_t *ret)
{
    struct pipeline exists = {0};

    for (size_t i = 0; i < keys->elements; i++)
        PIPELINE_ADD(&exists, WORD("EXISTS"), bulk_of(keys->element[i]));
    int rc = pipeline_run(&exists, &v->source, v->error);

    *ret = 0;
    for (size_t i = 0; rc == 0 && i < keys->elements; i++) {
        redisReply *key = keys->element[i];

        if (pipeline_reply(&exists, i)->integer != 0) continue;
        keys->element[i] = keys->element[*ret];
        keys->element[(*ret)++] = key;
    }
    pipeline_clear(&exists);
    return rc;
}

static int verify_side(struct verify *v, int side)
{
    uint64_t cursor = 0;
    int rc;

    do {
        redisReply *page = NULL;
        char digits[24];

        snprintf(digits, sizeof digits, "%" PRIu64, cursor);
        rc = link_ask(v->links[side], WORDS("SCAN", digits, "COUNT", "500"), &page, v->error);
        if (rc == 0 && !resp_is_scan_page(page, &cursor))
            rc = link_unexpected(v->links[side], "SCAN", v->error);
        size_t n = rc == 0 ? page->element[1]->elements : 0;

        if (side == SOURCE) v->n_keys += n;
        else if (n > 0) rc = select_extra_keys(v, page->element[1], &n);
        for (size_t i = 0; rc == 0 && i < n; i += VERIFY_KEYS)
            rc = verify_keys(v, page->element[1]->element + i,
                             n - i < VERIFY_KEYS ? n - i : VERIFY_KEYS);
        freeReplyObject(page);
        if (v->n_expected > 0)
            progress_bar_percent(&v->progress, v->n_keys < v->n_expected
                                                   ? (unsigned)(v->n_keys * 100 / v->n_expected)
                                                   : 99);
    } while (rc == 0 && cursor != 0);
    return rc;
}

/* verify_database() reports a database that only one side can select as a whole. */
static int verify_database(struct verify *v, const uint64_t n_keys[SIDES])
{
    char digits[24], subject[40];
    int rc = 0;

    snprintf(digits, sizeof digits, "%" PRIu64, v->db);
    snprintf(subject, sizeof subject, "database %s", digits);
    for (int side = 0; side < SIDES; side++) {
        rc = link_run(v->links[side], WORDS("SELECT", digits), v->error);
        if (rc == LOOM_E_INVALID && n_keys[side] == 0) {
            report_difference(v, subject,
                              side == SOURCE ? "the source lacks it" : "the target lacks it");
            return 0;
        }
        if (rc != 0) return rc;
    }
    for (int side = 0; rc == 0 && side < SIDES; side++) rc = verify_side(v, side);
    return rc;
}

/* The INFO of the source also lists databases above 15. That of a cluster node has only its
 * copy. */
static int verify_databases(struct verify *v)
{
    uint64_t n_keys[TARGET_DATABASES][SIDES] = {{0}};
    struct walk target = {.from = v->links[TARGET], .error = v->error};
    redisReply *info = NULL;
    int rc = walk_count(&target);

    if (rc == 0)
        rc = link_ask_for(&v->source, REDIS_REPLY_STRING, WORDS("INFO", "keyspace"), &info,
                          v->error);
    for (struct loom_slice rest = rc == 0 ? bulk_of(info) : WORD(""); rest.len > 0;) {
        struct loom_slice line = slice_cut(&rest, '\n');
        uint64_t db, n;

        if (!slice_take(&line, "db") || !bytes_to_u64(slice_cut(&line, ':'), &db) ||
            !bytes_to_u64(link_value_in(line, "keys", '=', ','), &n))
            continue;
        v->n_expected += n;
        v->db = db;
        if (db < TARGET_DATABASES) n_keys[db][SOURCE] = n;
        else if (rc == 0) rc = verify_database(v, (uint64_t[SIDES]){n, 0});
    }
    freeReplyObject(info);
    for (v->db = 0; rc == 0 && v->db < TARGET_DATABASES; v->db++) {
        n_keys[v->db][TARGET] = (uint64_t)target.n_keys[v->db];
        if (n_keys[v->db][SOURCE] + n_keys[v->db][TARGET] > 0)
            rc = verify_database(v, n_keys[v->db]);
    }
    return rc;
}

/* ---- the command ----------------------------------------------------------------------------- */

static const redisReply *find_library(const redisReply *list, struct loom_slice name)
{
    for (size_t i = 0; list != NULL && i < list->elements; i++)
        if (slice_equal(link_text(list->element[i], "library_name"), name)) return list->element[i];
    return NULL;
}

static int verify_libraries(struct verify *v)
{
    redisReply *lists[SIDES] = {NULL};
    int rc = 0;

    for (int side = 0; rc == 0 && side < SIDES; side++) {
        rc =
            link_ask(v->links[side], WORDS("FUNCTION", "LIST", "WITHCODE"), &lists[side], v->error);
        if (v->links[side]->refusal & REFUSAL_UNKNOWN_COMMAND) rc = 0;
    }
    for (int side = 0; rc == 0 && side < SIDES; side++) {
        for (size_t i = 0; lists[side] != NULL && i < lists[side]->elements; i++) {
            const redisReply *library = lists[side]->element[i];
            const struct loom_slice name = link_text(library, "library_name");
            const redisReply *other = find_library(lists[!side], name);
            char subject[128];

            snprintf(subject, sizeof subject, "library \"%s\"", PLAIN(80, name));
            if (other == NULL)
                report_difference(v, subject,
                                  side == SOURCE ? "the target lacks it" : "the source lacks it");
            else if (side == SOURCE && !slice_equal(link_text(library, "library_code"),
                                                    link_text(other, "library_code")))
                report_difference(v, subject, "the code differs");
        }
    }
    for (int side = 0; side < SIDES; side++) freeReplyObject(lists[side]);
    return rc;
}

/* ask_has_command() sends the name alone, so a server that has the command refuses its
 * arguments. */
static int ask_has_command(struct verify *v, const char *name, bool *ret)
{
    int rc = link_run(&v->source, WORDS(name), v->error);

    *ret = !(v->source.refusal & REFUSAL_UNKNOWN_COMMAND);
    return rc == LOOM_E_INVALID ? 0 : rc;
}

/* check_distinct() refuses to compare a server with itself. Two addresses do not rule that out. */
static int check_distinct(struct verify *v)
{
    redisReply *infos[SIDES] = {NULL};
    struct loom_slice ids[SIDES] = {{0}};
    int rc = 0;

    for (int side = 0; rc == 0 && side < SIDES; side++) {
        rc = link_ask_for(v->links[side], REDIS_REPLY_STRING, WORDS("INFO", "server"), &infos[side],
                          v->error);
        if (rc == 0) ids[side] = link_info_field(bulk_of(infos[side]), "run_id");
    }
    if (rc == 0 && ids[SOURCE].len > 0 && slice_equal(ids[SOURCE], ids[TARGET]))
        rc = error_set(v->error, LOOM_E_STATE,
                       "%s and %s are the same server. Name the target with -h and -p",
                       v->source.where, v->links[TARGET]->where);
    for (int side = 0; side < SIDES; side++) freeReplyObject(infos[side]);
    return rc;
}

int verify_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct verify v = {.links = {&v.source, link}, .error = error, .json = args->json};
    int rc = link_prepare_bulk(link, error);

    if (rc == 0 && target_has_marker(link))
        return error_set(error, LOOM_E_STATE, "cannot verify %s: %s", link->where,
                         TARGET_UNFINISHED);
    if (rc == 0) rc = target_check_sources(link, error);
    if (rc == 0) rc = follow_connect(&v.source, &args->other, error);
    if (rc == 0) rc = check_distinct(&v);
    if (rc == 0) rc = ask_has_command(&v, "PEXPIRETIME", &v.has_expiretime);
    if (rc == 0) rc = ask_has_command(&v, "HPEXPIRETIME", &v.has_field_times);
    interrupt_watch();
    progress_bar_begin(&v.progress, "comparing");
    if (rc == 0) rc = verify_libraries(&v);
    if (rc == 0) rc = verify_databases(&v);
    progress_bar_clear(&v.progress);
    link_close(&v.source);
    if (rc != 0) return error_wrap(error, "the comparison is incomplete");
    if (v.n_differences > 0)
        return error_set(error, LOOM_E_STATE, "%" PRIu64 " difference%s between %s and %s",
                         v.n_differences, v.n_differences == 1 ? "" : "s", v.source.where,
                         link->where);
    if (args->json)
        print_json(JSON_OF({"keys", json_of_u64(v.n_keys)}, {"differences", json_of_u64(0)}));
    else
        printf("%" PRIu64 " keys compared: %s and %s are equal\n", v.n_keys, v.source.where,
               link->where);
    return 0;
}
