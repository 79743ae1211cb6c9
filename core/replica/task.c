/* task.c - see task.h. */
#include "core/replica/task.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/command/arguments.h"
#include "core/command/transaction_log.h"
#include "core/replica/cluster_private.h"
#include "core/replica/upload.h"

struct task *task_new(struct lane *lane, const struct call *call, const struct store_key *key)
{
    struct arguments_size size = arguments_size(call);
    size_t bytes = sizeof(struct task) + size.bytes;
    struct task *task = mem_alloc(MEM_CONN, bytes);

    if (task == NULL) return NULL;
    memset(task, 0, sizeof *task);
    task->lane = lane;
    task->command = call->command;
    task->argc = call->argc;
    task->bytes = bytes + size.blob_bytes;
    task->client = call->session->id;
    task->db = call->session->db;
    task->proto = call->session->proto;
    task->no_touch = call->session->no_touch;
    task->silent = call->silent;
    task->argv = (struct slice *)(void *)(task + 1);
    task->blobs = arguments_copy(call, task->argv);
    if (key != NULL) {
        task->key = *key;
        task->key.key.at = task->argv[call->command->first_key].at;
        task->hashed = true;
    }
    return task;
}

struct task *task_said(struct lane *lane, struct reply *reply, bool silent)
{
    struct task *task = mem_zalloc(MEM_CONN, sizeof *task);

    if (task == NULL) return NULL;
    task->lane = lane;
    task->bytes = sizeof *task;
    task->silent = silent;
    task->done = true;
    task_keep_reply(task, reply);
    return task;
}

void task_keep_reply(struct task *task, struct reply *reply)
{
    size_t bytes = reply_waiting(reply);

    if (task->silent && bytes == 0) return;
    if (bytes <= TASK_SAID_BYTES && reply->n_blobs == 0 && !reply->failed) {
        memcpy(task->said, reply->at + reply->start, bytes);
        task->said_bytes = (uint8_t)bytes;
        reply_begin(reply, reply->proto, reply->limit);
        return;
    }
    task->long_reply = mem_zalloc(MEM_BUFFER, sizeof *task->long_reply);
    if (task->long_reply == NULL) return; /* task_reply() says so */
    reply_move_rest(task->long_reply, reply, 0);
}

struct reply task_peek_reply(struct task *task)
{
    if (task->long_reply != NULL) return *task->long_reply;
    return (struct reply){.at = task->said, .bytes = task->said_bytes};
}

static bool task_says(struct task *task, const char *prefix)
{
    const struct reply said = task_peek_reply(task);

    return said.bytes - said.start >= strlen(prefix) &&
           memcmp(said.at + said.start, prefix, strlen(prefix)) == 0;
}

void task_conclude(struct task *task, struct session *session)
{
    static const char ok[] = "+OK\r\n";
    uint64_t version = VERSIONS_NEVER;

    if (!task->concludes) return;
    if (task->transaction != NULL) {
        if (!task_says(task, "*") || task_says(task, "*-1")) METRIC_SET(session->db, task->db);
        return;
    }
    if (task->said_bytes > 3 && task_says(task, ":") &&
        bytes_to_u64(slice_of(task->said + 1, task->said_bytes - 3u), &version)) {
        memcpy(task->said, ok, sizeof ok);
        task->said_bytes = sizeof ok - 1;
    }
    transaction_watch_answer(session, version);
}

void task_reply(struct task *task, struct reply *to)
{
    if (task->silent) return;
    if (task->long_reply != NULL) reply_move_rest(to, task->long_reply, 0);
    else if (task->said_bytes != 0) reply_raw(to, task->said, task->said_bytes);
    else reply_error(to, "OOM the machine has no memory left for this reply");
}

static void drop_long_reply(struct task *task)
{
    if (task->long_reply == NULL) return;
    reply_free(task->long_reply);
    mem_free(MEM_BUFFER, task->long_reply);
    task->long_reply = NULL;
}

void task_take_reply(struct task *task, struct reply *to)
{
    task_reply(task, to);
    drop_long_reply(task);
    task->said_bytes = 0;
}

void task_free(struct task *task)
{
    if (task->part) split_forget(task);
    if (task->uploads) upload_forget(task);
    if (task->foreign) forward_forget(task);
    drop_long_reply(task);
    arguments_drop(task->argc, task->blobs);
    if (task->transaction != NULL) transaction_forget(task->transaction);
    mem_free(MEM_CONN, task);
}
