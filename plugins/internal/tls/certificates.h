/* This header provides the node's active TLS configuration: the contexts loaded from [tls] and the
 * TLS mode of each port.
 *
 * The certificate files are loaded at startup, by CONFIG SET, on SIGHUP, and when a check once per
 * second finds that one has changed. A reload is atomic. If a file fails to load, a key does not
 * match, or a certificate is outside its validity period, the previous certificates stay in use.
 * /health then reports a problem, and the reload is retried. A connection keeps the context with
 * which it started.
 *
 * Thread: any, unless a comment names one. */
#ifndef PLUGINS_INTERNAL_TLS_CERTIFICATES_H
#define PLUGINS_INTERNAL_TLS_CERTIFICATES_H

#include "core/server/statistics.h"
#include "plugins/internal/doctor/api.h"
#include "plugins/internal/tls/config_tls.h"
#include "plugins/internal/tls/session.h"

/* certificates_open() loads the files and creates server->certificates. It returns 0, LOOM_E_CONFIG
 * or LOOM_E_NOMEM. Call certificates_close() even after a failure, once no other thread is running.
 * The memory is freed in the next event-loop iteration.
 * Thread: the control thread. */
int certificates_open(struct server *server, struct error *error);
void certificates_close(struct server *server);
/* certificates_check() tests whether the configured files can be loaded. --check-config uses it. */
int certificates_check(const struct config *config, struct error *error);
/* certificates_reload() reloads the files even if they are unchanged, and logs the result. It runs
 * on the control thread. */
int certificates_reload(struct server *server, struct error *error);
/* These are the `apply` callbacks of the [tls] settings; see config_table.h. */
int certificates_apply_files(struct server *server, struct error *error);
int certificates_apply_modes(struct server *server, struct error *error);

enum tls_mode certificates_mode(const struct certificates *certs, enum tls_use use);
/* certificates_session() creates a session for one connection, which the caller must close. It
 * returns NULL if memory is exhausted or no certificate is configured. */
struct tls_session *certificates_session(struct certificates *certs, enum tls_use use,
                                         enum tls_role role);
/* The next three functions apply the rules of the client ports to another port that gives access to
 * data. certificates_client_mode() returns the kinds of connection that the client ports accept
 * together. certificates_client_session() is like certificates_session(). It requests a client
 * certificate if the client ports do, but completes the handshake without one.
 * certificates_admits_client() returns true if a client port would accept the established session,
 * or plaintext if session is NULL. */
enum tls_mode certificates_client_mode(const struct certificates *certs);
struct tls_session *certificates_client_session(struct certificates *certs);
bool certificates_admits_client(const struct certificates *certs,
                                const struct tls_session *session);
/* certificates_for_migrate() returns the context for MIGRATE, which the caller must release. It
 * returns NULL if tls.migrate is not set. */
struct tls_context *certificates_for_migrate(struct certificates *certs);
/* certificates_client_user() copies the name of the user that the peer's certificate logs in as. It
 * returns false if there is no such name, or if tls.auth_clients_user is not set. */
bool certificates_client_user(const struct certificates *certs, const struct tls_session *session,
                              char ret[TLS_NAME_BYTES]);
/* certificates_peer_names() copies the value of tls.peer_names to `ret`. */
void certificates_peer_names(struct certificates *certs, char ret[CERTIFICATES_NAMES_BYTES]);
/* certificates_is_revoked() returns true if a reload has revoked the peer certificate of an
 * established session. The caller keeps *generation for each session, starting at 0. If no reload
 * has happened since the last call, the function returns false after a single memory load. */
bool certificates_is_revoked(struct certificates *certs, enum tls_use use,
                             const struct tls_session *session, uint32_t *generation);
/* certificates_accepted() and certificates_refused() count a successful and a failed handshake. The
 * latter also reports an audit event with the peer address `from`. */
void certificates_accepted(struct certificates *certs, enum tls_use use);
void certificates_refused(struct certificates *certs, enum tls_use use, const char *from,
                          const char *reason);

/* certificates_statistics() reports expiry times, and reload and handshake counters. */
void certificates_statistics(struct statistics_reader *reader);
/* certificates_diagnose() is the check for files that expire soon or cannot be loaded. */
void certificates_diagnose(struct diagnosis *d);

#endif
