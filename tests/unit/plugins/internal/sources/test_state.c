/* This file tests the names and the values of state keys, including values that a client or a backup has damaged. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "core/base/mem.h"
#include "plugins/internal/sources/state.h"
#include "tests/unit/core/command/fixture.h"

#define STATE_DB 15
#define CLIENT_KEY "user:42:name"

static struct fixture f;
static struct source_layout layout = {.db = 3, .id = "0badcafe0050053"};
static struct source source = {.name_crc = 0x0badcafe, .layout = &layout};
static struct store_key key;
static struct state_key pending;

static void open_source(void)
{
    fixture_open(&f, NULL);
    cr_assert_eq(state_register_type(), 0);
    state_init();
    layout.pattern = pattern_parse("user:{id}:name");
    sources.all[sources.n++] = &source;
    sources.state_db = STATE_DB;
    store_key_make(f.store, slice_of_text(CLIENT_KEY), layout.db, &key);
    state_key_make(&source, &key, STATE_PENDING, &pending);
    partition_lock(key.partition, f.now_ms);
}

static void close_source(void)
{
    partition_unlock(key.partition);
    fixture_close(&f);
}

TestSuite(source_state, .init = open_source, .fini = close_source);

/* ---- names ------------------------------------------------------------------------------------------------------- */

Test(source_state, a_state_key_is_in_the_slot_of_its_key)
{
    char name[STATE_HEAD_BYTES + sizeof "{other}"];

    strcpy(name + STATE_HEAD_BYTES, "{other}");
    for (uint32_t slot = 0; slot < HASH_SLOTS; slot++) {
        state_head_write(name, (uint16_t)slot, STATE_MARK, layout.id);
        if (hash_slot(name, strlen(name)) != slot) cr_assert_fail("%s is not in slot %u", name, slot);
    }
    cr_assert(pending.key.partition == key.partition && pending.key.key.db == STATE_DB);
}

/* Data directories and backups contain these names. */
Test(source_state, the_name_is_stable)
{
    const struct loom_slice name = name_of_key(&pending.key);

    cr_assert(slice_equal_text(name, "loom:{1u00}w0badcafe0050053:" CLIENT_KEY), "%.*s", (int)name.len, name.data);
}

Test(source_state, a_name_identifies_its_row_after_the_settings_have_changed)
{
    const struct loom_slice name = name_of_key(&pending.key);
    struct state_owner owner;

    cr_assert(state_key_parse(name, STATE_PENDING, &owner) && !owner.is_former && owner.source == &source);
    layout = (struct source_layout){.pattern = pattern_parse("u"), .db = 1, .id = "0badcafe0010001"};
    cr_assert(state_key_parse(name, STATE_PENDING, &owner) && owner.is_former && owner.db == 3);
    cr_assert(slice_equal_text(owner.key, CLIENT_KEY) && slice_equal_text(owner.id, "42"));
    cr_assert(!state_key_parse(name, STATE_MARK, &owner));
    source.name_crc++;
    cr_assert(!state_key_parse(name, STATE_PENDING, &owner));
}

Test(source_state, other_names_are_not_state_keys)
{
    const char *names[] = {"",
                           "loom:",
                           "loom:dead-letters",
                           "loom:{abcd}w0badcafe0050053",
                           "loom:{abcd}x0badcafe0050053:k",
                           "loom:{abcd}w0BADCAFE0050053:k",
                           "loom:{abc}dw0badcafe0050053:k",
                           "room:{abcd}w0badcafe0050053:k"};
    struct state_owner owner;

    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        cr_assert_eq(state_kind_of(slice_of_text(names[i])), STATE_NONE, "%s", names[i]);
    cr_assert_eq(state_kind_of(slice_of_text(STATE_LETTERS_KEY)), STATE_LETTERS);
    /* The prefix and the suffix that this name states are longer than its key. */
    cr_assert(!state_key_parse(slice_of_text("loom:{abcd}w0badcafe0050053:user:name"), STATE_PENDING, &owner));
}

/* ---- values ------------------------------------------------------------------------------------------------------ */

