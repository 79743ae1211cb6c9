/* This file compiles and matches the regular expressions that pattern.h declares. */
#include "pattern.h"

#define PROGRAM_MAX 2048
#define GROUPS_MAX 32
#define REPEAT_MAX 1000
#define CODE_POINT_MAX 0x10ffff
#define STATE_STEPS 4u

/* Jumps are relative, so a part of a program can be moved or copied. */
enum regex_op {
    REGEX_SET,   /* Takes a character that is in one of the next `a` ranges, or in none if `b`. */
    REGEX_RANGE, /* The code points from `a` to `b`. */
    REGEX_SPLIT, /* Continues both at the next instruction and at the distance `a`. */
    REGEX_JUMP,
    REGEX_ASSERT /* `a` is '^', '$', 'b' or 'B'. */
};

struct regex_instruction {
    enum regex_op op;
    int32_t a, b;
};

struct doc_regex {
    struct doc_job *job;
    const char *pattern, *at;
    bool ignores_case;
    int32_t n; /* The state n, after the last instruction, is the match. */
    struct regex_instruction program[PROGRAM_MAX];
    uint32_t seen_at[PROGRAM_MAX + 1]; /* The last position in the text that reached each state. */
    int32_t n_active, active[PROGRAM_MAX + 1], following[PROGRAM_MAX + 1];
};

/* ---- compiling ------------------------------------------------------------------------------- */

static bool regex_expects(struct doc_regex *r, const char *expected)
{
    return doc_fail(r->job,
                    "ERR invalid or unsupported regular expression at offset %td: "
                    "expected %s",
                    r->at - r->pattern - 1, expected);
}

static bool regex_takes(struct doc_regex *r, const char *text)
{
    size_t n = 0;

    while (text[n] != '\0' && r->at[n] == text[n]) n++;
    if (text[n] == '\0') r->at += n;
    return text[n] == '\0';
}

static bool regex_emit(struct doc_regex *r, enum regex_op op, int32_t a, int32_t b)
{
    if (r->n == PROGRAM_MAX) return regex_expects(r, "a shorter pattern or fewer repetitions");
    r->program[r->n++] = (struct regex_instruction){op, a, b};
    return doc_spend(r->job, STATE_STEPS);
}

/* regex_emit_class() emits the ranges of \d, \s or \w, or of the complement for a capital. */
static bool regex_emit_class(struct doc_regex *r, char letter)
{
    const char *ranges = (letter | 0x20) == 'd'   ? "09"
                         : (letter | 0x20) == 's' ? "\t\r  "
                                                  : "09AZ__az";
    int32_t gap = 0;

    for (; *ranges != '\0'; gap = ranges[1] + 1, ranges += 2) {
        if (letter >= 'a') regex_emit(r, REGEX_RANGE, ranges[0], ranges[1]);
        else regex_emit(r, REGEX_RANGE, gap, ranges[0] - 1);
    }
    return letter >= 'a' ? !r->job->failed : regex_emit(r, REGEX_RANGE, gap, CODE_POINT_MAX);
}

static bool regex_is_word(int32_t c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_';
}

/* regex_read_char() reads a character, which may be escaped. It returns -1 after an error. */
static int32_t regex_read_char(struct doc_regex *r)
{
    int32_t c = doc_next_char(&r->at);

    if (c == '\\') {
        c = doc_next_char(&r->at);
        if (c == 'n' || c == 'r' || c == 't') return c == 'n' ? '\n' : c == 'r' ? '\r' : '\t';
        if ((regex_is_word(c) && c != '_') || c == '<' || c == '>')
            regex_expects(r, "punctuation or one of bBdDnrsStwW after a backslash");
    }
    if (c < 0) regex_expects(r, "a character");
    if (c >= 0x80 && r->ignores_case) regex_expects(r, "only ASCII characters after (?i)");
    return r->job->failed ? -1 : c;
}

/* regex_read_ranges() reads a class such as \d, a character, or a range inside brackets. In the
 * stored string, a backslash of the pattern is two bytes. */
