/* This file implements the test helpers that memcached_kit.h declares. */
#include "tests/kit/memcached_kit.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct loom_protocol_ops *memcached_ops;

static void memcached_kit_expect(bool holds, const char *problem)
{
    if (holds) return;
    fprintf(stderr, "protocol_memcached: %s\n", problem);
    abort();
}

static void memcached_kit_append(struct memcached_kit_bytes *to, const void *data, size_t len)
{
    if (len == 0) return;
    to->data = realloc(to->data, to->len + len);
    memcached_kit_expect(to->data != NULL, "out of memory");
    memcpy(to->data + to->len, data, len);
    to->len += len;
}

static void memcached_kit_write(struct loom_writer *writer, const void *data, size_t len)
{
    struct memcached_kit *kit = (void *)((char *)writer - offsetof(struct memcached_kit, writer));

    memcached_kit_append(&kit->output, data, len);
}

static void memcached_kit_disconnect(const struct loom_response *response, struct loom_slice reason)
{
    struct memcached_kit *kit = (void *)((char *)response->out - offsetof(struct memcached_kit, writer));

    kit->is_closed = reason.len <= 300;
    memcached_kit_expect(kit->is_closed, "the reason is too long");
}

/* A command is answered when it is submitted, and its note and reply wait here for render(). */
struct memcached_kit_response {
    struct memcached_kit_response *next;
    struct memcached_kit_bytes note, texts[MEMCACHED_KIT_VALUES_MAX];
    struct loom_reply_item items[MEMCACHED_KIT_VALUES_MAX];
    size_t n_items;
};

static void memcached_kit_queue(struct memcached_kit *kit, uint32_t argc, const struct loom_slice *argv,
                                struct loom_slice note)
{
    struct memcached_kit_response *r = calloc(1, sizeof *r), **last = &kit->queue;

    memcached_kit_append(&r->note, note.data, note.len);
    for (size_t i = 0; i < note.len; i++) kit->notes_hash = kit->notes_hash * 1000003 + (uint8_t)note.data[i];
    r->n_items = argc > 0 ? kit->answer(kit, argc, argv, r->items) : 0;
    for (size_t i = 0; i < r->n_items; i++) {
        memcached_kit_append(&r->texts[i], r->items[i].text.data, r->items[i].text.len);
        if (r->items[i].text.len > 0) r->items[i].text.data = r->texts[i].data;
    }
    while (*last != NULL) last = &(*last)->next;
    *last = r;
}

static void memcached_kit_follow_up(struct loom_requests *requests, uint32_t argc, const struct loom_slice *argv,
                                    struct loom_slice note)
{
    memcached_kit_queue((void *)((char *)requests - offsetof(struct memcached_kit, follow_ups)), argc, argv, note);
}

/* Made-up replies can lead to an endless chain of follow-ups, so the kit cuts a chain off. */
static void memcached_kit_submit(struct loom_requests *requests, uint32_t argc, const struct loom_slice *argv,
                                 struct loom_slice note)
{
    struct memcached_kit *kit = (void *)requests;

    memcached_kit_expect(++kit->n_submits <= LOOM_PROTOCOL_SUBMITS_MAX, "too many submits");
    if (!kit->is_closed) memcached_kit_queue(kit, argc, argv, note);
    for (unsigned n = 0; kit->queue != NULL && !kit->delays_replies; n++) {
        struct memcached_kit_response *r = kit->queue;

        kit->queue = r->next;
        if (!kit->is_closed && n < 32)
            memcached_ops->render(kit->self, kit->state,
                                  &(struct loom_response){sizeof(struct loom_response),
                                                          {r->note.data, r->note.len},
                                                          r->n_items,
                                                          r->items,
                                                          &kit->writer,
                                                          &kit->follow_ups,
                                                          memcached_kit_disconnect});
        for (size_t i = 0; i < r->n_items; i++) free(r->texts[i].data);
        free(r->note.data);
        free(r);
    }
}

void *memcached_kit_option(struct memcached_kit *kit, const char *key)
{
    const struct loom_option *option = memcached_ops->options;

    while (strcmp(option->key, key) != 0) option++;
    return (char *)kit->self + option->offset;
}

void memcached_kit_open(struct memcached_kit *kit)
{
    if (memcached_ops == NULL) {
        const char *build = getenv("LOOM_BUILD_DIR");
        const struct loom_plugin *(*entry)(void);
        char path[4096];

        memcached_kit_expect(build != NULL, "LOOM_BUILD_DIR is not set");
        snprintf(path, sizeof path, "%s/plugins/protocol_memcached.so", build);
        void *file = dlopen(path, RTLD_NOW);

        memcached_kit_expect(file != NULL, path);
        *(void **)&entry = dlsym(file, LOOM_PLUGIN_ENTRY);
        memcached_ops = entry()->descriptors[0].ops;
    }
    *kit = (struct memcached_kit){.requests = {sizeof kit->requests, true, .submit = memcached_kit_submit},
                                  .follow_ups = {sizeof kit->follow_ups, .submit = memcached_kit_follow_up},
                                  .writer = {sizeof kit->writer, memcached_kit_write},
                                  .self = calloc(1, memcached_ops->instance_size),
                                  .state = calloc(1, memcached_ops->state_size)};
    *(uint64_t *)memcached_kit_option(kit, "max_item_size") = MEMCACHED_KIT_ITEM_MAX_BYTES;
}

