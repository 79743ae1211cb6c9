/* This file copies the arguments of a call, as described in arguments.h. */
#include "core/command/arguments.h"

#include <string.h>

#include "core/command/call.h"

struct arguments_size arguments_size(const struct call *call)
{
    struct arguments_size size = {.bytes = call->argc * sizeof(struct slice)};

    for (uint32_t i = 0; i < call->argc; i++) {
        if (call_blob(call, i) != NULL) {
            size.has_blobs = true;
            size.blob_bytes += call->argv[i].bytes;
        } else {
            size.bytes += call->argv[i].bytes;
        }
    }
    if (size.has_blobs) size.bytes += call->argc * sizeof(struct loom_blob *);
    return size;
}

struct loom_blob **arguments_copy(const struct call *call, struct slice *argv)
{
    char *at = (char *)(argv + call->argc);
    struct loom_blob **blobs = NULL;

    if (call->blobs != NULL && arguments_size(call).has_blobs) {
        blobs = (struct loom_blob **)(void *)at;
        at += call->argc * sizeof *blobs;
    }
    for (uint32_t i = 0; i < call->argc; i++) {
        struct loom_blob *blob = call_blob(call, i);

        argv[i] = call->argv[i];
        if (blobs != NULL) blobs[i] = blob != NULL ? loom_blob_hold(blob) : NULL;
        if (blob != NULL) continue;
        if (argv[i].bytes > 0) memcpy(at, argv[i].at, argv[i].bytes);
        argv[i].at = at;
        at += argv[i].bytes;
    }
    return blobs;
}

void arguments_drop(uint32_t argc, struct loom_blob **blobs)
{
    for (uint32_t i = 0; blobs != NULL && i < argc; i++) loom_blob_drop(blobs[i]);
}
