/* This file implements the edits and the merge patches that change.h declares. */
#include "change.h"

void doc_change_add(struct doc_job *job, struct doc_change *change, struct doc_edit edit)
{
    if (change->n == change->capacity) {
        struct doc_edit *edits = doc_grow(job, change->edits, &change->capacity, sizeof edit);

        if (edits == NULL) return;
        change->edits = edits;
    }
    change->edits[change->n++] = edit;
}

void doc_change_replace(struct doc_job *job, struct doc_change *change, struct doc_node *node,
                        struct loom_slice text, uint32_t depth)
{
    doc_value(job, node);
    doc_change_add(job, change, (struct doc_edit){node->at, node->end, text, node->depth + depth});
}

void doc_change_remove(struct doc_job *job, struct doc_change *change, const struct doc_node *first,
                       struct doc_node *last)
{
    doc_value(job, last);
    doc_change_add(job, change,
                   (struct doc_edit){.start = first->at - first->name_bytes, .end = last->end});
}

static bool change_sort(struct doc_job *job, struct doc_change *change)
{
    size_t i = 1, n = change->n;

    while (i < n && change->edits[i - 1].start <= change->edits[i].start) i++;
    if (i >= n) return !job->failed;
    struct doc_key *keys = doc_alloc(job, n * sizeof *keys);
    struct doc_edit *sorted = doc_alloc(job, n * sizeof *sorted);

    if (job->failed) return false;
    for (i = 0; i < n; i++)
        keys[i] = (struct doc_key){NULL, (uint32_t)(change->edits[i].start - change->old.data),
                                   (uint32_t)i};
    if (!doc_sort(job, keys, n)) return false;
    for (i = 0; i < n; i++) sorted[i] = change->edits[keys[i].index];
    change->edits = sorted;
    change->capacity = n;
    return true;
}

/* change_take_comma() extends the removal edits[i] by the comma after it. At the end of an array or
 * an object, the comma before the whole run of adjacent removals is taken instead. */
static void change_take_comma(struct doc_edit *edits, size_t i)
{
    if (*edits[i].end == ',') {
        edits[i].end++;
        return;
    }
    while (i > 0 && edits[i - 1].end == edits[i].start) i--;
    if (edits[i].start[-1] == ',') edits[i].start--;
}

static size_t change_measure(const struct doc_change *change)
{
    size_t bytes = change->old.len;

    for (const struct doc_edit *edit = change->edits; edit < change->edits + change->n; edit++)
        bytes = bytes + edit->text.len - (size_t)(edit->end - edit->start);
    return bytes;
}

bool doc_change_plan(struct doc_job *job, struct doc_change *change)
{
    size_t n = 0;

    if (!change_sort(job, change)) return false;
    for (size_t i = 0; i < change->n; i++) {
        struct doc_edit *edits = change->edits, edit = edits[i];

        if (n > 0 && (edit.start < edits[n - 1].end || edit.start == edits[n - 1].start)) continue;
        if (edit.depth > DOC_DEPTH_MAX)
            return doc_fail(job, "ERR JSON document too deep: the limit is %u levels of nesting",
                            DOC_DEPTH_MAX);
        edits[n++] = edit;
        if (edit.text.data == NULL) change_take_comma(edits, n - 1);
    }
    change->n = n;
    change->new_bytes = n > 0 ? change_measure(change) : change->old.len;
    return change->new_bytes <= LOOM_STRING_MAX_BYTES ||
           doc_fail(job, "ERR JSON document too large: the limit is %llu bytes",
                    LOOM_STRING_MAX_BYTES);
}

struct loom_slice doc_change_apply(struct doc_job *job, const struct doc_change *change)
{
    const char *at = change->old.data;

    if (change->n == 0 || job->failed) return change->old;
    if (change->n == 1 && change->edits->text.len == change->new_bytes) return change->edits->text;
    struct doc_text out = {loom_temp_alloc(job->call, change->new_bytes), 0};

    if (!doc_host_ok(job, out.data == NULL)) return change->old;
    for (const struct doc_edit *edit = change->edits; edit < change->edits + change->n; edit++) {
        doc_put(&out, at, (size_t)(edit->start - at));
        doc_put(&out, edit->text.data, edit->text.len);
        at = edit->end;
    }
    doc_put(&out, at, (size_t)(change->old.data + change->old.len - at));
    return loom_slice_of(out.data, out.len);
}

