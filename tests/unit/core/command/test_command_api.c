/* This file tests the command plugin API with its own data type, a stack of letters that is packed up to four letters.
 * As an object, the type has one allocation and one chunk per letter. It has no shallow_copy(), so the core must copy
 * it. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/command/blocking.h"
#include "core/command/command_api.h"
#include "core/command/script_host.h"
#include "core/store/types.h"
#include "core/store/waiter.h"
#include "plugins/internal/cluster/check/digest.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "tests/unit/core/command/fixture.h"

#define PACKED_MAX 4
#define LETTER_BYTES 1000 /* so that the limit notices */
#define WRONGTYPE ERROR("WRONGTYPE Operation against a key holding the wrong kind of value")

struct pile {
    struct letter {
        struct letter *above;
        char letter;
    } *bottom, *top;
    uint64_t n;
};

static int pile_add(struct pile *pile, struct loom_heap *heap, struct loom_slice letters)
{
    for (size_t i = 0; i < letters.len; i++) {
        struct letter *added = heap->alloc(heap, LETTER_BYTES);

        if (added == NULL) return LOOM_E_NOMEM;
        *added = (struct letter){NULL, letters.data[i]};
        *(pile->n++ == 0 ? &pile->bottom : &pile->top->above) = added;
        pile->top = added;
    }
    return 0;
}

static void pile_encode(const void *object, uint64_t *cursor, struct loom_writer *to)
{
    const struct letter *at = ((const struct pile *)object)->bottom;

    for (uint64_t i = 0; i < *cursor; i++) at = at->above;
    to->write(to, &at->letter, 1);
    *cursor = at->above != NULL ? *cursor + 1 : 0;
}

static int pile_decode(void *object, struct loom_heap *heap, struct loom_slice piece)
{
    return piece.len == 1 && piece.data[0] != '!' ? pile_add(object, heap, piece) : LOOM_E_CORRUPT;
}

static bool pile_release(void *object, struct loom_heap *heap, uint32_t budget)
{
    struct pile *pile = object;

    for (struct letter *gone; budget-- > 0 && (gone = pile->bottom) != NULL; heap->free(heap, gone, LETTER_BYTES))
        pile->bottom = gone->above;
    return pile->bottom == NULL;
}

static bool pile_check(struct loom_slice packed) { return memchr(packed.data, '!', packed.len) == NULL; }

static const struct loom_type pile_type = {.struct_size = sizeof pile_type,
                                           .version = 1,
                                           .name = "pile",
                                           .validate = pile_check,
                                           .object_size = sizeof(struct pile),
                                           .encode = pile_encode,
                                           .decode = pile_decode,
                                           .release = pile_release};

static void run_add(struct loom_call *c)
{
    struct loom_slice more = c->argv[2];
    struct loom_object object;
    struct loom_value held;
    char packed[PACKED_MAX];

    if (loom_value_get(c, 0, &pile_type, &held)) return;
    if (held.object == NULL && held.packed.len + more.len <= PACKED_MAX) {
        if (held.packed.data != NULL) memcpy(packed, held.packed.data, held.packed.len);
        memcpy(packed + held.packed.len, more.data, more.len);
        if (loom_value_set(c, 0, &pile_type, ((struct loom_slice){packed, held.packed.len + more.len}), LOOM_KEEP_TTL))
            return;
    } else {
        if (held.object != NULL ? loom_object_modify(c, 0, &object) : loom_object_new(c, &pile_type, &object)) return;
        if (pile_add(object.data, object.heap, held.packed) || pile_add(object.data, object.heap, more)) {
            loom_reply_nomem(c);
            return;
        }
        if (held.object == NULL && loom_object_store(c, 0, object, LOOM_KEEP_TTL)) return;
    }
    loom_reply_ok(c);
}

static void run_show(struct loom_call *c)
{
    struct loom_value held;

    if (loom_value_get(c, 0, &pile_type, &held)) return;
    const struct pile *pile = held.object;
    char *text = pile != NULL ? loom_temp_alloc(c, pile->n) : NULL;
    size_t n = 0;

    if (pile != NULL && text == NULL) return;
    for (const struct letter *at = pile != NULL ? pile->bottom : NULL; at != NULL; at = at->above)
        text[n++] = at->letter;
    loom_reply_bulk(c, pile != NULL ? text : held.packed.data, n + held.packed.len);
}

