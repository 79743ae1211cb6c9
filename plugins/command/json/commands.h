/* This header declares what the files of the JSON.* commands share. Replies, and the error texts
 * that clients may look for, are those of Redis. job.h describes errors and ownership. */
#ifndef PLUGINS_COMMAND_JSON_COMMANDS_H
#define PLUGINS_COMMAND_JSON_COMMANDS_H

#include "path.h"

#define DOC_NO_KEY "ERR could not perform this operation on a key that doesn't exist"

extern const struct loom_type doc_type;
extern const struct loom_command doc_read_commands[], doc_write_commands[];

/* This struct is a value that a client has sent, in its stored form. */
struct doc_input {
    struct loom_slice text;
    uint32_t depth;
};

/* doc_parse_input() converts one JSON text. */
bool doc_parse_input(struct doc_job *job, struct loom_slice text, struct doc_input *ret);

/* doc_parse_path() compiles argument `arg`, or the legacy root path if the command is shorter. */
bool doc_parse_path(struct doc_job *job, uint32_t arg, struct jsonpath *ret);

/* doc_load() finds the document of a key, which is empty if the key does not exist. If `is_first`
 * is true, the job gains the steps for its size; a key that is named twice must count once. */
bool doc_load(struct doc_job *job, uint32_t key, bool is_first, struct loom_slice *ret);

/* doc_fail_path() fails with the error for a legacy path without a match, followed by `suffix`. */
bool doc_fail_path(struct doc_job *job, const struct jsonpath *path, const char *suffix);

/* doc_fail_type() fails with the error for a value that does not have the expected type. */
bool doc_fail_type(struct doc_job *job, const char *expected, struct doc_node *found);

/* doc_reply_number() writes an integer or a double. */
void doc_reply_number(struct loom_call *call, struct loom_slice text);

/* doc_string_bytes() returns the length of a string in bytes of UTF-8. */
int64_t doc_string_bytes(struct doc_job *job, struct doc_node *string);

#endif
