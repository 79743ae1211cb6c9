/* This file copies and frees held commands (see conn_suspend.h). */
#include <string.h>

#include "core/base/mem.h"
#include "core/command/arguments.h"
#include "core/command/normalize.h"
#include "core/server/conn_suspend.h"

struct held *held_new(const struct call *call)
{
    const struct call original = normalize_original(call);
    struct arguments_size size = arguments_size(&original);
    struct held *held = mem_alloc(MEM_CONN, sizeof *held + size.bytes);

    if (held == NULL) return NULL;
    held->next = NULL;
    held->argc = call->argc;
    held->bytes = sizeof *held + size.bytes + size.blob_bytes;
    held->blobs = arguments_copy(&original, held->argv);
    return held;
}

struct held *held_new_error(const char *error)
{
    size_t n = strlen(error);
    struct held *held = mem_zalloc(MEM_CONN, sizeof *held + sizeof(struct slice) + n);

    if (held == NULL) return NULL;
    held->bytes = sizeof *held + sizeof(struct slice) + n;
    held->argv[0] = slice_of(memcpy(held->argv + 1, error, n), n);
    return held;
}

void held_free(struct held *held)
{
    arguments_drop(held->argc, held->blobs);
    mem_free(MEM_CONN, held);
}
