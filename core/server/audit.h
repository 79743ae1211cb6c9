/* audit.h - how the server and any module report who did what, or was refused.
 *
 *     audit_report(server, &(struct audit_event){AUDIT_LOGIN, AUDIT_DENIED, session, .user = name},
 *                  "wrong password");
 *
 * An event is counted, becomes a line of the node's log, and is told to the modules; plugins/audit
 * keeps the record.  Administrative commands are reported by that plugin before they run: their
 * functions report only what came of them, where that is more than the command says.
 *
 * Never pass a secret, or text of a client that may hold one (a rule of ACL SETUSER, an argument of
 * a refused command).  Any other bytes are fine: they are escaped, and cut to a bound.
 *
 * Thread: [any-thread].  It takes no lock but its own, and waits only as audit_report() says.
 */
#ifndef CORE_SERVER_AUDIT_H
#define CORE_SERVER_AUDIT_H

#include "core/server/server.h"

#define AUDIT_WHAT_BYTES 400

enum audit_kind {
    AUDIT_LOGIN,   /* by password or certificate */
    AUDIT_ACCESS,  /* to a command, a key, a channel or a database */
    AUDIT_COMMAND, /* an administrative one of none of the kinds below */
    AUDIT_CONFIG,
    AUDIT_PLUGIN,
    AUDIT_USER,
    AUDIT_MEMBER, /* of the cluster; a peer that is refused */
    AUDIT_BACKUP, /* and restore */
    AUDIT_TLS,    /* a handshake, a certificate */
    AUDIT_NODE,   /* start, stop, and the record itself */
    AUDIT_KINDS
};

enum audit_outcome {
    AUDIT_DONE,     /* it has happened, whatever becomes of the event */
    AUDIT_ACCEPTED, /* it is about to happen, unless audit_report() says no: a login, a command */
    AUDIT_FAILED,   /* it was allowed, and did not work */
    AUDIT_DENIED,   /* it was not allowed.  Report each: floods are thinned out here */
    AUDIT_OUTCOMES
};

/* All is borrowed; all below the outcome may be left out. */
struct audit_event {
    enum audit_kind kind;
    enum audit_outcome outcome;
    struct session *session; /* of a client, on its thread: gives id, address and user */
    struct slice user;       /* who, if not the session's user: the name that a login asks for */
    const char *from;        /* "address:port", where there is no session */
    const char *what;        /* filled in from the format */
    bool is_ordinary; /* a command that applications are allowed: it must not push out the others */
};

/* audit_report - false: audit.required is set and an AUDIT_ACCEPTED event cannot be recorded; the
 * caller must not go on, and answers AUDIT_REFUSAL.  Only such an event is waited for, and only
 * with that setting. */
bool audit_report(struct server *server, const struct audit_event *event, const char *format, ...)
    LOOM_PRINTF(3, 4);
#define AUDIT_REFUSAL "NOAUDIT the audit record cannot be written, and audit.required is set"

/* The executor's hooks admit and failed (execute.h).  Both call the modules' hooks. */
bool audit_admit(void *loop, struct call *call, bool again);
void audit_failed(void *loop, const struct call *call, struct slice error);

const char *audit_kind_name(enum audit_kind kind);
const char *audit_outcome_name(enum audit_outcome outcome);

#endif
