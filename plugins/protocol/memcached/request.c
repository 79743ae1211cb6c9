/* This file parses numbers, and builds the commands that several forms of the protocol share. */
#include <time.h>

#include "memcached.h"

#define RELATIVE_MAX_S (30 * 24 * 3600)
#define EXPTIME_MAX_S (1ull << 40) /* The MC.* commands accept no larger TTL. */

char *mc_put_number(char *to, uint64_t n)
{
    char *end = to + 1;

    for (uint64_t left = n; left >= 10; left /= 10) end++;
    for (char *digit = end; digit > to; n /= 10) *--digit = (char)('0' + n % 10);
    return end;
}

bool mc_word_to_number(struct loom_slice word, uint64_t max, uint64_t *ret)
{
    uint64_t n = 0;

    for (size_t i = word.len > 1 && word.data[0] == '+'; i < word.len; i++) {
        unsigned digit = (unsigned)(word.data[i] - '0');

        if (digit > 9 || __builtin_mul_overflow(n, 10, &n) || __builtin_add_overflow(n, digit, &n))
            return false;
    }
    *ret = n;
    return word.len > 0 && n <= max;
}

int64_t mc_ttl_from_exptime(int64_t exptime)
{
    if (exptime <= RELATIVE_MAX_S) return exptime < 0 ? -1 : exptime;
    int64_t ttl_s = exptime - (int64_t)time(NULL);

    return ttl_s > 0 ? ttl_s : -1;
}

/* A client with noreply would not see a refusal. As in memcached, the next two functions therefore
 * accept any number of 64 bits. */
bool mc_word_to_flags(struct loom_slice word, uint64_t *ret)
{
    bool is_valid = mc_word_to_number(word, UINT64_MAX, ret);

    *ret &= UINT32_MAX;
    return is_valid;
}

bool mc_word_to_ttl(struct loom_slice word, int64_t *ret_s)
{
    bool is_negative = word.len > 1 && word.data[0] == '-' && word.data[1] != '+';
    uint64_t n;

    if (!mc_word_to_number(loom_slice_of(word.data + is_negative, word.len - is_negative),
                           INT64_MAX, &n))
        return false;
    if (n > EXPTIME_MAX_S) n = EXPTIME_MAX_S;
    *ret_s = mc_ttl_from_exptime(is_negative ? -(int64_t)n : (int64_t)n);
    return true;
}

void mc_arg_number(struct mc_request *r, uint64_t n)
{
    char *digits = r->digits[r->argc];

    mc_arg(r, loom_slice_of(digits, (size_t)(mc_put_number(digits, n) - digits)));
}

void mc_arg_ttl(struct mc_request *r, int64_t ttl_s)
{
    if (ttl_s < 0) mc_arg(r, MC_WORD("-1"));
    else mc_arg_number(r, (uint64_t)ttl_s);
}

void mc_option_number(struct mc_request *r, struct loom_slice name, uint64_t n)
{
    mc_arg(r, name);
    mc_arg_number(r, n);
}

void mc_option_ttl(struct mc_request *r, struct loom_slice name, int64_t ttl_s)
{
    mc_arg(r, name);
    mc_arg_ttl(r, ttl_s);
}

bool mc_command_store(struct mc_request *r, char mode, bool needs_store, struct loom_slice key,
                      struct loom_slice data, uint32_t flags, int64_t ttl_s)
{
    bool is_plain = mode == 'S' && !needs_store;

    mc_command(r, is_plain ? MC_WORD("MC.SET") : MC_WORD("MC.STORE"), key);
    mc_arg(r, data);
    mc_arg_number(r, flags);
    mc_arg_ttl(r, ttl_s);
    if (mode == 'E') mc_arg(r, MC_WORD("ADD"));
    if (mode == 'R') mc_arg(r, MC_WORD("REPLACE"));
    if (mode == 'A' || mode == 'P') {
        mc_arg(r, mode == 'A' ? MC_WORD("APPEND") : MC_WORD("PREPEND"));
        mc_option_number(r, MC_WORD("MAXLEN"), r->settings->max_item_bytes);
    }
    return is_plain;
}

void mc_submit_too_large(struct mc_request *r, struct loom_slice key)
{
    r->note.action = MC_DO_REFUSE;
    r->note.status = MC_TOO_LARGE;
    if (r->note.bits & MC_REMOVES) mc_command(r, MC_WORD("MC.DELETE"), key);
    mc_submit(r);
}

void mc_submit_flush(struct mc_request *r, int64_t delay_s)
{
    /* As in memcached, each flush_all replaces a delayed one. A user who may not delay a flush may
     * still flush at once. */
    r->note.action = delay_s > 0 ? MC_DO_FLUSH : MC_DO_IGNORE;
    mc_option_number(r, MC_WORD("LOOM.FLUSHLATER"), delay_s > 0 ? (uint64_t)delay_s : 0);
    mc_submit(r);
    if (delay_s > 0) return;
    r->note.action = MC_DO_FLUSH;
    mc_arg(r, MC_WORD("FLUSHDB"));
    mc_submit(r);
}

void mc_submit_login(struct mc_request *r, struct loom_slice user, struct loom_slice password)
{
    r->note.action = MC_DO_LOGIN;
    r->connection->n_logins++;
    mc_command(r, MC_WORD("AUTH"),
               user.len == 0 || r->settings->ignores_user_name ? MC_WORD("default") : user);
    mc_arg(r, password);
    mc_submit(r);
}
