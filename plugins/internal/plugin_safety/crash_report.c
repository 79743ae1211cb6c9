/* This file logs a fatal signal with a backtrace, the version and the loaded builds.
 *
 * The report has addresses of code only. Registers, memory and the address of the fault are left
 * out, because they may hold a key, a value or a secret. Nothing here allocates memory. */
#include <dlfcn.h>
#include <execinfo.h>
#include <inttypes.h>
#include <setjmp.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/version.h"
#include "core/plugin/attribution.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"

#define REPORT_FRAMES_MAX 48
/* The process ends after this time, because the crashed thread may hold a lock that is needed. */
#define REPORT_TIMEOUT_S 5

/* Each line has its own rate limit, so that none is dropped. */
#define REPORT(...) log_line(&(struct log_site){0}, LOOM_LOG_ERROR, "crash", __VA_ARGS__)

/* These are the signals that dump core by default, and the handlers that they had before. */
static const int fatal_signals[] = {SIGSEGV, SIGBUS, SIGFPE,  SIGILL,  SIGTRAP,
                                    SIGABRT, SIGSYS, SIGQUIT, SIGXCPU, SIGXFSZ};
#define N_FATAL_SIGNALS (sizeof fatal_signals / sizeof *fatal_signals)
static struct sigaction previous_actions[N_FATAL_SIGNALS];

static struct {
    pid_t thread; /* The thread that writes the report, or 0. It is set atomically. */
    sigjmp_buf step_failed;
    int number;
    const siginfo_t *info; /* It is NULL after exit(). */
    mcontext_t *registers;
    void *frames[REPORT_FRAMES_MAX], *first_frame;
    const struct plugin *plugin;
    char where[ATTRIBUTION_TEXT_BYTES];
} crash;

static bool is_from_outside(void)
{
    if (crash.info != NULL && crash.info->si_code <= 0) return crash.info->si_pid != getpid();
    return crash.number == SIGQUIT || crash.number == SIGXCPU || crash.number == SIGXFSZ;
}

/* ---- the steps of the report ----------------------------------------------------------------- */

/* The unwinder cannot start at the target of a call through an invalid pointer, so this step undoes
 * that call. The handler restores the registers. */
static void undo_invalid_call(void)
{
    mcontext_t *r = crash.registers;

    if (r == NULL || crash.number != SIGSEGV || crash.info->si_code <= 0) return;
#if defined(__x86_64__)
    if ((uintptr_t)r->gregs[REG_RIP] != (uintptr_t)crash.info->si_addr) return;
    r->gregs[REG_RIP] = *(const greg_t *)r->gregs[REG_RSP];
    r->gregs[REG_RSP] += sizeof(greg_t);
#elif defined(__aarch64__)
    if (r->pc == (uintptr_t)crash.info->si_addr) r->pc = r->regs[30];
#endif
}

static void collect_frames(void) { backtrace(crash.frames, REPORT_FRAMES_MAX); }
static void find_crashed_plugin(void) { crash.plugin = attribution_find(crash.where); }

static void blame_policies(void)
{
    if (!is_from_outside() && crash.number != SIGXFSZ) crash_marker_blame(crash.plugin);
}

static void report_cause(void)
{
    char cause[64] = "exit() was called", thread[16] = "";

    if (crash.info != NULL)
        snprintf(cause, sizeof cause,
                 crash.info->si_code <= 0 && is_from_outside() ? "killed by SIG%s from process %d"
                                                               : "killed by SIG%s",
                 sigabbrev_np(crash.number), (int)crash.info->si_pid);
    if (crash.plugin != NULL && !is_from_outside())
        REPORT("crashed in a plugin: %s; on the stack: %s", cause, crash.where);
    else REPORT("crashed: %s", cause);
    prctl(PR_GET_NAME, thread);
    REPORT("version: LoomCache %s (%s), thread %s", LOOM_VERSION, version_commit, thread);
}

static void report_build(void *arg, const struct plugin *plugin)
{
    (void)arg;
    if (plugin_is_third_party(plugin))
        REPORT("loaded build: %s version %.64s, hash %016" PRIx64 ", from %s", plugin->section,
               plugin->version, plugin->content_hash, plugin->file);
}

static void report_builds(void) { attribution_each(NULL, report_build, NULL); }

/* The dynamic linker knows only the name of a plugin's copy. */
static void name_original(void *frame, const struct plugin *plugin)
{
    Dl_info *object = frame, own;

    if (dladdr(plugin->name, &own) != 0 && own.dli_fbase == object->dli_fbase)
        object->dli_fname = plugin->file;
}

