/* This file compiles and matches glob patterns (see glob.h).
 *
 * A token matches exactly one byte from a set. A segment is the sequence of tokens between two
 * stars. The first segment must match at the start of the text, and the last segment at its end.
 * Every other segment is matched at its earliest occurrence, because a later match could only leave
 * less text for the remaining segments. */
#include "plugins/common/glob.h"

#include <string.h>

enum { TOKEN_AFTER_STAR = 1 << 0, TOKEN_LITERAL = 1 << 1 };

#define MATCH_WORK_BYTES 64u
#define CHARGE_AT_BYTES 65536u    /* Smaller amounts of work are added up first. */
#define BACKTRACK_STEPS_MAX 4096u /* They take about as long as compiling a long pattern. */
#define STEP_WORK_BYTES 4u

struct glob {
    /* n_words is the length of a bit mask that has one bit per token. */
    size_t n_tokens, n_words;
    size_t n_head, n_tail; /* Number of tokens before the first star and after the last star. */
    bool has_star, never_matches; /* The latter is true if it is too long, or was interrupted. */
    size_t n_search_words;        /* The most steps for one byte of the text between two stars. */
    bool (*charge)(void *arg, uint64_t bytes);
    void *charge_arg;
    uint64_t uncharged_bytes;
    uint64_t *state;  /* One mask, which is the state of glob_shift_and(). */
    char *literals;   /* For each token with TOKEN_LITERAL, its byte. */
    uint8_t *flags;   /* Flags of each token, plus one element for the end. */
    uint64_t masks[]; /* For each byte value, the mask of the tokens that match it. */
};

/* ---- compiling ------------------------------------------------------------------------------- */

struct byte_set {
    uint64_t words[4];
};

static unsigned glob_fold(char byte, bool nocase)
{
    unsigned c = (unsigned char)byte;

    return nocase && c >= 'A' && c <= 'Z' ? c + 32 : c;
}

/* byte_set_add() adds the inclusive range between a and b, which may be in either order. */
static void byte_set_add(struct byte_set *set, unsigned a, unsigned b)
{
    unsigned from = a < b ? a : b, to = a < b ? b : a;

    for (unsigned w = from / 64; w <= to / 64; w++)
        set->words[w] |= (w == from / 64 ? UINT64_MAX << from % 64 : UINT64_MAX) &
                         (w == to / 64 ? UINT64_MAX >> (63 - to % 64) : UINT64_MAX);
}

/* glob_read_class() parses a character class, with `at` pointing just after the '['. It returns the
 * start of the next token. As in Redis, an unclosed class extends to the end of the pattern. */
static const char *glob_read_class(const char *at, const char *end, bool nocase,
                                   struct byte_set *set)
{
    bool negated = at < end && *at == '^';

    for (at += negated; at < end && *at != ']'; at++) {
        const char *from = at;

        if (*at == '\\' && end - at >= 2) from = ++at;
        else if (end - at >= 3 && at[1] == '-') at += 2;
        byte_set_add(set, glob_fold(*from, nocase), glob_fold(*at, nocase));
    }
    for (unsigned w = 0; negated && w < 4; w++) set->words[w] = ~set->words[w];
    return at < end ? at + 1 : at;
}

/* glob_add_token() compiles the token that starts at `at` and returns the start of the next token.
 * Each byte of its set costs a write to another cache line. So a set with most bytes, such as that
 * of '?', is stored inverted, and is marked in glob->state for glob_invert(). */
static const char *glob_add_token(struct glob *glob, const char *at, const char *end, bool nocase)
{
    struct byte_set set = {{0}};
    size_t i = glob->n_tokens++;

    if (*at == '[') {
        at = glob_read_class(at + 1, end, nocase, &set);
    } else if (*at == '?') {
        byte_set_add(&set, 0, 255);
        at++;
    } else {
        if (*at == '\\' && end - at >= 2) at++;
        byte_set_add(&set, glob_fold(*at, nocase), glob_fold(*at, nocase));
        if (!nocase) glob->flags[i] |= TOKEN_LITERAL;
        glob->literals[i] = *at++;
    }
    int n_bytes = 0;

    for (size_t w = 0; w < 4; w++) n_bytes += __builtin_popcountll(set.words[w]);
    uint64_t inversion = n_bytes > 128 ? UINT64_MAX : 0;

    glob->state[i / 64] |= inversion & UINT64_C(1) << i % 64;
    for (size_t w = 0; w < 4; w++)
        for (uint64_t bits = set.words[w] ^ inversion; bits != 0; bits &= bits - 1) {
            size_t byte = w * 64 + (size_t)__builtin_ctzll(bits);

            glob->masks[byte * glob->n_words + i / 64] |= UINT64_C(1) << i % 64;
        }
    return at;
}

