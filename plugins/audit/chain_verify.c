/* This file verifies a hash chain of the audit log from its oldest line to its newest. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/audit/chain.h"

static int verify_line(struct chain_reader *reader, struct slice line, struct error *error)
{
    char prev[CHAIN_SEAL_BYTES + 1];
    struct chain_head head;
    int rc = chain_parse(reader->chain, reader->key, line, &head, prev, error);

    if (rc != 0) return rc;
    if (reader->oldest != 0 && head.seq != reader->head.seq + 1)
        return error_set(error, LOOM_E_CORRUPT,
                         "seq %" PRIu64 " follows %" PRIu64 ": lines were removed, added or moved",
                         head.seq, reader->head.seq);
    if (reader->oldest != 0 && strcmp(prev, reader->head.seal) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "it was written after another line than the one that stands before it");
    if (head.seq == reader->anchor.seq && strcmp(head.seal, reader->anchor.seal) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "the anchor has another seal: the chain was rewritten here or before");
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
        return error_set(error, LOOM_E_CORRUPT, "%.300s: the file before it ends within a line",
                         name);
    reader->n_files++;
    for (int c; rc == 0 && (c = getc_unlocked(file)) != EOF;) {
        if (c != '\n' && n == sizeof line - 1) {
            rc = error_set(error, LOOM_E_CORRUPT, "it is longer than any line that is written");
        } else if (c != '\n') {
            line[n++] = (char)c;
        } else if ((rc = verify_line(reader, slice_of(line, n), error)) == 0) {
            number++;
            n = 0;
        }
    }
    if (rc == 0 && ferror(file))
        rc = error_set(error, LOOM_E_IO, "cannot be read: %s", strerror(errno));
    if (rc != 0) error_wrap(error, "%.300s:%" PRIu64, name, number);
    reader->torn_bytes = n;
    return rc;
}

int chain_read_end(const struct chain_reader *reader, struct error *error)
{
    const char *name = chain_name(reader->chain);

    if (reader->oldest == 0)
        return error_set(error, LOOM_E_CORRUPT, "the chain %s has no line, or no file", name);
    if (!reader->is_part && reader->oldest > reader->head.first)
        return error_set(error, LOOM_E_CORRUPT,
                         "the chain %s lacks seq %" PRIu64 " to %" PRIu64
                         ", which the node has not removed",
                         name, reader->head.first, reader->oldest - 1);
    if (reader->anchor.seq > reader->head.seq)
        return error_set(error, LOOM_E_CORRUPT,
                         "the chain %s ends at seq %" PRIu64 ", the anchor is of %" PRIu64
                         ": its end was cut off",
                         name, reader->head.seq, reader->anchor.seq);
    if (reader->anchor.seq != 0 && reader->anchor.seq < reader->oldest)
        return error_set(error, LOOM_E_CORRUPT,
                         "the chain %s begins at seq %" PRIu64 ", after the anchor's %" PRIu64
                         ": that vouches for nothing here",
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
            rc = error_set(error, LOOM_E_IO, "%.300s: cannot be read: %s", path, strerror(errno));
            break;
        }
        rc = chain_read(reader, path, file, error);
        fclose(file);
    }
    mem_free(MEM_OTHER, files);
    return rc != 0 ? rc : chain_read_end(reader, error);
}
