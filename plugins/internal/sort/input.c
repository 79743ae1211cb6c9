/* This file implements the reading of SORT's input that sort.h describes. */
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/command/execute.h"
#include "core/command/session.h"
#include "core/protocol/reply_reader.h"
#include "core/store/logged.h"
#include "core/store/types.h"
#include "plugins/internal/sort/sort.h"

#define POLL_LOOKUPS 256u /* SORT polls for a timeout after this many patterns. */
#define WORD(text) {text, sizeof text - 1}

bool input_fail(struct sort_input *s, const char *text)
{
    reply_rewind(s->call->reply, s->reply_start);
    if (text == NULL) call_failed(s->call, LOOM_E_NOMEM);
    else reply_error(s->call->reply, "%s", text);
    return false;
}

/* input_key() resolves a key name, and fails unless the key is in a locked partition. */
static bool input_key(struct sort_input *s, struct loom_slice name, struct store_key *ret)
{
    const struct call *call = s->call;

    if (name.len > STORE_KEY_MAX) return input_fail(s, "ERR key is too long");
    store_key_make(call->store, name, call->session->db, ret);
    if (call->n_partitions != 0 && !s->has_left_slot &&
        ret->slot != store_slot(call->store, call->argv[1], call->session->db)) {
        s->has_left_slot = true;
        store_note_cross_slot(call->store, call->session->db, call->command->name, call->now_ms);
    }
    if (ret->partition->index >= call_first(call) && ret->partition->index < call_end(call))
        return true;
    return input_fail(s, "ERR SORT cannot access a key in a different Raft group than the sorted "
                         "key: give both keys the same {hash tag}");
}

static bool input_is(loom_entry *e, const char *type_name)
{
    const struct loom_type *type = value_type(e);

    return type != NULL && slice_equal_text(types_id(type), type_name);
}

/* input_run() runs a nested command on one key. The reply is contiguous, because the plugin API
 * copies values into it. */
static bool input_run(struct sort_input *s, const struct store_key *key, uint32_t argc,
                      const struct loom_slice *argv, struct reply *to)
{
    struct call call = *s->call;
    uint64_t n_nomem = call.executor->n_nomem;

    call.command = command_find(argv[0]);
    call.argc = argc;
    call.argv = argv;
    call.blobs = NULL;
    call.keys = key;
    call.n_keys = 1;
    call.reply = to;
    call.locked = call.detached = call.suppress_events = true;
    reply_begin(to, 2, 0);
    execute_locked(call.executor, &call);
    if (to->failed != REPLY_NO_FAILURE || call.executor->n_nomem != n_nomem)
        return input_fail(s, NULL);
    if (to->at[0] != '-') return true;
    to->at[to->bytes - 2] = '\0';
    return input_fail(s, to->at + 1);
}

/* take_bulk() parses one RESP2 bulk string. For a null, the result's `at` is NULL. */
static struct loom_slice take_bulk(struct loom_slice *rest)
{
    const struct reply_token bulk = reply_read(rest);

    ASSERT(reply_token_is_valid(bulk));
    return bulk.type == '_' ? slice_of(NULL, 0) : bulk.text;
}

bool input_open(struct sort_input *s, struct call *call)
{
    static const struct {
        const char *type;
        struct loom_slice command;
        uint32_t argc;
    } readers[] = {[INPUT_LIST] = {"list", WORD("lrange"), 4},
                   [INPUT_SET] = {"set", WORD("smembers"), 2},
                   [INPUT_SORTED_SET] = {"zset", WORD("zrange"), 4}};
    struct store_key key;

    *s = (struct sort_input){.call = call, .reply_start = call->reply->bytes};
    if (!input_key(s, call->argv[1], &key)) return false;
    loom_entry *e = partition_find(&key, STORE_PEEK);

    if (e == NULL) return true;
    for (enum input_kind kind = INPUT_LIST; kind <= INPUT_SORTED_SET; kind++)
        if (input_is(e, readers[kind].type)) s->kind = kind;
    if (s->kind == INPUT_NONE) return input_fail(s, CALL_WRONGTYPE);
    const struct loom_slice argv[] = {readers[s->kind].command, call->argv[1], WORD("0"),
                                      WORD("-1")};

    if (!input_run(s, &key, readers[s->kind].argc, argv, &s->elements)) return false;
    s->next = (struct loom_slice){s->elements.at, s->elements.bytes};
    s->n_elements = reply_read(&s->next).n_elements;
    return true;
}

