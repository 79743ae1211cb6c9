/* This file counts and logs audit events, and passes them to the audit service (see audit.h). */
#include "core/server/audit.h"

#include <stdarg.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/server/login.h"
#include "core/server/module.h"

const char *audit_kind_name(enum audit_kind kind)
{
    static const char *const names[AUDIT_KINDS] = {"login", "access", "command", "config", "plugin",
                                                   "user",  "member", "backup",  "tls",    "node"};

    return names[kind];
}

const char *audit_outcome_name(enum audit_outcome outcome)
{
    static const char *const names[AUDIT_OUTCOMES] = {"done", "accepted", "failed", "denied"};

    return names[outcome];
}

/* user_of() returns the name of the session's user, or "" if it is not authenticated. */
static struct loom_slice user_of(struct session *session)
{
    return slice_of_text(session->authenticated ? login_name(conn_of(session)) : "");
}

static void log_event(const struct audit_event *event)
{
    /* Denials have their own rate limit, so that a flood of them cannot suppress other lines. */
    static struct log_site rate_limits[2];
    bool is_denied = event->outcome == AUDIT_DENIED;
    enum loom_log_level level =
        event->kind == AUDIT_LOGIN && !is_denied ? LOOM_LOG_DEBUG : LOOM_LOG_INFO;
    char name[64], user[64], message[AUDIT_MESSAGE_BYTES];

    if (!log_level_enabled(level)) return;
    snprintf(name, sizeof name, "%.*s", (int)event->user.len,
             event->user.len > 0 ? event->user.data : "");
    log_line(&rate_limits[is_denied], level, "audit", "%s %s: %s%s%s%s%s",
             audit_kind_name(event->kind), audit_outcome_name(event->outcome),
             option_printable(event->message, message, sizeof message), *name ? "; user " : "",
             option_printable(name, user, sizeof user), *event->from ? " from " : "", event->from);
}

bool audit_report(struct server *server, const struct audit_event *event, const char *format, ...)
{
    struct audit_event completed = *event;
    char message[AUDIT_MESSAGE_BYTES], peer[64] = "";
    const struct audit_service *service = service_find(SERVICE_AUDIT);
    va_list args;

    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    completed.message = message;
    if (completed.session != NULL && completed.user.data == NULL)
        completed.user = user_of(completed.session);
    if (completed.session != NULL && completed.from == NULL)
        conn_peer(conn_of(completed.session), peer, sizeof peer);
    if (completed.from == NULL) completed.from = peer;
    __atomic_fetch_add(&server->stats.audit_events, 1, __ATOMIC_RELAXED);
    log_event(&completed);
    MODULES_NOTIFY(audited, server, &completed);
    return service == NULL || service->record(server, &completed);
}
