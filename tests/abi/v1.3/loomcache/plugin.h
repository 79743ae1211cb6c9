/* loomcache/plugin.h - what every plugin shares: entry function, host, options, errors.  ABI 1.
 *
 * A plugin is a shared object with one exported function, loom_plugin_entry().  It returns a static
 * list of offers; each has a kind ("loom.eviction/1"), a name that operators write into the INI
 * file, and a table of functions.  One object may offer several things, of several kinds.
 *
 * Versions
 *   - The kind carries the major.  A kind without "draft" in its id never changes incompatibly.
 *   - A struct that begins with struct_size grows at its end only, below the line "1.0".  The
 *     side that allocates it sets struct_size; the other neither reads nor writes beyond.  Fields
 *     below that line are read through LOOM_HAS().
 *   - An array of such structs is walked by LOOM_NEXT(), and ends with a row of zeros.
 *   - `needs` and flags must be understood: a host that does not know one refuses the plugin.
 *     Unknown `hints` are ignored.  New error codes may appear: any negative one is a failure.
 *
 * Threads.  Each function carries a tag:
 *   [init]        once, before or after everything else of this instance
 *   [owner]       the locks of the partitions concerned are held: never lock, block or sleep
 *   [control]     the control thread, shared by all that is node-wide: never block
 *   [any-thread]  anywhere, at any time
 *
 * Nothing may be thrown, and no longjmp() may pass, across a call.  Objects are never unloaded.
 */
#ifndef LOOMCACHE_PLUGIN_H
#define LOOMCACHE_PLUGIN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LOOM_ABI 103u /* major * 100 + minor: for messages.  Decisions go by LOOM_HAS() */

#ifdef __cplusplus
#define LOOM_STATIC_ASSERT static_assert
#define LOOM_C_LINKAGE extern "C"
#else
#define LOOM_STATIC_ASSERT _Static_assert
#define LOOM_C_LINKAGE
#endif
#define LOOM_EXPORT __attribute__((visibility("default")))
#define LOOM_PRINTF(at, first) __attribute__((format(printf, at, first)))

LOOM_STATIC_ASSERT(sizeof(void *) == 8 && sizeof(size_t) == 8, "64-bit machines only");

/* LOOM_HAS - is this field there, and set, in a struct built against whatever header? */
#define LOOM_HAS(p, field)                                                                         \
    ((p)->struct_size >= offsetof(__typeof__(*(p)), field) + sizeof((p)->field) && (p)->field)
/* LOOM_NEXT - the row after this one, in a table that the other side has made: never row + 1. */
#define LOOM_NEXT(row) ((__typeof__(row))(const void *)((const char *)(row) + (row)->struct_size))

/* Errors are negative; 0 is success; counts are >= 0. */
#define LOOM_ERROR_MAP(X)                                                                          \
    X(NOMEM, -1, "out of memory")                                                                  \
    X(CONFIG, -2, "configuration not acceptable")                                                  \
    X(UNSUPPORTED, -3, "not offered by this host or backend")                                      \
    X(NOSPACE, -4, "over the memory limit and nothing may be evicted")                             \
    X(IO, -5, "read or write failed")                                                              \
    X(CORRUPT, -6, "stored bytes fail their check")                                                \
    X(BUSY, -7, "try again after the next event")                                                  \
    X(INVALID, -8, "malformed input")                                                              \
    X(LIMIT, -9, "a limit was reached")                                                            \
    X(TIMEOUT, -10, "took longer than it was given")                                               \
    X(CANCELLED, -11, "given up before it was done")                                               \
    X(STATE, -12, "not possible in the present state")                                             \
    X(DENIED, -13, "beyond the user's rights")
enum loom_error {
#define X(name, code, text) LOOM_E_##name = code,
    LOOM_ERROR_MAP(X)
#undef X
};

/* ---- options: one row per INI key ------------------------------------------------------------ */

/* The host parses [kind.name] into the instance, checks units, range and choice, and reports a bad
 * key by file and line.  `loomcache --describe`, PLUGIN INFO and CONFIG GET show them. */