void input_close(struct sort_input *s)
{
    value_release(&s->view);
    reply_free(&s->elements);
    reply_free(&s->nested_reply);
    mem_free(MEM_BUFFER, s->name);
}

struct loom_slice input_next(struct sort_input *s) { return take_bulk(&s->next); }

/* input_read() reads a string value, or a hash field if field.data is not NULL. */
static bool input_read(struct sort_input *s, struct loom_slice name, struct loom_slice field,
                       struct loom_slice *ret)
{
    struct store_key key;

    if (!input_key(s, name, &key)) return false;
    loom_entry *e = partition_find(&key, field.data == NULL ? STORE_READ : STORE_PEEK);

    if (e == NULL || !(field.data == NULL ? call_is_string(e) : input_is(e, "hash"))) return true;
    if (field.data == NULL) {
        int rc = value_read(key.partition, e, &s->view);

        if (rc != 0) return input_fail(s, rc == LOOM_E_IO ? CALL_IOERR : NULL);
        *ret = slice_of(s->view.bytes > 0 ? s->view.at : "", s->view.bytes);
        return true;
    }
    if (!input_run(s, &key, 3, (struct loom_slice[]){WORD("hget"), name, field}, &s->nested_reply))
        return false;
    *ret = take_bulk(&(struct loom_slice){s->nested_reply.at, s->nested_reply.bytes});
    return true;
}

bool input_lookup(struct sort_input *s, struct loom_slice pattern, struct loom_slice element,
                  struct loom_slice *ret)
{
    const char *star = memchr(pattern.data, '*', pattern.len), *end = pattern.data + pattern.len;
    struct loom_slice field = {NULL, 0};

    if (++s->n_lookups % POLL_LOOKUPS == 0 && unit_poll() != UNIT_RUNS) return false;
    value_release(&s->view);
    s->view = (struct value_view){0};
    *ret = slice_is(pattern, "#") ? element : field;
    if (star == NULL) return true;
    const char *arrow = memmem(star, (size_t)(end - star), "->", 2);

    if (arrow != NULL && arrow + 2 < end) {
        field = slice_of(arrow + 2, (size_t)(end - arrow - 2));
        end = arrow;
    }
    size_t before = (size_t)(star - pattern.data), after = (size_t)(end - star - 1);

    if (before + element.len + after > STORE_KEY_MAX) return true;
    if (s->name == NULL && (s->name = mem_alloc(MEM_BUFFER, STORE_KEY_MAX)) == NULL)
        return input_fail(s, NULL);
    memcpy(s->name, pattern.data, before);
    memcpy(s->name + before, element.data, element.len);
    memcpy(s->name + before + element.len, star + 1, after);
    return input_read(s, slice_of(s->name, before + element.len + after), field, ret);
}

bool input_restore(struct sort_input *s, struct loom_slice key, struct loom_slice payload)
{
    const struct loom_slice restore[] = {WORD("restore"), key, WORD("0"), payload, WORD("replace")};
    const struct loom_slice del[] = {WORD("del"), key};
    struct store_key made;

    if (!input_key(s, key, &made)) return false;
    if (payload.len == 0) return input_run(s, &made, 2, del, &s->nested_reply);
    if (!input_run(s, &made, 5, restore, &s->nested_reply)) return false;
    observer_event(&made, LOOM_EVENT_LIST, "sortstore");
    return true;
}
