/* This file translates Redis' settings for the memory of clients (see config_redis.h). */
#include "core/server/config_redis.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "core/base/log.h"

enum output_class { CLASS_NORMAL, CLASS_PUBSUB, CLASS_REPLICA };
#define CLASS_SETTINGS 3

static const char *const class_settings[CLASS_REPLICA][CLASS_SETTINGS] = {
    {"server.output_buffer_max", "server.output_buffer_soft_max", "server.output_buffer_soft_time"},
    {"server.subscriber_buffer_max", "server.subscriber_buffer_soft_max",
     "server.subscriber_buffer_soft_time"}};

void config_get_output_limit(const struct config *config, const struct config_key *key, char *ret)
{
    uint64_t n[CLASS_REPLICA][CLASS_SETTINGS];

    for (int class = 0; class < CLASS_REPLICA; class ++)
        for (int i = 0; i < CLASS_SETTINGS; i++) {
            const struct config_key *own = config_find(config, class_settings[class][i]);

            n[class][i] = (own != NULL ? own : key)->value.as.integer;
        }
    snprintf(ret, OPTION_TEXT_MAX,
             "normal %" PRIu64 " %" PRIu64 " %" PRIu64 " slave 0 0 0 pubsub %" PRIu64 " %" PRIu64
             " %" PRIu64,
             n[0][0], n[0][1], (n[0][2] + 999) / 1000, n[1][0], n[1][1], (n[1][2] + 999) / 1000);
}

static int output_class_of(const char *name)
{
    if (strcasecmp(name, "normal") == 0) return CLASS_NORMAL;
    if (strcasecmp(name, "pubsub") == 0) return CLASS_PUBSUB;
    return strcasecmp(name, "replica") == 0 || strcasecmp(name, "slave") == 0 ? CLASS_REPLICA : -1;
}

/* translate_group() stores the three values of one group. A later group of the same class replaces
 * an earlier one, as in Redis. */
static int translate_group(char words[4][32], struct config_translation *ret, struct error *error)
{
    int class = output_class_of(words[0]);
    uint64_t n[CLASS_SETTINGS];

    if (class < 0)
        return error_set(error, LOOM_E_CONFIG,
                         "expected the client class normal, replica or pubsub");
    if (!config_redis_size(words[1], &n[0]) || !config_redis_size(words[2], &n[1]) ||
        !bytes_to_u64(slice_of_text(words[3]), &n[2]))
        return error_set(error, LOOM_E_CONFIG,
                         "expected two sizes and a whole number of seconds after the client class");
    if (class == CLASS_REPLICA && (n[0] != 0 || n[1] != 0))
        LOG_WARN("config", "CONFIG SET has no effect: client-output-buffer-limit is always 0 for "
                           "the class replica, because replicas do not connect as clients");
    for (int i = 0; class != CLASS_REPLICA && i < CLASS_SETTINGS; i++) {
        size_t at = (size_t)(class * CLASS_SETTINGS + i);

        /* The hard limit for subscribers does not exist if their plugin is disabled. */
        if (config_find(ret->config, class_settings[class][i]) == NULL) continue;
        snprintf(ret->also_texts[at], sizeof ret->also_texts[at], "%" PRIu64 "%s", n[i],
                 i == 2 ? "s" : "");
        ret->also[at] = (struct config_pair){slice_of_text(class_settings[class][i]),
                                             slice_of_text(ret->also_texts[at])};
    }
    return 0;
}

int config_set_output_limit(const char *value, struct config_translation *ret, struct error *error)
{
    char words[4][32];
    int used, rc = 0;

    ret->has_only_also = true;
    while (rc == 0 && sscanf(value, " %31s %31s %31s %31s%n", words[0], words[1], words[2],
                             words[3], &used) == 4) {
        value += used;
        rc = translate_group(words, ret, error);
    }
    if (rc != 0 || value[strspn(value, " ")] == '\0') return rc;
    return error_set(error, LOOM_E_CONFIG,
                     "expected groups of \"<class> <hard limit> <soft limit> <seconds>\"");
}

void config_get_client_memory(const struct config *config, const struct config_key *key, char *ret)
{
    if (strchr(key->text, '%') != NULL) snprintf(ret, OPTION_TEXT_MAX, "%s", key->text);
    else config_get_plain(config, key, ret);
}
