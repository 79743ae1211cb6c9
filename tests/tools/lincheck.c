/* This program reads a history from standard input and reports whether it is linearizable.
 *
 *   lincheck [--steps N] [--mib N]
 *
 * Each line holds one operation, with fields separated by spaces. Lines may be in any order. Empty lines and lines that
 * begin with # are ignored.
 *
 *   client key read          result    invoke return    result: the value, or nil
 *   client key write  value  ok        invoke return
 *   client key delete        1|0|ok    invoke return    ok: unknown whether the key existed
 *   client key incr   by     number    invoke return
 *   client key setnx  value  1|0       invoke return
 *   client key cas    old value 1|0    invoke return    old: may be nil
 *
 * The result "fail" means that the operation had no effect. The result "?" or the return time "-" means that the
 * outcome is unknown. The client is a number, and times are increasing integers such as nanoseconds. Keys and values
 * use %XX to escape spaces and % itself. An empty value is written %, and the string "nil" is written %6eil.
 *
 * On success, the program prints "N operations, N keys: linearizable" and exits with 0. It exits with 1 after printing
 * the conflicting operations, with 2 for an invalid line, and with 3 if it reaches a limit before a decision.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/kit/lin.h"

#define LINE_BYTES 65536
#define FIELDS_MAX 8
#define BLANKS " \t\r\n"

static struct loom_slice text_of(char *field) { return slice_of(field, strlen(field)); }

static int digit(char c)
{
    static const char digits[] = "0123456789abcdef";
    const char *at = c == '\0' ? NULL : strchr(digits, c | 0x20);

    return at == NULL ? -1 : (int)(at - digits);
}

/* A value as it is written, decoded where it stands. */
static bool value_of(char *field, struct loom_slice *ret)
{
    char *to = field;

    *ret = (struct loom_slice){NULL, 0};
    if (!strcmp(field, "nil")) return true;
    *ret = slice_of(field, 0);
    if (!strcmp(field, "%")) return true;
    for (char *from = field; *from != '\0';) {
        if (*from != '%') {
            *to++ = *from++;
            continue;
        }
        int high = digit(from[1]), low = high < 0 ? -1 : digit(from[2]);
        if (low < 0) return false;
        *to++ = (char)(high << 4 | low);
        from += 3;
    }
    ret->len = (size_t)(to - field);
    return true;
}

/* The names of the kinds, and how many fields follow before the result. */
static const struct {
    const char *name;
    enum lin_kind kind;
    int n_args;
} kinds[] = {{"read", LIN_READ, 0}, {"write", LIN_WRITE, 1}, {"delete", LIN_DELETE, 0},
             {"incr", LIN_INCR, 1}, {"setnx", LIN_SETNX, 1}, {"cas", LIN_CAS, 2}};
#define N_KINDS (int)(sizeof kinds / sizeof kinds[0])

static const char *take_result(char *field, struct lin_op *op)
{
    if (!strcmp(field, "fail")) op->outcome = LIN_FAILED;
    else if (!strcmp(field, "?")) op->outcome = LIN_UNKNOWN;
    if (op->outcome != LIN_DONE) return NULL;
    switch (op->kind) {
    case LIN_READ: return value_of(field, &op->result) ? NULL : "a value with a broken %XX";
    case LIN_INCR: op->result = text_of(field); return NULL;
    case LIN_WRITE: return strcmp(field, "ok") != 0 ? "a write's result is ok, fail or ?" : NULL;
    case LIN_DELETE:
        if (!strcmp(field, "ok")) return NULL; /* LIN_NOT_TOLD */
        break;
    default: break;
    }
    if (strcmp(field, "0") != 0 && strcmp(field, "1") != 0) return "the result is not 0 or 1";
    op->answer = field[0] == '1' ? LIN_YES : LIN_NO;
    return NULL;
}

