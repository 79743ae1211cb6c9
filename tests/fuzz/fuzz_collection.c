/* This fuzz target tests collections, sorted and unsorted. Packed bytes that pass validation and chunks that decode
 * must be safe to read and modify. Any bytes must be safe to parse as an RDB value. The first byte selects the format:
 * 0 is packed, 1 is a chunk, 2 to 7 are RDB containers, and 255 is a series of edits for apply_edit(). */
#include <stdlib.h>

#include "core/base/error.h"
#include "plugins/command/common/rdb_value.h"
#include "tests/kit/collection_kit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void use(struct fake_call *fake, struct loom_slice input)
{
    struct collection c;
    struct cursor at;

    collection_open(&c, &fake->call, 0, &fake_type);
    for (size_t i = 0; i < input.len && i < 200; i++) {
        unsigned byte = (uint8_t)input.data[i], sequence = i % COLLECTION_SEQUENCES;
        struct loom_slice text = loom_slice_of(input.data, byte * byte % input.len);
        struct element element = {(uint64_t)byte << i % 57, loom_slice_of(input.data, i % 5), text};

        collection_search(&c, sequence, element.name, &at);
        if (byte & 8) collection_find(&c, sequence, element.order, element.name, &at);
        if (byte & 16) cursor_previous(&at);
        int rc = byte % 3 == 0   ? cursor_insert(&at, &element)
                 : byte % 3 == 1 ? cursor_set_value(&at, text)
                                 : cursor_remove(&at, byte % 7);
        ASSERT(rc == 0);
    }
    ASSERT(collection_commit(&c) == 0);
    if (fake->object == NULL) return;
    uint64_t hash;
    fake_object_audit(fake->object);
    fake_object_free(fake_object_recode(fake->object, &hash), 10);
}

/* patch_all() applies edits, each of which follows a byte with its length. A copy of the trees must not change. */
static void patch_all(struct fake_call *fake, struct loom_slice input)
{
    struct fake_object *copy = NULL;
    uint64_t before = 0, after;

    fake->object = fake_object_new();
    for (size_t i = 0, bytes; i < input.len; i += 1 + bytes) {
        bytes = (uint8_t)input.data[i] < input.len - i ? (uint8_t)input.data[i] : input.len - i - 1;
        int rc =
            fake_type.apply_edit(&fake->object->root, &fake->object->heap, loom_slice_of(input.data + i + 1, bytes));

        ASSERT(rc == 0 || rc == LOOM_E_CORRUPT);
        if (bytes != 0 || copy != NULL) continue;
        copy = fake_object_share(fake->object);
        fake_object_free(fake_object_recode(copy, &before), 10);
    }
    fake_object_audit(fake->object);
    if (copy == NULL) return;
    fake_object_free(fake_object_recode(copy, &after), 10);
    ASSERT(before == after);
    fake_object_free(copy, 10);
}

static void read_container(struct fake_call *fake, struct loom_slice input, enum rdb_container kind)
{
    struct rdb_reader r = {&fake->call, input, 0};
    char digits[INT_TEXT_BYTES];
    struct rdb_items items;
    struct loom_slice item;

    rdb_items_begin(&items, &r, kind);
    while (rdb_items_next(&items, digits, &item)) ASSERT(collection_hash(item) <= UINT32_MAX);
    rdb_read_length(&r);
    int rc = rdb_read_end(&r);
    ASSERT(rc == 0 || rc == LOOM_E_CORRUPT);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fake_call fake;

    if (size < 2) return 0;
    struct loom_slice input = loom_slice_of(data + 1, size - 1);
    fake_call_init(&fake);
    if (data[0] == 0 && fake_type.validate(input)) {
        loom_value_set(&fake.call, 0, &fake_type, input, LOOM_KEEP_TTL);
        use(&fake, input);
    } else if (data[0] == 1) {
        fake.object = fake_object_new();
        if (fake_type.decode(&fake.object->root, &fake.object->heap, input) == 0) use(&fake, input);
    } else if (data[0] == 255) {
        patch_all(&fake, input);
    } else if (data[0] > 1) {
        read_container(&fake, input, (enum rdb_container)((data[0] - 2) % 6));
    }
    fake_call_free(&fake);
    return 0;
}
