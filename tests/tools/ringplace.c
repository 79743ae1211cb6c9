/* This program prints the placement of a cluster's Raft groups on the hash ring.
 *
 *   ringplace GROUPS REPLICAS NAME ...
 *
 * Each output line lists the members of one group, with the preferred leader first. The exit code is 2 if the ring
 * rejects the arguments.
 */
#include <stdio.h>
#include <stdlib.h>

#include "plugins/internal/cluster/placement/ring.h"

int main(int argc, char **argv)
{
    struct ring_node nodes[RING_NODES_MAX];
    struct ring_settings settings = {0};
    struct error error;
    struct ring ring;
    uint32_t n = 0;

    if (argc < 4 || argc - 3 > RING_NODES_MAX) {
        fputs("expected: ringplace GROUPS REPLICAS NAME ...\n", stderr);
        return 2;
    }
    settings.n_groups = (uint32_t)strtoul(argv[1], NULL, 10);
    settings.replicas = (uint32_t)strtoul(argv[2], NULL, 10);
    for (int i = 3; i < argc; i++, n++) nodes[n] = (struct ring_node){.id = n + 1, .name = argv[i]};
    if (ring_place(nodes, n, &settings, &ring, &error) != 0) {
        fprintf(stderr, "ringplace: %s\n", error.text);
        return 2;
    }
    for (uint32_t g = 0; g < ring.n_groups; g++)
        for (uint32_t i = 0; i < ring.n_members; i++)
            printf("%s%s", argv[ring.members[g][i] + 2], i + 1 < ring.n_members ? " " : "\n");
    return 0;
}
