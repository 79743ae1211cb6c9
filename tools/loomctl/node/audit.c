/* This file implements `loomctl audit verify`, which checks an audit log for tampering. */
#include "tools/loomctl/commands.h"

#include <inttypes.h>
#include <string.h>

#include "core/base/secret.h"
#include "plugins/internal/audit/chain.h"
#include "tools/loomctl/cli/print.h"

#define KEY_BYTES 516 /* Enough for audit.key and a line ending. */

/* take_anchors() parses a list such as "changes:8:<seal>,clients:...". */
static int take_anchors(const char *list, struct chain_reader *readers, struct error *error)
{
    do {
        char name[16], digits[20], seal[CHAIN_DIGEST_BYTES + 1];
        int used = 0, chain = 0;
        uint64_t seq = 0;

        if (sscanf(list, "%15[a-z]:%19[0-9]:%64[0-9a-f]%n", name, digits, seal, &used) != 3)
            chain = CHAINS;
        while (chain < CHAINS && strcmp(name, chain_name(chain)) != 0) chain++;
        list += used;
        bool is_new_chain = chain != CHAINS && readers[chain].anchor.seq == 0;
        bool is_anchor = is_new_chain && strlen(seal) == CHAIN_DIGEST_BYTES &&
                         bytes_to_u64(slice_of_text(digits), &seq) && seq != 0;

        if (!is_anchor || (*list != ',' && *list != '\0'))
            return error_set(
                error, LOOM_E_CONFIG,
                "invalid value for --anchor: expected the format of audit_anchor in INFO, a "
                "comma-separated list of LOG:SEQUENCE:HASH with each log at most once");
        readers[chain].anchor.seq = seq;
        memcpy(readers[chain].anchor.digest, seal, sizeof seal);
    } while (*list++ == ',');
    return 0;
}

static void print_chain(const struct chain_reader *reader, const char *fault, bool json)
{
    const char *name = chain_name(reader->chain);
    char anchor[CHAIN_ANCHOR_BYTES];

    chain_anchor(reader->chain, &reader->head, anchor);
    if (json && fault != NULL) {
        print_json(JSON_OF({"chain", json_of_string(name)}, {"ok", json_false()},
                           {"fault", json_of_string(fault)}));
    } else if (json) {
        print_json(JSON_OF(
            {"chain", json_of_string(name)}, {"ok", json_true()},
            {"first", json_of_u64(reader->oldest)}, {"last", json_of_u64(reader->head.seq)},
            {"files", json_of_u64(reader->n_files)},
            {"torn_bytes", json_of_u64(reader->torn_bytes)}, {"anchor", json_of_string(anchor)}));
    } else if (fault != NULL) {
        printf("%s: FAILED: %s\n", name, fault);
    } else {
        printf("%s: valid, seq %" PRIu64 " to %" PRIu64 " in %" PRIu64 " file%s%s\n  anchor %s\n",
               name, reader->oldest, reader->head.seq, reader->n_files,
               reader->n_files == 1 ? "" : "s",
               reader->torn_bytes != 0 ? ", followed by an incomplete line" : "", anchor);
    }
}

int audit_run_verify(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct chain_reader readers[CHAINS];
    char key[KEY_BYTES] = "";
    int rc = 0, n_faults = 0;

    (void)link;
    for (int i = 0; i < CHAINS; i++)
        readers[i] = (struct chain_reader){.chain = i, .key = key, .is_partial = args->partial};
    if (args->key_file != NULL) rc = secret_read(args->key_file, key, sizeof key, error);
    if (rc == 0 && args->anchor != NULL) rc = take_anchors(args->anchor, readers, error);
    for (int i = 0; rc == 0 && i < CHAINS; i++) {
        struct error fault = {0};

        n_faults += chain_verify(&readers[i], args->words[0], &fault) != 0;
        print_chain(&readers[i], fault.code != 0 ? fault.text : NULL, args->json);
    }
    if (rc != 0) return rc;
    if (n_faults > 0)
        return error_set(error, LOOM_E_CORRUPT, "verification failed for %d of %d audit logs",
                         n_faults, CHAINS);
    if (!args->json && args->anchor == NULL)
        puts(*key != '\0' ? "Without --anchor, lines removed from the end cannot be detected."
                          : "Without --key-file and --anchor, a log that was rewritten with new "
                            "hashes or truncated cannot be detected.");
    return 0;
}
