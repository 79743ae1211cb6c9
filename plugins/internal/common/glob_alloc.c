/* This file has the functions of glob.h that use the core's allocator. They are kept out of glob.c,
 * because plugins on the public ABI compile that file and cannot call the allocator. */
#include "core/base/mem.h"
#include "plugins/common/glob.h"
#include "plugins/internal/common/command_helpers.h"

struct glob *glob_compile(struct loom_slice pattern, size_t text_max_bytes, bool nocase)
{
    void *memory = mem_zalloc(MEM_BUFFER, glob_bytes(pattern, text_max_bytes));

    if (memory == NULL) return NULL;
    struct glob *glob = glob_compile_into(memory, pattern, text_max_bytes, nocase);

    glob_set_charge(glob, charge_unit, NULL);
    return glob;
}

void glob_free(struct glob *glob) { mem_free(MEM_BUFFER, glob); }
