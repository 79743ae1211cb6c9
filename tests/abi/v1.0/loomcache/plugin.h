/* This header defines the parts of plugin ABI 1 that all kinds of plugins share: the entry
 * function, the host interface, options and error codes. "The host" is the LoomCache process that
 * loads the plugin.
 *
 * A plugin is a shared object that exports one function, loom_plugin_entry(). The function returns
 * a static list of descriptors. A descriptor defines one implementation that the file provides. It
 * has a kind (such as "loom.eviction/1"), a name that operators write in the INI file, and a table
 * of functions. One file may contain several descriptors, also of different kinds.
 *
 * Versions:
 * - The id of a kind contains its major version. A kind never changes incompatibly.
 * - A struct that begins with struct_size grows only at its end. The marker comment "1.0" follows
 *   the last field of ABI 1.0. Test a field that a later version adds with LOOM_HAS().
 * - The side that allocates such a struct sets struct_size. The other side never reads or writes
 *   beyond that size.
 * - An array of such structs is traversed with LOOM_NEXT(), and ends with a zeroed element.
 * - The host refuses a plugin that sets an unknown flag or an unknown bit in required_features. It
 *   ignores unknown bits in `hints`.
 * - Later versions may add error codes. Treat every negative return value as a failure.
 *
 * Threads. These tags specify where a function is called, or may be called:
 *   [init]        During the creation or destruction of an instance, while no other function of
 *                 that instance runs.
 *   [locked]      On any thread that holds the locks of the partitions concerned. A partition is
 *                 one separately locked part of the keyspace. Never lock, block or sleep.
 *   [control]     On the control thread, which all node-wide work shares. Never block.
 *   [any-thread]  On any thread, at any time.
 *
 * No exception or longjmp() of a plugin may cross a call of the host. The host uses longjmp() only
 * to leave a command that ignores its timeout (loom_interrupted()). It never unloads a shared
 * object, so the plugin's static data stay valid until the process exits. Unless a comment states
 * otherwise, a pointer argument is valid only until the call returns. */
#ifndef LOOMCACHE_PLUGIN_H
#define LOOMCACHE_PLUGIN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* LOOM_ABI is the ABI version of these headers, as major * 1000 + minor. Use it in messages only.
 * To detect a feature, use LOOM_HAS(). */
#define LOOM_ABI 1000u

#ifdef __cplusplus
/* LOOM_STATIC_ASSERT and LOOM_C_LINKAGE let the same declarations compile as C and as C++. */
#define LOOM_STATIC_ASSERT static_assert
#define LOOM_C_LINKAGE extern "C"
#else
#define LOOM_STATIC_ASSERT _Static_assert
#define LOOM_C_LINKAGE
#endif

/* LOOM_EXPORT makes a symbol visible outside the shared object, even with -fvisibility=hidden. */
#define LOOM_EXPORT __attribute__((visibility("default")))

/* LOOM_PRINTF() makes the compiler check a printf() format. `index` is the position of the format
 * parameter, and `first` is the position of the first variadic argument. Both count from 1. */
#define LOOM_PRINTF(index, first) __attribute__((format(printf, index, first)))

LOOM_STATIC_ASSERT(sizeof(void *) == 8 && sizeof(size_t) == 8, "64-bit machines only");

/* LOOM_HAS() is true if the struct at p is large enough to contain `field`, and the field is
 * neither 0 nor NULL. The struct must begin with struct_size, and may have been compiled with any
 * version of these headers. The macro evaluates p more than once. */
#define LOOM_HAS(p, field)                                                                         \
    ((p)->struct_size >= offsetof(__typeof__(*(p)), field) + sizeof((p)->field) && (p)->field)

/* LOOM_NEXT() returns the element after `row` in an array of structs that begin with struct_size.
 * Use it instead of row + 1 for an array that the other side has allocated, because the element
 * size may differ between versions. The macro evaluates `row` more than once. */
#define LOOM_NEXT(row) ((__typeof__(row))(const void *)((const char *)(row) + (row)->struct_size))

/* LOOM_ERROR_MAP() lists the error codes as X(name, code, text). Each name becomes an enumerator
 * such as LOOM_E_NOMEM. Errors are negative. A function returns 0, or a count that is not negative,
 * on success. */
