/* This fuzz target tests the parser of forwarded commands (plugins/internal/wal/records/forward_record.h). Any input
 * must be read to its end, or produce an error message. Every argument must lie inside the input. */
#include "plugins/internal/wal/records/forward_record.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_arguments(const struct record *record, struct loom_slice input)
{
    for (uint32_t i = 0; i < record->argc; i++)
        ASSERT(record->argv[i].data >= input.data &&
               record->argv[i].len <= (size_t)(input.data + input.len - record->argv[i].data));
}

static int read_transaction(struct record_reader *r, uint32_t n_watched, struct loom_slice input, struct error *error)
{
    struct record inner;
    struct loom_slice key;
    uint64_t version;
    uint32_t n = 0;
    uint8_t db;
    int rc = 0;

    while (rc >= 0 && n_watched-- > 0) rc = record_read_watched(r, &db, &key, &version, error);
    if (rc >= 0) rc = record_read_count(r, &n, error);
    while (rc >= 0 && n-- > 0)
        if ((rc = record_read_inner(r, &inner, error)) >= 0) check_arguments(&inner, input);
    return rc < 0 ? rc : 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct loom_slice input = slice_of(data, size);
    struct record_reader reader = {0};
    struct error error = {0};
    struct record record;
    int rc = 0;

    record_read_begin(&reader, input);
    while (rc == 0 && (rc = record_read(&reader, &record, &error)) == 1) {
        if (record.kind == RECORD_COMMAND) check_arguments(&record, input);
        rc = record.kind == RECORD_EXEC ? read_transaction(&reader, record.n_watched, input, &error) : 0;
    }
    ASSERT(rc == 0 || (rc == LOOM_E_CORRUPT && error.text[0] != '\0'));
    record_reader_free(&reader);
    return 0;
}
