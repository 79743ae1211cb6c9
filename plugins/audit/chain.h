/* chain.h - the audit record as files: lines of JSON, each of which seals the one before it.
 *
 *   {"time":"2031-01-02T..Z","chain":"changes","seq":8,"first":1,...,"prev":"..","hash":".."}
 *
 * seq counts from 1 over all files of a chain; first is the oldest line that the writer has not
 * removed.  prev is the seal of line seq - 1, or zeros.  The seal is the last member: "hash", the
 * SHA-256 of the line before `,"hash"`; or with a key "hmac", the HMAC-SHA-256 of the same bytes.
 * A file is <chain>-<its first seq, 16 digits>.jsonl.  docs/security/audit.md says what that shows.
 *
 * Thread: [any-thread]; nothing is shared.  plugins/audit writes, loomctl verifies.
 */
#ifndef PLUGINS_AUDIT_CHAIN_H
#define PLUGINS_AUDIT_CHAIN_H

#include <limits.h>
#include <stdio.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

#define CHAIN_LINE_BYTES 4096u /* no line is longer, with its newline */
#define CHAIN_BODY_BYTES 3700u
#define CHAIN_SEAL_BYTES 64u /* hex digits */
#define CHAIN_ANCHOR_BYTES 112u

/* A client that can cause the events of one chain cannot push out an earlier one's. */
enum chain { CHAIN_CHANGES, CHAIN_CLIENTS, CHAIN_STRANGERS, CHAINS };
const char *chain_name(enum chain chain);

struct chain_head { /* a chain's last line; zeroed: it has none */
    uint64_t seq, first;
    char seal[CHAIN_SEAL_BYTES + 1];
};

/* chain_append - the line after *head into at, which has room for CHAIN_LINE_BYTES, and *head moves
 * on.  body: members of a JSON object, without a newline.  key: "" for none.  Returns the line's
 * length; 0: the library cannot compute the seal. */
size_t chain_append(enum chain chain, const char *key, struct chain_head *head, uint64_t unix_ms,
                    struct slice body, char *at);
/* chain_parse - one line, without its newline.  LOOM_E_CORRUPT; LOOM_E_CONFIG: it needs a key. */
int chain_parse(enum chain chain, const char *key, struct slice line, struct chain_head *ret,
                char ret_prev[CHAIN_SEAL_BYTES + 1], struct error *error);
/* chain_anchor - "changes:8:<seal>": kept elsewhere, it vouches for all lines up to that one. */
char *chain_anchor(enum chain chain, const struct chain_head *head, char ret[CHAIN_ANCHOR_BYTES]);

/* chain_path - of the file that begins with this line. */
char *chain_path(const char *dir, enum chain chain, uint64_t seq, char ret[PATH_MAX]);
/* chain_list - the first lines' numbers of all its files, ascending; mem_free(MEM_OTHER) them.
 * LOOM_E_IO, LOOM_E_NOMEM. */
int chain_list(const char *dir, enum chain chain, uint64_t **ret, size_t *ret_n,
               struct error *error);

/* ---- chain_verify.c -------------------------------------------------------------------------- */

struct chain_reader {
    enum chain chain;
    const char *key;
    struct chain_head anchor; /* seq 0: none */
    bool is_part;             /* older files may have been taken away */
    /* What was found; begins zeroed. */
    struct chain_head head;
    uint64_t oldest, n_files;
    size_t torn_bytes; /* of an unfinished line at the very end: a crash, or a writer at work */
};

/* chain_read - the next file's bytes.  chain_read_end - after the last.  chain_verify - both, for
 * the files of a folder.  Errors as chain_parse(), with file and line; LOOM_E_IO, LOOM_E_NOMEM. */
int chain_read(struct chain_reader *reader, const char *name, FILE *file, struct error *error);
int chain_read_end(const struct chain_reader *reader, struct error *error);
int chain_verify(struct chain_reader *reader, const char *dir, struct error *error);

#endif
