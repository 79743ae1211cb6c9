/* This file formats and parses the lines and file names of the audit log. */
#include "plugins/internal/audit/chain.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <openssl/hmac.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/mem.h"
#include "plugins/common/array_sort.h"

#define TIME_BYTES 24u
#define SEQ_DIGITS 16
/* Length of each of the last two JSON members of a line. */
#define MEMBER_BYTES (sizeof ",\"prev\":\"\"" - 1 + CHAIN_DIGEST_BYTES)

const char *chain_name(enum chain chain)
{
    static const char *const names[CHAINS] = {"changes", "clients", "unauthenticated"};

    return names[chain];
}

static bool compute_digest(const char *key, struct loom_slice text,
                           char ret[CHAIN_DIGEST_BYTES + 1])
{
    const uint8_t *bytes = (const uint8_t *)text.data;
    uint8_t sum[CHAIN_DIGEST_BYTES / 2];

    if (*key != '\0' ? !HMAC(EVP_sha256(), key, (int)strlen(key), bytes, text.len, sum, NULL)
                     : !EVP_Digest(bytes, text.len, sum, NULL, EVP_sha256(), NULL))
        return false;
    bytes_to_hex(ret, sum, sizeof sum);
    ret[CHAIN_DIGEST_BYTES] = '\0';
    return true;
}

size_t chain_append(enum chain chain, const char *key, struct chain_head *head, uint64_t unix_ms,
                    struct loom_slice body, char *at)
{
    struct chain_head next = {head->seq + 1, head->first != 0 ? head->first : head->seq + 1, ""};
    time_t seconds = (time_t)(unix_ms / 1000);
    char timestamp[32] = "", prev[CHAIN_DIGEST_BYTES + 1] = "";
    struct tm parts;

    ASSERT(body.len <= CHAIN_BODY_BYTES);
    if (gmtime_r(&seconds, &parts) != NULL) strftime(timestamp, sizeof timestamp, "%FT%T", &parts);
    if (*head->digest != '\0') memcpy(prev, head->digest, CHAIN_DIGEST_BYTES);
    else memset(prev, '0', CHAIN_DIGEST_BYTES);
    size_t n = (size_t)snprintf(at, CHAIN_LINE_BYTES,
                                "{\"time\":\"%19.19s.%03uZ\",\"chain\":\"%s\",\"seq\":%" PRIu64
                                ",\"first\":%" PRIu64 ",%.*s,\"prev\":\"%s\"",
                                timestamp, (unsigned)(unix_ms % 1000), chain_name(chain), next.seq,
                                next.first, (int)body.len, body.data, prev);

    if (!compute_digest(key, slice_of(at, n), next.digest)) return 0;
    *head = next;
    return n + (size_t)snprintf(at + n, CHAIN_LINE_BYTES - n, ",\"%s\":\"%s\"}\n",
                                *key != '\0' ? "hmac" : "hash", next.digest);
}

/* ---- parsing a line -------------------------------------------------------------------------- */

static bool take_bytes(struct loom_slice *rest, size_t n)
{
    if (rest->len < n) return false;
    *rest = slice_of(rest->data + n, rest->len - n);
    return true;
}

static bool take_seq(struct loom_slice *rest, uint64_t *ret)
{
    size_t n = 0;

    while (n < rest->len && rest->data[n] >= '0' && rest->data[n] <= '9') n++;
    return n <= SEQ_DIGITS && bytes_to_u64(slice_of(rest->data, n), ret) && *ret != 0 &&
           take_bytes(rest, n);
}

static bool take_digest(struct loom_slice *rest, const char *before,
                        char ret[CHAIN_DIGEST_BYTES + 1])
{
    if (!slice_take(rest, before) || rest->len < CHAIN_DIGEST_BYTES) return false;
    memcpy(ret, rest->data, CHAIN_DIGEST_BYTES);
    ret[CHAIN_DIGEST_BYTES] = '\0';
    return take_bytes(rest, CHAIN_DIGEST_BYTES) && slice_take(rest, "\"");
}

