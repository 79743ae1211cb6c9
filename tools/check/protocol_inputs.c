/* This file generates the input for the checks of protocols (see protocol_inputs.h). */
#include "tools/check/protocol_inputs.h"

#include <ctype.h>
#include <elf.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"

#define GENERATED_MAX_BYTES (1u << 17) /* This exceeds the limit of a note. */
#define WORDS_MAX 4096u
#define WORD_MAX_BYTES 16u
#define SAMPLES_MAX 1024u
/* The kept inputs are grouped by their last command, so that rare commands get their share. */
#define GROUPS 32u
#define GROUP_INPUTS 128u
#define KEPT_MAX_BYTES 256u
#define PICK(random, all) (all)[random_below(random, sizeof(all) / sizeof *(all))]

static struct {
    char words[WORDS_MAX][WORD_MAX_BYTES + 1];
    struct text samples[SAMPLES_MAX];
    struct kept_group {
        size_t n;
        struct kept_input {
            uint32_t effect, bytes;
            char data[KEPT_MAX_BYTES];
        } inputs[GROUP_INPUTS];
    } groups[GROUPS];
    size_t n_words, n_words_used, n_samples, n_samples_used;
    char input[GENERATED_MAX_BYTES];
    size_t bytes;
} generator;

/* ---- words and samples ----------------------------------------------------------------------- */

static void add_word(const char *word)
{
    for (size_t i = 0; i < generator.n_words; i++)
        if (strcmp(generator.words[i], word) == 0) return;
    if (generator.n_words < WORDS_MAX) strcpy(generator.words[generator.n_words++], word);
}

/* add_words() adds the last word of each string, also in lower case. The linker stores "get" as the
 * end of "MC.get", and the words inside a message would only dilute the keywords. So would GCC's
 * labels, such as "*.LC57", which are three quarters of the strings of a sanitizer build. */
static void add_words(struct loom_slice strings)
{
    while (strings.len > 0) {
        struct loom_slice string = slice_cut(&strings, '\0');
        char word[WORD_MAX_BYTES + 1] = "";
        size_t n = 0;

        if (string.len >= 3 && memcmp(string.data, "*.L", 3) == 0) continue;
        while (string.len > 0 && isspace((uint8_t)string.data[string.len - 1])) string.len--;
        const char *end = string.data + string.len;

        while (n < string.len && (isalnum((uint8_t)*(end - n - 1)) || *(end - n - 1) == '_')) n++;
        if (n < 2 || n > WORD_MAX_BYTES) continue;
        add_word(memcpy(word, end - n, n));
        for (size_t i = 0; i < n; i++) word[i] = (char)tolower((uint8_t)word[i]);
        add_word(word);
    }
}

static bool read_part(FILE *file, uint64_t offset, void *ret, size_t bytes)
{
    return fseeko(file, (off_t)offset, SEEK_SET) == 0 && fread(ret, 1, bytes, file) == bytes;
}

/* read_words() reads the sections with constants. A file without section headers has no words. */
static void read_words(const char *path)
{
    FILE *file = fopen(path, "re");
    Elf64_Ehdr header;
    Elf64_Shdr section;

    if (file == NULL) return;
    if (!read_part(file, 0, &header, sizeof header)) header.e_shnum = 0;
    for (size_t i = 0; i < header.e_shnum; i++) {
        if (!read_part(file, header.e_shoff + i * sizeof section, &section, sizeof section)) break;
        if (section.sh_type != SHT_PROGBITS ||
            (section.sh_flags & (SHF_ALLOC | SHF_EXECINSTR)) != SHF_ALLOC)
            continue;
        char *data = malloc(section.sh_size + 1);

        if (data != NULL && read_part(file, section.sh_offset, data, section.sh_size))
            add_words(slice_of(data, section.sh_size));
        free(data);
    }
    fclose(file);
}

static bool unescape_sample(const char *line, struct text *ret)
{
    for (const char *c = line; *c != '\0' && *c != '\n'; c++) {
        char byte = *c;

        if (byte == '\\' && c[1] == 'x' && isxdigit((uint8_t)c[2]) && isxdigit((uint8_t)c[3])) {
            byte = (char)strtol((char[]){c[2], c[3], '\0'}, NULL, 16);
            c += 3;
        } else if (byte == '\\') {
            if (*++c != 'r' && *c != 'n' && *c != '\\') return false;
            byte = *c == 'r' ? '\r' : *c == 'n' ? '\n' : '\\';
        }
        text_add_bytes(ret, &byte, 1);
    }
    return !ret->failed && ret->used <= GENERATED_MAX_BYTES;
}

