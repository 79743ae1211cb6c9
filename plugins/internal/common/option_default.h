/* This helper compares the value of an option with its default. */
#ifndef PLUGINS_INTERNAL_COMMON_OPTION_DEFAULT_H
#define PLUGINS_INTERNAL_COMMON_OPTION_DEFAULT_H

#include "core/plugin/options.h"

static inline bool option_is_default(const struct loom_option *option,
                                     const struct option_value *value)
{
    struct option_value default_value;

    return option_parse(option, option->default_value, &default_value, NULL) == 0 &&
           option_equal(&default_value, value);
}

#endif