static bool regex_read_ranges(struct doc_regex *r, bool is_in_brackets)
{
    if (r->at[0] == '\\' && r->at[1] == '\\' && strchr("dDsSwW", r->at[2]) != NULL) {
        r->at += 3;
        return regex_emit_class(r, r->at[-1]);
    }
    if (is_in_brackets && (regex_takes(r, "[") || regex_takes(r, "&&") || regex_takes(r, "--")))
        return regex_expects(r, "no nested class or set operation");
    int32_t low = regex_read_char(r), high = low;

    if (is_in_brackets && r->at[0] == '-' && r->at[1] != ']' && regex_takes(r, "-"))
        high = regex_read_char(r);
    if (high < low) return regex_expects(r, "an ascending range");
    return regex_emit(r, REGEX_RANGE, low, high);
}

static bool regex_read_set(struct doc_regex *r)
{
    int32_t start = r->n;
    bool is_negated = false;

    if (!regex_emit(r, REGEX_SET, 0, 0)) return false;
    if (regex_takes(r, ".")) {
        is_negated = true;
        regex_emit(r, REGEX_RANGE, '\n', '\n');
        regex_emit(r, REGEX_RANGE, '\r', '\r');
    } else if (regex_takes(r, "[")) {
        is_negated = regex_takes(r, "^");
        while (regex_read_ranges(r, true) && !regex_takes(r, "]")) continue;
    } else {
        regex_read_ranges(r, false);
    }
    r->program[start] = (struct regex_instruction){REGEX_SET, r->n - start - 1, is_negated};
    return !r->job->failed;
}

static bool regex_read_alternatives(struct doc_regex *r, int depth);

static bool regex_read_atom(struct doc_regex *r, int depth)
{
    if (regex_takes(r, "^") || regex_takes(r, "$") || regex_takes(r, "\\\\b") ||
        regex_takes(r, "\\\\B"))
        return regex_emit(r, REGEX_ASSERT, r->at[-1], 0);
    if (strchr("*+?{", *r->at) != NULL) return regex_expects(r, "a character or a group");
    if (!regex_takes(r, "(?:") && !regex_takes(r, "(")) return regex_read_set(r);
    if (depth == GROUPS_MAX) return regex_expects(r, "at most 32 nested groups");
    return regex_read_alternatives(r, depth + 1) &&
           (regex_takes(r, ")") || regex_expects(r, "')'"));
}

/* regex_read_count() returns -1 if there is no digit. */
static int32_t regex_read_count(struct doc_regex *r)
{
    int32_t count = -1;

    while (*r->at >= '0' && *r->at <= '9' && count <= REPEAT_MAX)
        count = (count < 0 ? 0 : count * 10) + *r->at++ - '0';
    return count;
}

/* regex_read_repeat() applies a quantifier, if there is one, to the instructions from `start`. */
static bool regex_read_repeat(struct doc_regex *r, int32_t start)
{
    int32_t min, max, len = r->n - start;

    if (regex_takes(r, "{")) {
        min = regex_read_count(r);
        max = regex_takes(r, ",") ? regex_read_count(r) : min;
        if (min < 0 || min > REPEAT_MAX || max > REPEAT_MAX || (max >= 0 && max < min) ||
            !regex_takes(r, "}"))
            return regex_expects(r, "{n}, {n,} or {n,m} with n <= m <= 1000");
    } else if (regex_takes(r, "*") || regex_takes(r, "+") || regex_takes(r, "?")) {
        min = r->at[-1] == '+';
        max = r->at[-1] == '?' ? 1 : -1;
    } else {
        return true;
    }
    regex_takes(r, "?"); /* A lazy quantifier matches the same texts. */
    for (int32_t i = 0; i < (max < 0 ? min + 1 : max) && doc_spend(r->job, STATE_STEPS); i++) {
        if (i >= min) regex_emit(r, REGEX_SPLIT, len + 1 + (max < 0), 0);
        for (const struct regex_instruction *from = r->program + start;
             from < r->program + start + len; from++)
            regex_emit(r, from->op, from->a, from->b);
    }
    if (max < 0) regex_emit(r, REGEX_JUMP, -len - 1, 0);
    r->n -= len;
    memmove(r->program + start, r->program + start + len,
            (size_t)(r->n - start) * sizeof *r->program);
    return !r->job->failed;
}

static bool regex_read_sequence(struct doc_regex *r, int depth)
{
    while (*r->at != '"' && *r->at != '|' && *r->at != ')') {
        int32_t start = r->n;

        if (!doc_spend(r->job, DOC_VISIT_STEPS) || !regex_read_atom(r, depth) ||
            !regex_read_repeat(r, start))
            return false;
    }
    return true;
}

