/* upload.c - see upload.h. */
#include "core/replica/stream/upload.h"

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/command/transaction.h"
#include "core/replica/cluster_private.h"
#include "core/replica/membership/protocol.h"

#define CHUNK_BYTES (512u << 10)
#define LARGE_CHUNKS 4u        /* less is not worth the round trips */
#define VALUES_PER_CHUNK 1024u /* at most: smaller ones stay in their command */
#define CHUNK_TRIES 3u

struct upload {
    struct request *request;
    uint32_t group, n_tries;
    struct staged values;
    struct staged_cursor from, to; /* of the chunk that is under way */
};

size_t upload_chunk_bytes(const struct cluster *c)
{
    return c->settings.chunk_bytes != 0 ? c->settings.chunk_bytes : CHUNK_BYTES;
}

bool upload_is_large(const struct cluster *c, uint64_t bytes)
{
    return bytes >= LARGE_CHUNKS * upload_chunk_bytes(c) && protocol_in_force(c, PROTOCOL_2);
}

/* ---- the values of a request ----------------------------------------------------------------- */

/* A request is walked twice, so that it stays as it is unless all of its values could be listed. */
struct value_walk {
    struct staged *list; /* NULL: they are listed already, and taken out now */
    size_t above_bytes;
    uint32_t argument;
    bool failed;
};

static void walk_command(struct value_walk *walk, const struct command *command, uint32_t argc,
                         struct slice *argv, struct loom_blob **blobs)
{
    for (uint32_t i = 0; i < argc; i++, walk->argument++) {
        const struct staged_value value = {walk->argument, argv[i], blobs ? blobs[i] : NULL};

        if (argv[i].bytes <= walk->above_bytes || !stage_takes(command, argc, i)) continue;
        if (walk->list != NULL) {
            walk->failed |= staged_add(walk->list, &value) != 0;
            walk->list->bytes += argv[i].bytes;
            continue;
        }
        argv[i] = slice_of("", 0);
        loom_blob_drop(value.blob);
        if (blobs != NULL) blobs[i] = NULL;
    }
}