static int read_samples(const char *path, struct error *error)
{
    FILE *file = fopen(path, "re");
    char *line = NULL;
    size_t capacity = 0;
    int rc = 0;

    if (file == NULL)
        return error_set(error, LOOM_E_IO, "cannot open %.300s: %s", path, strerror(errno));
    for (size_t number = 1; rc == 0 && getline(&line, &capacity, file) > 0; number++)
        if (*line != '\n' && *line != '#' &&
            (generator.n_samples == SAMPLES_MAX ||
             !unescape_sample(line, &generator.samples[generator.n_samples++])))
            rc = error_set(error, LOOM_E_INVALID,
                           "%.300s:%zu: invalid sample: expected at most %u lines of 128 KiB, with "
                           "the escapes \\r, \\n, \\\\ and \\xHH",
                           path, number, SAMPLES_MAX);
    if (rc == 0 && generator.n_samples == 0)
        rc = error_set(error, LOOM_E_INVALID, "%.300s contains no sample", path);
    free(line);
    fclose(file);
    return rc;
}

int protocol_inputs_open(const struct subject *subject, struct error *error)
{
    /* A compiler may turn a short keyword into instructions. The last words find a plugin that
     * lets its clients choose any command. */
    static const char common[] = "get\0set\0add\0put\0del\0delete\0auth\0quit\0GET\0SET\0PUT\0"
                                 "hello\0monitor\0subscribe";

    add_words(slice_of(common, sizeof common));
    read_words(subject->plugin->file);
    return subject->samples != NULL ? read_samples(subject->samples, error) : 0;
}

/* ---- building an input ----------------------------------------------------------------------- */

/* splice_input() replaces n_removed bytes at `offset`, unless the input would get too long. */
static void splice_input(size_t offset, size_t n_removed, struct loom_slice added)
{
    char *at = generator.input + offset;

    if (generator.bytes - n_removed + added.len > GENERATED_MAX_BYTES) return;
    memmove(at + added.len, at + n_removed, generator.bytes - offset - n_removed);
    memcpy(at, added.data, added.len);
    generator.bytes = generator.bytes - n_removed + added.len;
}

static void append_text(const char *text) { splice_input(generator.bytes, 0, slice_of_text(text)); }

static void append_repeated(char byte, size_t n)
{
    if (n > GENERATED_MAX_BYTES - generator.bytes) return;
    memset(generator.input + generator.bytes, byte, n);
    generator.bytes += n;
}

static const char *any_word(struct random *random)
{
    static const char *const numbers[] = {"0",
                                          "1",
                                          "2",
                                          "-1",
                                          "255",
                                          "65536",
                                          "2147483647",
                                          "4294967295",
                                          "9999999999",
                                          "9223372036854775807",
                                          "18446744073709551615",
                                          "18446744073709551616"};
    static char letters[3];
    uint64_t how = random_below(random, 8);

    if (how < 2) return PICK(random, numbers);
    if (how < 6) return generator.words[random_below(random, generator.n_words)];
    /* This is a command of two letters, or a flag with an optional number. */
    letters[0] =
        (char)((how == 6 || random_below(random, 2) ? 'a' : 'A') + random_below(random, 26));
    letters[1] = how == 6 ? (char)('a' + random_below(random, 26)) : PICK(random, "1");
    return letters;
}

/* append_line() often uses one number for all arguments and for the size of a body, because any of
 * the arguments may be that size. */
static void append_line(struct random *random)
{
    const char *end = random_below(random, 4) > 0 ? "\r\n" : "\n";
    const char size[] = {(char)('1' + random_below(random, 3)), '\0'};
    bool is_uniform = random_below(random, 2);

    append_text(any_word(random));
    for (uint64_t n = random_below(random, random_below(random, 2) ? 3 : 7); n > 0; n--) {
        append_text(" ");
        append_text(is_uniform ? size : any_word(random));
    }
    append_text(end);
    if (random_below(random, 2)) return;
    append_repeated('7', (size_t)(*size - '0'));
    append_text(end);
}

/* append_frame() appends random bytes, or a type and an operation that zeros follow. */
static void append_frame(struct random *random)
{
    bool is_noise = random_below(random, 4) == 0;

    append_repeated((char)random_next(random), 1);
    append_repeated((char)random_below(random, 64), 1);
    for (uint64_t n = 2 + 4 * random_below(random, 8); n > 0; n--)
        append_repeated(is_noise ? (char)random_next(random) : '\0', 1);
}

static void append_request(struct random *random)
{
    const struct kept_group *group = &generator.groups[0];
    uint64_t how = random_below(random, 8);

    if (how < 2 && generator.n_samples > 0) {
        splice_input(generator.bytes, 0,
                     text_bytes(&generator.samples[random_below(random, generator.n_samples)]));
        return;
    }
    for (size_t i = 0; i < GROUPS && (i == 0 || group->n == 0); i++)
        group = &PICK(random, generator.groups);
    if (how < 5 && group->n > 0) {
        const struct kept_input *kept = &group->inputs[random_below(random, group->n)];

        splice_input(generator.bytes, 0, slice_of(kept->data, kept->bytes));
    } else if (how < 7) {
        append_line(random);
    } else {
        append_frame(random);
    }
}