#define LOOM_ERROR_MAP(X)                                                                          \
    X(NOMEM, -1, "out of memory")                                                                  \
    X(CONFIG, -2, "configuration not acceptable")                                                  \
    X(UNSUPPORTED, -3, "not supported")                                                            \
    X(NOSPACE, -4, "over the memory limit and nothing may be evicted")                             \
    X(IO, -5, "read or write failed")                                                              \
    X(CORRUPT, -6, "corrupt data")                                                                 \
    X(BUSY, -7, "try again after the next event")                                                  \
    X(INVALID, -8, "malformed input")                                                              \
    X(LIMIT, -9, "a limit was reached")                                                            \
    X(TIMEOUT, -10, "timed out")                                                                   \
    X(CANCELLED, -11, "canceled")                                                                  \
    X(STATE, -12, "not possible in the present state")                                             \
    X(DENIED, -13, "permission denied")
enum loom_error {
#define LOOM_ERROR_ENUMERATOR(name, code, text) LOOM_E_##name = code,
    LOOM_ERROR_MAP(LOOM_ERROR_ENUMERATOR)
#undef LOOM_ERROR_ENUMERATOR
};

/* A slice refers to `len` bytes that it does not own. They are not NUL-terminated. */
struct loom_slice {
    const char *data;
    size_t len;
};

/* A writer receives the output of a callback, such as an encoded object or an HTTP page. It is
 * valid only during that call. */
struct loom_writer {
    uint32_t struct_size;

    /* write() appends a copy of `len` bytes to the output. It returns no error, because the writer
     * records a failure itself, and the host then discards the whole output. */
    void (*write)(struct loom_writer *writer, const void *data, size_t len);
    /* --- 1.0 --- */
};

/* ---- options: one definition per INI key ---------------------------------------------------- */

/* These are the types of options. The host parses the INI section [kind.name] into the fields of
 * the plugin's instance. It checks units, ranges and choices, and reports an invalid key with its
 * file and line. `loomcache --describe`, PLUGIN INFO and CONFIG GET show the options. Each comment
 * below begins with the C type that the field must have. */
enum loom_option_type {
    LOOM_OPT_U32 = 1, /* uint32_t: a count without a unit, such as "16". */
    LOOM_OPT_SIZE,    /* uint64_t: bytes, written with KiB, MiB, GiB or k, m, g: "64MiB". */
    LOOM_OPT_MS,      /* uint32_t: milliseconds, written with ms, s, min, h or d: "250ms". */
    LOOM_OPT_BOOL,    /* bool: written as true, false, yes, no, on, off, 1 or 0. */

    /* const char *: a string of at most 4095 bytes that the host owns. It is valid until fini()
     * returns, or until option_changed() returns after the option has received a new value. */
    LOOM_OPT_STR,
    LOOM_OPT_FLOAT, /* double: a decimal number, such as "0.9". */
    LOOM_OPT_CHOICE /* uint32_t: the index of the configured word in `choices`. */
};
enum loom_option_flag {
    /* The node refuses to start unless the option is set. Its default value is only an example. */
    LOOM_OPTION_REQUIRED = 1,
    /* The value is never displayed or included in an error. It is wiped after fini(). */
    LOOM_OPTION_SECRET = 2,

    /* CONFIG SET and SIGHUP may change the option at run time. The host calls validate_options(),
     * and then option_changed(). Command plugins and storage backends cannot use this flag. */
    LOOM_OPTION_LIVE = 4,

    /* The results of commands depend on the option, so the members of a cluster agree on one
     * value, which may change at run time. The host then copies the bytes of the instance, stores
     * the value in the copy, calls option_changed() on the copy, and passes the copy to later
     * commands. A running command keeps its `self`, which stays valid until fini(). fini() receives
     * the original, so option_changed() may update fields, but must not allocate or free anything.
     * Only command plugins can use this flag, and not for a secret. */
    LOOM_OPTION_CLUSTER_WIDE = 8,