static bool walk_values(const struct cluster *c, struct request *request, struct staged *list)
{
    struct value_walk walk = {.list = list,
                              .above_bytes = upload_chunk_bytes(c) / VALUES_PER_CHUNK};

    if (request->transaction == NULL)
        walk_command(&walk, request->command, request->argc, request->argv, request->blobs);
    else
        for (struct queued *q = stage_next_write(request->transaction->first); q != NULL;
             q = stage_next_write(q->next))
            walk_command(&walk, q->command, q->argc, q->argv, q->blobs);
    return !walk.failed;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* chunk_request - with room for the chunk behind it. */
static struct request *chunk_request(struct submit_queue *queue, size_t room)
{
    struct request *request = mem_alloc(MEM_CONN, sizeof *request + room);

    if (request == NULL) return NULL;
    *request = (struct request){.queue = queue,
                                .bytes = sizeof *request + room,
                                .chunk_bytes = (uint32_t)room,
                                .logged = true,
                                .proto = 2};
    return request;
}

struct request *upload_request(struct submit_queue *queue, struct slice chunk)
{
    struct request *request = chunk_request(queue, chunk.bytes);

    if (request != NULL) memcpy(request + 1, chunk.at, chunk.bytes);
    return request;
}

struct request *upload_abort(struct submit_queue *queue, const struct request *request)
{
    char head[STAGE_HEADS_BYTES] = {0};
    struct pack p = pack_into(head, sizeof head);
    struct request *chunk;

    if (request->upload == 0) return NULL;
    pack_u64(&p, request->upload);
    pack_u64(&p, 0);
    pack_u64(&p, UINT64_MAX); /* an offset that leaves a gap ends an upload */
    chunk = upload_request(queue, slice_of(head, sizeof head));
    if (chunk == NULL) return NULL;
    request_in_group(chunk, group_of_partition(queue->replica, request->first_partition));
    submit_queue_count(queue, chunk);
    return chunk;
}

bool upload_encode(const struct request *request, struct record_buffer *b)
{
    if (request->upload != 0) record_upload(b, request->upload);
    if (request->chunk_bytes != 0) record_chunk(b, request_chunk(request));
    return request->chunk_bytes != 0;
}

/* end_upload - its request is the caller's. */
static struct request *end_upload(struct upload *upload)
{
    struct request *request = upload->request;

    staged_clear(&upload->values);
    mem_free(MEM_CONN, upload);
    return request;
}

/* fail_upload - the command is not carried out, for the reason that is in the submit queue's reply.
 * What has been staged of it expires. */
static void fail_upload(struct submit_queue *queue, struct upload *upload)
{
    struct request *request = end_upload(upload);

    request_keep_reply(request, &queue->reply);
    submit_queue_count(queue, request);
    submit_queue_deliver(queue, request);
}

static void refuse_upload(struct submit_queue *queue, struct upload *upload, const char *error)
{
    reply_begin(&queue->reply, upload->request->proto, 0);
    reply_error(&queue->reply, "%s", error);
    fail_upload(queue, upload);
}

static void upload_chunk(struct submit_queue *queue, struct upload *upload)
{
    size_t room = STAGE_HEADS_BYTES + upload_chunk_bytes(queue->replica->cluster);
    struct request *chunk = chunk_request(queue, room);

    if (chunk == NULL) {
        refuse_upload(queue, upload, "OOM the machine has no memory left for this command");
        return;
    }
    upload->to = upload->from;
    upload->n_tries++;
    chunk->chunk_bytes =
        (uint32_t)staged_chunk(&upload->values, &upload->to, (char *)(chunk + 1), room);
    chunk->uploads = true;
    chunk->owner = upload;
    submit_queue_continue(queue, chunk, upload->group);
}

/* ---- the whole ------------------------------------------------------------------------------- */

bool upload_begin(struct submit_queue *queue, const struct call *call, struct request *request,
                  uint32_t group)
{
    const struct cluster *c = queue->replica->cluster;
    struct upload *upload;

    if (c == NULL || !request->logged || !upload_is_large(c, request->bytes)) return false;
    upload = mem_alloc(MEM_CONN, sizeof *upload);
    if (upload == NULL) return false;
    *upload = (struct upload){.request = request, .group = group};
    struct staged *values = &upload->values;
    uint64_t max_bytes = store_max_memory(queue->replica->store);

    if (!walk_values(c, request, values) || !upload_is_large(c, values->bytes)) {
        end_upload(upload);
        return false;
    }
    walk_values(c, request, NULL);
    while (values->id == 0) random_entropy(&values->id, sizeof values->id);
    values->end = (struct staged_cursor){.value = values->n, .offset = values->bytes};
    request->upload = values->id;
    call->session->in_steps = true;
    submit_queue_time(queue, call->now_ms);
    /* Its leader would say the same, after every member had staged all of it. */
    if (max_bytes != 0 && values->bytes > max_bytes)
        refuse_upload(queue, upload, "OOM command not allowed when used memory > 'maxmemory'.");
    else upload_chunk(queue, upload);
    return true;
}

static bool reply_begins(const struct reply *reply, const char *text)
{
    return reply->bytes - reply->start >= strlen(text) &&
           memcmp(reply->at + reply->start, text, strlen(text)) == 0;
}

void upload_done(struct submit_queue *queue, struct request *chunk)
{
    struct upload *upload = chunk->owner;
    uint32_t group = upload->group;

    reply_begin(&queue->reply, upload->request->proto, 0);
    request_reply(chunk, &queue->reply);
    chunk->uploads = false;
    request_free(chunk);
    if (reply_begins(&queue->reply, "+OK")) {
        upload->from = upload->to;
        upload->n_tries = 0;
    } else if (!reply_begins(&queue->reply, "-UNCERTAIN")) {
        fail_upload(queue, upload);
        return;
    }
    if (upload->from.offset == upload->values.bytes)
        submit_queue_continue(queue, end_upload(upload), group);
    else if (upload->n_tries < CHUNK_TRIES) upload_chunk(queue, upload);
    else refuse_upload(queue, upload, "TRYAGAIN leaders were lost while a large value was sent");
}

void upload_forget(struct request *chunk) { request_free(end_upload(chunk->owner)); }
