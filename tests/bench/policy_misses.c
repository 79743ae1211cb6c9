/* This program prints the miss ratio of an eviction policy, one line for each capacity (in entries).
 *
 *   policy_misses PLUGIN.so CAPACITY... < KEYS
 *
 * Each input line begins with a numeric key. The cache starts empty, each miss inserts the key, and all entries have
 * the same size. scripts/policy-table uses this program to generate the tables in docs/reference/eviction-policies.md.
 */
#include <stdio.h>
#include <stdlib.h>

#include "tests/kit/policy_kit.h"

static _Noreturn void die(const char *why)
{
    fprintf(stderr, "policy_misses: %s\n", why);
    exit(1);
}

int main(int argc, char **argv)
{
    const char *why = "usage: policy_misses PLUGIN.so CAPACITY... < KEYS";
    const struct loom_eviction_ops *ops = argc > 2 ? policy_kit_load(argv[1], NULL, &why) : NULL;
    uint32_t *keys = NULL;
    size_t n = 0, capacity = 0;
    char line[256];

    if (ops == NULL) die(why);
    while (fgets(line, sizeof line, stdin) != NULL) {
        if (n == capacity && (keys = realloc(keys, (capacity = 2 * capacity + 65536) * sizeof *keys)) == NULL)
            die("no memory");
        keys[n++] = (uint32_t)strtoul(line, NULL, 10);
    }
    for (int i = 2; i < argc; i++) {
        const struct policy_kit_setup setup = {.capacity_items = strtoul(argv[i], NULL, 10), .seed = 1};
        struct policy_kit *kit = policy_kit_open(ops, &setup, &why);

        if (kit == NULL) die(why);
        printf("%.4f\n", policy_kit_replay(kit, keys, n));
        if ((why = policy_kit_close(kit)) != NULL) die(why);
    }
    free(keys);
    return 0;
}