    /* Without this flag, a text option or a secret is protected: only the configuration and the
     * admin socket can change it, unless server.enable_protected_configs allows more. With this
     * flag, every client that may run CONFIG SET can. Never set it for a path, an address, a
     * credential or code. The options of eviction policies are never protected. */
    LOOM_OPTION_UNPROTECTED = 16,
    /* This flag protects an option of any type, such as a switch that turns off authentication. */
    LOOM_OPTION_PROTECTED = 32
};

/* This struct defines one option. Create it with one of the LOOM_OPTION macros below. A plugin may
 * have up to 64 options. All strings must be static. */
struct loom_option {
    uint32_t struct_size;
    uint16_t type;  /* A value of enum loom_option_type. */
    uint16_t flags; /* Bits of enum loom_option_flag. */
    /* The key in the INI file: 1 to 47 characters of [a-z0-9_]. */
    const char *key;
    /* The default value as a user would write it: "64MiB", "250ms", "". */
    const char *default_value;
    const char *help; /* A one-sentence description for the operator. It must not be NULL. */
    uint64_t offset;  /* The byte offset of the option's field in the instance. */

    /* The inclusive range of valid values, in the unit of the field. For LOOM_OPT_STR, it is the
     * range of the length in bytes. If min equals max, the range is not checked. */
    double min, max;
    const char *const *choices; /* For LOOM_OPT_CHOICE: up to 64 valid words, followed by NULL. */
    /* --- 1.0 --- */
};

/* LOOM_OPTION_FLAGS() initializes a struct loom_option. T is the type without its prefix LOOM_OPT_,
 * for example U32. `s` is the type of the instance, and `field` is the member of it that receives
 * the value. The other parameters initialize the members of the same names. */
#define LOOM_OPTION_FLAGS(flags_, T, key_, s, field, default_, min_, max_, help_)                  \
    {(uint32_t)sizeof(struct loom_option),                                                         \
     LOOM_OPT_##T,                                                                                 \
     flags_,                                                                                       \
     key_,                                                                                         \
     default_,                                                                                     \
     help_,                                                                                        \
     offsetof(s, field),                                                                           \
     min_,                                                                                         \
     max_,                                                                                         \
     NULL}

/* LOOM_OPTION() is LOOM_OPTION_FLAGS() without flags. */
#define LOOM_OPTION(T, key_, s, field, default_, min_, max_, help_)                                \
    LOOM_OPTION_FLAGS(0, T, key_, s, field, default_, min_, max_, help_)

/* LOOM_OPTION_CHOICE() defines an option that accepts one of the words in choices_, an array that
 * ends with NULL. The uint32_t `field` receives the index of the word. */
#define LOOM_OPTION_CHOICE(flags_, key_, s, field, default_, choices_, help_)                      \
    {(uint32_t)sizeof(struct loom_option),                                                         \
     LOOM_OPT_CHOICE,                                                                              \
     flags_,                                                                                       \
     key_,                                                                                         \
     default_,                                                                                     \
     help_,                                                                                        \
     offsetof(s, field),                                                                           \
     0,                                                                                            \
     0,                                                                                            \
     choices_}

/* LOOM_OPTION_END must be the last element of an array of options. */
#define LOOM_OPTION_END {0, 0, 0, NULL, NULL, NULL, 0, 0, 0, NULL}

/* ---- the host -------------------------------------------------------------------------------- */

enum loom_log_level { LOOM_LOG_DEBUG = 0, LOOM_LOG_INFO, LOOM_LOG_WARN, LOOM_LOG_ERROR };

/* LOOM_NODE_WIDE is the value of loom_host.partition for an instance that serves the whole node. */
#define LOOM_NODE_WIDE UINT32_MAX

/* This struct provides the host's services to one plugin instance. Pass the struct itself as the
 * first argument of each function.
 * Ownership: the host owns it. It is valid from validate_options() or init() until fini() has
 * returned. */
struct loom_host {
    uint32_t struct_size;
    uint32_t partition;  /* The index of the instance's partition, or LOOM_NODE_WIDE. */
    const char *version; /* The host's version, for messages: "LoomCache 1.2.0". */

    /* [locked] [control] Points to the current Unix time in milliseconds. The host updates it about
     * once per event-loop iteration, so reading it costs no system call. */
    const uint64_t *now_ms;

