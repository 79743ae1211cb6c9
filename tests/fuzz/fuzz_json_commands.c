/* This fuzz target runs JSON commands with arbitrary paths and values. Each line of the input is one command: a byte
 * that selects the command and the protocol, and the arguments after the key, separated by tabs. Every command must
 * have one reply and leave a valid document, and an error or a read must change nothing. */
#include "tests/fuzz/json_node.h"

#define INPUT_MAX 1024
#define DOCUMENT_MAX 4096 /* The work that a command may do grows with the document. */
#define ARGS_MAX 12
#define N_READS 8

static const char *const names[] = {
    "JSON.GET",     "JSON.TYPE",      "JSON.STRLEN",    "JSON.ARRLEN",    "JSON.ARRINDEX",  "JSON.OBJLEN",
    "JSON.OBJKEYS", "JSON.RESP",      "JSON.SET",       "JSON.MERGE",     "JSON.DEL",       "JSON.CLEAR",
    "JSON.TOGGLE",  "JSON.NUMINCRBY", "JSON.NUMMULTBY", "JSON.STRAPPEND", "JSON.ARRAPPEND", "JSON.ARRINSERT",
    "JSON.ARRPOP",  "JSON.ARRTRIM",   "JSON.MSET",      "JSON.MGET"};

/* Each argument has its own allocation, so that a sanitizer sees a read beyond it. */
static uint32_t split_arguments(const char *at, const char *end, struct loom_slice *argv)
{
    uint32_t argc = 2;

    for (const char *tab; at < end && argc < ARGS_MAX; at = tab + 1) {
        if ((tab = memchr(at, '\t', (size_t)(end - at))) == NULL) tab = end;
        size_t len = (size_t)(tab - at);

        argv[argc++] = slice_of(memcpy(malloc(len + (len == 0)), at, len), len);
    }
    return argc;
}

/* run_line() returns false if further commands would take too long. */
static bool run_line(const char *at, const char *end)
{
    size_t choice = (uint8_t)(*at - 'A') % 32 % (sizeof names / sizeof *names);
    struct loom_slice argv[ARGS_MAX] = {{names[choice], strlen(names[choice])}, WORD("k")};
    uint32_t argc = split_arguments(at + 1, end, argv);
    char *before = node_document(argv[1]);

    node.session.proto = *at >= 'a' ? 3 : 2;
    node_ask(argc, argv);
    bool is_unchanged = node_has_failed() || choice < N_READS, was_expensive = node_reply_has("too expensive");
    char *after = node_document(argv[1]);
    bool may_continue = !was_expensive && strlen(after) <= DOCUMENT_MAX;

    ASSERT(!is_unchanged || strcmp(before, after) == 0);
    for (uint32_t i = 2; i < argc; i++) {
        ASK(WORD("DEL"), slice_equal(argv[i], argv[1]) ? (struct loom_slice)WORD("other") : argv[i]);
        free((void *)(uintptr_t)argv[i].data);
    }
    free(before);
    free(after);
    return may_continue;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *at = (const char *)data, *end = at + size;

    if (size > INPUT_MAX) return 0;
    ASK(WORD("JSON.SET"), WORD("k"), WORD("$"),
        WORD("{\"a\":[1,2.5,[],[3,{\"a\":\"x\\n\"}]],\"b\":{\"a\":{\"a\":true,\"c\":null},\"é\":\"\"},\"c\":-7}"));
    ASSERT(!node_has_failed());
    for (const char *newline; at < end; at = newline + 1) {
        if ((newline = memchr(at, '\n', (size_t)(end - at))) == NULL) newline = end;
        if (newline > at && !run_line(at, newline)) break;
    }
    ASK(WORD("DEL"), WORD("k"));
    return 0;
}
