/* This file escapes text and formats sizes and times. */
#include "tools/loomctl/cli/print.h"

#include <inttypes.h>
#include <time.h>

static bool is_json_incomplete;

void print_json(json_t *value)
{
    if (is_json_incomplete) json_decref(value);
    else is_json_incomplete = !json_print(value, stdout);
}

bool print_json_has_failed(void) { return is_json_incomplete; }

char *print_plain(char *at, size_t capacity, struct loom_slice text)
{
    size_t used = 0;

    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.data[i];
        bool printable = c >= ' ' && c < 0x7f;
        size_t n = printable ? 1 : 4;
        bool last = i + 1 == text.len;
        if (used + n + (last ? 1 : 4) > capacity) { /* The three dots and the NUL must also fit. */
            snprintf(at + used, capacity - used, "...");
            return at;
        }
        if (printable) at[used] = (char)c;
        else snprintf(at + used, capacity - used, "\\x%02x", c);
        used += n;
    }
    at[used] = '\0';
    return at;
}

int print_done(bool json, const char *text)
{
    if (json) print_json(JSON_OF({"ok", json_true()}));
    else puts(text);
    return 0;
}

struct printed print_bytes(uint64_t bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    double value = (double)bytes;
    struct printed ret;
    size_t unit = 0;

    for (; value >= 1024 && unit + 1 < sizeof units / sizeof units[0]; unit++) value /= 1024;
    snprintf(ret.text, sizeof ret.text, "%.*f %s", unit == 0 ? 0 : 1, value, units[unit]);
    return ret;
}

struct printed print_time(uint64_t unix_ms)
{
    time_t unix_s = (time_t)(unix_ms / 1000);
    struct printed ret;
    struct tm parts;

    if (gmtime_r(&unix_s, &parts) == NULL ||
        strftime(ret.text, sizeof ret.text, "%Y-%m-%dT%H:%M:%SZ", &parts) == 0)
        snprintf(ret.text, sizeof ret.text, "%" PRIu64 " ms", unix_ms);
    return ret;
}