static const char *take_times(char *invoke, char *ret, struct lin_op *op)
{
    if (!bytes_to_u64(text_of(invoke), &op->invoke)) return "the time of its call is no number";
    if (!strcmp(ret, "-")) {
        if (op->outcome == LIN_DONE) op->outcome = LIN_UNKNOWN;
        op->ret = op->invoke;
        return NULL;
    }
    if (!bytes_to_u64(text_of(ret), &op->ret)) return "the time of its answer is no number";
    return op->ret < op->invoke ? "answered before it was called" : NULL;
}

static const char *take(char **fields, int n, struct lin_op *op)
{
    uint64_t client;
    int kind = 0;
    const char *why;

    *op = (struct lin_op){.answer = LIN_NOT_TOLD};
    if (n < 3) return "too few fields";
    if (!bytes_to_u64(text_of(fields[0]), &client) || client > UINT32_MAX) return "the client is no number";
    op->client = (uint32_t)client;
    if (!value_of(fields[1], &op->key)) return "a key with a broken %XX";
    while (kind < N_KINDS && strcmp(kinds[kind].name, fields[2]) != 0) kind++;
    if (kind == N_KINDS) return "the operation is not read, write, delete, incr, setnx or cas";
    if (n != 3 + kinds[kind].n_args + 3) return "a wrong number of fields";
    op->kind = kinds[kind].kind;
    fields += 3;
    if (op->kind == LIN_CAS && !value_of(*fields++, &op->old)) return "a value with a broken %XX";
    if (kinds[kind].n_args > 0 && !value_of(*fields++, &op->value)) return "a value with a broken %XX";
    if (kinds[kind].n_args > 0 && op->value.data == NULL) return "nil is no value to write";
    why = take_result(fields[0], op);
    return why ? why : take_times(fields[1], fields[2], op);
}

static const char *take_line(struct lin *lin, char *line)
{
    char *fields[FIELDS_MAX + 2], *rest = NULL;
    int n = 0;
    struct lin_op op;
    const char *why;

    for (char *at = strtok_r(line, BLANKS, &rest); at != NULL && n < FIELDS_MAX + 2; at = strtok_r(NULL, BLANKS, &rest))
        fields[n++] = at;
    if (n == 0 || fields[0][0] == '#') return NULL;
    why = take(fields, n, &op);
    if (why == NULL && !lin_add(lin, &op)) why = "a number that is none";
    return why;
}

static int read_all(struct lin *lin)
{
    static char line[LINE_BYTES];

    for (unsigned long n = 1; fgets(line, sizeof line, stdin) != NULL; n++) {
        const char *why = strchr(line, '\n') == NULL && !feof(stdin) ? "too long" : NULL;
        if (why == NULL) why = take_line(lin, line);
        if (why == NULL) continue;
        fprintf(stderr, "lincheck: line %lu: %s\n", n, why);
        return 2;
    }
    return 0;
}

static int usage(void)
{
    fprintf(stderr, "usage: lincheck [--steps N] [--mib N] < history\n");
    return 2;
}

int main(int argc, char **argv)
{
    static struct lin_report report;
    struct lin_limits limits = {0};
    struct lin *lin;
    int rc;

    for (int i = 1; i < argc; i += 2) {
        uint64_t number;
        if (i + 1 == argc || !bytes_to_u64(text_of(argv[i + 1]), &number)) return usage();
        if (!strcmp(argv[i], "--steps")) limits.steps = number;
        else if (!strcmp(argv[i], "--mib")) limits.bytes = number << 20;
        else return usage();
    }
    lin = lin_open();
    rc = read_all(lin);
    if (rc == 0) {
        enum lin_result check_result = lin_check(lin, &limits, &report);
        if (check_result == LIN_OK)
            printf("%lu operations, %lu keys: linearizable\n", (unsigned long)report.n_ops,
                   (unsigned long)report.n_keys);
        else
            printf("%s: %s%s", check_result == LIN_VIOLATION ? "not linearizable" : "undecided", report.text,
                   check_result == LIN_VIOLATION ? "" : "\n");
        rc = check_result == LIN_OK ? 0 : check_result == LIN_VIOLATION ? 1 : 3;
    }
    lin_close(lin);
    return rc;
}
