/* This header declares the regular expressions of JSONPath filters. Matching follows all states of
 * an automaton at once, so it takes O(text * pattern) steps and never backtracks. The guide lists
 * the syntax. job.h describes errors and ownership. */
#ifndef PLUGINS_COMMAND_JSON_PATTERN_H
#define PLUGINS_COMMAND_JSON_PATTERN_H

#include "text.h"

struct doc_regex;

/* doc_regex_matches() returns true if the pattern matches a part of the text, or all of it if
 * `is_whole` is true. Both point to the opening quote of a stored string. *cache is NULL at first,
 * and keeps the compiled pattern for the next call. An invalid pattern fails the job. */
bool doc_regex_matches(struct doc_job *job, struct doc_regex **cache, const char *pattern,
                       const char *text, bool is_whole);

#endif