    /* [any-thread] log() writes one line, formatted as by printf(), to the node's diagnostic log.
     * The host adds the plugin's name and truncates the text to 1023 bytes. Each level is
     * rate-limited, so lines may be dropped. */
    void (*log)(const struct loom_host *host, enum loom_log_level level, const char *format, ...)
        LOOM_PRINTF(3, 4);

    /* [init] set_error() records the error message for the operator when validate_options() or
     * init() is about to return the error `code`. The message is formatted as by printf(), and its
     * first 400 bytes are shown. `key` names the option that caused the error, or is NULL. The host
     * puts the file and line of that option before the message.
     * Returns: `code`, so that the caller can write `return host->set_error(...)`. */
    int (*set_error)(const struct loom_host *host, int code, const char *key, const char *format,
                     ...) LOOM_PRINTF(4, 5);

    /* [init] [locked] [control] alloc() allocates `size` bytes of zeroed memory and accounts it to
     * the instance. The memory of an eviction policy counts against the node's memory limit. Do not
     * allocate while handling a cache hit.
     * Ownership: the plugin must release the memory with free() before fini() returns.
     * Returns: NULL if memory is exhausted. Continue without the memory, or return LOOM_E_NOMEM. */
    void *(*alloc)(const struct loom_host *host, size_t size);

    /* [init] [locked] [control] free() releases memory that alloc() returned. `size` must be the
     * size that was passed to alloc(). `data` may be NULL. */
    void (*free)(const struct loom_host *host, void *data, size_t size);

    /* [locked] [control] account_memory() accounts memory that the plugin obtained elsewhere, for
     * example from mmap(), so that the memory limit and the metrics include it. Pass a negative
     * number of bytes when that memory is released. */
    void (*account_memory)(const struct loom_host *host, int64_t size);

    /* [init] counter() registers the metric loomcache_plugin_<plugin>_<name>_total, and gauge()
     * registers loomcache_plugin_<plugin>_<name>. `name` has 1 to 47 characters of [a-z0-9_], and
     * `help` is a one-sentence description. The host copies both, and exports the sum over all
     * instances of the plugin. Registering a name again returns the same pointer.
     * Returns: a pointer to the value, which starts at 0 and is valid until fini() returns. The
     * result is NULL if the name is invalid, the instance already has 32 metrics, or memory is
     * exhausted. Update the value with loom_counter_add() and loom_gauge_set(), which accept
     * NULL. While a gauge named "failing" is not 0, `loomctl doctor` reports the plugin. */
    uint64_t *(*counter)(const struct loom_host *host, const char *name, const char *help);
    uint64_t *(*gauge)(const struct loom_host *host, const char *name, const char *help);

    /* [init] extension() looks up an additional service by its id, such as LOOM_EXT_LOOP (loop.h),
     * LOOM_EXT_HTTP (http.h) or LOOM_EXT_NODE (discovery.h).
     * Returns: the service's static table of functions, or NULL if the host does not provide that
     * service to this instance. */
    const void *(*extension)(const struct loom_host *host, const char *id);
    /* --- 1.0 --- */
};

/* loom_gauge_set() stores `value` in a metric, and does nothing if the pointer is NULL. Any thread
 * may read the metric concurrently. */
static inline void loom_gauge_set(uint64_t *gauge, uint64_t value)
{
    if (gauge != NULL) __atomic_store_n(gauge, value, __ATOMIC_RELAXED);
}

/* loom_counter_add() adds n to a metric, and does nothing if the pointer is NULL. The addition is
 * not atomic: one thread, or the holder of one lock, must do all writes to a given metric. */
static inline void loom_counter_add(uint64_t *counter, uint64_t n)
{
    if (counter != NULL) loom_gauge_set(counter, __atomic_load_n(counter, __ATOMIC_RELAXED) + n);
}

/* ---- descriptors ----------------------------------------------------------------------------- */