void memcached_kit_close(struct memcached_kit *kit)
{
    free(kit->input.data);
    free(kit->output.data);
    free(kit->self);
    free(kit->state);
}

void memcached_kit_send(struct memcached_kit *kit, const void *data, size_t len, size_t piece_bytes)
{
    struct memcached_kit_bytes *input = &kit->input;

    for (size_t sent = 0, piece; sent < len && !kit->is_closed; sent += piece) {
        size_t used = 0;

        piece = len - sent < piece_bytes ? len - sent : piece_bytes;
        memcached_kit_append(input, (const char *)data + sent, piece);
        for (int64_t n = 1; n > 0 && used < input->len && !kit->is_closed; used += n > 0 ? (size_t)n : 0) {
            kit->n_submits = 0;
            n = memcached_ops->parse(kit->self, kit->state, (struct loom_slice){input->data + used, input->len - used},
                                     &kit->requests);
            memcached_kit_expect(n <= (int64_t)(input->len - used), "consumed more than the input");
            memcached_kit_expect(n != 0 || kit->n_submits == 0, "submitted an incomplete request");
            memcached_kit_expect(!kit->requests.waits, "waits although every note has been rendered");
            kit->is_closed |= n < 0;
        }
        input->len -= used;
        memmove(input->data, input->data + used, input->len);
        memcached_kit_expect(kit->is_closed || input->len < 16384, "waits for an unbounded request");
    }
}

/* ---- fuzzing --------------------------------------------------------------------------------- */

struct memcached_fuzz {
    struct memcached_kit kit; /* This member must be first: memcached_fuzz_answer() casts its address. */
    const uint8_t *choices;
    struct loom_slice requests;
    uint32_t n_commands;
};

/* memcached_fuzz_answer() takes a plausible reply, and may replace one of its values. */
static size_t memcached_fuzz_answer(struct memcached_kit *kit, uint32_t argc, const struct loom_slice *argv,
                                    struct loom_reply_item *items)
{
    static const char *const replies[][9] = {{"_"},
                                             {"+OK"},
                                             {"+NOT_FOUND"},
                                             {"+NOT_STORED"},
                                             {"+EXISTS"},
                                             {":"},
                                             {"$18446744073709551615"},
                                             {"$maxmemory:1\r\nio_threads:\r\neviction_policy:none\r\nprocess_id:\n"},
                                             {"-OOM x"},
                                             {"-NOAUTH x"},
                                             {"-NOTNUMERIC x"},
                                             {"-ERR unknown command 'MC.GET'"},
                                             {"*", "$data", ":"},
                                             {"*", "$", ":", "$1"},
                                             {"*", "$12", ":", "$18446744073709551615", ":", "+ZXW"},
                                             {"*", ":", ":", "$1", ":", "+N"},
                                             {"*", "$0", "*", "$a", "$ \xff"},
                                             {"*", "$7", "*", "$key"},
                                             {"*", "$12", ":", "$1", ":", "+X", ":", ":"},
                                             {"-NOPERM x"}};
    struct memcached_fuzz *fuzz = (void *)kit;
    const uint8_t *choice = fuzz->choices + fuzz->n_commands++ % 3 * 2;
    size_t n = 0;

    for (uint32_t i = 0; i < argc; i++) /* The sanitizer checks that every argument is readable. */
        if (argv[i].len > 0) kit->notes_hash += argv[i].data[argv[i].len - 1] == '\n';
    for (const char *const *value = replies[choice[0] % 16 + (choice[0] % 16 >= 12 && choice[1] >> 6 == 1 ? 4 : 0)];
         *value != NULL; value++)
        items[n++] = (struct loom_reply_item){
            **value, choice[0] & 16 ? INT64_MAX : -(choice[0] >> 5 & 1), {*value + 1, strlen(*value + 1)}};
    size_t replaced = choice[1] % 8, len = (size_t)1 << (choice[0] >> 6) * 4;

    if (replaced >= n) return n;
    if (len > fuzz->requests.len) len = fuzz->requests.len;
    items[replaced].kind = "$+-:_*,%"[choice[1] >> 3 & 7];
    items[replaced].text = (struct loom_slice){fuzz->requests.data + fuzz->requests.len - len, len};
    return n - (n > 1 && choice[1] >= 192);
}

struct memcached_kit_bytes memcached_kit_fuzz(const uint8_t *data, size_t size)
{
    struct loom_slice requests = {(const char *)data + MEMCACHED_KIT_FUZZ_HEAD_BYTES,
                                  size - MEMCACHED_KIT_FUZZ_HEAD_BYTES};
    struct memcached_fuzz runs[2];

    for (size_t i = 0; i < 2; i++) {
        runs[i] = (struct memcached_fuzz){.choices = data + 2, .requests = requests};
        memcached_kit_open(&runs[i].kit);
        runs[i].kit.answer = memcached_fuzz_answer;
        runs[i].kit.requests.is_authenticated = data[1] != '?';
        memcached_kit_send(&runs[i].kit, requests.data, requests.len, i == 0 ? size : data[0] % 48u + 1);
    }
    memcached_kit_expect(runs[0].kit.notes_hash == runs[1].kit.notes_hash &&
                             runs[0].kit.is_closed == runs[1].kit.is_closed,
                         "the result depends on how the input is split");
    struct memcached_kit_bytes output = runs[0].kit.output;

    runs[0].kit.output.data = NULL;
    for (size_t i = 0; i < 2; i++) memcached_kit_close(&runs[i].kit);
    return output;
}
