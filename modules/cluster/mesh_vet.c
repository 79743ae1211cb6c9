/* mesh_vet.c - a connection that we have accepted stays a stranger until it has proven that it
 * knows cluster.secret: its hello is kept here, and the cluster meets it only then.  */
#include <string.h>

#include "core/base/mem.h"
#include "core/server/audit.h"
#include "modules/cluster/mesh_private.h"

void mesh_vet_forget(struct mesh_conn *conn)
{
    mem_free(MEM_CONN, conn->hello);
    conn->hello = NULL;
}

static int vet_refuse(struct mesh_conn *conn, const struct error *error)
{
    struct server *server = conn->mesh->settings.server;

    mesh_vet_forget(conn);
    METRIC_ADD(conn->mesh->stats.refused, 1);
    if (server != NULL)
        audit_report(server, &(struct audit_event){AUDIT_MEMBER, AUDIT_DENIED, .from = conn->at},
                     "%.300s", error->text);
    return LOOM_E_INVALID;
}

int mesh_vet_hello(struct mesh_conn *conn, struct slice hello, struct error *error)
{
    if (cluster_vet(conn->mesh->cluster, hello, error) != 0) return vet_refuse(conn, error);
    conn->hello = mem_alloc(MEM_CONN, hello.bytes);
    if (conn->hello == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for its hello");
    memcpy(conn->hello, hello.at, hello.bytes);
    conn->hello_bytes = hello.bytes;
    return 0;
}

int mesh_vet_proof(struct mesh_conn *conn, uint8_t kind, struct slice payload, struct error *error)
{
    struct slice hello = slice_of(conn->hello, conn->hello_bytes);

    if (cluster_vet_proof(conn->mesh->cluster, hello, conn->nonce, kind, payload, error) == 0)
        return 0;
    return vet_refuse(conn, error);
}