/* LOOM_OPS_HEAD declares the fields with which the function table of every kind begins. All fields
 * except struct_size may be 0.
 *
 *   struct_size         The size of the whole table in bytes.
 *   instance_size       The size of the instance in bytes, at most 16 MiB. The host allocates the
 *                       instance zeroed, stores the option values in it, and passes it as `self`.
 *                       The host frees it after fini(), or after init() has failed.
 *   required_features   Bits for features that the host must support. None is defined yet.
 *   hints               LOOM_HINT_* bits of the kind, which the host may ignore.
 *   options             A static array of options that ends with LOOM_OPTION_END.
 *   validate_options()  [any-thread] Validates the combination of option values. It is called
 *                       before init(), by --check-config and by CONFIG SET. `self` contains the
 *                       option values and is otherwise zeroed. The function must have no side
 *                       effects, and should detect every error that it can. It returns 0, or the
 *                       result of host->set_error().
 *   option_changed()    Notifies the plugin that the field of the LOOM_OPTION_LIVE option `option`
 *                       now has a new value. It runs on the same thread, or under the same lock, as
 *                       the other functions of the kind. See also LOOM_OPTION_CLUSTER_WIDE.
 *   reserved            Space for later versions. Leave it zeroed. */
#define LOOM_OPS_HEAD                                                                              \
    uint32_t struct_size, instance_size, required_features, hints;                                 \
    const struct loom_option *options;                                                             \
    int (*validate_options)(const void *self, const struct loom_host *host);                       \
    void (*option_changed)(void *self, const struct loom_option *option);                          \
    void *reserved[2]

/* A descriptor defines one implementation that a plugin file provides. All pointers must be
 * static. */
struct loom_descriptor {
    uint64_t struct_size;
    const char *kind; /* The id of the kind, such as LOOM_KIND_EVICTION. */
    /* The name in the INI file, as in "policy = sieve": 1 to 47 characters of [a-z0-9_]. */
    const char *name;
    const char *description; /* A one-sentence description. It may be NULL. */
    const void *ops;         /* The function table of the kind, a struct loom_<kind>_ops. */
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES() initializes a struct loom_descriptor. The header of each kind has a shorter form,
 * such as LOOM_PROVIDES_EVICTION(). */
#define LOOM_PROVIDES(kind_, name_, description_, ops_)                                            \
    {sizeof(struct loom_descriptor), kind_, name_, description_, ops_}

/* This struct describes a plugin file. LOOM_PLUGIN() defines it. All pointers must be static. */
struct loom_plugin {
    uint32_t struct_size;
    uint32_t abi; /* The LOOM_ABI of the headers that the plugin was compiled with. */
    /* Each of these strings may be NULL. The vendor is stored with the values of the plugin's data
     * types, so that no other vendor's type of the same name reads them. It must never change. */
    const char *vendor, *version, *license;
    /* 1 to 64 descriptors, followed by a zeroed element. */
    const struct loom_descriptor *descriptors;
    /* --- 1.0 --- */
};

/* loom_plugin_entry() is the only symbol that a plugin exports. It is a function because dlsym() is
 * only guaranteed to find functions. The host calls it after loading the file, on any thread, and
 * possibly more than once.
 * Returns: a pointer to a static struct. If it returns NULL, the host refuses the file. */
LOOM_C_LINKAGE LOOM_EXPORT const struct loom_plugin *loom_plugin_entry(void);

/* LOOM_PLUGIN_ENTRY is the name of the entry function, for dlsym(). */
#define LOOM_PLUGIN_ENTRY "loom_plugin_entry"

/* LOOM_PLUGIN() defines loom_plugin_entry(). Use it once per plugin, at file scope and without a
 * semicolon. The first three arguments are string literals (see struct loom_plugin). The remaining
 * arguments are the descriptors, each written with a LOOM_PROVIDES macro. */
#define LOOM_PLUGIN(vendor_, version_, license_, ...)                                              \
    LOOM_C_LINKAGE LOOM_EXPORT const struct loom_plugin *loom_plugin_entry(void)                   \
    {                                                                                              \
        static const struct loom_descriptor descriptors[] = {__VA_ARGS__,                          \
                                                             {0, NULL, NULL, NULL, NULL}};         \
        static const struct loom_plugin plugin = {(uint32_t)sizeof(struct loom_plugin),            \
                                                  LOOM_ABI,                                        \
                                                  vendor_,                                         \
                                                  version_,                                        \
                                                  license_,                                        \
                                                  descriptors};                                    \
        return &plugin;                                                                            \
    }

#endif
