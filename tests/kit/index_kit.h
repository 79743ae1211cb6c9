/* This header checks the consistency of a table of the key index. */
#ifndef TESTS_KIT_INDEX_KIT_H
#define TESTS_KIT_INDEX_KIT_H

#include "core/store/index.h"

static inline bool key_table_verify(struct key_table *t, size_t n_resident)
{
    uint64_t n = 0, n_overflow = 0;

    for (int which = 0; which < 2; which++) {
        struct bucket *array = which ? t->to : t->at;

        if (array == NULL) continue;
        for (uint32_t i = 0; i < 1u << (which ? t->to_bits : t->bits); i++) {
            for (struct bucket *b = &array[i]; b != NULL;
                 b = b->more != 0 ? (void *)loom_entry_at(&t->env.space, b->more) : NULL) {
                n_overflow += b != &array[i];
                for (uint32_t k = 0; k < KEY_INDEX_BUCKET_SLOTS; k++) {
                    if (b->tag[k] == 0) continue;
                    uint64_t hash = t->env.hash(t->env.arg, loom_entry_at(&t->env.space, b->ref[k]));

                    if (b->tag[k] != ((uint8_t)hash != 0 ? (uint8_t)hash : 1)) return false;
                    n++;
                }
            }
        }
    }
    return n == t->n_items && n == n_resident && n_overflow == t->n_overflow;
}

#endif