int chain_parse(enum chain chain, const char *key, struct loom_slice line, struct chain_head *ret,
                char ret_prev[CHAIN_DIGEST_BYTES + 1], struct error *error)
{
    char expected[CHAIN_DIGEST_BYTES + 1];
    struct chain_head head = {0};
    struct loom_slice rest = line;
    bool is_line = slice_take(&rest, "{\"time\":\"") && take_bytes(&rest, TIME_BYTES) &&
                   slice_take(&rest, "\",\"chain\":\"") && slice_take(&rest, chain_name(chain)) &&
                   slice_take(&rest, "\",\"seq\":") && take_seq(&rest, &head.seq) &&
                   slice_take(&rest, ",\"first\":") && take_seq(&rest, &head.first) &&
                   rest.len > 2 * MEMBER_BYTES &&
                   take_bytes(&rest, rest.len - 2 * MEMBER_BYTES - 1) &&
                   take_digest(&rest, ",\"prev\":\"", ret_prev);
    struct loom_slice hashed = slice_of(line.data, line.len - rest.len);
    bool is_keyed = is_line && memcmp(rest.data, ",\"hmac", 6) == 0;

    if (!is_line || !take_digest(&rest, is_keyed ? ",\"hmac\":\"" : ",\"hash\":\"", head.digest) ||
        !slice_take(&rest, "}"))
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid audit log line: it does not have the format of chain %s",
                         chain_name(chain));
    if (is_keyed && *key == '\0')
        return error_set(
            error, LOOM_E_CONFIG,
            "cannot verify audit log line: it is signed with audit.key, but no key was given");
    if (!is_keyed && *key != '\0')
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log line is not signed: a key was given, but the line has only a "
                         "plain hash, which anyone can forge");
    if (!compute_digest(key, hashed, expected))
        return error_set(error, LOOM_E_NOMEM, "cannot compute SHA-256");
    if (memcmp(expected, head.digest, CHAIN_DIGEST_BYTES) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "audit log digest mismatch: the line was modified%s",
                         is_keyed ? ", or the key is wrong" : "");
    *ret = head;
    return 0;
}

char *chain_anchor(enum chain chain, const struct chain_head *head, char ret[CHAIN_ANCHOR_BYTES])
{
    snprintf(ret, CHAIN_ANCHOR_BYTES, "%s:%" PRIu64 ":%s", chain_name(chain), head->seq,
             head->digest);
    return ret;
}

/* ---- files ----------------------------------------------------------------------------------- */

char *chain_path(const char *dir, enum chain chain, uint64_t seq, char ret[PATH_MAX])
{
    snprintf(ret, PATH_MAX, "%.4000s/%s-%0*" PRIu64 ".jsonl", dir, chain_name(chain), SEQ_DIGITS,
             seq);
    return ret;
}

/* seq_of_file() returns the first seq encoded in a file name, or 0 if the file does not belong to
 * this chain. */
static uint64_t seq_of_file(enum chain chain, const char *name)
{
    struct loom_slice rest = slice_of_text(name);

    if (!slice_take(&rest, chain_name(chain)) || !slice_take(&rest, "-") ||
        strspn(rest.data, "0123456789") != SEQ_DIGITS ||
        strcmp(rest.data + SEQ_DIGITS, ".jsonl") != 0)
        return 0;
    return strtoull(rest.data, NULL, 10);
}

int chain_list(const char *dir, enum chain chain, uint64_t **ret, size_t *ret_n,
               struct error *error)
{
    struct dirent **entries = NULL;
    /* cppcheck-suppress nullPointer ; glibc leaves the list unsorted if compar is NULL. */
    int n = scandir(dir, &entries, NULL, NULL);

    if (n < 0)
        return error_set(error, LOOM_E_IO, "cannot read audit log directory %.300s: %s", dir,
                         strerror(errno));
    uint64_t *all = mem_alloc(MEM_OTHER, ((size_t)n + 1) * sizeof *all);

    *ret_n = 0;
    for (int i = 0; i < n; i++) {
        uint64_t seq = seq_of_file(chain, entries[i]->d_name);

        if (all != NULL && seq != 0) all[(*ret_n)++] = seq;
        free(entries[i]);
    }
    free(entries);
    if (all != NULL) array_sort(all, *ret_n, sizeof *all, array_compare_u64);
    *ret = all;
    return all != NULL
               ? 0
               : error_set(error, LOOM_E_NOMEM, "cannot list audit log files: out of memory");
}
