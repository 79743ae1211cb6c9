/* certificates.h - the node's TLS as [tls] has it now: its contexts, and what each port takes.
 *
 * The files are read at the start, by CONFIG SET, on SIGHUP, and when a look at them, once a
 * second, finds one changed.  All are taken or none: what does not load, does not match, or is not
 * valid yet or any more leaves the former ones in charge, is a problem in /health, and is tried
 * again.  Connections keep the context that they began with.
 *
 * Thread: [any-thread], but for what is marked.
 */
#ifndef PLUGINS_TLS_CERTIFICATES_H
#define PLUGINS_TLS_CERTIFICATES_H

#include "core/server/facts.h"
#include "plugins/tls/config_tls.h"
#include "plugins/tls/session.h"

/* certificates_open - LOOM_E_CONFIG, LOOM_E_NOMEM; close it all the same.
 * certificates_close - when no other thread runs; the loop's next turn frees it.  [control] */
int certificates_open(struct server *server, struct error *error);
void certificates_close(struct server *server);
/* certificates_check - would the files load?  For --check-config. */
int certificates_check(const struct config *config, struct error *error);
/* certificates_reload - now, changed or not; the outcome goes to the log.  [control] */
void certificates_reload(struct server *server);
/* Setters: config_table.h. */
int certificates_apply_files(struct server *server, struct error *error);
int certificates_apply_modes(struct server *server, struct error *error);

enum tls_mode certificates_mode(const struct certificates *all, enum tls_use use);
/* certificates_session - for one connection of that use.  NULL: no memory, or no certificate. */
struct tls_session *certificates_session(struct certificates *all, enum tls_use use,
                                         enum tls_role role);
/* certificates_for_migrate - the caller releases it.  NULL: tls.migrate is not set. */
struct tls_context *certificates_for_migrate(struct certificates *all);
/* certificates_log_in - is tls.auth_clients_user set?  certificates_peer_names - a copy. */
bool certificates_log_in(const struct certificates *all);
void certificates_peer_names(struct certificates *all, char ret[CERTIFICATES_NAMES_BYTES]);
/* certificates_revoke - has a reload revoked the other side of an established session?  *seen
 * begins as 0; while there has been no reload since it was last asked, it costs a load. */
bool certificates_revoke(struct certificates *all, enum tls_use use,
                         const struct tls_session *session, uint32_t *seen);
/* certificates_accepted, certificates_refused - count a handshake; the latter is audited. */
void certificates_accepted(struct certificates *all, enum tls_use use);
void certificates_refused(struct certificates *all, enum tls_use use, const char *from,
                          const char *why);

/* certificates_facts - expiry, reloads, handshakes; and their problems. */
void certificates_facts(struct facts *facts);

#endif
