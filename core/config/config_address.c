/* This file parses a list of addresses to listen on. Host names other than localhost are not
 * accepted, because a name can resolve differently later, and the configuration should show exactly
 * which addresses are open. */
#include "core/config/config_private.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* address_add() parses "*" or a numeric address, with or without brackets, into all[n]. It fails if
 * the address is already in the list. */
static int address_add(struct config_address *all, size_t n, size_t capacity, const char *word,
                       struct error *error)
{
    struct config_address it = {.family = AF_INET, .dual = strcmp(word, "*") == 0};
    int length = (int)strlen(word),
        brackets = length > 2 && *word == '[' && word[length - 1] == ']';
    char text[64], shown[64];
    struct in6_addr raw;

    snprintf(text, sizeof text, "%.*s", length - 2 * brackets, word + brackets);
    if (inet_pton(AF_INET, text, &raw) == 1) {
        it.loopback = raw.s6_addr[0] == 127;
    } else if (inet_pton(AF_INET6, it.dual ? "::" : text, &raw) == 1) {
        it.family = AF_INET6;
        it.loopback =
            IN6_IS_ADDR_LOOPBACK(&raw) || (IN6_IS_ADDR_V4MAPPED(&raw) && raw.s6_addr[12] == 127);
    } else {
        return error_set(
            error, LOOM_E_CONFIG,
            "expected numeric addresses, localhost or *, separated by commas, but found \"%s\"",
            option_printable(text, shown, sizeof shown));
    }
    inet_ntop(it.family, &raw, it.text, sizeof it.text);
    for (size_t i = 0; i < n; i++)
        if (strcmp(all[i].text, it.text) == 0)
            return error_set(error, LOOM_E_CONFIG,
                             "expected each address once, but %s is listed twice", it.text);
    if (n == capacity)
        return error_set(error, LOOM_E_CONFIG, "expected at most %zu addresses", capacity);
    all[n] = it;
    return 0;
}

int config_addresses(const char *bind, struct config_address *ret, size_t capacity,
                     struct error *error)
{
    char word[64];
    size_t n = 0;

    while (option_next_word(&bind, word, sizeof word)) {
        bool localhost = strcasecmp(word, "localhost") == 0;
        int rc = address_add(ret, n++, capacity, localhost ? "127.0.0.1" : word, error);
        if (rc == 0 && localhost) rc = address_add(ret, n++, capacity, "::1", error);
        if (rc != 0) return rc;
    }
    if (n > 0) return (int)n;
    return error_set(error, LOOM_E_CONFIG,
                     "expected at least one address. To disable the listener, set the port to 0");
}

int config_verify_bind(const struct option_value *value, struct error *error)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];
    int n = config_addresses(value->as.text, all, CONFIG_ADDRESSES_MAX, error);

    return n < 0 ? n : 0;
}

bool config_is_remote(const char *bind)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];

    for (int i = config_addresses(bind, all, CONFIG_ADDRESSES_MAX, NULL); i-- > 0;)
        if (!all[i].loopback) return true;
    return false;
}
