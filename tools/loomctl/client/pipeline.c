/* This file implements the pipelines of pipeline.h. */
#include "tools/loomctl/client/pipeline.h"

static void append_header(struct text *wire, char kind, size_t n)
{
    char line[24] = {kind};
    size_t bytes = 1 + bytes_from_u64(line + 1, n);

    line[bytes++] = '\r';
    line[bytes++] = '\n';
    text_add_bytes(wire, line, bytes);
}

static void append_words(struct text *wire, size_t n_words, const struct loom_slice *words)
{
    for (size_t i = 0; i < n_words; i++) {
        append_header(wire, '$', words[i].len);
        text_add_bytes(wire, words[i].data, words[i].len);
        text_add_bytes(wire, "\r\n", 2);
    }
}

void resp_append(struct text *wire, size_t n_words, const struct loom_slice *words)
{
    append_header(wire, '*', n_words);
    append_words(wire, n_words, words);
}

void pipeline_add(struct pipeline *pipeline, size_t n_words, const struct loom_slice *words)
{
    resp_append(&pipeline->wire, n_words, words);
    pipeline->n_commands++;
}

void pipeline_add_encoded(struct pipeline *pipeline, struct loom_slice command)
{
    text_add_bytes(&pipeline->wire, command.data, command.len);
    pipeline->n_commands++;
}

void pipeline_add_fields(struct pipeline *pipeline, size_t n_head, const struct loom_slice *head,
                         const redisReply *array, size_t step)
{
    append_header(&pipeline->wire, '*', n_head + array->elements / step);
    append_words(&pipeline->wire, n_head, head);
    for (size_t i = 0; i + step <= array->elements; i += step)
        append_words(&pipeline->wire, 1, (struct loom_slice[]){bulk_of(array->element[i])});
    pipeline->n_commands++;
}

static void free_replies(struct pipeline *pipeline)
{
    redisReply **replies = (void *)pipeline->replies.at;

    for (size_t i = 0; i < pipeline->replies.used / sizeof(void *); i++)
        freeReplyObject(replies[i]);
    pipeline->replies.used = 0;
}

int pipeline_run(struct pipeline *pipeline, struct link *link, struct error *error)
{
    const size_t n = pipeline->n_commands;

    free_replies(pipeline);
    pipeline->refused = n;
    if (n == 0) return 0;
    redisReply **replies = (void *)text_extend(&pipeline->replies, n * sizeof(void *));

    if (replies != NULL) memset(replies, 0, n * sizeof(void *));
    if (replies == NULL || pipeline->wire.failed)
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    int rc = link_send_raw(link, text_bytes(&pipeline->wire), error);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        rc = link_receive_any(link, &replies[i], error);
        if (rc == 0 && replies[i]->type == REDIS_REPLY_ERROR && pipeline->refused == n)
            pipeline->refused = i;
    }
    if (rc != 0 || pipeline->refused == n) return rc;
    rc = link_refused(link, replies[pipeline->refused], error);
    return link->refusal & REFUSAL_TEMPORARY ? (error->code = LOOM_E_IO) : rc;
}

redisReply *pipeline_take(struct pipeline *pipeline, size_t i)
{
    redisReply **replies = (void *)pipeline->replies.at, *reply = replies[i];

    replies[i] = NULL;
    return reply;
}

void pipeline_clear(struct pipeline *pipeline)
{
    free_replies(pipeline);
    text_free(&pipeline->replies);
    text_free(&pipeline->wire);
    *pipeline = (struct pipeline){0};
}

bool resp_is_scan_page(const redisReply *reply, uint64_t *ret_cursor)
{
    return reply->elements == 2 && reply->element[1]->type == REDIS_REPLY_ARRAY &&
           bytes_to_u64(bulk_of(reply->element[0]), ret_cursor);
}
