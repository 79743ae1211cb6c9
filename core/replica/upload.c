/* upload.c - see upload.h. */
#include "core/replica/upload.h"

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/command/transaction.h"
#include "core/replica/cluster_private.h"
#include "core/replica/protocol.h"

#define CHUNK_BYTES (512u << 10)
#define LARGE_CHUNKS 4u        /* less is not worth the round trips */
#define VALUES_PER_CHUNK 1024u /* at most: smaller ones stay in their command */
#define CHUNK_TRIES 3u

struct upload {
    struct task *task;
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

/* ---- the values of a task -------------------------------------------------------------------- */

/* A task is walked twice, so that it stays as it is unless all of its values could be listed. */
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

static bool walk_values(const struct cluster *c, struct task *task, struct staged *list)
{
    struct value_walk walk = {.list = list,
                              .above_bytes = upload_chunk_bytes(c) / VALUES_PER_CHUNK};

    if (task->transaction == NULL)
        walk_command(&walk, task->command, task->argc, task->argv, task->blobs);
    else
        for (struct queued *q = stage_next_write(task->transaction->first); q != NULL;
             q = stage_next_write(q->next))
            walk_command(&walk, q->command, q->argc, q->argv, q->blobs);
    return !walk.failed;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* chunk_task - with room for the chunk behind it. */
static struct task *chunk_task(struct lane *lane, size_t room)
{
    struct task *task = mem_alloc(MEM_CONN, sizeof *task + room);

    if (task == NULL) return NULL;
    *task = (struct task){.lane = lane,
                          .bytes = sizeof *task + room,
                          .chunk_bytes = (uint32_t)room,
                          .logged = true,
                          .proto = 2};
    return task;
}

struct task *upload_task(struct lane *lane, struct slice chunk)
{
    struct task *task = chunk_task(lane, chunk.bytes);

    if (task != NULL) memcpy(task + 1, chunk.at, chunk.bytes);
    return task;
}

struct task *upload_abort(struct lane *lane, const struct task *task)
{
    char head[STAGE_HEADS_BYTES] = {0};
    struct pack p = pack_into(head, sizeof head);
    struct task *chunk;

    if (task->upload == 0) return NULL;
    pack_u64(&p, task->upload);
    pack_u64(&p, 0);
    pack_u64(&p, UINT64_MAX); /* an offset that leaves a gap ends an upload */
    chunk = upload_task(lane, slice_of(head, sizeof head));
    if (chunk == NULL) return NULL;
    task_in_group(chunk, group_of_partition(lane->replica, task->first_partition));
    lane_count(lane, chunk);
    return chunk;
}

bool upload_encode(const struct task *task, struct record_buffer *b)
{
    if (task->upload != 0) record_upload(b, task->upload);
    if (task->chunk_bytes != 0) record_chunk(b, task_chunk(task));
    return task->chunk_bytes != 0;
}

/* end_upload - its task is the caller's. */
static struct task *end_upload(struct upload *upload)
{
    struct task *task = upload->task;

    staged_clear(&upload->values);
    mem_free(MEM_CONN, upload);
    return task;
}

/* fail_upload - the command is not carried out, for the reason that is in the lane's reply.  What
 * has been staged of it expires. */
static void fail_upload(struct lane *lane, struct upload *upload)
{
    struct task *task = end_upload(upload);

    task_keep_reply(task, &lane->reply);
    lane_count(lane, task);
    lane_deliver(lane, task);
}

static void refuse_upload(struct lane *lane, struct upload *upload, const char *error)
{
    reply_begin(&lane->reply, upload->task->proto, 0);
    reply_error(&lane->reply, "%s", error);
    fail_upload(lane, upload);
}

static void upload_chunk(struct lane *lane, struct upload *upload)
{
    size_t room = STAGE_HEADS_BYTES + upload_chunk_bytes(lane->replica->cluster);
    struct task *chunk = chunk_task(lane, room);

    if (chunk == NULL) {
        refuse_upload(lane, upload, "OOM the machine has no memory left for this command");
        return;
    }
    upload->to = upload->from;
    upload->n_tries++;
    chunk->chunk_bytes =
        (uint32_t)staged_chunk(&upload->values, &upload->to, (char *)(chunk + 1), room);
    chunk->uploads = true;
    chunk->owner = upload;
    lane_continue(lane, chunk, upload->group);
}

/* ---- the whole ------------------------------------------------------------------------------- */

bool upload_begin(struct lane *lane, const struct call *call, struct task *task, uint32_t group)
{
    const struct cluster *c = lane->replica->cluster;
    struct upload *upload;

    if (c == NULL || !task->logged || !upload_is_large(c, task->bytes)) return false;
    upload = mem_alloc(MEM_CONN, sizeof *upload);
    if (upload == NULL) return false;
    *upload = (struct upload){.task = task, .group = group};
    struct staged *values = &upload->values;
    uint64_t max_bytes = store_max_memory(lane->replica->store);

    if (!walk_values(c, task, values) || !upload_is_large(c, values->bytes)) {
        end_upload(upload);
        return false;
    }
    walk_values(c, task, NULL);
    while (values->id == 0) random_entropy(&values->id, sizeof values->id);
    values->end = (struct staged_cursor){.value = values->n, .offset = values->bytes};
    task->upload = values->id;
    call->session->in_steps = true;
    lane_time(lane, call->now_ms);
    /* Its leader would say the same, after every member had staged all of it. */
    if (max_bytes != 0 && values->bytes > max_bytes)
        refuse_upload(lane, upload, "OOM command not allowed when used memory > 'maxmemory'.");
    else upload_chunk(lane, upload);
    return true;
}

static bool reply_begins(const struct reply *reply, const char *text)
{
    return reply->bytes - reply->start >= strlen(text) &&
           memcmp(reply->at + reply->start, text, strlen(text)) == 0;
}

void upload_done(struct lane *lane, struct task *chunk)
{
    struct upload *upload = chunk->owner;
    uint32_t group = upload->group;

    reply_begin(&lane->reply, upload->task->proto, 0);
    task_reply(chunk, &lane->reply);
    chunk->uploads = false;
    task_free(chunk);
    if (reply_begins(&lane->reply, "+OK")) {
        upload->from = upload->to;
        upload->n_tries = 0;
    } else if (!reply_begins(&lane->reply, "-UNCERTAIN")) {
        fail_upload(lane, upload);
        return;
    }
    if (upload->from.offset == upload->values.bytes) lane_continue(lane, end_upload(upload), group);
    else if (upload->n_tries < CHUNK_TRIES) upload_chunk(lane, upload);
    else refuse_upload(lane, upload, "TRYAGAIN leaders were lost while a large value was sent");
}

void upload_forget(struct task *chunk) { task_free(end_upload(chunk->owner)); }