/* ---- merge patches --------------------------------------------------------------------------- */

static void merge_value(struct doc_job *job, const struct doc_node *target, struct doc_node *patch,
                        struct doc_text *out);

static void merge_put_name(struct doc_text *out, const struct doc_node *member)
{
    if (out->data[out->len - 1] != '{') doc_put_byte(out, ',');
    doc_put(out, member->at - member->name_bytes, member->name_bytes);
}

/* `names` are the n sorted names of the patch. `index` becomes 1 if the target has the name. */
static void merge_old_members(struct doc_job *job, const struct doc_node *target,
                              struct doc_key *names, size_t n, struct doc_text *out)
{
    struct doc_node member;

    DOC_EACH (job, target, member) {
        struct doc_key *name = doc_search(job, names, n, doc_name(&member));

        if (name == NULL) {
            merge_put_name(out, &member);
            doc_put(out, member.at, doc_value(job, &member).len);
            continue;
        }
        struct doc_node patch = {.at = name->data + name->number + 1};

        /* A damaged target may repeat a name, and the output has space for one use of a patch. */
        if (name->index++ > 0 || *patch.at == 'n') continue;
        merge_put_name(out, &member);
        merge_value(job, &member, &patch, out);
    }
}

/* `target` is NULL if there is no old value. */
static void merge_value(struct doc_job *job, const struct doc_node *target, struct doc_node *patch,
                        struct doc_text *out)
{
    struct doc_key *names = NULL;
    struct doc_node member;
    size_t n = 0;

    if (*patch->at != '{') {
        doc_put(out, patch->at, doc_value(job, patch).len);
        return;
    }
    doc_put_byte(out, '{');
    if (target != NULL && *target->at == '{') {
        if ((names = doc_alloc(job, (size_t)doc_count(job, patch) * sizeof *names)) == NULL) return;
        DOC_EACH (job, patch, member)
            names[n++] = (struct doc_key){doc_name(&member).data, member.name_bytes - 1, 0};
        if (!doc_sort(job, names, n)) return;
        merge_old_members(job, target, names, n, out);
    }
    DOC_EACH (job, patch, member) {
        const struct doc_key *name = doc_search(job, names, n, doc_name(&member));

        if (*member.at == 'n' || (name != NULL && name->index > 0)) continue;
        merge_put_name(out, &member);
        merge_value(job, NULL, &member, out);
    }
    doc_put_byte(out, '}');
}

struct loom_slice doc_merged(struct doc_job *job, struct loom_slice target, struct loom_slice patch)
{
    struct doc_node old = doc_root(target), root = doc_root(patch);

    doc_spend(job, (target.len + patch.len) * DOC_OUTPUT_STEPS);
    struct doc_text out = {doc_alloc(job, target.len + patch.len), 0};

    if (out.data == NULL) return patch;
    merge_value(job, target.len > 0 ? &old : NULL, &root, &out);
    return job->failed ? patch : loom_slice_of(out.data, out.len);
}

void doc_change_merge(struct doc_job *job, struct doc_change *change,
                      const struct jsonpath_matches *matches, struct loom_slice patch,
                      uint32_t depth)
{
    for (size_t i = 0; i < matches->n && !job->failed; i++)
        doc_change_replace(job, change, &matches->nodes[i], patch, depth);
    if (!change_sort(job, change)) return;
    struct doc_edit *end = change->edits + change->n, *done = end;

    /* The edits from `done` to `end` have their merged texts, and do not overlap. */
    for (size_t i = change->n; i-- > 0 && !job->failed;) {
        struct doc_edit edit = change->edits[i];
        struct doc_change inner = {.old = {edit.start, (size_t)(edit.end - edit.start)},
                                   .edits = done};

        if (done < end && done->start == edit.start) continue;
        for (; done < end && done->start < edit.end; done++, inner.n++)
            if (done->depth > edit.depth) edit.depth = done->depth;
        inner.new_bytes = change_measure(&inner);
        edit.text = doc_merged(job, doc_change_apply(job, &inner), patch);
        *--done = edit;
    }
    change->edits = done;
    change->n = change->capacity = (size_t)(end - done);
}
