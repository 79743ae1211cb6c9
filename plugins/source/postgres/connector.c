/* This file implements the thread that connects to PostgreSQL (connector.h). */
#include "connector.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct pg_connector {
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t ended;
    bool has_ended;
    PGconn *conn;
    char conninfo[];
};

static void free_connector(struct pg_connector *connector)
{
    explicit_bzero(connector->conninfo, strlen(connector->conninfo));
    pthread_cond_destroy(&connector->ended);
    pthread_mutex_destroy(&connector->lock);
    free(connector);
}

static void *run_connector(void *arg)
{
    struct pg_connector *connector = arg;
    /* libpq expands dbname as a connection string, which overrides the defaults before it. */
    const char *const settings[][2] = {{"fallback_application_name", "loomcache"},
                                       {"client_encoding", "UTF8"},
                                       {"connect_timeout", "5"},
                                       {"keepalives_idle", "30"},
                                       {"keepalives_interval", "10"},
                                       {"keepalives_count", "3"},
                                       {"dbname", connector->conninfo},
                                       {NULL, NULL}};
    enum { N_SETTINGS = sizeof settings / sizeof *settings };
    const char *keys[N_SETTINGS], *values[N_SETTINGS];

    for (size_t i = 0; i < N_SETTINGS; i++) {
        keys[i] = settings[i][0];
        values[i] = settings[i][1];
    }
    connector->conn = PQconnectdbParams(keys, values, true);
    pthread_mutex_lock(&connector->lock);
    connector->has_ended = true;
    pthread_cond_signal(&connector->ended);
    pthread_mutex_unlock(&connector->lock);
    return NULL;
}

struct pg_connector *pg_connector_start(const char *conninfo)
{
    size_t bytes = strlen(conninfo) + 1;
    struct pg_connector *connector = calloc(1, sizeof *connector + bytes);

    if (connector == NULL) return NULL;
    pthread_mutex_init(&connector->lock, NULL);
    pthread_cond_init(&connector->ended, NULL);
    memcpy(connector->conninfo, conninfo, bytes);
    if (pthread_create(&connector->thread, NULL, run_connector, connector) != 0) {
        free_connector(connector);
        return NULL;
    }
    return connector;
}

bool pg_connector_wait(struct pg_connector *connector, uint64_t deadline_ms, PGconn **ret)
{
    const struct timespec end = {(time_t)(deadline_ms / 1000),
                                 (long)(deadline_ms % 1000) * 1000000};
    int rc = 0;

    pthread_mutex_lock(&connector->lock);
    while (!connector->has_ended && rc == 0)
        rc = pthread_cond_clockwait(&connector->ended, &connector->lock, CLOCK_MONOTONIC, &end);
    bool has_ended = connector->has_ended;

    pthread_mutex_unlock(&connector->lock);
    if (!has_ended) return false;
    pthread_join(connector->thread, NULL);
    *ret = connector->conn;
    free_connector(connector);
    return true;
}

static void exit_without_destructors(int status, void *unused)
{
    (void)unused;
    fflush(NULL);
    _exit(status);
}

void pg_connector_abandon(struct pg_connector *connector)
{
    PGconn *conn;

    if (connector == NULL) return;
    if (pg_connector_wait(connector, 0, &conn)) {
        PQfinish(conn);
        return;
    }
    pthread_detach(connector->thread);
    on_exit(exit_without_destructors, NULL); /* The handler that is registered last runs first. */
}
