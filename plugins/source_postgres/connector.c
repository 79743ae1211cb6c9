/* This file implements the thread that connects to PostgreSQL (connector.h). */
#include "connector.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct pg_connector {
    pthread_mutex_t lock;
    pthread_cond_t released;
    int n_owners; /* The worker and the thread. The last of them frees the connector. */
    PGconn *conn;
    char conninfo[];
};

static void free_connector(struct pg_connector *connector)
{
    PQfinish(connector->conn);
    explicit_bzero(connector->conninfo, strlen(connector->conninfo));
    pthread_cond_destroy(&connector->released);
    pthread_mutex_destroy(&connector->lock);
    free(connector);
}

void pg_connector_release(struct pg_connector *connector)
{
    if (connector == NULL) return;
    pthread_mutex_lock(&connector->lock);
    bool is_last = --connector->n_owners == 0;

    pthread_cond_signal(&connector->released);
    pthread_mutex_unlock(&connector->lock);
    if (is_last) free_connector(connector);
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
    pg_connector_release(connector);
    return NULL;
}

struct pg_connector *pg_connector_start(const char *conninfo)
{
    size_t bytes = strlen(conninfo) + 1;
    struct pg_connector *connector = calloc(1, sizeof *connector + bytes);
    pthread_t thread;

    if (connector == NULL) return NULL;
    pthread_mutex_init(&connector->lock, NULL);
    pthread_cond_init(&connector->released, NULL);
    connector->n_owners = 2;
    memcpy(connector->conninfo, conninfo, bytes);
    if (pthread_create(&thread, NULL, run_connector, connector) != 0) {
        free_connector(connector);
        return NULL;
    }
    pthread_detach(thread);
    return connector;
}

bool pg_connector_wait(struct pg_connector *connector, uint64_t deadline_ms, PGconn **ret)
{
    const struct timespec end = {(time_t)(deadline_ms / 1000),
                                 (long)(deadline_ms % 1000) * 1000000};
    int rc = 0;

    pthread_mutex_lock(&connector->lock);
    while (connector->n_owners > 1 && rc == 0)
        rc = pthread_cond_clockwait(&connector->released, &connector->lock, CLOCK_MONOTONIC, &end);
    bool has_ended = connector->n_owners == 1;

    pthread_mutex_unlock(&connector->lock);
    if (!has_ended) return false;
    *ret = connector->conn;
    connector->conn = NULL;
    free_connector(connector);
    return true;
}
