/* This file encodes and parses the snapshot manifest, the text file that describes all group files
 * of a snapshot. It does no I/O.
 *
 * The format is meant for both programs and people. It has one item per line and exactly one
 * spelling for each number, so that every changed byte is detected. The last line is the CRC32C of
 * all preceding lines. */
#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/snapshot_private.h"

/* Upper bound for the opening lines, the closing lines, or one group line without its
 * configuration. */
#define TEXT_BYTES 1024u
#define LAST_LINE_BYTES 16u /* Length of "crc32c 01234567\n". */
static const char first_words[] = "loomcache snapshot ";
static const char hex[] = "0123456789abcdef";

/* ---- encoding -------------------------------------------------------------------------------- */

/* This output buffer is allocated large enough for the whole manifest and never grows. */
struct manifest_text {
    char *at;
    size_t bytes, capacity;
};

static void LOOM_PRINTF(2, 3) manifest_append(struct manifest_text *text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    text->bytes +=
        (size_t)vsnprintf(text->at + text->bytes, text->capacity - text->bytes, format, args);
    va_end(args);
    ASSERT(text->bytes < text->capacity);
}

static void text_hex(struct manifest_text *text, const void *from, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) manifest_append(text, "%02x", ((const uint8_t *)from)[i]);
}

static void add_group(struct manifest_text *text, const struct snapshot_group *g,
                      const struct snapshot_file *file)
{
    manifest_append(text,
                    "group %u index %" PRIu64 " term %" PRIu64 " current_term %" PRIu64
                    " vote %" PRIu64 " records %" PRIu64 " raw_bytes %" PRIu64
                    " file_bytes %" PRIu64 " file_crc %08" PRIx32,
                    g->group, g->index, g->term, g->current_term, g->vote, file->n_records,
                    file->raw_bytes, file->file_bytes, file->crc);
    if (g->depth > 0) manifest_append(text, " depth %" PRIu32 " left %d", g->depth, g->has_left);
    for (uint32_t d = 0; d < g->depth; d++)
        manifest_append(text, " split %" PRIu64 "/%" PRIu64, g->splits[d].index, g->splits[d].term);
    manifest_append(text, " config_index %" PRIu64 " config ", g->config_index);
    text_hex(text, g->config.data, g->config.len);
    manifest_append(text, g->config.len > 0 ? "\n" : "-\n");
}

int snapshot_manifest_encode(const struct snapshot_cut *cut, const struct snapshot_file *files,
                             uint64_t taken_ms, struct loom_slice *ret)
{
    struct manifest_text text = {.capacity = 2 * TEXT_BYTES};
    struct snapshot_totals totals = {0};

    for (uint32_t i = 0; i < cut->n_groups; i++)
        text.capacity += TEXT_BYTES + 2 * cut->groups[i].config.len;
    text.at = mem_alloc(MEM_BACKGROUND, text.capacity);
    if (text.at == NULL) return LOOM_E_NOMEM;
    manifest_append(&text, "%s%u\nsequence %" PRIu64 "\nnode ", first_words, SNAPSHOT_VERSION,
                    cut->sequence);
    text_hex(&text, cut->node_uuid, sizeof cut->node_uuid);
    manifest_append(&text,
                    "\nposition %" PRIu64 "\nstamp_ms %" PRIu64 "\ntaken_ms %" PRIu64
                    "\ngroups %" PRIu32 "\nmembership %u\n",
                    cut->position, cut->timestamp_ms, taken_ms, cut->n_groups, cut->membership_id);
    for (uint32_t i = 0; i < cut->n_groups; i++) {
        add_group(&text, &cut->groups[i], &files[i]);
        totals.n_records += files[i].n_records;
        totals.raw_bytes += files[i].raw_bytes;
        totals.disk_bytes += files[i].file_bytes;
    }
    manifest_append(&text,
                    "totals records %" PRIu64 " raw_bytes %" PRIu64 " disk_bytes %" PRIu64 "\n",
                    totals.n_records, totals.raw_bytes, totals.disk_bytes);
    manifest_append(&text, "crc32c %08" PRIx32 "\n", crc32c(0, text.at, text.bytes));
    *ret = slice_of(text.at, text.bytes);
    return 0;
}

/* ---- decoding -------------------------------------------------------------------------------- */

/* snapshot_found.memory points to this struct. The groups' configurations are stored after the
 * arrays. */
struct manifest {
    struct snapshot_file files[WAL_GROUPS_MAX];
    struct snapshot_group groups[WAL_GROUPS_MAX];
    size_t config_bytes;
    char config[];
};

struct cursor {
    struct loom_slice text;
    size_t at;
    const char *name;
    struct error *error;
    int rc; /* First error. Once it is set, the parsing functions do nothing. */
};

static void LOOM_PRINTF(2, 3) parse_error(struct cursor *c, const char *format, ...)
{
    char reason[160];
    va_list args;

    if (c->rc != 0) return;
    va_start(args, format);
    vsnprintf(reason, sizeof reason, format, args);
    va_end(args);
    c->rc = error_set(c->error, LOOM_E_CORRUPT, "invalid snapshot manifest %s: offset %zu: %s",
                      c->name, c->at, reason);
}

