/* This header declares how the server and the modules report security events, such as a login, an
 * administrative command or a refusal.
 *
 *     audit_report(server, &(struct audit_event){AUDIT_LOGIN, AUDIT_DENIED, session, .user = name},
 *                  "wrong password");
 *
 * Each event is counted, logged, and passed to the hook audited() and to the audit service.
 * plugins/internal/audit stores it in the audit log. That plugin reports administrative commands
 * before they run. A command's own function therefore reports only its result, and only if the
 * result adds information.
 *
 * Never pass a secret, or client input that may contain one (a rule of ACL SETUSER, an argument of
 * a refused command). Any other bytes are safe, because they are escaped and truncated.
 *
 * Thread: [any-thread]. Reporting takes only the audit code's own lock, and blocks only as
 * described at audit_report(). */
#ifndef CORE_SERVER_AUDIT_H
#define CORE_SERVER_AUDIT_H

#include "core/server/server.h"

#define AUDIT_MESSAGE_BYTES 400

enum audit_kind {
    AUDIT_LOGIN,   /* A login by password or by certificate. */
    AUDIT_ACCESS,  /* Access to a command, a key, a channel or a database. */
    AUDIT_COMMAND, /* An administrative command that fits none of the kinds below. */
    AUDIT_CONFIG,
    AUDIT_PLUGIN,
    AUDIT_USER,
    AUDIT_MEMBER, /* A change of cluster membership, or a refused peer. */
    AUDIT_BACKUP, /* A backup or a restore. */
    AUDIT_TLS,    /* A TLS handshake, or an event that concerns a certificate. */
    AUDIT_NODE,   /* Start or stop of the node, or an event of the audit log itself. */
    AUDIT_KINDS
};

enum audit_outcome {
    AUDIT_DONE, /* The action has happened, even if the event cannot be recorded. */
    /* The login or command is about to happen, unless audit_report() returns false. */
    AUDIT_ACCEPTED,
    AUDIT_FAILED, /* The action was allowed, but it failed. */
    /* The action was not allowed. Report every denial: the audit code limits their rate. */
    AUDIT_DENIED,
    AUDIT_OUTCOMES
};

/* An event to report. All pointers are borrowed. The members after outcome are optional. */
struct audit_event {
    enum audit_kind kind;
    enum audit_outcome outcome;
    /* The client's session, which supplies the client id, address and user. Set it only on the
     * thread of that session. */
    struct session *session;
    /* The user name if it is not the session's user, such as the name given to AUTH. */
    struct loom_slice user;
    const char *from;    /* The remote "address:port", for an event without a session. */
    const char *message; /* The formatted text. audit_report() fills it in. */
    /* True for a command that applications may run. Such events must not displace other events from
     * the audit log. */
    bool is_ordinary;
};

/* audit_report() reports an event with a printf-style description. It returns false if
 * audit.required is set and an AUDIT_ACCEPTED event cannot be recorded. The caller must then
 * abandon the action and reply with AUDIT_REFUSAL. The call blocks only for an AUDIT_ACCEPTED
 * event, and only if audit.required is set. */
bool audit_report(struct server *server, const struct audit_event *event, const char *format, ...)
    LOOM_PRINTF(3, 4);
#define AUDIT_REFUSAL "NOAUDIT cannot write the audit log, and audit.required is set"

const char *audit_kind_name(enum audit_kind kind);
const char *audit_outcome_name(enum audit_outcome outcome);

#endif
