/* This file copies the arguments of a call, as described in arguments.h. */
#include "core/command/arguments.h"

#include <string.h>

#include "core/command/call.h"

struct arguments_size arguments_size(const struct call *call)
{
    struct arguments_size size = {.bytes = call->argc * sizeof(struct loom_slice)};

    for (uint32_t i = 0; i < call->argc; i++) size.bytes += call->argv[i].len;
    for (uint32_t i = 0; call->blobs != NULL && i < call->argc; i++) {
        size.has_blobs |= call->blobs[i] != NULL;
        if (call->blobs[i] != NULL) size.blob_bytes += call->argv[i].len;
    }
    size.bytes -= size.blob_bytes;
    if (size.has_blobs) size.bytes += call->argc * sizeof(struct blob *);
    return size;
}

struct blob **arguments_copy(const struct call *call, struct loom_slice *argv)
{
    char *at = (char *)(argv + call->argc);
    struct blob **blobs = NULL;

    if (call->blobs != NULL && arguments_size(call).has_blobs) {
        blobs = (struct blob **)(void *)at;
        at += call->argc * sizeof *blobs;
    }
    for (uint32_t i = 0, argc = call->argc; i < argc; i++) {
        const struct loom_slice from = argv[i] = call->argv[i];

        if (blobs != NULL) blobs[i] = call->blobs[i] != NULL ? blob_hold(call->blobs[i]) : NULL;
        if (blobs != NULL && blobs[i] != NULL) continue;
        argv[i].data = from.len > 0 ? memcpy(at, from.data, from.len) : at;
        at += from.len;
    }
    return blobs;
}

void arguments_drop(uint32_t argc, struct blob **blobs)
{
    for (uint32_t i = 0; blobs != NULL && i < argc; i++) blob_drop(blobs[i]);
}
