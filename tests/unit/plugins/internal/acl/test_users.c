/* This file tests ACL behavior that end-to-end tests cannot reach: allocation failures, snapshots and the timing of the
 * authentication throttle. */
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/server/run.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/common/metadata.h"

static struct loom_slice text_of(const char *text) { return slice_of(text, strlen(text)); }

Test(users, a_failed_allocation_loses_nothing)
{
    const char *rules = "on >a >b ~k %R~l &c db=1 +@all -get (+get ~m) (+set ~n)";
    uint64_t before = mem_used(MEM_OTHER) + mem_used(MEM_CONFIG) + mem_used(MEM_BUFFER);
    struct user *user = NULL;
    struct error error;
    int rc = LOOM_E_NOMEM;

    cr_assert_eq(server_register_commands(&error), 0);
    for (uint64_t k = 1; rc == LOOM_E_NOMEM; k++) {
        cr_assert_eq(mem_used(MEM_OTHER) + mem_used(MEM_CONFIG) + mem_used(MEM_BUFFER), before);
        mem_fail_at(k);
        rc = user_declare(&(struct user_rules){.name = {"u", 1}}, text_of(rules), &user, &error);
        cr_assert_eq(rc == 0, mem_count() < k);
    }
    cr_assert_eq(rc, 0, "%s", error.text);
    cr_expect(user_accepts_password(user, text_of("b")) && !user_accepts_password(user, text_of("c")) &&
              !user_accepts_password(NULL, text_of("b")));
    cr_expect_eq(user->permissions->n_selectors, 3);
    user_drop(user);
}

Test(users, are_in_snapshots_and_in_the_digest)
{
    static struct metadata from, to;
    struct metadata_copy copy;

    cr_assert_eq(metadata_set_users(&from, text_of("1"), text_of("")), 0);
    uint64_t announced = metadata_digest(&from);

    cr_assert_eq(metadata_set_users(&from, text_of("2"), text_of("2 u")), 0);
    metadata_clear_scripts(&from);
    metadata_clear_libraries(&from);
    cr_assert(metadata_copy(&from, &copy) == 0 && copy.n_items == 1);
    cr_assert_eq(metadata_load_section(&to, metadata_copy_section(&copy, 0), NULL), 0);
    cr_expect_eq(metadata_load_section(&to, metadata_copy_section(&copy, 0), NULL), LOOM_E_CORRUPT);
    cr_expect(metadata_digest(&to) == metadata_digest(&from) && metadata_digest(&to) != announced);
    cr_expect_eq(to.users->hash + 2, acl_state_fingerprint(2, text_of("2 u")));
    metadata_copy_drop(&copy);
    metadata_clear(&from);
    metadata_clear(&to);
    cr_expect_eq(metadata_digest(&to), 0);
}

static struct throttle throttle = {.delay_ms = 100};

static uint64_t key_of(const char *address)
{
    struct sockaddr_storage from = {.ss_family = strchr(address, ':') != NULL ? AF_INET6 : AF_INET};

    if (from.ss_family == AF_INET) inet_pton(AF_INET, address, &((struct sockaddr_in *)&from)->sin_addr);
    else inet_pton(AF_INET6, address, &((struct sockaddr_in6 *)&from)->sin6_addr);
    return throttle_key(&throttle, &from, text_of("u"));
}

Test(throttle, knows_an_address_in_all_its_forms)
{
    cr_expect_eq(key_of("10.0.0.1"), key_of("::ffff:10.0.0.1"));
    cr_expect_neq(key_of("::ffff:10.0.0.1"), key_of("::ffff:10.0.0.2"));
    cr_expect_eq(key_of("2001:db8::1"), key_of("2001:db8::2"));
    cr_expect_neq(key_of("2001:db8::1"), key_of("2001:db8:0:1::1"));
}

Test(throttle, lets_one_guess_through_in_each_delay_however_many_ask)
{
    uint64_t key = key_of("10.0.0.1"), n[3] = {0};

    for (uint64_t now_ms = 1000; now_ms < 11000; now_ms += 100)
        for (int i = 0; i < 100; i++) {
            enum throttle_answer answer = throttle_check(&throttle, key, now_ms);

            n[answer]++;
            if (answer == THROTTLE_TRY) throttle_count_failure(&throttle, key, now_ms);
            /* A crowd of other addresses does not make it forget, and none of them waits. */
            cr_assert_eq(throttle_check(&throttle, key + (now_ms + i) * THROTTLE_SETS, now_ms), THROTTLE_TRY);
            if (now_ms > 1000) throttle_count_failure(&throttle, key + (now_ms + i) * THROTTLE_SETS, now_ms);
        }
    cr_expect_eq(n[THROTTLE_TRY], THROTTLE_BURST + 99);
    cr_expect_eq(n[THROTTLE_WAIT], 100 * THROTTLE_WAITING_MAX);
    cr_expect_eq(throttle_check(&throttle, key, 11000), THROTTLE_TRY);
}