/* glob_invert() corrects the marked tokens in all masks, 64 tokens at a time. */
static void glob_invert(struct glob *glob)
{
    for (size_t w = 0; w < glob->n_words; w++) {
        for (size_t byte = 0; glob->state[w] != 0 && byte < 256; byte++)
            glob->masks[byte * glob->n_words + w] ^= glob->state[w];
        glob->state[w] = 0;
    }
}

/* glob_end_segment() is called for each star. The tokens since the last star must be searched. */
static void glob_end_segment(struct glob *glob)
{
    size_t n_words = glob->n_tail > 0 ? glob->n_tail / 64 + 2 : 0;

    if (n_words > glob->n_search_words) glob->n_search_words = n_words;
    glob->has_star = true;
    glob->n_tail = 0;
}

static size_t glob_max_tokens(struct loom_slice pattern, size_t text_max_bytes)
{
    return pattern.len < text_max_bytes ? pattern.len : text_max_bytes;
}

/* The result is odd, so that the masks do not compete for the same cache sets. */
static size_t glob_mask_words(size_t max_tokens) { return (max_tokens / 64 + 1) | 1; }

size_t glob_bytes(struct loom_slice pattern, size_t text_max_bytes)
{
    size_t max_tokens = glob_max_tokens(pattern, text_max_bytes);

    return sizeof(struct glob) + 257 * glob_mask_words(max_tokens) * sizeof(uint64_t) +
           2 * max_tokens + 1;
}

struct glob *glob_compile_into(void *zeroed, struct loom_slice pattern, size_t text_max_bytes,
                               bool nocase)
{
    size_t max_tokens = glob_max_tokens(pattern, text_max_bytes),
           n_words = glob_mask_words(max_tokens);
    size_t mask_bytes = n_words * sizeof(uint64_t);
    struct glob *glob = zeroed;

    glob->n_words = n_words;
    glob->state = glob->masks + 256 * n_words;
    glob->literals = (char *)(glob->state + n_words);
    glob->flags = (uint8_t *)glob->literals + max_tokens;
    for (const char *at = pattern.data, *end = at + pattern.len;
         at < end && !glob->never_matches;) {
        if (*at == '*') {
            glob->flags[glob->n_tokens] |= TOKEN_AFTER_STAR;
            glob_end_segment(glob);
            at++;
        } else if (glob->n_tokens == max_tokens) {
            glob->never_matches = true;
        } else {
            at = glob_add_token(glob, at, end, nocase);
            if (glob->has_star) glob->n_tail++;
            else glob->n_head++;
        }
    }
    glob_invert(glob);
    if (nocase) memcpy(&glob->masks['A' * n_words], &glob->masks['a' * n_words], 26 * mask_bytes);
    return glob;
}

/* ---- matching -------------------------------------------------------------------------------- */

void glob_set_charge(struct glob *glob, bool (*charge)(void *arg, uint64_t bytes), void *arg)
{
    glob->charge = charge;
    glob->charge_arg = arg;
}

uint64_t glob_cost(const struct glob *glob, size_t text_bytes)
{
    if (text_bytes < glob->n_tokens) return MATCH_WORK_BYTES;
    return MATCH_WORK_BYTES + glob->n_tokens + (uint64_t)text_bytes * glob->n_search_words;
}

/* glob_is_interrupted() charges work before it is done. */
static inline bool glob_is_interrupted(struct glob *glob, uint64_t bytes)
{
    if ((glob->uncharged_bytes += bytes) < CHARGE_AT_BYTES) return false;
    if (glob->charge != NULL && glob->charge(glob->charge_arg, glob->uncharged_bytes))
        glob->never_matches = true;
    glob->uncharged_bytes = 0;
    return glob->never_matches;
}

static const uint64_t *glob_mask(const struct glob *glob, char byte)
{
    return &glob->masks[(unsigned char)byte * glob->n_words];
}

/* glob_is_at() returns true if the n tokens starting at `first` match the n bytes at `at`. */
static bool glob_is_at(const struct glob *glob, size_t first, size_t n, const char *at)
{
    for (size_t i = first; i < first + n; i++)
        if ((glob_mask(glob, *at++)[i / 64] >> i % 64 & 1) == 0) return false;
    return true;
}

/* glob_shift_and() returns the end of the earliest match of the tokens from first to last, or NULL.
 * It uses the Shift-And algorithm (Baeza-Yates and Gonnet, 1992): bit i of the state is set if the
 * tokens up to i match the text that ends at the current byte. */