static void run_take(struct loom_call *c)
{
    const struct loom_wait wait = {.timeout_ms = 250, .queue_id = 7};

    if (loom_key_delete(c, 0)) {
        loom_reply_ok(c);
        return;
    }
    loom_block(c, &wait);
    loom_reply_null(c);
}

static void run_end(struct loom_call *c)
{
    struct loom_object object;
    int64_t ms;

    cr_assert(bytes_to_i64(c->argv[2], &ms));
    if (loom_object_modify(c, 0, &object) == 0 &&
        loom_object_set_last_expiry(c, 0, ms != 0 ? c->now_ms + (uint64_t)ms : 0) == 0)
        loom_reply_ok(c);
}

static void run_regret(struct loom_call *c)
{
    struct loom_object object;
    size_t place = loom_reply_defer_len(c);

    loom_reply_int(c, 1);
    if (loom_object_new(c, &pile_type, &object) == 0) pile_add(object.data, object.heap, c->argv[0]);
    loom_reply_error(c, "ERR on second thought");
    loom_reply_set_len(c, place, LOOM_REPLY_ARRAY, 1);
}

static const struct loom_command defs[] = {
    {.name = "add", .run = run_add, .arity = 3, .growth = LOOM_GROWTH_BY_ARGS, .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}},
    {.name = "show", .run = run_show, .arity = 2, .keys = {LOOM_KEY(LOOM_KEY_READ, 1)}},
    {.name = "take", .run = run_take, .arity = 2, .flags = LOOM_CMD_BLOCKING, .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}},
    {.name = "end", .run = run_end, .arity = 3, .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}},
    {.name = "regret.with.a.long.name", .run = run_regret, .arity = 1},
    {0}};

static struct fixture f;

static void open_with(const struct fixture_setup *setup)
{
    static const struct loom_command *const tables[] = {defs, NULL};
    static const struct loom_command_ops ops = {
        .struct_size = sizeof ops, LOOM_COMMANDS(tables), .type = &pile_type, .group = "pile"};

    fixture_register();
    cr_assert_eq(command_api_register(&ops, EPOCH_OWN_SET), 0);
    fixture_open(&f, setup);
}

static void open_plain(void) { open_with(NULL); }

static void close_clean(void)
{
    fixture_close(&f);
    cr_assert_eq(mem_used(MEM_BLOB), 0);
    cr_assert_eq(mem_used(MEM_CHECKPOINT), 0);
}

Test(command_api, keys_of_a_type_are_keys_like_any_other, .init = open_plain, .fini = close_clean)
{
    FIXTURE_STEPS(
        &f, {"ADD small ab", OK}, {"PEXPIRE small 100", INT("1")}, {"ADD small c", OK}, {"ADD large abcd", OK},
        {"PEXPIRE large 200", INT("1")}, {"ADD large efg", OK}, {"PTTL small", INT("100")}, {"PTTL large", INT("200")},
        {"TYPE small", "+pile\r\n"}, {"TYPE large", "+pile\r\n"}, {"OBJECT ENCODING large", BULK("4", "pile")},
        {"GET small", WRONGTYPE}, {"APPEND large x", WRONGTYPE}, {"SET s v", OK}, {"SHOW s", WRONGTYPE},
        {"SCAN 0 TYPE string COUNT 1000", ARRAY("2") BULK("1", "0") ARRAY("1") BULK("1", "s")}, {"RENAME small x", OK},
        {"SHOW x", BULK("3", "abc")}, {"COPY large y", INT("1")}, {"ADD y h", OK}, {"SHOW large", BULK("7", "abcdefg")},
        {"SHOW y", BULK("8", "abcdefgh")}, {"PERSIST y", INT("1")}, {"RENAME y s", OK},
        {"SHOW s", BULK("8", "abcdefgh")}, {"SET large v", OK}, {"GET large", BULK("1", "v")});
}

Test(command_api, an_error_takes_the_place_of_the_reply, .init = open_plain, .fini = close_clean)
{
    FIXTURE_STEPS(&f, {"Regret.With.A.Long.Name", ERROR("ERR on second thought")});
}

