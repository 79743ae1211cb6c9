/* install.c - snapshots to and from other nodes: their frames as bytes, and what both directions
 * share; install_private.h draws it. */
#include "core/replica/snapshot/install_private.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"

#define FORMAT 1
#define PART_START "transfer-g"
#define PART_END ".part"

/* ---- frames ---------------------------------------------------------------------------------- */

static char *put(char *at, uint64_t value, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) at[i] = (char)(value >> (8 * i));
    return at + bytes;
}

static bool send(struct peer *peer, const char *head, size_t bytes, struct slice rest)
{
    const struct slice parts[2] = {slice_of(head, bytes), rest};

    return peer_send(peer, LINK_SNAPSHOT, LINK_STREAM_BULK, parts, rest.bytes > 0 ? 2 : 1);
}

bool install_say(struct peer *peer, enum install_what what, uint64_t transfer, uint64_t value)
{
    char head[INSTALL_HEAD_MAX], *at = put(put(head, what, 1), transfer, 8);

    if (peer == NULL) return false;
    if (what == INSTALL_RESUME || what == INSTALL_ACK) at = put(at, value, 8);
    if (what == INSTALL_REFUSE) at = put(at, value, 1);
    return send(peer, head, (size_t)(at - head), (struct slice){0});
}

bool install_say_begin(struct peer *peer, uint64_t transfer, const struct install_offer *offer)
{
    const struct snapshot_file *file = &offer->file;
    char head[INSTALL_HEAD_MAX], *at = put(put(head, INSTALL_BEGIN, 1), transfer, 8);

    at = put(put(at, FORMAT, 1), file->group, 2);
    at = put(put(put(at, offer->term, 8), offer->last_index, 8), offer->last_term, 8);
    at = put(put(put(at, offer->config_index, 8), offer->stamp_ms, 8), file->sequence, 8);
    memcpy(at, file->node_uuid, sizeof file->node_uuid);
    at = put(put(at + sizeof file->node_uuid, file->n_records, 8), file->raw_bytes, 8);
    at = put(put(put(at, file->file_bytes, 8), file->crc, 4), offer->config.bytes, 4);
    return send(peer, head, (size_t)(at - head), offer->config);
}

bool install_say_chunk(struct peer *peer, uint64_t transfer, uint64_t offset, struct slice bytes)
{
    char head[INSTALL_HEAD_MAX], *at = put(put(head, INSTALL_CHUNK, 1), transfer, 8);

    at = put(put(at, offset, 8), crc32c(0, bytes.at, bytes.bytes), 4);
    return send(peer, head, (size_t)(at - head), bytes);
}

struct reader {
    const uint8_t *at, *end;
    bool bad;
};

static uint64_t get(struct reader *r, size_t bytes)
{
    uint64_t value = 0;

    if ((size_t)(r->end - r->at) < bytes) {
        r->bad = true;
        r->at = r->end;
        return 0;
    }
    for (size_t i = 0; i < bytes; i++) value |= (uint64_t)r->at[i] << (8 * i);
    r->at += bytes;
    return value;
}

static struct slice get_rest(struct reader *r)
{
    struct slice rest = slice_of((const char *)r->at, (size_t)(r->end - r->at));

    r->at = r->end;
    return rest;
}

/* What cannot be is refused here; whether it is true, the file will tell. */
static void get_offer(struct reader *r, struct install_offer *ret)
{
    struct snapshot_file *file = &ret->file;
    uint32_t config_bytes;

    if (get(r, 1) != FORMAT) r->bad = true;
    file->group = (uint16_t)get(r, 2);
    ret->term = get(r, 8);
    ret->last_index = get(r, 8);
    ret->last_term = get(r, 8);
    ret->config_index = get(r, 8);
    ret->stamp_ms = get(r, 8);
    file->sequence = get(r, 8);
    if ((size_t)(r->end - r->at) < sizeof file->node_uuid) {
        r->bad = true;
        return;
    }
    memcpy(file->node_uuid, r->at, sizeof file->node_uuid);
    r->at += sizeof file->node_uuid;
    file->n_records = get(r, 8);
    file->raw_bytes = get(r, 8);
    file->file_bytes = get(r, 8);
    file->crc = (uint32_t)get(r, 4);
    config_bytes = (uint32_t)get(r, 4);
    ret->config = get_rest(r);
    if (ret->config.bytes != config_bytes || config_bytes > INSTALL_CONFIG_MAX ||
        file->file_bytes == 0 || file->file_bytes > INT64_MAX)
        r->bad = true;
}

int install_frame_parse(struct slice payload, struct install_frame *ret, struct error *error)
{
    struct reader r = {(const uint8_t *)payload.at, (const uint8_t *)payload.at + payload.bytes,
                       false};

    *ret = (struct install_frame){.what = (enum install_what)get(&r, 1)};
    ret->transfer = get(&r, 8);
    switch (ret->what) {
    case INSTALL_BEGIN: get_offer(&r, &ret->offer); break;
    case INSTALL_CHUNK:
        ret->offset = get(&r, 8);
        ret->crc = (uint32_t)get(&r, 4);
        ret->bytes = get_rest(&r);
        if (ret->bytes.bytes == 0 || ret->bytes.bytes > INSTALL_CHUNK_BYTES) r.bad = true;
        break;
    case INSTALL_RESUME:
    case INSTALL_ACK: ret->offset = get(&r, 8); break;
    case INSTALL_REFUSE: ret->why = (enum install_why)get(&r, 1); break;
    case INSTALL_END:
    case INSTALL_TAKEN:
    case INSTALL_INSTALLED: break;
    default: r.bad = true;
    }
    if (!r.bad && r.at == r.end) return 0;
    return error_set(error, LOOM_E_INVALID,
                     "a message about a snapshot (kind %u, %zu bytes) that "
                     "makes no sense",
                     (unsigned)ret->what, payload.bytes);
}

