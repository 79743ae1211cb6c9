/* This file writes objects to a checkpoint. A reference to the object is taken under the
 * partition's lock in O(1). The object is then encoded without the lock, one chunk per record. A
 * command that changes the object in the meantime works on a copy (object.h). */
#include <string.h>

#include "core/base/mem.h"
#include "core/store/checkpoint_record.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

struct checkpoint_object {
    struct checkpoint_object *next;
    struct object *object;
    uint64_t cursor;
    /* All members are set except the value, which is filled in per chunk. */
    struct checkpoint_record record;
    char key[];
};

int checkpoint_object_hold(struct partition *p, loom_entry *e)
{
    struct checkpoint_object *held = mem_alloc(MEM_CHECKPOINT, sizeof *held + e->key_bytes);
    struct object *object = object_of(e);

    if (held == NULL) return LOOM_E_NOMEM;
    *held =
        (struct checkpoint_object){.next = p->checkpoint.objects,
                                   .object = object,
                                   .record = {.kind = CHECKPOINT_OBJECT,
                                              .db = p->store->checkpoint.logical[loom_entry_db(e)],
                                              .expires_ms = entry_deadline_ms(e),
                                              .type = object->type,
                                              .generation = object->generation,
                                              .ends_ms = object->ends_ms,
                                              .key_expires_ms = object->key_expires_ms,
                                              .key = {held->key, e->key_bytes}}};
    memcpy(held->key, loom_entry_key(e), e->key_bytes);
    loom_blob_hold(&object->blob);
    p->checkpoint.objects = held;
    return 0;
}

static void checkpoint_object_pop(struct checkpoint_object **list)
{
    struct checkpoint_object *held = *list;

    *list = held->next;
    loom_blob_drop(&held->object->blob);
    mem_free(MEM_CHECKPOINT, held);
}

void checkpoint_objects_free(struct checkpoint_object *list)
{
    while (list != NULL) checkpoint_object_pop(&list);
}

int checkpoint_objects_write(struct checkpoint_object **list, struct checkpoint_records *records,
                             size_t until_bytes)
{
    struct object_buffer chunk = OBJECT_BUFFER;
    int rc = 0;

    while (*list != NULL && records->bytes < until_bytes) {
        struct checkpoint_object *held = *list;

        chunk.bytes = 0;
        held->object->type->encode(held->object->data, &held->cursor, &chunk.writer);
        held->record.value = slice_of(chunk.at, chunk.bytes);
        rc = chunk.failed
                 ? LOOM_E_NOMEM
                 : checkpoint_records_reserve(records, checkpoint_record_bytes(&held->record));
        if (rc != 0) break;
        checkpoint_records_add(records, &held->record);
        held->record.kind = CHECKPOINT_OBJECT_CHUNK;
        if (held->cursor == 0) checkpoint_object_pop(list);
    }
    mem_free(MEM_BUFFER, chunk.at);
    return rc;
}