Test(command_api, a_change_of_an_object_is_seen_by_watch, .init = open_plain, .fini = close_clean)
{
    FIXTURE_STEPS(&f, {"ADD k abcde", OK}, {"WATCH k", OK}, {"SHOW k", BULK("5", "abcde")}, {"MULTI", OK},
                  {"EXEC", ARRAY("0")}, {"WATCH k", OK}, {"ADD k f", OK}, {"MULTI", OK}, {"EXEC", "*-1\r\n"});
}

Test(command_api, an_end_of_its_own_is_no_ttl, .init = open_plain, .fini = close_clean)
{
    FIXTURE_STEPS(&f, {"ADD k abcde", OK}, {"END k 100", OK}, {"PTTL k", INT("-1")}, {"PERSIST k", INT("0")},
                  {"COPY k longer", INT("1")}, {"PEXPIRE longer 500 NX", INT("1")}, {"PTTL k", INT("-1")},
                  {"COPY longer saved", INT("1")}, {"END saved 0", OK}, {"COPY longer string", INT("1")},
                  {"SET string v KEEPTTL", OK}, {"COPY k shorter", INT("1")}, {"PEXPIRE shorter 50", INT("1")});
    f.now_ms += 50;
    FIXTURE_STEPS(&f, {"EXISTS shorter", INT("0")}, {"EXISTS k longer", INT("2")});
    f.now_ms += 50;
    FIXTURE_STEPS(&f, {"EXISTS k longer", INT("0")}, {"PTTL saved", INT("400")}, {"PTTL string", INT("400")});
}

static void add_many(const char *key, size_t n)
{
    static char letters[4000];
    const struct loom_slice argv[] = {{"add", 3}, {key, strlen(key)}, {memset(letters, 'x', n), n}};

    cr_assert_str_eq(fixture_run(&f, 3, argv, NULL), OK);
}

Test(command_api, an_object_is_charged_and_freed_in_steps, .init = open_plain, .fini = close_clean)
{
    uint64_t before = store_used_bytes(f.store);
    int n_steps = 0;

    add_many("k", 2000);
    add_many("k", 2000);
    cr_assert_geq(store_used_bytes(f.store), before + 4000 * LETTER_BYTES);
    FIXTURE_STEPS(&f, {"DEL k", INT("1")});
    cr_assert_eq(store_used_bytes(f.store), before);
    for (; mem_used(MEM_BLOB) > 0 && n_steps < 1000; n_steps++) store_tick(f.store, 0, f.now_ms, 100);
    cr_assert(n_steps > 100 && n_steps < 1000, "%d steps", n_steps);
}

Test(command_api, a_growing_object_pushes_others_out, .fini = close_clean)
{
    char line[64];

    open_with(&(struct fixture_setup){.max_memory = 2 << 20});
    for (int i = 0; i < 1500; i++) {
        snprintf(line, sizeof line, "SETRANGE s%d 1000 x", i);
        cr_assert_not(fixture_refused(&f, line));
    }
    for (int i = 0; i < 150; i++) add_many("k", 10);
    cr_assert_leq(store_used_bytes(f.store), 2 << 20);
    cr_assert_eq(strncmp(fixture_say(&f, "SHOW k"), "$1500\r\n", 7), 0, "the object was its own victim");
}

Test(command_api, without_a_policy_growth_is_refused, .fini = close_clean)
{
    int n = 0;

    open_with(&(struct fixture_setup){.policy = "none", .max_memory = 1 << 20});
    while (n < 2000 && !fixture_refused(&f, "ADD k x")) n++;
    cr_assert(n > 500 && n < 1100, "%d", n);
    FIXTURE_STEPS(&f, {"ADD k x", OOM}, {"TAKE k", OK}, {"ADD k x", OK});
}

Test(command_api, no_failed_allocation_leaks, .init = open_plain, .fini = close_clean)
{
    for (uint64_t k = 1;; k++) {
        FIXTURE_STEPS(&f, {"FLUSHALL", OK}, {"ADD a abc", OK}, {"ADD b abcdef", OK}, {"COPY b c", INT("1")});
        mem_fail_at(k);
        bool refused = fixture_refused(&f, "ADD a def") + fixture_refused(&f, "ADD c g");
        bool reached = mem_count() >= k;

        mem_fail_at(0);
        FIXTURE_STEPS(&f, {"SHOW b", BULK("6", "abcdef")});
        if (reached) continue;
        cr_assert(k > 10 && !refused);
        break;
    }
}

/* ---- checkpoints and digests ----------------------------------------------------------------- */