enum loom_option_type {
    LOOM_OPT_U32 = 1, /* uint32_t: a plain count                       "16"    */
    LOOM_OPT_SIZE,    /* uint64_t: bytes, with KiB MiB GiB or k m g    "64MiB" */
    LOOM_OPT_MS,      /* uint32_t: a time, with ms s min h d           "250ms" */
    LOOM_OPT_BOOL,    /* bool: true false yes no on off 1 0                    */
    LOOM_OPT_STR,     /* const char *: good until changed() or fini() returns  */
    LOOM_OPT_FLOAT,   /* double                                        "0.9"   */
    LOOM_OPT_CHOICE   /* uint32_t: the place in choices                "xml"   */
};
enum loom_option_flag {
    LOOM_REQUIRED = 1, /* the start is refused without it; its preset is an example */
    LOOM_SECRET = 2,   /* never shown, never in an error; wiped after fini() */
    LOOM_LIVE = 4,     /* CONFIG SET and SIGHUP may change it: check(), then changed() */
    LOOM_CLUSTER = 8   /* of commands, whose results depend on it: a node that differs is refused */
};
struct loom_option {
    uint32_t struct_size;
    uint16_t type;  /* enum loom_option_type */
    uint16_t flags; /* enum loom_option_flag */
    const char *key;
    const char *preset;         /* spelled as a user would: "64MiB", "250ms", "" */
    const char *help;           /* one sentence */
    uint64_t offset;            /* of the field in the instance */
    double min, max;            /* inclusive, in the field's unit; min == max: any */
    const char *const *choices; /* LOOM_OPT_CHOICE: ends with NULL */
    /* --- 1.0 --- */
};
#define LOOM_OPTION_FLAGS(flags_, T, key_, s, field, preset_, min_, max_, help_)                   \
    {(uint32_t)sizeof(struct loom_option),                                                         \
     LOOM_OPT_##T,                                                                                 \
     flags_,                                                                                       \
     key_,                                                                                         \
     preset_,                                                                                      \
     help_,                                                                                        \
     offsetof(s, field),                                                                           \
     min_,                                                                                         \
     max_,                                                                                         \
     NULL}
#define LOOM_OPTION(T, key_, s, field, preset_, min_, max_, help_)                                 \
    LOOM_OPTION_FLAGS(0, T, key_, s, field, preset_, min_, max_, help_)
#define LOOM_OPTION_CHOICE(flags_, key_, s, field, preset_, choices_, help_)                       \
    {(uint32_t)sizeof(struct loom_option),                                                         \
     LOOM_OPT_CHOICE,                                                                              \
     flags_,                                                                                       \
     key_,                                                                                         \
     preset_,                                                                                      \
     help_,                                                                                        \
     offsetof(s, field),                                                                           \
     0,                                                                                            \
     0,                                                                                            \
     choices_}
#define LOOM_OPTION_END {0, 0, 0, NULL, NULL, NULL, 0, 0, 0, NULL}

/* ---- the host -------------------------------------------------------------------------------- */

enum loom_log_level { LOOM_LOG_DEBUG = 0, LOOM_LOG_INFO, LOOM_LOG_WARN, LOOM_LOG_ERROR };
#define LOOM_NODE_WIDE UINT32_MAX

/* Valid from check() or init() until fini() has returned; never freed by a plugin. */
struct loom_host {
    uint32_t struct_size;
    uint32_t partition;     /* index of the partition, or LOOM_NODE_WIDE */
    const char *version;    /* "LoomCache 1.2.0": for messages */
    const uint64_t *now_ms; /* [owner] [control] Unix time, read once per loop turn */

    /* [any-thread] A line in the node's log, with the plugin's name; rate-limited. */
    void (*log)(const struct loom_host *host, enum loom_log_level level, const char *format, ...)
        LOOM_PRINTF(3, 4);
    /* [init] Why check() or init() is about to return an error: a sentence for the operator.  key:
     * the option to blame, whose file and line are put in front; or NULL.  Returns code. */
    int (*fail)(const struct loom_host *host, int code, const char *key, const char *format, ...)
        LOOM_PRINTF(4, 5);