static void expect_word(struct cursor *c, const char *word)
{
    size_t bytes = strlen(word);

    if (c->rc != 0) return;
    if (c->text.len - c->at < bytes || memcmp(c->text.data + c->at, word, bytes) != 0)
        parse_error(c, "\"%.*s\" was expected", (int)strcspn(word, "\n"), word);
    else c->at += bytes;
}

static uint64_t take_u64(struct cursor *c, const char *word, uint64_t max)
{
    uint64_t value = 0;
    size_t n = 0;

    expect_word(c, word);
    if (c->rc != 0) return 0;
    while (n < 20 && c->at + n < c->text.len && isdigit((unsigned char)c->text.data[c->at + n]))
        n++;
    if (!bytes_to_u64(slice_of(c->text.data + c->at, n), &value) || value > max) {
        parse_error(c, "a number up to %" PRIu64 " was expected", max);
        return 0;
    }
    c->at += n;
    return value;
}

static int hex_digit(char c)
{
    const char *found = c != '\0' ? strchr(hex, c) : NULL;

    return found ? (int)(found - hex) : -1;
}

/* take_hex() parses word and then up to max pairs of hexadecimal digits. It returns the number of
 * bytes stored in to. */
static size_t take_hex(struct cursor *c, const char *word, void *to, size_t max)
{
    size_t n = 0;

    expect_word(c, word);
    if (c->rc != 0) return 0;
    for (; n < max && c->text.len - c->at >= 2; n++, c->at += 2) {
        int high = hex_digit(c->text.data[c->at]), low = hex_digit(c->text.data[c->at + 1]);

        if (high < 0 || low < 0) break;
        ((uint8_t *)to)[n] = (uint8_t)(high << 4 | low);
    }
    return n;
}

static void take_exact_hex(struct cursor *c, const char *word, void *to, size_t bytes)
{
    if (take_hex(c, word, to, bytes) != bytes)
        parse_error(c, "%zu hexadecimal digits (0-9 a-f) were expected", 2 * bytes);
}

