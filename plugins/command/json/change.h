/* This header declares how a command changes a document. The command describes the change as edits
 * of the old text. The size of the result is then known before any memory is needed for it, and an
 * error leaves the document as it was. job.h describes errors and ownership. */
#ifndef PLUGINS_COMMAND_JSON_CHANGE_H
#define PLUGINS_COMMAND_JSON_CHANGE_H

#include "path.h"

/* An edit replaces the bytes from `start` to `end` with `text`. If text.data is NULL, it removes
 * whole members or elements, and one comma beside them. */
struct doc_edit {
    const char *start, *end;
    struct loom_slice text;
    uint32_t depth; /* The depth that the document has inside the new text. */
};

struct doc_change {
    struct loom_slice old; /* This is empty if the key does not exist. */
    struct doc_edit *edits;
    size_t n, capacity;
    size_t new_bytes; /* doc_change_plan() sets this field. */
};

/* doc_change_add() adds an edit. Edits may come in any order, but two edits with the same `start`
 * must be equal, and two edits may overlap only if one lies inside the other. */
void doc_change_add(struct doc_job *job, struct doc_change *change, struct doc_edit edit);

/* doc_change_replace() adds an edit that replaces a value with a text of the given depth. */
void doc_change_replace(struct doc_job *job, struct doc_change *change, struct doc_node *node,
                        struct loom_slice text, uint32_t depth);

/* doc_change_remove() adds an edit that removes the children from `first` to `last`. */
void doc_change_remove(struct doc_job *job, struct doc_change *change, const struct doc_node *first,
                       struct doc_node *last);

/* doc_change_merge() adds the edits that apply an object as a merge patch (RFC 7396) to each match.
 * A match that lies inside another is merged first. */
void doc_change_merge(struct doc_job *job, struct doc_change *change,
                      const struct jsonpath_matches *matches, struct loom_slice patch,
                      uint32_t depth);

/* doc_merged() returns the result of a merge patch. `target` is empty if there is no old value. */
struct loom_slice doc_merged(struct doc_job *job, struct loom_slice target,
                             struct loom_slice patch);

/* doc_change_plan() sorts the edits, and drops each edit that repeats another or lies inside
 * another. It fails if the result would be too deep or too large. Call it once, after the last
 * edit has been added. */
bool doc_change_plan(struct doc_job *job, struct doc_change *change);

/* doc_change_apply() returns the new text of a planned change. It counts no steps, because the
 * memory limit decides about the size of a stored document. */
struct loom_slice doc_change_apply(struct doc_job *job, const struct doc_change *change);

#endif
