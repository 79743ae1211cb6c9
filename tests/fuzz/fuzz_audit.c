/* This fuzz target tests the audit log verifier. Any input must verify or produce an error message. The input is also
 * written as events. The resulting log must verify, and must fail to verify after any one-byte change. */
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/audit/chain.h"
#include "plugins/internal/audit/entry.h"

#define LINES 3

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* As two files, where cut is within the bytes. */
static int verify(struct chain_reader *reader, char *at, size_t bytes, size_t cut)
{
    const size_t ends[] = {0, cut < bytes ? cut : bytes, bytes};
    struct error error = {0};
    int rc = 0;

    for (size_t i = 0; i < 2 && rc == 0; i++) {
        if (ends[i] == ends[i + 1]) continue;
        FILE *file = fmemopen(at + ends[i], ends[i + 1] - ends[i], "r");

        ASSERT(file != NULL);
        rc = chain_read(reader, "fuzz", file, &error);
        fclose(file);
    }
    if (rc == 0) rc = chain_read_end(reader, &error);
    ASSERT(rc == 0 || (error.text[0] != '\0' && strchr(error.text, '\n') == NULL));
    return rc;
}

static void check_own_chain(const uint8_t *data, size_t size, const char *key)
{
    char text[LINES * CHAIN_LINE_BYTES], body[CHAIN_BODY_BYTES], what[2 * AUDIT_MESSAGE_BYTES] = "";
    const struct audit_event event = {AUDIT_LOGIN, AUDIT_DENIED, NULL, slice_of(data, size), what, what, false};
    struct chain_head head = {0};
    struct entry entry;
    size_t n = 0, cut = 0;

    memcpy(what, data, size < sizeof what ? size : sizeof what - 1);
    entry_fill(&entry, &event);
    for (int i = 0; i < LINES; i++) {
        cut = n;
        n += chain_append(CHAIN_CHANGES, key, &head, size, slice_of(body, entry_format(&entry, "n", body)), text + n);
    }
    ASSERT(verify(&(struct chain_reader){.key = key, .anchor = head}, text, n, cut) == 0);
    text[((size_t)data[0] << 8 | data[1]) % n] ^= (char)(data[2] != 0 ? data[2] : 1);
    ASSERT(verify(&(struct chain_reader){.key = key, .anchor = head}, text, n, cut) != 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 4) return 0;
    char *copy = malloc(size);

    ASSERT(copy != NULL);
    memcpy(copy, data, size);
    verify(&(struct chain_reader){.key = ""}, copy, size, size);
    verify(&(struct chain_reader){.key = "key", .is_partial = true}, copy, size, size / 2);
    free(copy);
    check_own_chain(data, size, data[3] & 1 ? "key" : "");
    return 0;
}
