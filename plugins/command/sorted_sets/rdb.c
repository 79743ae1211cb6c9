/* This file implements DUMP and RESTORE of a sorted set in Redis' RDB encodings. */
#include "plugins/command/common/rdb_value.h"
#include "plugins/command/sorted_sets/sorted_set.h"

#include <math.h>
#include <string.h>

enum { RDB_ZSET_TEXT = 3, RDB_ZSET_BINARY = 5, RDB_ZSET_ZIPLIST = 12, RDB_ZSET_LISTPACK = 17 };
/* These values replace the length byte of a score that is stored as text. */
enum { TEXT_NAN = 253, TEXT_INFINITY, TEXT_MINUS_INFINITY };
#define RDB_ZSET_TEXT_VERSION 6

int sorted_set_dump(struct loom_call *call, struct loom_writer *to)
{
    struct collection set;
    struct cursor at;
    int rc = sorted_set_open(&set, call, 0);
    if (rc) return rc;
    rdb_write_byte(to, RDB_ZSET_TEXT);
    rdb_write_length(to, sorted_set_count(&set));
    for (collection_seek(&set, SORTED_SET_BY_SCORE, 0, &at); at.valid; cursor_next(&at)) {
        struct member member = member_at(&at);
        rdb_write_string(to, member.name);
        if (isinf(member.score)) {
            rdb_write_byte(to, member.score > 0 ? TEXT_INFINITY : TEXT_MINUS_INFINITY);
            continue;
        }
        char digits[SCORE_TEXT_BYTES];
        struct loom_slice text = score_to_text(digits, member.score);
        rdb_write_byte(to, (uint8_t)text.len);
        to->write(to, text.data, text.len);
    }
    return RDB_ZSET_TEXT_VERSION;
}

/* read_score() reads a binary or text score, depending on the RDB type. It returns NaN if the score
 * is invalid. */
static double read_score(struct rdb_reader *r, uint8_t type)
{
    double score = NAN;
    if (type == RDB_ZSET_BINARY) {
        struct loom_slice bytes = rdb_read_bytes(r, sizeof score);
        if (bytes.data) memcpy(&score, bytes.data, sizeof score);
        return score;
    }
    uint8_t length = rdb_read_byte(r);
    if (length == TEXT_NAN) return NAN;
    if (length > TEXT_NAN) return length == TEXT_INFINITY ? INFINITY : -INFINITY;
    struct loom_slice text = rdb_read_bytes(r, length);
    return text.data && loom_slice_to_double(text, &score) ? score : NAN;
}

static int restore_member(struct collection *set, struct member member)
{
    if (isnan(member.score)) return LOOM_E_CORRUPT;
    int outcome = sorted_set_put(set, &member, PUT_NX);
    return outcome < 0 ? outcome : outcome == PUT_ADDED ? 0 : LOOM_E_CORRUPT;
}

static int restore_counted(struct collection *set, struct rdb_reader *r, uint8_t type)
{
    int rc = 0;
    for (uint64_t n = rdb_read_length(r); n && !rc; n--) {
        struct member member = {.name = rdb_read_string(r)};
        member.score = read_score(r, type);
        rc = r->rc ? r->rc : restore_member(set, member);
    }
    return rc;
}

static int restore_container(struct collection *set, struct rdb_reader *r, enum rdb_container kind)
{
    char name_digits[INT_TEXT_BYTES], score_digits[INT_TEXT_BYTES];
    struct rdb_items items;
    struct member member;
    struct loom_slice score;
    int rc = 0;
    rdb_items_begin(&items, r, kind);
    while (!rc && rdb_items_next(&items, name_digits, &member.name)) {
        if (!rdb_items_next(&items, score_digits, &score) ||
            !loom_slice_to_double(score, &member.score))
            return LOOM_E_CORRUPT;
        rc = restore_member(set, member);
    }
    return rc;
}

int sorted_set_restore(struct loom_call *call, struct loom_slice rdb)
{
    struct rdb_reader r = {.call = call, .rest = rdb};
    struct collection set;
    uint8_t type = rdb_read_byte(&r);
    int rc;
    collection_new(&set, call, &sorted_sets_type);
    if (type == RDB_ZSET_TEXT || type == RDB_ZSET_BINARY) rc = restore_counted(&set, &r, type);
    else if (type == RDB_ZSET_ZIPLIST) rc = restore_container(&set, &r, RDB_ZIPLIST);
    else if (type == RDB_ZSET_LISTPACK) rc = restore_container(&set, &r, RDB_LISTPACK);
    else return LOOM_E_UNSUPPORTED;
    if (rc || (rc = rdb_read_end(&r))) return rc;
    return sorted_set_count(&set) ? collection_store(&set, 0, 0) : LOOM_E_CORRUPT;
}