static const char *glob_shift_and(struct glob *glob, size_t first, size_t last, const char *at,
                                  const char *end)
{
    uint64_t *state = glob->state;

    memset(&state[first / 64], 0, (last / 64 - first / 64 + 1) * sizeof *state);
    while (at < end) {
        if ((uintptr_t)at % 64 == 0 && glob_is_interrupted(glob, 256 + 4 * (last - first)))
            return NULL;
        const uint64_t *mask = glob_mask(glob, *at++);
        uint64_t carry = UINT64_C(1) << first % 64;

        for (size_t w = first / 64; w <= last / 64; w++) {
            uint64_t was = state[w];

            state[w] = (was << 1 | carry) & mask[w];
            carry = was >> 63;
        }
        if (state[last / 64] >> last % 64 & 1) return at;
    }
    return NULL;
}

bool glob_match(struct glob *glob, struct loom_slice text)
{
    size_t tail = glob->n_tokens - glob->n_tail;

    if (glob->never_matches || glob_is_interrupted(glob, MATCH_WORK_BYTES + text.len) ||
        text.len < glob->n_tokens)
        return false;
    if (!glob->has_star && text.len != glob->n_tokens) return false;
    if (glob->n_tokens == 0) return true;
    const char *at = text.data + glob->n_head, *end = text.data + text.len - glob->n_tail;

    if (!glob_is_at(glob, 0, glob->n_head, text.data) || !glob_is_at(glob, tail, glob->n_tail, end))
        return false;
    for (size_t first = glob->n_head, n; first < tail && at != NULL; first += n) {
        uint8_t of_all = glob->flags[first];

        for (n = 1; !(glob->flags[first + n] & TOKEN_AFTER_STAR); n++)
            of_all &= glob->flags[first + n];
        if (of_all & TOKEN_LITERAL) {
            at = memmem(at, (size_t)(end - at), glob->literals + first, n);
            if (at != NULL) at += n;
        } else {
            at = glob_shift_and(glob, first, first + n - 1, at, end);
        }
    }
    return at != NULL;
}

/* glob_step() returns the position after the token at `at` if that token matches byte, and
 * otherwise NULL. */
static const char *glob_step(const char *at, const char *end, char byte, size_t *n_steps)
{
    if (*at == '[') {
        struct byte_set set = {{0}};
        unsigned c = (unsigned char)byte;
        const char *next = glob_read_class(at + 1, end, false, &set);

        *n_steps += (size_t)(next - at);
        return set.words[c / 64] >> c % 64 & 1 ? next : NULL;
    }
    if (*at == '?') return at + 1;
    if (*at == '\\' && end - at >= 2) at++;
    return *at == byte ? at + 1 : NULL;
}

/* glob_backtrack() needs no preparation, but its worst case is the product of the two lengths. So
 * it adds its steps to *n_steps, and gives up when they exceed BACKTRACK_STEPS_MAX. */
static bool glob_backtrack(struct loom_slice pattern, struct loom_slice text, size_t *n_steps)
{
    const char *at = pattern.data, *end = at + pattern.len, *after_star = NULL;

    for (size_t i = 0, from = 0; i < text.len;) {
        if (++*n_steps > BACKTRACK_STEPS_MAX) return false;
        if (at < end && *at == '*') {
            after_star = ++at;
            from = i;
            if (at == end) return true;
        } else if (at < end && (at = glob_step(at, end, text.data[i], n_steps)) != NULL) {
            i++;
        } else if (after_star != NULL) {
            at = after_star;
            i = ++from;
        } else {
            return false;
        }
    }
    for (; at < end && *at == '*'; at++) ++*n_steps;
    return at == end;
}

/* It is not inlined, so that only the rare calls pay for its 37 KiB of stack. */
__attribute__((noinline)) static bool glob_match_on_stack(struct loom_slice pattern,
                                                          struct loom_slice text,
                                                          bool (*charge)(void *arg, uint64_t bytes),
                                                          void *arg)
{
    uint64_t space[(sizeof(struct glob) + 2 * GLOB_ONCE_MAX) / 8 + 257 * (GLOB_ONCE_MAX / 64 + 2)];
    size_t bytes = glob_bytes(pattern, text.len);

    if (bytes > sizeof space) return false;
    struct glob *glob = glob_compile_into(memset(space, 0, bytes), pattern, text.len, false);

    glob_set_charge(glob, charge, arg);
    bool is_match = glob_match(glob, text);

    return (charge == NULL || !charge(arg, bytes + glob->uncharged_bytes)) && is_match;
}

bool glob_match_once(struct loom_slice pattern, struct loom_slice text,
                     bool (*charge)(void *arg, uint64_t bytes), void *arg)
{
    size_t n_steps = 0;
    bool is_match = glob_backtrack(pattern, text, &n_steps);

    if (charge != NULL && charge(arg, (n_steps + 1) * STEP_WORK_BYTES)) return false;
    return is_match ||
           (n_steps > BACKTRACK_STEPS_MAX && glob_match_on_stack(pattern, text, charge, arg));
}