int install_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                  struct error *error)
{
    struct install_frame frame;
    int rc = install_frame_parse(payload, &frame, error);

    if (rc != 0) return rc;
    switch (frame.what) {
    case INSTALL_BEGIN:
    case INSTALL_CHUNK:
    case INSTALL_END: return arriving_heard(c->installs, peer, &frame, now_ms, error);
    default: return sending_heard(c->installs, peer, &frame, now_ms, error);
    }
}

/* ---- all of them ----------------------------------------------------------------------------- */

void install_part_path(const struct installs *all, uint32_t group, char ret[INSTALL_PATH_BYTES])
{
    snprintf(ret, INSTALL_PATH_BYTES, "%.4000s/" PART_START "%03u" PART_END, all->c->replica->dir,
             group);
}

/* Part files of groups 0 to 256, whatever there is: cheaper than remembering names. */
static int note_part(void *arg, const char *name)
{
    bool *found = arg;
    unsigned group;

    if (strncmp(name, PART_START, strlen(PART_START)) != 0) return 0;
    if (sscanf(name + strlen(PART_START), "%3u", &group) != 1 || group >= CLUSTER_GROUPS_MAX)
        return 0;
    found[group] = true;
    return 0;
}

static void sweep(struct installs *all)
{
    struct replica *r = all->c->replica;
    bool found[CLUSTER_GROUPS_MAX] = {false};
    char path[INSTALL_PATH_BYTES];

    if (r->disk->ops->list(r->disk, r->dir, note_part, found) < 0) return;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++) {
        if (!found[i]) continue;
        install_part_path(all, i, path);
        (void)r->disk->ops->unlink(r->disk, path);
    }
}

int installs_open(struct cluster *c, struct error *error)
{
    struct installs *all = mem_zalloc(MEM_OTHER, sizeof *all);

    if (all == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for snapshots of others");
    all->c = c;
    pthread_mutex_init(&all->lock, NULL);
    all->next_transfer = group_now_ms() << 20; /* not those of before a restart */
    sweep(all);
    c->installs = all;
    return 0;
}

void installs_close(struct cluster *c)
{
    struct installs *all = c->installs;

    if (all == NULL) return;
    sending_free_all(all);
    arriving_free_all(all);
    pthread_mutex_destroy(&all->lock);
    mem_free(MEM_OTHER, all);
    c->installs = NULL;
}

uint64_t installs_turn(struct cluster *c, uint64_t now_ms)
{
    uint64_t sending = sending_turn(c->installs, now_ms);
    uint64_t arriving = arriving_turn(c->installs, now_ms);

    return sending < arriving ? sending : arriving;
}

void install_peer_lost(struct cluster *c, struct peer *peer)
{
    sending_lost(c->installs, peer, group_now_ms());
    arriving_lost(c->installs, peer);
}

bool installs_load(const struct cluster *c)
{
    return c->installs != NULL && METRIC_READ(c->installs->n_loading) > 0;
}

bool installs_wait(const struct cluster *c)
{
    return c->installs != NULL && METRIC_READ(c->installs->n_waiting) > 0;
}

/* ---- looking --------------------------------------------------------------------------------- */

static const char *const sending_names[] = {"queued",        "announced",    "sending",
                                            "checked there", "loaded there", "done"};
static const char *const arriving_names[] = {"receiving", "checking", "ready",
                                             "clearing",  "loading",  "waiting for a snapshot"};

size_t cluster_installs(struct cluster *c, struct cluster_install *ret, size_t room)
{
    struct installs *all = c->installs;
    size_t n = 0;

    pthread_mutex_lock(&all->lock);
    for (const struct sending *s = all->sendings; s != NULL && n < room; s = s->next) {
        enum sending_state state = METRIC_READ(s->state);

        if (state == SENDING_DONE) continue;
        ret[n++] = (struct cluster_install){.group = s->group,
                                            .peer = s->peer->id,
                                            .sending = true,
                                            .doing = sending_names[state],
                                            .done_bytes = METRIC_READ(s->acked),
                                            .all_bytes = METRIC_READ(s->offer.file.file_bytes)};
    }
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX && n < room; i++) {
        const struct arriving *a = all->arriving[i];

        if (a == NULL) continue;
        ret[n++] = (struct cluster_install){.group = i,
                                            .peer = a->peer_id,
                                            .doing = arriving_names[METRIC_READ(a->state)],
                                            .done_bytes = METRIC_READ(a->got),
                                            .all_bytes = METRIC_READ(a->offer.file.file_bytes)};
    }
    pthread_mutex_unlock(&all->lock);
    return n;
}
