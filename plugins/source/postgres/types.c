/* This file checks the spelling of ids (types.h). */
#include "types.h"

#include <stdbool.h>
#include <string.h>

static bool is_plain_integer(const char *id)
{
    const char *digits = id + (*id == '-');

    return strcmp(id, "0") == 0 ||
           (*digits >= '1' && *digits <= '9' && digits[strspn(digits, "0123456789")] == '\0');
}

static bool is_plain_uuid(const char *id)
{
    static const size_t group_bytes[] = {8, 4, 4, 4, 12};

    for (size_t i = 0; i < 5; id += group_bytes[i++] + 1)
        if (strspn(id, "0123456789abcdef") != group_bytes[i] ||
            id[group_bytes[i]] != (i < 4 ? '-' : '\0'))
            return false;
    return true;
}

const char *pg_why_misspelled(Oid type, const char *id)
{
    if ((type == OID_SMALLINT || type == OID_INTEGER || type == OID_BIGINT) &&
        !is_plain_integer(id))
        return "the id is misspelled: expected an integer without a plus sign, spaces or leading "
               "zeros";
    if (type == OID_UUID && !is_plain_uuid(id))
        return "the id is misspelled: expected a UUID in lower case, with four hyphens";
    if (type == OID_CHARACTER && *id != '\0' && id[strlen(id) - 1] == ' ')
        return "the id is misspelled: expected no trailing space, which the type character ignores";
    return NULL;
}
