/* This file parses MIGRATE, runs the migration on its own thread, and sends the reply. */
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/command/arguments.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/migrate/migration.h"

#define MIGRATIONS_MAX 16u
#define TIMEOUT_DEFAULT_MS 1000
#define POLL_INTERVAL_MS 1 /* Interval for checking whether the thread has ended. */

struct migrator {
    struct migration migration;
    struct loop *loop;
    struct pending_reply *request;
    pthread_t thread;
    /* The timer keeps the event loop alive until the thread ends. A shutdown cancels the thread. */
    uv_timer_t timer;
    bool ended; /* Accessed atomically. */
    char own_db[4];
    uint32_t argc;
    struct blob **blobs;
    struct loom_slice argv[]; /* Copies of the command's arguments. */
};

static uint32_t n_migrations; /* Migrations running in this process; atomic. */

/* ---- arguments ------------------------------------------------------------------------------- */

static bool parse_migration(struct call *call, const struct loom_slice *argv, struct migration *m)
{
    static const struct loom_slice auth = {"AUTH", 4};
    int64_t db, timeout_ms;

    m->keys = &argv[3];
    m->n_keys = 1;
    for (uint32_t i = 6; i < call->argc; i++) {
        uint32_t n = slice_is(argv[i], "auth") ? 1 : slice_is(argv[i], "auth2") ? 2 : 0;

        if (slice_is(argv[i], "copy")) {
            m->copy = true;
        } else if (slice_is(argv[i], "replace")) {
            m->replace = true;
        } else if (n > 0 && i + n < call->argc) {
            m->auth[0] = auth;
            for (m->n_auth = 1; m->n_auth <= n;) m->auth[m->n_auth++] = argv[++i];
        } else if (!slice_is(argv[i], "keys")) {
            call_syntax_error(call);
            return false;
        } else if (argv[3].len != 0) {
            call_error(call, "When using MIGRATE KEYS option, the key argument must be set to the "
                             "empty string");
            return false;
        } else {
            m->keys = &argv[i + 1];
            m->n_keys = call->argc - i - 1;
            break;
        }
    }
    if (!call_i64(call, 5, &timeout_ms) || !call_i64(call, 4, &db)) return false;
    m->target_db = argv[4];
    m->target.timeout_ms = timeout_ms > 0 ? (uint64_t)timeout_ms : TIMEOUT_DEFAULT_MS;
    snprintf(m->host, sizeof m->host, "%.*s", CMD_SHOWN(argv[1], sizeof m->host));
    snprintf(m->port, sizeof m->port, "%.*s", CMD_SHOWN(argv[2], sizeof m->port));
    return true;
}

static void migrator_free(struct migrator *g)
{
    const struct resp_client *target = &g->migration.target;

    arguments_drop(g->argc, g->blobs);
    mem_free(MEM_CONN, g->migration.sent);
    if (target->tls != NULL) target->tls_api->context_release(target->tls);
    mem_free(MEM_CONN, g->migration.words);
    mem_free(MEM_CONN, g);
}

static struct migrator *migrator_new(const struct call *call)
{
    struct migrator *g = mem_zalloc(MEM_CONN, sizeof *g + arguments_size(call).bytes);

    if (g == NULL) return NULL;
    struct migration *m = &g->migration;

    g->loop = conn_of(call->session)->loop;
    g->argc = call->argc;
    g->blobs = arguments_copy(call, g->argv);
    m->own_db =
        slice_of(g->own_db, (size_t)snprintf(g->own_db, sizeof g->own_db, "%u", call->session->db));
    m->own.fd = m->target.fd = -1;
    m->own.cancel = m->target.cancel = &g->loop->server->stopping;
    m->target.tls_api = tls_find();
    if (m->target.tls_api != NULL)
        m->target.tls = m->target.tls_api->for_migrate(g->loop->server->certificates);
    m->own.bulk_max_bytes = SIZE_MAX / 2;
    m->sent = mem_zalloc(MEM_CONN, call->argc * sizeof *m->sent);
    m->words = mem_alloc(MEM_CONN, call->argc * sizeof *m->words);
    if (m->sent != NULL && m->words != NULL) return g;
    migrator_free(g);
    return NULL;
}