static uint32_t take_crc(struct cursor *c, const char *word)
{
    uint8_t at[4] = {0};

    take_exact_hex(c, word, at, sizeof at);
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

static void take_config(struct cursor *c, struct manifest *manifest, struct snapshot_group *g)
{
    char *to = manifest->config + manifest->config_bytes;

    expect_word(c, " config ");
    if (c->rc == 0 && c->at < c->text.len && c->text.data[c->at] == '-') {
        expect_word(c, "-\n");
        g->config = slice_of(to, 0);
        return;
    }
    g->config = slice_of(to, take_hex(c, "", to, SNAPSHOT_CONFIG_MAX));
    manifest->config_bytes += g->config.len;
    if (c->rc == 0 && g->config.len == 0) parse_error(c, "a configuration or - was expected");
    expect_word(c, "\n");
}

static void take_splits(struct cursor *c, struct snapshot_group *g)
{
    if (c->text.len - c->at < 2 || c->text.data[c->at + 1] != 'd') return;
    g->depth = (uint32_t)take_u64(c, " depth ", SNAPSHOT_DEPTH_MAX);
    if (g->depth == 0) parse_error(c, "a depth above 0 was expected");
    g->has_left = take_u64(c, " left ", 1) != 0;
    for (uint32_t d = 0; d < g->depth; d++) {
        g->splits[d].index = take_u64(c, " split ", UINT64_MAX);
        g->splits[d].term = take_u64(c, "/", UINT64_MAX);
    }
}

static void take_group(struct cursor *c, struct manifest *manifest, uint32_t i,
                       const struct snapshot_cut *cut)
{
    struct snapshot_group *g = &manifest->groups[i];
    struct snapshot_file *file = &manifest->files[i];

    g->group = (uint16_t)take_u64(c, "group ", UINT16_MAX);
    if (i > 0 && g->group <= g[-1].group) parse_error(c, "the groups must be in ascending order");
    g->index = take_u64(c, " index ", UINT64_MAX);
    g->term = take_u64(c, " term ", UINT64_MAX);
    g->current_term = take_u64(c, " current_term ", UINT64_MAX);
    g->vote = take_u64(c, " vote ", UINT64_MAX);
    file->group = g->group;
    file->sequence = cut->sequence;
    memcpy(file->node_uuid, cut->node_uuid, sizeof file->node_uuid);
    file->n_records = take_u64(c, " records ", UINT64_MAX);
    file->raw_bytes = take_u64(c, " raw_bytes ", UINT64_MAX);
    file->file_bytes = take_u64(c, " file_bytes ", INT64_MAX);
    file->crc = take_crc(c, " file_crc ");
    take_splits(c, g);
    g->config_index = take_u64(c, " config_index ", UINT64_MAX);
    take_config(c, manifest, g);
}

static void take_totals(struct cursor *c, const struct manifest *manifest,
                        struct snapshot_found *found)
{
    struct snapshot_totals sum = {0};

    for (uint32_t i = 0; i < found->cut.n_groups && c->rc == 0; i++) {
        const struct snapshot_file *file = &manifest->files[i];
        bool overflows = __builtin_add_overflow(sum.n_records, file->n_records, &sum.n_records) ||
                         __builtin_add_overflow(sum.raw_bytes, file->raw_bytes, &sum.raw_bytes) ||
                         __builtin_add_overflow(sum.disk_bytes, file->file_bytes, &sum.disk_bytes);

        if (overflows) parse_error(c, "the sums of the groups overflow");
    }
    found->totals.n_records = take_u64(c, "totals records ", UINT64_MAX);
    found->totals.raw_bytes = take_u64(c, " raw_bytes ", UINT64_MAX);
    found->totals.disk_bytes = take_u64(c, " disk_bytes ", UINT64_MAX);
    expect_word(c, "\n");
    if (c->rc == 0 && memcmp(&sum, &found->totals, sizeof sum) != 0)
        parse_error(c, "the totals are not the sums of the groups");
}

/* take_last_line() verifies the CRC in the last line and removes that line from c->text. It runs
 * before anything else is parsed. */
static void take_last_line(struct cursor *c)
{
    struct cursor last = *c;
    uint32_t stored_crc;

    if (c->text.len < LAST_LINE_BYTES) {
        parse_error(c, "a last line \"crc32c ...\" was expected, the file is too short");
        return;
    }
    last.at = c->text.len - LAST_LINE_BYTES;
    stored_crc = take_crc(&last, "crc32c ");
    expect_word(&last, "\n");
    c->rc = last.rc;
    c->text.len -= LAST_LINE_BYTES;
    if (c->rc == 0 && stored_crc != crc32c(0, c->text.data, c->text.len))
        parse_error(c, "the CRC of the manifest does not match (the last line has %08" PRIx32 ")",
                    stored_crc);
}

static void take_all(struct cursor *c, struct manifest *manifest, uint64_t sequence,
                     struct snapshot_found *found)
{
    struct snapshot_cut *cut = &found->cut;
    uint64_t version = take_u64(c, first_words, UINT32_MAX);

    if (c->rc == 0 && version != SNAPSHOT_VERSION)
        c->rc = disk_unsupported_version(c->name, version, SNAPSHOT_VERSION, c->error);
    expect_word(c, "\n");
    cut->sequence = take_u64(c, "sequence ", UINT64_MAX);
    if (cut->sequence != sequence) parse_error(c, "the sequence number differs from the file name");
    expect_word(c, "\n");
    take_exact_hex(c, "node ", cut->node_uuid, sizeof cut->node_uuid);
    cut->position = take_u64(c, "\nposition ", UINT64_MAX);
    cut->timestamp_ms = take_u64(c, "\nstamp_ms ", UINT64_MAX);
    found->taken_ms = take_u64(c, "\ntaken_ms ", UINT64_MAX);
    cut->n_groups = (uint32_t)take_u64(c, "\ngroups ", WAL_GROUPS_MAX);
    cut->membership_id =
        (uint16_t)take_u64(c, "\nmembership ", cut->n_groups > 0 ? cut->n_groups - 1 : 0);
    expect_word(c, "\n");
    for (uint32_t i = 0; i < cut->n_groups && c->rc == 0; i++) take_group(c, manifest, i, cut);
    take_totals(c, manifest, found);
    if (c->rc == 0 && c->at != c->text.len) parse_error(c, "unexpected text after the totals");
}

int snapshot_manifest_decode(struct loom_slice text, const char *name, uint64_t sequence,
                             struct snapshot_found *ret, struct error *error)
{
    struct cursor c = {.text = text, .name = name, .error = error};
    struct snapshot_found found = {0};
    struct manifest *manifest;

    take_last_line(&c);
    if (c.rc != 0) return c.rc;
    /* Two hexadecimal digits decode to one byte. */
    manifest = mem_zalloc(MEM_BACKGROUND, sizeof *manifest + text.len / 2);
    if (manifest == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot read snapshot manifest %s: out of memory",
                         name);
    take_all(&c, manifest, sequence, &found);
    if (c.rc != 0) {
        mem_free(MEM_BACKGROUND, manifest);
        return c.rc;
    }
    found.cut.groups = manifest->groups;
    found.memory = manifest;
    snapshot_name(SNAPSHOT_NAME_MANIFEST, sequence, 0, found.name);
    *ret = found;
    return 0;
}

void snapshot_found_free(struct snapshot_found *found)
{
    mem_free(MEM_BACKGROUND, found->memory);
    found->memory = NULL;
    found->cut.groups = NULL;
    found->cut.n_groups = 0;
}

const struct snapshot_file *snapshot_manifest_file(const struct snapshot_found *found,
                                                   uint16_t group)
{
    const struct manifest *manifest = found->memory;

    for (uint32_t i = 0; i < found->cut.n_groups; i++)
        if (manifest->files[i].group == group) return &manifest->files[i];
    return NULL;
}
