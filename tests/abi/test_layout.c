/* This file checks the sizes, offsets and constants of ABI version 1, which are compiled into plugins. The table comes
 * from the baseline that tests/abi/record writes. */
#include <criterion/criterion.h>

#include <loomcache/args.h>
#include <loomcache/command.h>
#include <loomcache/discovery.h>
#include <loomcache/entry.h>
#include <loomcache/eviction.h>
#include <loomcache/exporter.h>
#include <loomcache/http.h>
#include <loomcache/loop.h>
#include <loomcache/plugin.h>
#include <loomcache/protocol.h>
#include <loomcache/script.h>
#include <loomcache/source.h>
#include <loomcache/storage.h>
#include <loomcache/type.h>

struct golden {
    const char *what;
    long is, was;
    bool may_grow;
};
#define SIZE(s, was) {"sizeof(struct " #s ")", sizeof(struct s), was, false}
#define GROWS(s, was) {"sizeof(struct " #s ")", sizeof(struct s), was, true}
#define AT(s, field, was) {"struct " #s ", " #field, offsetof(struct s, field), was, false}
#define IS(name, was) {#name, (long)name, was, false}

static const struct golden all[] = {
#include "tests/abi/v1.0/layout.inc"
};

Test(layout, everything_is_where_and_what_it_was)
{
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        cr_expect(all[i].is == all[i].was || (all[i].may_grow && all[i].is > all[i].was), "%s is %ld, was %ld",
                  all[i].what, all[i].is, all[i].was);
}
