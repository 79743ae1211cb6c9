/* This file tests the staging area for uploads with duplicate, misplaced, corrupt and excess chunks. */
#include <criterion/criterion.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/state/stage.h"

static struct stage stage;
static char bytes[STAGE_HEADS_BYTES + 4];

/* chunk_at - four of the eight bytes of a command's third argument. */
static struct loom_slice chunk_at(uint64_t id, uint64_t offset, uint64_t announced)
{
    struct staged_value value = {2, {"12345678", 8}, NULL};
    const struct staged all = {.id = id, .bytes = announced, .end = {1, 0, 8}, .n = 1, .values = &value};
    struct staged_cursor cursor = {0, offset, offset};

    return slice_of(bytes, staged_chunk(&all, &cursor, bytes, sizeof bytes));
}

Test(stage, a_command_gets_all_of_its_blob_or_nothing)
{
    const struct command set = {.first_key = 1, .last_key = 1, .key_step = 1};
    const struct loom_slice argv[] = {{"set", 3}, {"key", 3}, {"", 0}};
    struct call call = {.command = &set, .argc = 3, .argv = argv};

    cr_assert_eq(stage_put(&stage, chunk_at(1, 0, 8), 0), 0);
    struct staged *upload = stage_take(&stage, 1);

    cr_assert_eq(stage_fill(&stage, upload, &call, NULL), LOOM_E_INVALID);
    staged_free_all(upload);
    cr_assert_eq(stage_put(&stage, chunk_at(1, 4, 8), 0), LOOM_E_INVALID);
    for (uint64_t i = 0; i < 4; i++) cr_assert_eq(stage_put(&stage, chunk_at(1, i / 2 * 4, 8), 0), 0);
    const struct blob *blob = stage.first->values[0].blob;

    cr_assert_eq(stage_fill(&stage, upload = stage_take(&stage, 1), &call, NULL), 0);
    staged_free_all(upload);
    cr_assert(slice_is(call.argv[2], "12345678") && call.blobs[2] == blob);
    stage_release(&stage);
    cr_assert_eq(mem_used(MEM_BLOB), 0);
}

Test(stage, an_upload_continues_after_memory_has_run_out)
{
    struct staged_value values[] = {{2, {"123456", 6}, NULL}, {3, {"a", 1}, NULL}, {4, {"b", 1}, NULL}};
    const struct staged all = {.id = 1, .bytes = 8, .end = {3, 0, 8}, .n = 3, .values = values};
    struct staged_cursor cursor = {0};
    char rest[200];
    uint64_t k = 0;
    int rc;

    cr_assert_eq(stage_put(&stage, slice_of(bytes, staged_chunk(&all, &cursor, bytes, sizeof bytes)), 0), 0);
    const struct loom_slice chunk = slice_of(rest, staged_chunk(&all, &cursor, rest, sizeof rest));

    do {
        mem_fail_at(++k);
        rc = stage_put(&stage, chunk, 0);
    } while (rc == LOOM_E_NOMEM);
    mem_fail_at(0);
    cr_assert(rc == 0 && k > 3);
    cr_assert(stage.first->n == 3 && stage.first->end.offset == 8);
    for (size_t i = 0; i < 3; i++) cr_assert(slice_equal(stage.first->values[i].bytes, values[i].bytes));
    stage_clear(&stage);
    cr_assert_eq(mem_used(MEM_BLOB), 0);
}

Test(stage, it_is_bounded)
{
    cr_assert_eq(stage_put(&stage, chunk_at(1, 0, STAGE_BYTES_MAX - 7), 5), 0);
    stage_expire(&stage, STAGE_IDLE_MS + 4);
    cr_assert_eq(stage_put(&stage, chunk_at(2, 0, 8), 0), LOOM_E_LIMIT);
    stage_expire(&stage, STAGE_IDLE_MS + 5);
    for (uint64_t id = 0; id <= STAGE_UPLOADS_MAX; id++)
        cr_assert_eq(stage_put(&stage, chunk_at(id, 0, 8), 0), id < STAGE_UPLOADS_MAX ? 0 : LOOM_E_LIMIT);
    stage_clear(&stage);
}

Test(stage, no_length_is_believed)
{
    for (size_t bit = 0; bit < 8 * sizeof bytes; bit++) {
        for (uint64_t offset = 0; offset < 8; offset += 4) {
            struct loom_slice chunk = chunk_at(1, offset, 8);

            stage_put(&stage, slice_of(chunk.data, bit / 8), 0);
            bytes[bit / 8] ^= (char)(1 << bit % 8);
            stage_put(&stage, chunk, 0);
            cr_assert(stage.first == NULL || stage.first->end.offset <= stage.first->bytes);
        }
        stage_clear(&stage);
    }
    cr_assert(stage.bytes == 0 && mem_used(MEM_BLOB) == 0);
}