    /* [init] [owner] [control] Zeroed memory, charged to the plugin.  NULL when memory is short: go
     * on without, or return LOOM_E_NOMEM.  A hit must not allocate. */
    void *(*alloc)(const struct loom_host *host, size_t bytes);
    void (*free)(const struct loom_host *host, void *at, size_t bytes);
    /* [owner] [control] Memory obtained elsewhere (mmap), so that limit and metrics count it. */
    void (*charge)(const struct loom_host *host, int64_t bytes);

    /* [init] Metrics of the plugin's own, loomcache_plugin_<plugin>_<name>, a counter's with
     * _total; instances add up.  Write with loom_count() and loom_set(), which also take NULL: that
     * is what comes when the host keeps no more. */
    uint64_t *(*counter)(const struct loom_host *host, const char *name, const char *help);
    uint64_t *(*gauge)(const struct loom_host *host, const char *name, const char *help);

    /* [init] More services by id ("loom.loop/1"); NULL when this host has none such. */
    const void *(*extension)(const struct loom_host *host, const char *id);
    /* --- 1.0 --- */
};

/* For values that one lock or one thread writes, and any thread reads. */
static inline void loom_set(uint64_t *gauge, uint64_t value)
{
    if (gauge != NULL) __atomic_store_n(gauge, value, __ATOMIC_RELAXED);
}
static inline void loom_count(uint64_t *counter, uint64_t n)
{
    if (counter != NULL) loom_set(counter, __atomic_load_n(counter, __ATOMIC_RELAXED) + n);
}

/* ---- offers ---------------------------------------------------------------------------------- */

/* Every kind's table begins with these fields; all but the first may be 0.
 *
 *   struct_size    sizeof the table
 *   instance_size  of `self`, which the host allocates zeroed, with the options filled in
 *   needs          what the host must understand; there is nothing yet
 *   hints          what it may ignore: LOOM_HINT_* of the kind
 *   options        ends with LOOM_OPTION_END
 *   check()        [any-thread] Are these settings good together?  Asked before init(), by
 *                  --check-config and by CONFIG SET: refuse here whatever you can know here, and
 *                  change nothing.  self holds the options and zeros.
 *   changed()      Lock or thread as for the kind's other functions.  The field of a LOOM_LIVE
 *                  option has its new value.
 */
#define LOOM_OPS_HEAD                                                                              \
    uint32_t struct_size, instance_size, needs, hints;                                             \
    const struct loom_option *options;                                                             \
    int (*check)(const void *self, const struct loom_host *host);                                  \
    void (*changed)(void *self, const struct loom_option *option);                                 \
    void *spare[2]

struct loom_offer {
    uint64_t struct_size;
    const char *kind;  /* LOOM_KIND_EVICTION ... */
    const char *name;  /* what the INI names: policy = sieve; [a-z0-9_]+ */
    const char *about; /* one sentence */
    const void *ops;   /* struct loom_<kind>_ops, static */
    /* --- 1.0 --- */
};
#define LOOM_OFFER(kind_, name_, about_, ops_)                                                     \
    {sizeof(struct loom_offer), kind_, name_, about_, ops_}

struct loom_plugin {
    uint32_t struct_size;
    uint32_t abi; /* LOOM_ABI of the headers that it was built with */
    const char *vendor, *version, *license;
    const struct loom_offer *offers; /* ends with a row of zeros */
    /* --- 1.0 --- */
};

/* The one exported symbol.  A function, since dlsym() promises functions only. */
LOOM_C_LINKAGE LOOM_EXPORT const struct loom_plugin *loom_plugin_entry(void);
#define LOOM_PLUGIN_ENTRY "loom_plugin_entry"

#define LOOM_PLUGIN(vendor_, version_, license_, ...)                                              \
    LOOM_C_LINKAGE LOOM_EXPORT const struct loom_plugin *loom_plugin_entry(void)                   \
    {                                                                                              \
        static const struct loom_offer offers[] = {__VA_ARGS__, {0, NULL, NULL, NULL, NULL}};      \
        static const struct loom_plugin plugin = {                                                 \
            (uint32_t)sizeof(struct loom_plugin), LOOM_ABI, vendor_, version_, license_, offers};  \
        return &plugin;                                                                            \
    }

#endif
