/* A channel runs the commands of one HTTP request. It is a socket pair, and an I/O thread serves
 * the other end as an ordinary RESP3 client with the address of the HTTP peer. Authorization, login
 * throttling, forwarding and the audit log therefore apply as they do on the client port.
 *
 * Thread: [control]. No function blocks. */
#ifndef PLUGINS_INTERNAL_CONSOLE_CHANNEL_H
#define PLUGINS_INTERNAL_CONSOLE_CHANNEL_H

#include "plugins/internal/acl/user.h"

#define CHANNELS_MAX 48
/* Peers that have proved nothing get only a part of the channels, so that they cannot lock out the
 * users who are logged in. */
#define CHANNELS_UNTRUSTED_MAX 24
#define CHANNELS_UNTRUSTED_PER_ADDRESS_MAX 8
#define CHANNEL_REPLIES_BYTES (4u << 20) /* The maximum size of the replies of one batch. */

struct channel;

struct channels { /* A zeroed struct has no channels. */
    struct channel *all[CHANNELS_MAX];
    uint32_t next_loop;
};

struct channel_settings {
    struct server *server;
    const struct sockaddr_storage *peer;
    struct user *user;    /* The user whose login is continued, or NULL for a new connection. */
    uint64_t fingerprint; /* The fingerprint of that login. */
    bool by_certificate;  /* If true, the connection logs in as `user` instead, which is audited. */
    bool is_login; /* If true, the connection starts unauthenticated even without a password. */
    bool is_trusted;
    /* If this text is not empty, the I/O thread reports it to the audit log before any command
     * runs. If the log refuses it, the reply to the first command is that error. */
    const char *audited;
    /* ready() is called once per batch, when channel_state() is no longer CHANNEL_WAITING. */
    void (*ready)(void *arg);
    void *arg;
};

enum channel_state { CHANNEL_WAITING, CHANNEL_READY, CHANNEL_BROKEN, CHANNEL_TOO_LARGE };

/* channel_open() returns NULL if a limit is reached, or if memory or descriptors ran out. */
struct channel *channel_open(struct channels *channels, const struct channel_settings *settings);
/* channel_run() sends a batch of n commands, which are encoded in *commands. It takes over the
 * content of that buffer, and discards the replies of the previous batch. */
void channel_run(struct channel *channel, struct text *commands, uint32_t n);
enum channel_state channel_state(const struct channel *channel);
/* channel_replies() returns the n complete replies of a channel in CHANNEL_READY. */
struct loom_slice channel_replies(const struct channel *channel);
/* channel_release() ends the caller's use of the channel. If commands are outstanding, the channel
 * counts toward the limits until the I/O thread has closed its end. It accepts NULL. */
void channel_release(struct channel *channel);
/* channels_close() closes all channels, which must have been released. */
void channels_close(struct channels *channels);

#endif
