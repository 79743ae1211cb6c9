/* This file stores the list of discovered peers and logs its changes (peers.h). */
#include "plugins/internal/cluster/peers.h"

#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/config/config_table.h"
#include "plugins/common/array_sort.h"
#include "plugins/internal/cluster/placement/members.h"

#define PORT_DEFAULT 7654
#define TEXT_MAX 255 /* Maximum length of a name or host, as in DNS. */
#define PEER_BYTES_1_0 40u
#define LOGGED_CHANGES_MAX 16 /* Maximum number of changes that are logged individually. */

void cluster_peers_free(struct peers *peers)
{
    mem_free(MEM_OTHER, peers->all);
    *peers = (struct peers){0};
}

static bool text_is_valid(const char *text)
{
    size_t n = text ? strnlen(text, TEXT_MAX + 1) : 0;

    return n > 0 && n <= TEXT_MAX;
}

/* peer_at() indexes the array by struct_size, because the plugin may have been built with a
 * different version of the struct. */
static const struct loom_peer *peer_at(const struct loom_peer *all, size_t i)
{
    return (const struct loom_peer *)(const void *)((const char *)all + i * all->struct_size);
}

static bool is_peer(const struct loom_peer *peer)
{
    return peer->struct_size >= PEER_BYTES_1_0 && text_is_valid(peer->name) &&
           text_is_valid(peer->host);
}

static int by_name(const struct loom_peer *a, const struct loom_peer *b)
{
    return strcmp(a->name, b->name);
}

static int by_address(const struct loom_peer *a, const struct loom_peer *b)
{
    int order = strcmp(a->host, b->host);

    return order != 0 ? order : (int)a->port - (int)b->port;
}

static int by_name_and_address(const void *a, const void *b)
{
    int order = by_name(a, b);

    return order != 0 ? order : by_address(a, b);
}

/* sort_and_deduplicate() sorts the peers and removes duplicates. One name may have several
 * addresses, as a DNS name can. */
static void sort_and_deduplicate(struct peers *set)
{
    size_t n = 0;

    array_sort(set->all, set->n, sizeof set->all[0], by_name_and_address);
    for (size_t i = 0; i < set->n; i++)
        if (n == 0 || by_name_and_address(&set->all[n - 1], &set->all[i]) != 0)
            set->all[n++] = set->all[i];
    set->n = n;
}

/* copy_label() stores a zone or machine in the form that node.zone accepts. A value that is too
 * long ends with a checksum, so that different values stay different. */
static const char *copy_label(char ret[MEMBERS_LABEL_BYTES], const char *text)
{
    if (snprintf(ret, MEMBERS_LABEL_BYTES, "%s", text) >= MEMBERS_LABEL_BYTES)
        snprintf(ret + MEMBERS_LABEL_BYTES - 10, 10, "-%08x", crc32c(0, text, strlen(text)));
    for (char *at = ret; *(at += strspn(at, CONFIG_ID_LETTERS)) != '\0';) *at = '_';
    return ret;
}

/* The peers and their strings share one allocation. */
bool peers_copy(struct peers *set, const struct loom_peer *all, size_t n)
{
    size_t bytes = 0, n_good = 0;
    char *texts;

    for (size_t i = 0; i < n && n_good < PEERS_MAX; i++) {
        const struct loom_peer *from = peer_at(all, i);
        if (!is_peer(from)) continue;
        bytes += sizeof set->all[0] + strlen(from->name) + strlen(from->host) + 2;
        bytes += 2 * MEMBERS_LABEL_BYTES;
        n_good++;
    }
    *set = (struct peers){.all = mem_alloc(MEM_OTHER, bytes)};
    if (set->all == NULL) return false;
    texts = (char *)&set->all[n_good];
    for (size_t i = 0; i < n && set->n < n_good; i++) {
        const struct loom_peer *from = peer_at(all, i);
        if (!is_peer(from)) continue;
        struct loom_peer *peer = &set->all[set->n++];
        *peer = (struct loom_peer){sizeof *peer, from->port, from->cluster_port, .name = texts};
        peer->host = texts = stpcpy(texts, from->name) + 1;
        texts = stpcpy(texts, from->host) + 1;
        peer->zone = copy_label(texts, from->zone != NULL ? from->zone : "");
        texts += MEMBERS_LABEL_BYTES;
        peer->machine = copy_label(texts, from->machine != NULL ? from->machine : "");
        texts += MEMBERS_LABEL_BYTES;
        if (peer->port == 0) peer->port = PORT_DEFAULT;
    }
    sort_and_deduplicate(set);
    return true;
}

/* ---- changes -------------------------------------------------------------------------------- */

struct changes {
    size_t n_added, n_removed, n_moved;
};

static void log_change(const struct changes *changes, const char *change,
                       const struct loom_peer *peer)
{
    if (changes->n_added + changes->n_removed + changes->n_moved <= LOGGED_CHANGES_MAX)
        LOG_INFO("discovery", "peer %s: %s at %s port %u", change, peer->name, peer->host,
                 peer->port);
}

static bool has_one_address(const struct peers *set, size_t i)
{
    return (i == 0 || by_name(&set->all[i - 1], &set->all[i]) != 0) &&
           (i + 1 == set->n || by_name(&set->all[i], &set->all[i + 1]) != 0);
}

/* match() compares old peer i with new peer k. The result is negative if the old peer was removed,
 * positive if the new peer was added, and 0 if they are the same peer, which may have moved. A name
 * that has one address in both lists is the same peer. For a name with several addresses, each
 * address is added or removed separately. */
static int match(const struct peers *old, size_t i, const struct peers *new, size_t k)
{
    int order;

    if (i == old->n) return 1;
    if (k == new->n) return -1;
    order = by_name(&old->all[i], &new->all[k]);
    if (order == 0 && !(has_one_address(old, i) && has_one_address(new, k)))
        order = by_address(&old->all[i], &new->all[k]);
    return order;
}

/* compare() counts and logs the differences between two sorted lists by merging them. */
static struct changes compare(const struct peers *old, const struct peers *new)
{
    size_t i = 0, k = 0;
    struct changes changes = {0, 0, 0};

    while (i < old->n || k < new->n) {
        int order = match(old, i, new, k);
        if (order < 0) {
            changes.n_removed++;
            log_change(&changes, "no longer discovered", &old->all[i++]);
        } else if (order > 0) {
            changes.n_added++;
            log_change(&changes, "discovered", &new->all[k++]);
        } else {
            const struct loom_peer *a = &old->all[i++], *b = &new->all[k++];
            if (by_address(a, b) == 0) continue;
            changes.n_moved++;
            log_change(&changes, "address changed", b);
        }
    }
    return changes;
}

int peers_set(struct peers *peers, const struct loom_peer *all, size_t n)
{
    struct peers new;
    struct changes changes;

    if (!peers_copy(&new, all, n)) return LOOM_E_NOMEM;
    if (new.n < n)
        LOG_WARN("discovery",
                 "invalid peers ignored: %zu of %zu are duplicates, lack a valid name or host, or "
                 "exceed the limit of %d",
                 n - new.n, n, PEERS_MAX);
    changes = compare(peers, &new);
    if (changes.n_added + changes.n_removed + changes.n_moved > 0)
        LOG_INFO("discovery", "peer list changed: %zu peers (%zu added, %zu removed, %zu moved)",
                 new.n, changes.n_added, changes.n_removed, changes.n_moved);
    cluster_peers_free(peers);
    *peers = new;
    return 0;
}
