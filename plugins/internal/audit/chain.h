/* This header defines the file format of the audit log. The log consists of three hash chains. A
 * chain is a sequence of JSON lines in which each line includes the digest of the previous line:
 *
 *   {"time":"2031-01-02T..Z","chain":"changes","seq":8,"first":1,...,"prev":"..","hash":".."}
 *
 * - "seq" counts from 1 across all files of a chain.
 * - "first" is the seq of the oldest line that rotation has not removed.
 * - "prev" is the digest of line seq - 1, or zeros.
 * - The last member is the digest of the bytes before `,"hash"`. It is either "hash" (SHA-256) or,
 *   if a key is configured, "hmac" (HMAC-SHA-256).
 *
 * A file is named <chain>-<its first seq, 16 digits>.jsonl. docs/guides/audit.md describes which
 * kinds of tampering this format reveals.
 *
 * Thread: any, because the functions share no state. plugins/internal/audit writes the files, and
 * loomctl verifies them. */
#ifndef PLUGINS_INTERNAL_AUDIT_CHAIN_H
#define PLUGINS_INTERNAL_AUDIT_CHAIN_H

#include <limits.h>
#include <stdio.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

#define CHAIN_LINE_BYTES 4096u /* Maximum length of a line, including its newline. */
#define CHAIN_BODY_BYTES 3700u
#define CHAIN_DIGEST_BYTES 64u /* Number of hexadecimal digits in a digest. */
#define CHAIN_ANCHOR_BYTES 112u

/* The chains hold administrative changes, events of authenticated clients, and denials of
 * unauthenticated connections. They are rotated separately, so a client that floods one chain
 * cannot displace the events of a more important one. */
enum chain { CHAIN_CHANGES, CHAIN_CLIENTS, CHAIN_UNAUTHENTICATED, CHAINS };
const char *chain_name(enum chain chain);

struct chain_head { /* The last line of a chain. It is zeroed if the chain is empty. */
    uint64_t seq, first;
    char digest[CHAIN_DIGEST_BYTES + 1];
};

/* chain_append() formats the line that follows *head into `at`, which must hold CHAIN_LINE_BYTES,
 * and advances *head. `body` contains members of a JSON object and no newline. `key` is the HMAC
 * key, or "" for a plain hash.
 * Returns: the length of the line, or 0 if libcrypto cannot compute the digest. */
size_t chain_append(enum chain chain, const char *key, struct chain_head *head, uint64_t unix_ms,
                    struct loom_slice body, char *at);
/* chain_parse() parses one line, without its newline, and verifies its digest. It stores the line's
 * numbers and digest in *ret and the previous line's digest in ret_prev.
 * Errors: LOOM_E_CORRUPT, LOOM_E_NOMEM, or LOOM_E_CONFIG if the line needs a key and none is
 * given. */
int chain_parse(enum chain chain, const char *key, struct loom_slice line, struct chain_head *ret,
                char ret_prev[CHAIN_DIGEST_BYTES + 1], struct error *error);
/* chain_anchor() formats an anchor, such as "changes:8:<digest>", and returns `ret`. An anchor that
 * is stored elsewhere proves the integrity of all lines up to that one. */
char *chain_anchor(enum chain chain, const struct chain_head *head, char ret[CHAIN_ANCHOR_BYTES]);

/* chain_path() formats the path of the file that begins with line `seq`, and returns `ret`. */
char *chain_path(const char *dir, enum chain chain, uint64_t seq, char ret[PATH_MAX]);
/* chain_list() returns the first seq of each file of the chain, in ascending order. The caller
 * frees *ret with mem_free(MEM_OTHER).
 * Errors: LOOM_E_IO or LOOM_E_NOMEM. */
int chain_list(const char *dir, enum chain chain, uint64_t **ret, size_t *ret_n,
               struct error *error);

/* ---- chain_verify.c -------------------------------------------------------------------------- */

struct chain_reader {
    enum chain chain;
    const char *key;
    struct chain_head anchor; /* The anchor to verify against; its seq is 0 if none is given. */
    /* True if older files may have been archived, so that their absence is not an error. */
    bool is_partial;
    /* The remaining members are results. They must be zero initially. */
    struct chain_head head;
    /* The seq of the oldest line read, and the number of files read. */
    uint64_t oldest, n_files;
    /* Length of an incomplete last line, left by a crash or by a write in progress. */
    size_t torn_bytes;
};

/* chain_read() verifies the next file of a chain. chain_read_end() makes the final checks after the
 * last file. chain_verify() does both for all files of the chain in a directory.
 * Errors: as for chain_parse(), with the file name and line number in the message, or LOOM_E_IO. */
int chain_read(struct chain_reader *reader, const char *name, FILE *file, struct error *error);
int chain_read_end(const struct chain_reader *reader, struct error *error);
int chain_verify(struct chain_reader *reader, const char *dir, struct error *error);

#endif
