/* This file tests how loomctl backup covers the slots with the files that members offer. */
#include <criterion/criterion.h>

#include "tools/loomctl/backup/backup_pieces.h"

/* A file as a member offers it, and the index that the member's manifest shows for it. */
struct offer {
    long long id, first, n_slots, required;
    uint64_t index;
};

static struct backup_sources sources;
static struct backup_pieces pieces;
static struct error error;

/* add_offer() adds a source with one file. */
static void add_offer(struct offer offer)
{
    static struct {
        redisReply list, row, numbers[4], *rows[1], *cells[4];
        struct snapshot_group group;
    } all[8];
    const long long numbers[] = {offer.id, offer.first, offer.n_slots, offer.required};
    typeof(*all) *one = &all[sources.n];

    for (int i = 0; i < 4; i++) {
        one->numbers[i] = (redisReply){.type = REDIS_REPLY_INTEGER, .integer = numbers[i]};
        one->cells[i] = &one->numbers[i];
    }
    one->row = (redisReply){.type = REDIS_REPLY_ARRAY, .elements = 4, .element = one->cells};
    one->rows[0] = &one->row;
    one->list = (redisReply){.type = REDIS_REPLY_ARRAY, .elements = 1, .element = one->rows};
    one->group = (struct snapshot_group){.group = (uint16_t)offer.id, .index = offer.index};
    sources.all[sources.n++] =
        (struct backup_source){.groups = &one->list, .snapshot.cut = {.n_groups = 1, .groups = &one->group}};
}

static int choose_pieces(bool partial) { return backup_pieces_choose(&sources, partial, &pieces, &error); }

Test(backup_pieces, a_replica_that_moved_away_leaves_a_gap)
{
    add_offer((struct offer){0, 0, 8192, 7, 7});
    add_offer((struct offer){1, 8192, 8192, 7, 0});
    add_offer((struct offer){1, 8192, 8192, 7, 6});
    cr_assert_eq(choose_pieces(false), LOOM_E_BUSY);
    cr_assert_not_null(strstr(error.text, "slots 8192 to 16383"), "%s", error.text);
    cr_assert_eq(choose_pieces(true), 0);
    cr_assert_null(pieces.all[1].source);
    add_offer((struct offer){1, 8192, 8192, 7, 9});
    cr_assert_eq(choose_pieces(false), 0);
    cr_assert_eq(pieces.all[1].source, &sources.all[3]);
}

Test(backup_pieces, a_split_covers_no_slot_twice_and_misses_none)
{
    add_offer((struct offer){1, 8192, 8192, 1, 1});
    add_offer((struct offer){0, 0, 4096, 1, 1});
    cr_assert_eq(choose_pieces(false), LOOM_E_BUSY);
    cr_assert_not_null(strstr(error.text, "slots 4096 to 8191"), "%s", error.text);
    add_offer((struct offer){3, 4096, 4096, 1, 1});
    add_offer((struct offer){4, 12288, 4096, 1, 1}); /* The first offer includes these slots. */
    cr_assert_eq(choose_pieces(false), 0);
    cr_assert_eq(pieces.cut.n_groups, 4);
    cr_assert_eq(pieces.all[0].source, &sources.all[1]);
    cr_assert_eq(pieces.all[1].source, &sources.all[2]);
    cr_assert_eq(pieces.all[2].source, &sources.all[0]);
    cr_assert_null(pieces.all[3].source);
    for (uint32_t i = 0; i < 4; i++) cr_assert(pieces.groups[i].group == i && pieces.groups[i].index > 0);
}