/* repeat_part() makes long words, long lists of arguments and long pipelines. */
static void repeat_part(struct random *random, size_t offset)
{
    static char copies[GENERATED_MAX_BYTES];
    size_t left = generator.bytes - offset, part = 1 + random_below(random, left < 4 ? left : 4);
    size_t bytes = random_below(random, random_below(random, 64) > 0 ? 300 : sizeof copies);

    bytes -= bytes % part;
    for (size_t i = 0; i < bytes; i++) copies[i] = generator.input[offset + i % part];
    splice_input(offset, 0, slice_of(copies, bytes));
}

/* grow_frame() appends bytes, and adds their number to two bytes that may be lengths. */
static void grow_frame(struct random *random)
{
    static const uint8_t sizes[] = {1, 1, 2, 4, 8, 8, 20};
    const uint8_t size = PICK(random, sizes);
    uint8_t *header = (uint8_t *)generator.input;

    for (int i = 0; i < 2; i++)
        header[random_below(random, generator.bytes < 12 ? generator.bytes : 12)] += size;
    append_repeated('1', size);
}

static void mutate_input(struct random *random)
{
    static const char special[] = {0, 1, '\t', '\n', '\r', ' ', '-', '0', 0x7f, '\x80', '\xff'};
    char *input = generator.input;
    size_t at = random_below(random, generator.bytes), end = at;

    switch (random_below(random, 10)) {
    case 0: input[at] = (char)random_next(random); break;
    case 1: input[at] = PICK(random, special); break;
    case 2: input[at % 4] = (char)random_below(random, 64); break;
    case 3: splice_input(at, 1, slice_of_text("")); break;
    case 4: repeat_part(random, at); break;
    case 5:
    case 6: grow_frame(random); break;
    case 7: /* This adds a word. */
        while (end < generator.bytes && !isspace((uint8_t)input[end])) end++;
        splice_input(end, 0, slice_of_text(any_word(random)));
        splice_input(end, 0, slice_of_text(" "));
        break;
    default: /* This replaces a word. */
        while (at > 0 && isalnum((uint8_t)input[at - 1])) at--;
        while (end < generator.bytes && isalnum((uint8_t)input[end])) end++;
        splice_input(at, end - at, slice_of_text(any_word(random)));
    }
}

struct loom_slice protocol_inputs_next(struct random *random)
{
    generator.bytes = 0;
    if (generator.n_samples_used < generator.n_samples) {
        splice_input(0, 0, text_bytes(&generator.samples[generator.n_samples_used++]));
        return slice_of(generator.input, generator.bytes);
    }
    /* Each word gets one try as a command, because a short run of random lines may miss some. */
    if (generator.n_words_used < generator.n_words) {
        append_text(generator.words[generator.n_words_used++]);
        append_text(" 1\r\n");
        return slice_of(generator.input, generator.bytes);
    }
    do {
        append_request(random);
        while (generator.bytes > 1 && random_below(random, 2)) mutate_input(random);
    } while (random_below(random, 4) == 0);
    return slice_of(generator.input, generator.bytes);
}

void protocol_inputs_learn(const struct translation *translation)
{
    const size_t n = translation_count(translation);
    const struct loom_slice output = text_bytes(&translation->output);

    if (n == 0 || generator.bytes > KEPT_MAX_BYTES) return;
    /* The effect leaves out most of the output, because a response may repeat the request. */
    const struct submission *first = translation_at(translation, 0);
    const struct submission *last = translation_at(translation, n - 1);
    const uint32_t traits[] = {first->argc, last->argc, n > 1, translation->is_closed,
                               translation->waiting_bytes > 0};
    uint32_t effect =
        crc32c(crc32c(0, traits, sizeof traits), output.data, output.len < 8 ? output.len : 8);
    struct kept_group *group =
        &generator.groups[crc32c(0, last->command, strlen(last->command)) % GROUPS];
    struct kept_input *kept = group->inputs;

    while (kept < group->inputs + group->n && kept->effect != effect) kept++;
    if (kept == group->inputs + GROUP_INPUTS) kept = &group->inputs[effect % GROUP_INPUTS];
    else if (kept == group->inputs + group->n) group->n++;
    else if (kept->bytes <= generator.bytes) return;
    kept->effect = effect;
    kept->bytes = (uint32_t)generator.bytes;
    memcpy(kept->data, generator.input, generator.bytes);
}