static void report_frames(void)
{
    size_t first = 0;

    for (size_t i = 0; crash.info != NULL && i < REPORT_FRAMES_MAX && first == 0; i++)
        if (crash.frames[i] == crash.first_frame) first = i + 1;
    for (size_t i = first; i < REPORT_FRAMES_MAX && crash.frames[i] != NULL; i++) {
        Dl_info object;

        if (dladdr(crash.frames[i], &object) == 0) {
            REPORT("frame %zu: not in any file", i - first);
            continue;
        }
        attribution_each(NULL, name_original, &object);
        const char *symbol = object.dli_sname != NULL ? object.dli_sname : "";

        if (strncmp(symbol, "__wrap_", strlen("__wrap_")) == 0) symbol += strlen("__wrap_");
        REPORT("frame %zu: %s+%#tx%s%s", i - first, object.dli_fname,
               (char *)crash.frames[i] - (char *)object.dli_fbase, *symbol ? " in " : "", symbol);
    }
}

/* A damaged stack or heap can make a step fault too. The handler then jumps to the next step. */
static void write_report(void)
{
    static void (*const steps[])(void) = {undo_invalid_call, collect_frames, find_crashed_plugin,
                                          report_cause,      blame_policies, report_builds,
                                          report_frames};
    static volatile size_t n_begun;

    signal(SIGALRM, SIG_DFL);
    alarm(REPORT_TIMEOUT_S);
    sigsetjmp(crash.step_failed, 1);
    while (n_begun < sizeof steps / sizeof *steps) steps[n_begun++]();
    alarm(0);
}

/* ---- the handlers ---------------------------------------------------------------------------- */

/* begin_report() returns only on the first thread that crashes, and only once. */
static void begin_report(void)
{
    pid_t first = 0;

    if (__atomic_compare_exchange_n(&crash.thread, &first, gettid(), false, __ATOMIC_ACQ_REL,
                                    __ATOMIC_ACQUIRE))
        return;
    if (first == gettid()) siglongjmp(crash.step_failed, 1);
    for (;;) pause();
}

static void restore_actions(void)
{
    for (size_t i = 0; i < N_FATAL_SIGNALS; i++)
        sigaction(fatal_signals[i], &previous_actions[i], NULL);
}

static void on_fatal_signal(int number, siginfo_t *info, void *context)
{
    const mcontext_t registers = ((ucontext_t *)context)->uc_mcontext;

    begin_report();
    crash.registers = &((ucontext_t *)context)->uc_mcontext;
    crash.number = number;
    crash.info = info;
    crash.first_frame = __builtin_return_address(0);
    write_report();
    *crash.registers = registers;
    restore_actions();
    /* A fault repeats after the return, so a core dump or a sanitizer sees the true place. */
    if (info->si_code > 0 &&
        (number == SIGSEGV || number == SIGBUS || number == SIGFPE || number == SIGILL))
        return;
    raise(number);
    _exit(128 + number); /* The first process of a container ignores its own signals. */
}

static void on_process_exit(void)
{
    if (!plugin_is_third_party(attribution_find((char[ATTRIBUTION_TEXT_BYTES]){0}))) return;
    begin_report();
    write_report();
    _exit(EXIT_FAILURE); /* The status 0 would keep a supervisor from restarting the node. */
}

void crash_report_install(void)
{
    static char main_stack[SIGNAL_STACK_BYTES]; /* threads.c has those of the others. */
    static bool is_installed;
    const struct sigaction action = {.sa_sigaction = on_fatal_signal,
                                     .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    stack_t stack;

    if (is_installed) return;
    is_installed = true;
    /* The first call of backtrace() loads a library, which is not safe inside a signal handler. */
    backtrace(&(void *){0}, 1);
    if (sigaltstack(NULL, &stack) == 0 && (stack.ss_flags & SS_DISABLE))
        sigaltstack(&(stack_t){.ss_sp = main_stack, .ss_size = sizeof main_stack}, NULL);
    for (size_t i = 0; i < N_FATAL_SIGNALS; i++)
        if (sigaction(fatal_signals[i], NULL, &previous_actions[i]) == 0 &&
            previous_actions[i].sa_handler != SIG_IGN)
            sigaction(fatal_signals[i], &action, NULL);
    atexit(on_process_exit);
}