/* ---- the thread ------------------------------------------------------------------------------ */

static void *migrator_thread(void *arg)
{
    struct migrator *g = arg;

    migration_run(&g->migration);
    __atomic_store_n(&g->ended, true, __ATOMIC_RELEASE);
    return NULL;
}

static void on_migrator_closed(uv_handle_t *timer) { migrator_free(timer->data); }

static void on_migrator_timer(uv_timer_t *timer)
{
    struct migrator *g = timer->data;
    struct reply reply = {0};

    if (!__atomic_load_n(&g->ended, __ATOMIC_ACQUIRE)) return;
    pthread_join(g->thread, NULL);
    __atomic_fetch_sub(&n_migrations, 1, __ATOMIC_RELAXED);
    reply_begin(&reply, 2, 0);
    if (g->migration.reply[0] == '+') reply_simple(&reply, g->migration.reply + 1);
    else reply_error(&reply, "%s", g->migration.reply + 1);
    requests_answer(g->request, g->loop, &reply);
    uv_close((uv_handle_t *)timer, on_migrator_closed);
}

/* migrator_start() starts the thread, and returns false if it could not. */
static bool migrator_start(struct migrator *g, struct call *call)
{
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) != 0) return false;
    g->migration.own.fd = pair[0];
    if (pthread_create(&g->thread, NULL, migrator_thread, g) != 0) {
        close(pair[0]);
        close(pair[1]);
        return false;
    }
    g->request = requests_defer_write(call);
    if (g->request == NULL) {
        close(pair[1]);
        pthread_join(g->thread, NULL);
        return false;
    }
    call->session->waiting = SESSION_HELD;
    conn_open_trusted(g->loop, pair[1]);
    uv_timer_init(&g->loop->uv, &g->timer);
    g->timer.data = g;
    uv_timer_start(&g->timer, on_migrator_timer, POLL_INTERVAL_MS, POLL_INTERVAL_MS);
    return true;
}

static void run_migrate(struct call *call)
{
    struct migrator *g = migrator_new(call);

    if (g == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    if (!parse_migration(call, g->argv, &g->migration)) goto out;
    if (g->migration.n_keys == 0) {
        reply_simple(call->reply, "NOKEY");
        goto out;
    }
    if (__atomic_add_fetch(&n_migrations, 1, __ATOMIC_RELAXED) > MIGRATIONS_MAX)
        reply_error(call->reply, "TRYAGAIN too many migrations in progress (the limit is %u)",
                    MIGRATIONS_MAX);
    else if (migrator_start(g, call)) return;
    else call_error(call, "cannot start the migration: out of threads, sockets or memory");
    __atomic_fetch_sub(&n_migrations, 1, __ATOMIC_RELAXED);
out:
    migrator_free(g);
}

static const struct loom_command_option migrate_options[] = {
    {"copy", 0, 0},
    {"replace", 0, 0},
    {"auth", 1, 0},
    {"auth2", 2, 0},
    {"keys", LOOM_ANY_ARGC, ARG_KEYS_FOLLOW},
    {0}};

const struct command migrate_commands[] = {
    CMD_DEF("migrate", run_migrate, -6,
            COMMAND_ADMIN | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT | COMMAND_NO_SLOWLOG, "generic",
            "2.6.0",
            "host port key destination-db timeout [COPY] [REPLACE] [AUTH password | "
            "AUTH2 username password] [KEYS key [key ...]]",
            "Moves keys to another server. Only the calling client waits for the transfer.",
            .acl.categories = LOOM_CATEGORY_WRITE, .excluded_categories = LOOM_CATEGORY_ADMIN,
            .shape = SHAPE_KEYS_OPTION, .options = migrate_options),
    CMD_END,
};
