/* This file verifies a hash chain of the audit log from its oldest line to its newest. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/audit/chain.h"

static int verify_line(struct chain_reader *reader, struct loom_slice line, struct error *error)
{
    char prev[CHAIN_DIGEST_BYTES + 1];
    struct chain_head head;
    int rc = chain_parse(reader->chain, reader->key, line, &head, prev, error);

    if (rc != 0) return rc;
    if (reader->oldest != 0 && head.seq != reader->head.seq + 1)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log sequence broken: seq %" PRIu64 " follows %" PRIu64
                         ", so lines were removed, added or reordered",
                         head.seq, reader->head.seq);
    if (reader->oldest != 0 && strcmp(prev, reader->head.digest) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log hash chain broken: the \"prev\" field does not match the "
                         "digest of the preceding line");
    if (head.seq == reader->anchor.seq && strcmp(head.digest, reader->anchor.digest) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log anchor mismatch: the digest differs from the anchor, so this "
                         "line or an earlier one was rewritten");
    if (reader->oldest == 0) reader->oldest = head.seq;
    reader->head = head;
    return 0;
}

int chain_read(struct chain_reader *reader, const char *name, FILE *file, struct error *error)
{
    char line[CHAIN_LINE_BYTES];
    uint64_t number = 1;
    size_t n = 0;
    int rc = 0;

    if (reader->torn_bytes != 0)
        return error_set(
            error, LOOM_E_CORRUPT,
            "audit log file truncated: the file before %.300s ends in the middle of a line", name);
    reader->n_files++;
    for (int c; rc == 0 && (c = getc_unlocked(file)) != EOF;) {
        if (c != '\n' && n == sizeof line - 1) {
            rc = error_set(error, LOOM_E_CORRUPT,
                           "invalid audit log line: the maximum line length is exceeded");
        } else if (c != '\n') {
            line[n++] = (char)c;
        } else if ((rc = verify_line(reader, slice_of(line, n), error)) == 0) {
            number++;
            n = 0;
        }
    }
    if (rc == 0 && ferror(file))
        rc = error_set(error, LOOM_E_IO, "cannot read audit log file: %s", strerror(errno));
    if (rc != 0) error_wrap(error, "%.300s:%" PRIu64, name, number);
    reader->torn_bytes = n;
    return rc;
}

int chain_read_end(const struct chain_reader *reader, struct error *error)
{
    const char *name = chain_name(reader->chain);

    if (reader->oldest == 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log is empty: chain %s has no files or no lines", name);
    if (!reader->is_partial && reader->oldest > reader->head.first)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log lines are missing: chain %s lacks seq %" PRIu64 " to %" PRIu64
                         ", which were not removed by rotation",
                         name, reader->head.first, reader->oldest - 1);
    if (reader->anchor.seq > reader->head.seq)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log truncated: chain %s ends at seq %" PRIu64
                         ", but the anchor refers to seq %" PRIu64,
                         name, reader->head.seq, reader->anchor.seq);
    if (reader->anchor.seq != 0 && reader->anchor.seq < reader->oldest)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log anchor is too old: chain %s begins at seq %" PRIu64
                         ", but the anchor refers to seq %" PRIu64 ". Use a newer anchor",
                         name, reader->oldest, reader->anchor.seq);
    return 0;
}

int chain_verify(struct chain_reader *reader, const char *dir, struct error *error)
{
    char path[PATH_MAX];
    uint64_t *files = NULL;
    size_t n = 0;
    int rc = chain_list(dir, reader->chain, &files, &n, error);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        FILE *file = fopen(chain_path(dir, reader->chain, files[i], path), "re");

        if (file == NULL) {
            rc = error_set(error, LOOM_E_IO, "cannot open audit log file %.300s: %s", path,
                           strerror(errno));
            break;
        }
        rc = chain_read(reader, path, file, error);
        fclose(file);
    }
    mem_free(MEM_OTHER, files);
    return rc != 0 ? rc : chain_read_end(reader, error);
}
