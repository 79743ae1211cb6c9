/* This file copies the arguments of a call, as described in arguments.h. */
#include "core/command/arguments.h"

#include <string.h>

#include "core/command/call.h"

struct arguments_size arguments_size(const struct call *call)
{
    struct arguments_size size = {.bytes = call->argc * sizeof(struct loom_slice)};

    for (uint32_t i = 0; i < call->argc; i++) {
        if (call_blob(call, i) != NULL) {
            size.has_blobs = true;
            size.blob_bytes += call->argv[i].len;
        } else {
            size.bytes += call->argv[i].len;
        }
    }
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
    for (uint32_t i = 0; i < call->argc; i++) {
        struct blob *blob = call_blob(call, i);

        argv[i] = call->argv[i];
        if (blobs != NULL) blobs[i] = blob != NULL ? blob_hold(blob) : NULL;
        if (blob != NULL) continue;
        if (argv[i].len > 0) memcpy(at, argv[i].data, argv[i].len);
        argv[i].data = at;
        at += argv[i].len;
    }
    return blobs;
}

void arguments_drop(uint32_t argc, struct blob **blobs)
{
    for (uint32_t i = 0; blobs != NULL && i < argc; i++) blob_drop(blobs[i]);
}