static void checkpoint_all(struct checkpoint_records *records, const char *meanwhile)
{
    cr_assert_eq(checkpoint_attach(f.store), 0);
    cr_assert_eq(checkpoint_begin(f.store), 0);
    for (uint32_t i = 0; i < store_n_partitions(f.store); i++) {
        int more;

        do {
            cr_assert_not(fixture_refused(&f, meanwhile));
            more = checkpoint_step(f.store, i, records, 1, 1000, f.now_ms);
        } while (more == 1);
        cr_assert_eq(more, 0);
    }
    checkpoint_end(f.store);
}

static uint64_t digest_all(struct fixture *of, const char *meanwhile)
{
    static struct digest_range ranges[DIGEST_RANGES];
    uint64_t sum = 0;

    cr_assert_eq(digest_attach(of->store), 0);
    for (uint32_t i = 0; i < store_n_partitions(of->store); i++)
        digest_begin(store_partition(of->store, i), of->now_ms);
    for (uint32_t i = 0; i < store_n_partitions(of->store); i++) {
        for (int64_t budget = 0; !digest_step(store_partition(of->store, i), &budget); budget = 1)
            cr_assert_not(fixture_refused(of, meanwhile));
        cr_assert(digest_end(store_partition(of->store, i), ranges));
    }
    for (uint32_t i = 0; i < DIGEST_RANGES; i++) sum += ranges[i].sum;
    return sum;
}

Test(command_api, checkpoint_and_digest_are_of_their_beginning, .init = open_plain, .fini = close_clean)
{
    struct checkpoint_records records = {0};
    struct error error;
    struct fixture loaded;

    FIXTURE_STEPS(&f, {"ADD small ab", OK}, {"ADD kept abcdefg", OK}, {"PEXPIRE kept 50", INT("1")},
                  {"END kept 20", OK});
    add_many("k", 100);
    uint64_t digest = digest_all(&f, "DBSIZE");

    checkpoint_all(&records, "ADD k y");
    fixture_open(&loaded, &(struct fixture_setup){.n_partitions = 2, .inline_max = 1});
    cr_assert_eq(checkpoint_load(loaded.store, slice_of(records.at, records.bytes), records.n, NULL, NULL, &error), 0,
                 "%s", error.text);
    FIXTURE_STEPS(&loaded, {"SHOW small", BULK("2", "ab")}, {"SHOW kept", BULK("7", "abcdefg")},
                  {"PTTL kept", INT("50")});
    cr_assert_geq(store_used_bytes(loaded.store), 107 * LETTER_BYTES);
    cr_assert_eq(digest_all(&loaded, "ADD k z"), digest);
    cr_assert_neq(digest_all(&loaded, "DBSIZE"), digest);
    fixture_close(&loaded);
    checkpoint_records_free(&records);
}

Test(command_api, damaged_records_are_refused, .init = open_plain, .fini = close_clean)
{
    /* clang-format off */
    static const struct {
        struct loom_slice record;
        const char *why;
        int code;
    } cases[] = {
#define CASE(bytes, why) {{bytes, sizeof bytes - 1}, why, LOOM_E_CORRUPT}
#define INTACT(bytes, why) {{bytes, sizeof bytes - 1}, why, LOOM_E_CONFIG}
        CASE("\2\0\0\1\1\4pile\1k!", "not valid for its data type"),
        INTACT("\2\0\0\1\1\4pole\1kx", "no loaded plugin reads a value of type pole"),
        INTACT("\2\0\0\1\1\4pile\2kx", "type pile has version 2"),
        CASE("\2\0\0\1\1\4pile\1k", "truncated"),
        CASE("\3\0\0\1\1\4pile\1" "generatiends_ms.expires.k!", "not valid for its data type"),
        CASE("\3\0\0\1\1\4pile\1" "1234", "truncated"),
        CASE("\4\0\0\1\1\4pile\1kx", "value that does not exist"),
        CASE("\5\0\0\1\1kx", "not supported by this release")};
    /* clang-format on */

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct error error = {0};

        cr_expect_eq(checkpoint_load(f.store, cases[i].record, 1, NULL, NULL, &error), cases[i].code, "case %zu", i);
        cr_expect_not_null(strstr(error.text, cases[i].why), "case %zu: %s", i, error.text);
    }
}

/* ---- waiting --------------------------------------------------------------------------------- */

