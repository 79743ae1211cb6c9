/* This file encodes and decodes the header, the blocks and the footer of a snapshot's group file.
 * It does no I/O.
 *
 * Each CRC is seeded with the previous CRC, from the header (which identifies the file) to the
 * footer. So a block is valid only at its own location in its own file, and the footer's CRC covers
 * the whole file. */
#include <lz4.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "plugins/common/pack.h"
#include "plugins/internal/wal/files/snapshot_private.h"

[[gnu::nonstring]] static const char head_mark[8] = "LOOMSNAP", foot_mark[8] = "LOOMSEND",
                                     block_mark[4] = "LBLK";

uint32_t snapshot_head_encode(const struct snapshot_file *file, uint8_t ret[SNAPSHOT_HEAD_BYTES])
{
    uint32_t crc;

    memcpy(ret, head_mark, 8);
    le_put(ret + 8, SNAPSHOT_VERSION, 4);
    le_put(ret + 12, file->group, 4);
    le_put(ret + 16, file->sequence, 8);
    memcpy(ret + 24, file->node_uuid, 16);
    crc = crc32c(0, ret, 40);
    le_put(ret + 40, crc, 4);
    return crc;
}

int snapshot_head_decode(const uint8_t at[SNAPSHOT_HEAD_BYTES], const struct snapshot_file *file,
                         uint32_t *ret_crc, const char **ret_why)
{
    *ret_why = NULL;
    if (memcmp(at, head_mark, 8) != 0)
        *ret_why = "not a snapshot file (the first bytes are not LOOMSNAP)";
    else if (crc32c(0, at, 40) != le_get(at + 40, 4))
        *ret_why = "the CRC of the header does not match";
    else if (le_get(at + 8, 4) != SNAPSHOT_VERSION)
        *ret_why = "the file has an unsupported version";
    else if (le_get(at + 12, 4) != file->group || le_get(at + 16, 8) != file->sequence)
        *ret_why = "the file belongs to another group or snapshot";
    else if (memcmp(at + 24, file->node_uuid, 16) != 0)
        *ret_why = "the file belongs to another node";
    if (*ret_why != NULL) return LOOM_E_CORRUPT;
    *ret_crc = le_get(at + 40, 4);
    return 0;
}

void snapshot_block_encode(struct snapshot_block *block, uint32_t seed, const void *stored,
                           uint8_t ret[SNAPSHOT_BLOCK_HEAD_BYTES])
{
    memcpy(ret, block_mark, 4);
    le_put(ret + 4, block->coding, 4);
    le_put(ret + 8, block->stored_bytes, 4);
    le_put(ret + 12, block->raw_bytes, 4);
    le_put(ret + 16, block->rest_bytes, 8);
    le_put(ret + 24, block->n_records, 4);
    block->crc = crc32c(crc32c(seed, ret, 28), stored, block->stored_bytes);
    le_put(ret + 28, block->crc, 4);
}

int snapshot_block_decode(const uint8_t at[SNAPSHOT_BLOCK_HEAD_BYTES], struct snapshot_block *ret,
                          const char **ret_why)
{
    uint32_t coding = le_get(at + 4, 4);
    struct snapshot_block block = {
        .coding = (enum snapshot_coding)coding,
        .stored_bytes = le_get(at + 8, 4),
        .raw_bytes = le_get(at + 12, 4),
        .rest_bytes = le_get(at + 16, 8),
        .n_records = le_get(at + 24, 4),
        .crc = le_get(at + 28, 4),
    };

    *ret_why = NULL;
    bool has_invalid_stored_size =
        coding == SNAPSHOT_RAW ? block.stored_bytes != block.raw_bytes
                               : block.stored_bytes == 0 || block.stored_bytes >= block.raw_bytes;

    if (memcmp(at, block_mark, 4) != 0) *ret_why = "expected a block (LBLK)";
    else if (coding != SNAPSHOT_RAW && coding != SNAPSHOT_LZ4) *ret_why = "unknown block encoding";
    else if (block.raw_bytes == 0 || block.raw_bytes > SNAPSHOT_BLOCK_BYTES)
        *ret_why = "invalid uncompressed block length";
    else if (has_invalid_stored_size) *ret_why = "invalid stored block length";
    else if (block.rest_bytes > SNAPSHOT_GATHERED_MAX)
        *ret_why = "invalid continuation length in a block";
    else if ((block.rest_bytes == 0) != (block.n_records != 0))
        *ret_why = "invalid number of records in a block";
    if (*ret_why != NULL) return LOOM_E_CORRUPT;
    *ret = block;
    return 0;
}

bool snapshot_block_check(const struct snapshot_block *block, uint32_t seed, const uint8_t *head)
{
    uint32_t crc = crc32c(seed, head, 28);

    return crc32c(crc, head + SNAPSHOT_BLOCK_HEAD_BYTES, block->stored_bytes) == block->crc;
}

bool snapshot_block_unpack(const struct snapshot_block *block, const void *stored, void *to)
{
    if (block->coding == SNAPSHOT_LZ4)
        return LZ4_decompress_safe(stored, to, (int)block->stored_bytes, (int)block->raw_bytes) ==
               (int)block->raw_bytes;
    memcpy(to, stored, block->raw_bytes);
    return true;
}

void snapshot_footer_encode(struct snapshot_footer *foot, uint32_t seed,
                            uint8_t ret[SNAPSHOT_FOOTER_BYTES])
{
    memcpy(ret, foot_mark, 8);
    le_put(ret + 8, foot->n_blocks, 8);
    le_put(ret + 16, foot->n_records, 8);
    le_put(ret + 24, foot->raw_bytes, 8);
    le_put(ret + 32, foot->file_bytes, 8);
    foot->crc = crc32c(seed, ret, 40);
    le_put(ret + 40, foot->crc, 4);
}

int snapshot_footer_decode(const uint8_t at[SNAPSHOT_FOOTER_BYTES], uint32_t seed,
                           struct snapshot_footer *ret, const char **ret_why)
{
    *ret_why = NULL;
    if (memcmp(at, foot_mark, 8) != 0) *ret_why = "expected the footer (LOOMSEND)";
    else if (crc32c(seed, at, 40) != le_get(at + 40, 4))
        *ret_why = "the CRC of the footer does not match";
    if (*ret_why != NULL) return LOOM_E_CORRUPT;
    ret->n_blocks = le_get(at + 8, 8);
    ret->n_records = le_get(at + 16, 8);
    ret->raw_bytes = le_get(at + 24, 8);
    ret->file_bytes = le_get(at + 32, 8);
    ret->crc = le_get(at + 40, 4);
    return 0;
}
