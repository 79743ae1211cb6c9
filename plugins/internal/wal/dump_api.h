/* This header connects the wal plugin with a plugin that writes all data in another format, which
 * is called a dump. Each side is a service, so each plugin also loads without the other. */
#ifndef PLUGINS_INTERNAL_WAL_DUMP_API_H
#define PLUGINS_INTERNAL_WAL_DUMP_API_H

#include "core/server/service.h"

/* ---- what the wal plugin provides ------------------------------------------------------------ */

/* A key as it was at the checkpoint. It borrows all its memory until the callback returns. */
struct dump_key {
    uint8_t db;
    struct loom_slice name;
    uint64_t expires_ms;          /* The expiry time on the node's clock, or 0 for none. */
    const struct loom_type *type; /* NULL for a string. */
    const struct object *object;  /* NULL if the value is in `bytes`. */
    struct loom_slice bytes;
};

/* A callback that returns an error must have set the error that read() received. */
struct dump_reader {
    uint64_t now_ms; /* read() sets this to the node's time at the checkpoint, and then polls. */
    int (*library)(struct dump_reader *reader, struct loom_slice code);
    int (*key)(struct dump_reader *reader, const struct dump_key *key);
    /* poll() is called every few milliseconds. `percent` is an estimate of the progress. */
    int (*poll)(struct dump_reader *reader, uint32_t percent);
};

#define SERVICE_CHECKPOINT "checkpoint"
struct checkpoint_service {
    /* open() prepares a standalone node, with or without a WAL. Call it in MODULE_OPEN. */
    int (*open)(struct server *server, struct error *error);
    /* read() passes the function libraries and then the unexpired keys of one instant to the
     * reader, in any order of databases. It takes turns with the snapshots, and writes continue.
     * When it returns 0, the WAL is on disk up to that instant.
     * Errors: those of the callbacks. Another code if memory is lacking, a value is unreadable, or
     * the reader has made writes wait too long.
     * Thread: one thread of the caller, between MODULE_SERVE and MODULE_DETACH.
     * Cost: the memory of a snapshot, and a copy of the largest compressed string. */
    int (*read)(struct server *server, struct dump_reader *reader, struct error *error);
    /* needed_bytes() returns the free disk space that a dump must leave for the WAL and its next
     * snapshot. That snapshot can also use the freed_bytes that the end of the dump releases.
     * [any-thread] */
    uint64_t (*needed_bytes)(struct server *server, uint64_t freed_bytes);
    /* count_recovered() returns about the number of writes that the data directory had at the
     * start. It is 0 only if there were none. Call it in MODULE_SERVE. */
    uint64_t (*count_recovered)(struct server *server);
};

/* ---- what the other plugin provides ---------------------------------------------------------- */

enum dump_command { DUMP_SAVE, DUMP_BGSAVE, DUMP_BGREWRITEAOF };

/* These are the values of the fields rdb_* of INFO. */
struct dump_status {
    bool is_running, has_failed;
    uint64_t n_changes, n_saves;
    uint64_t saved_ms;         /* The Unix time of the last success, or of the node's start. */
    int64_t took_s, running_s; /* -1 if there is no such dump. */
};

/* Thread: any. */
#define SERVICE_DUMP "dump"
struct dump_service {
    /* is_used() returns true if dumps take the place of snapshots in SAVE, INFO and SHUTDOWN. Only
     * then may the other functions be called. */
    bool (*is_used)(const struct server *server);
    void (*run)(struct call *call, enum dump_command command); /* It replies. */
    void (*status)(struct server *server, struct dump_status *ret);
    /* shut_down() takes over a valid SHUTDOWN, unless it returns false. `save` is a value of
     * server->stop_save. */
    bool (*shut_down)(struct call *call, int32_t save, bool is_forced);
};

/* dump_service_of() returns NULL unless the node writes dumps. */
static inline const struct dump_service *dump_service_of(const struct server *server)
{
    const struct dump_service *dumps = service_find(SERVICE_DUMP);

    return dumps != NULL && dumps->is_used(server) ? dumps : NULL;
}

#endif