static struct blocking_marker *noticed;

static bool on_block(void *arg, struct call *call, size_t offset)
{
    (void)arg;
    noticed = blocking_parse(call->reply, offset);
    return noticed != NULL;
}

Test(command_api, a_notice_goes_to_the_hook_and_not_to_the_client, .init = open_plain, .fini = close_clean)
{
    f.executor.hooks.block = on_block;
    FIXTURE_STEPS(&f, {"MULTI", OK}, {"TAKE k", "+QUEUED\r\n"}, {"EXEC", ARRAY("1") NIL});
    cr_assert_null(noticed);
    FIXTURE_STEPS(&f, {"TAKE k", ""});
    cr_assert(noticed->wait.timeout_ms == 250 && noticed->wait.queue_id == 7 && noticed->wait.argc == 2);
    cr_assert(slice_is(noticed->argv[1], "k") && slice_is(noticed->timeout_reply, NIL));
    mem_free(MEM_CONN, noticed);
}

static char woken[16];

static void note_wake(struct waiter *waiter) { strcat(woken, waiter->owner); }

static void expect_woken(const char *who)
{
    cr_expect_str_eq(woken, who);
    woken[0] = '\0';
}

Test(command_api, only_the_first_of_a_line_is_woken, .init = open_plain, .fini = close_clean)
{
    struct waiter all[] = {{.type = &pile_type, .queue_id = 1, .wake = note_wake, .owner = "a"},
                           {.type = &pile_type, .queue_id = 1, .wake = note_wake, .owner = "b"},
                           {.type = &pile_type, .queue_id = 1, .wake = note_wake, .owner = "c"},
                           {.type = &pile_type, .on_removal = true, .wake = note_wake, .owner = "r"}};
    struct store_key key;

    store_key_make(f.store, slice_of("k", 1), 0, &key);
    for (size_t i = 0; i < 4; i++) cr_assert_eq(waiter_add(&all[i], &key), 0);
    expect_woken("r"); /* the key may have gone since it looked */
    FIXTURE_STEPS(&f, {"SET k v", OK});
    waiter_listen(&all[3]);
    FIXTURE_STEPS(&f, {"DEL k", INT("1")}, {"ADD other x", OK});
    expect_woken("rr");
    waiter_remove(&all[3]);
    FIXTURE_STEPS(&f, {"ADD k abcde", OK});
    waiter_listen(&all[0]);
    FIXTURE_STEPS(&f, {"ADD k f", OK});
    expect_woken("aa");
    FIXTURE_STEPS(&f, {"ADD k g", OK}, {"DEL k", INT("1")}, {"ADD k abcde", OK});
    expect_woken(""); /* Its command has yet to run, and will see these writes. */
    waiter_remove(&all[0]);
    expect_woken("b");
    FIXTURE_STEPS(&f, {"DEL k", INT("1")});
    waiter_remove(&all[1]);
    expect_woken("");
    FIXTURE_STEPS(&f, {"SWAPDB 0 1", OK}, {"SELECT 1", OK}, {"ADD k x", OK});
    expect_woken(""); /* The waiter stays in database 0. */
    FIXTURE_STEPS(&f, {"SWAPDB 0 1", OK});
    expect_woken("c");
    waiter_remove(&all[2]);
}

static void run_nothing(struct loom_call *call) { loom_reply_int(call, 0); }

Test(command_api, scripts_are_not_registered_without_a_script_host)
{
    static const struct loom_command calling[] = {
        {.name = "calling", .run = run_nothing, .arity = 2, .flags = LOOM_CMD_SCRIPT}, {0}};
    static const struct loom_command *const tables[] = {calling, NULL};
    static const struct loom_language language = {.struct_size = sizeof language, .name = "unused"};
    static const struct loom_command_ops with_command = {
        .struct_size = sizeof with_command, .command_size = sizeof calling[0], .commands = tables};
    static const struct loom_command_ops with_language = {.struct_size = sizeof with_language, .language = &language};

    script_host = NULL;
    cr_expect_eq(command_api_register(&with_command, EPOCH_OWN_SET), LOOM_E_UNSUPPORTED);
    cr_expect_eq(command_api_register(&with_language, EPOCH_OWN_SET), LOOM_E_UNSUPPORTED);
    cr_expect_null(command_find(slice_of_text("calling")));
}