Test(source_state, a_pending_write_tells_a_deletion_from_an_empty_value)
{
    const struct loom_slice values[] = {{NULL, 0}, {"", 0}, {"a\0b", 3}};
    struct pending_write got;
    struct value_view view;

    cr_assert_eq(pending_write_get(&pending.key, &got, &view), 0);
    for (uint64_t i = 0; i < sizeof values / sizeof *values; i++) {
        struct pending_write put = {PENDING_THROUGH, i + 1, .note = {"+OK\r\n", 5}, .value = values[i]};

        memcpy(put.outcome_id, layout.id, LAYOUT_ID_BYTES);
        cr_assert_eq(pending_write_put(&pending.key, &put), 0);
        cr_assert_eq(pending_write_add_flag(&pending.key, PENDING_RETRIED), 0);
        cr_assert_eq(pending_write_get(&pending.key, &got, &view), 1);
        cr_assert(got.flags == (PENDING_THROUGH | PENDING_RETRIED) && got.version == put.version);
        cr_assert(slice_equal(got.note, put.note) && memcmp(got.outcome_id, layout.id, LAYOUT_ID_BYTES) == 0);
        cr_assert(i == 0 ? got.value.data == NULL : got.value.data != NULL && slice_equal(got.value, put.value));
        value_release(&view);
    }
    cr_assert_eq(loom_entry_expires_ms(partition_find(&pending.key, STORE_PEEK)), 0, "it must never be evicted");
    cr_assert(state_remove(&pending.key) && !state_remove(&pending.key));
}

static bool is_valid_write(struct pending_write write, size_t cut_bytes, char format)
{
    struct loom_slice encoded = pending_write_encode(&write);
    char *bytes = (char *)(uintptr_t)encoded.data;
    struct value_view view;

    if (format != 0) *bytes = format;
    cr_assert_eq(state_put(&pending.key, slice_of(bytes, encoded.len - cut_bytes), 0), 0);
    int found = pending_write_get(&pending.key, &write, &view);

    value_release(&view);
    mem_free(MEM_BUFFER, bytes);
    return found != 0;
}

Test(source_state, a_malformed_pending_write_counts_as_absent)
{
    const struct pending_write deletion = {.version = 1, .note = {"note", 4}};

    cr_assert(is_valid_write(deletion, 0, 0) && !is_valid_write(deletion, 0, 3));
    for (size_t cut_bytes = 1; cut_bytes <= 34; cut_bytes++) cr_assert(!is_valid_write(deletion, cut_bytes, 0));
    /* Version 0 means no write, and the next version must fit in a signed column. */
    cr_assert(!is_valid_write((struct pending_write){.version = 0}, 0, 0));
    cr_assert(!is_valid_write((struct pending_write){.version = INT64_MAX}, 0, 0));
    cr_assert(is_valid_write((struct pending_write){.version = INT64_MAX - 1}, 0, 0));
}

Test(source_state, a_mark_expires)
{
    struct mark mark = {MARK_FAILED, 77, ""};

    memset(mark.error, 'e', sizeof mark.error - 1);
    cr_assert_eq(mark_set(&source, &key, &mark, 1000), 0);
    const struct mark got = mark_get(&source, &key);

    cr_assert(got.kind == MARK_FAILED && got.checked_ms == 77 && strcmp(got.error, mark.error) == 0);
    partition_unlock(key.partition);
    partition_lock(key.partition, f.now_ms + 1001);
    cr_assert(mark_get(&source, &key).kind == MARK_NONE && !mark_remove(&source, &key));
}

Test(source_state, a_mark_of_an_invalid_size_counts_as_absent)
{
    char value[9 + SOURCE_ERROR_BYTES];
    struct state_key state;

    memset(value, MARK_ABSENT, sizeof value);
    state_key_make(&source, &key, STATE_MARK, &state);
    for (size_t bytes = 0; bytes <= sizeof value; bytes++) {
        cr_assert_eq(state_put(&state.key, slice_of(value, bytes), 0), 0);
        cr_assert_eq(mark_get(&source, &key).kind, bytes >= 9 && bytes < sizeof value ? MARK_ABSENT : MARK_NONE);
    }
}

static void remove_scanned(void *n_removed, const struct store_key *scanned)
{
    *(uint32_t *)n_removed += state_remove(scanned);
}

Test(source_state, a_scan_may_remove_the_keys_of_its_database)
{
    uint32_t n_removed = 0;
    uint64_t cursor = 0;
    struct store_key other;
    char name[64];

    for (uint32_t i = 0; i < 1000; i++) {
        sprintf(name, "{" CLIENT_KEY "}%u", i);
        store_key_make(f.store, slice_of_text(name), i % 2 ? STATE_DB : layout.db, &other);
        cr_assert_eq(state_put(&other, slice_of_text("v"), 0), 0);
    }
    do cr_assert_eq(state_scan(key.partition, STATE_DB, &cursor, remove_scanned, &n_removed), 0);
    while (cursor != 0);
    cr_assert_eq(n_removed, 500);
}
