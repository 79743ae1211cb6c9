/* This file implements the functions of loop.h through which other threads reach a loop. */
#include "core/base/mem.h"
#include "core/server/loop.h"

struct loop_request {
    struct loop_request *next;
    void (*run)(struct loop *loop, void *arg);
    void *arg;
};

int loop_post(struct loop *loop, void (*run)(struct loop *loop, void *arg), void *arg)
{
    struct loop_request *request = mem_alloc(MEM_CONN, sizeof *request);

    if (request == NULL) return LOOM_E_NOMEM;
    *request = (struct loop_request){NULL, run, arg};
    pthread_mutex_lock(&loop->post_lock);
    *loop->posted_tail = request;
    loop->posted_tail = &request->next;
    pthread_mutex_unlock(&loop->post_lock);
    uv_async_send(&loop->wake);
    return 0;
}

void loop_post_all(struct server *server, void (*run)(struct loop *loop, void *arg), void *arg)
{
    for (uint32_t i = 0; i < server->n_loops; i++) loop_post(server->loops[i], run, arg);
}

void loop_run_posted(struct loop *loop)
{
    struct loop_request *request;

    pthread_mutex_lock(&loop->post_lock);
    request = loop->posted;
    loop->posted = NULL;
    loop->posted_tail = &loop->posted;
    pthread_mutex_unlock(&loop->post_lock);
    loop_time(loop);
    while (request != NULL) {
        struct loop_request *next = request->next;

        request->run(loop, request->arg);
        mem_free(MEM_CONN, request);
        request = next;
    }
}

void loop_count_client(struct loop *loop, int change)
{
    __atomic_fetch_add(&loop->n_conns, (uint32_t)change, __ATOMIC_RELAXED);
    __atomic_fetch_add(&loop->server->n_clients, (uint32_t)change, __ATOMIC_RELAXED);
}

bool loop_run_posted_early(struct loop *loop, void (*run)(struct loop *loop, void *arg))
{
    struct loop_request **at = &loop->posted, *request;

    pthread_mutex_lock(&loop->post_lock);
    while ((request = *at) != NULL && request->run != run) at = &request->next;
    if (request != NULL && (*at = request->next) == NULL) loop->posted_tail = at;
    pthread_mutex_unlock(&loop->post_lock);
    if (request == NULL) return false;
    run(loop, request->arg);
    mem_free(MEM_CONN, request);
    return true;
}