static bool regex_read_alternatives(struct doc_regex *r, int depth)
{
    int32_t start = r->n;

    if (!regex_read_sequence(r, depth)) return false;
    while (regex_takes(r, "|")) {
        int32_t len = r->n - start, jump = r->n + 1;

        if (!regex_emit(r, REGEX_JUMP, 0, 0) || !regex_emit(r, REGEX_JUMP, 0, 0)) return false;
        memmove(r->program + start + 1, r->program + start, (size_t)len * sizeof *r->program);
        r->program[start] = (struct regex_instruction){REGEX_SPLIT, len + 2, 0};
        if (!doc_spend(r->job, (uint64_t)len) || !regex_read_sequence(r, depth)) return false;
        r->program[jump].a = r->n - jump;
    }
    return true;
}

static bool regex_compile(struct doc_regex *r, const char *pattern)
{
    r->pattern = pattern;
    r->at = pattern + 1;
    r->n = 0;
    r->ignores_case = regex_takes(r, "(?i)");
    return regex_read_alternatives(r, 0) && (*r->at == '"' || regex_expects(r, "no further ')'"));
}

/* ---- matching -------------------------------------------------------------------------------- */

static bool regex_set_has(const struct doc_regex *r, const struct regex_instruction *set, int32_t c)
{
    int32_t other = r->ignores_case && (c | 0x20) >= 'a' && (c | 0x20) <= 'z' ? c ^ 0x20 : c;

    doc_spend(r->job, (uint64_t)set->a);
    for (const struct regex_instruction *range = set + 1; range <= set + set->a; range++)
        if ((c >= range->a && c <= range->b) || (other >= range->a && other <= range->b))
            return !set->b;
    return set->b && c >= 0;
}

static bool regex_holds(int32_t assertion, int32_t previous, int32_t c)
{
    if (assertion == '^' || assertion == '$') return (assertion == '^' ? previous : c) < 0;
    return (regex_is_word(previous) != regex_is_word(c)) == (assertion == 'b');
}

static void regex_activate(struct doc_regex *r, int32_t state, uint32_t position)
{
    if (r->seen_at[state] == position) return;
    r->seen_at[state] = position;
    r->active[r->n_active++] = state;
}

static bool regex_run(struct doc_regex *r, const char *at, bool is_whole)
{
    int32_t previous = -1, n_following = 0;

    memset(r->seen_at, 0, (size_t)(r->n + 1) * sizeof *r->seen_at);
    doc_spend(r->job, (uint64_t)r->n);
    for (uint32_t position = 1;; position++) {
        int32_t c = doc_next_char(&at);

        r->n_active = 0;
        if (position == 1 || !is_whole) regex_activate(r, 0, position);
        while (n_following > 0) regex_activate(r, r->following[--n_following], position);
        for (int32_t i = 0; i < r->n_active; i++) {
            int32_t state = r->active[i];
            const struct regex_instruction *next = r->program + state;

            if (state == r->n) {
                if (!is_whole || c < 0) return true;
            } else if (next->op == REGEX_SET) {
                if (regex_set_has(r, next, c)) r->following[n_following++] = state + 1 + next->a;
            } else if (next->op == REGEX_ASSERT) {
                if (regex_holds(next->a, previous, c)) regex_activate(r, state + 1, position);
            } else {
                regex_activate(r, state + next->a, position);
                if (next->op == REGEX_SPLIT) regex_activate(r, state + 1, position);
            }
        }
        if (!doc_spend(r->job, (uint64_t)(r->n_active + 1) * STATE_STEPS) || c < 0) return false;
        previous = c;
    }
}

bool doc_regex_matches(struct doc_job *job, struct doc_regex **cache, const char *pattern,
                       const char *text, bool is_whole)
{
    if (*cache == NULL && (*cache = doc_alloc(job, sizeof **cache)) != NULL) {
        (*cache)->job = job;
        (*cache)->pattern = NULL;
    }
    if (job->failed || ((*cache)->pattern != pattern && !regex_compile(*cache, pattern)))
        return false;
    return regex_run(*cache, text + 1, is_whole);
}
