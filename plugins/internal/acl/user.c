/* This file creates ACL users from rules, and converts users to and from their line in ACL LIST. */
#include "plugins/internal/acl/user.h"

#include <ctype.h>
#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "plugins/internal/acl/password.h"

static bool is_hash(struct loom_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if ((text.data[i] < '0' || text.data[i] > '9') &&
            (text.data[i] < 'a' || text.data[i] > 'f'))
            return false;
    return text.len == LOGIN_HASH_BYTES;
}

bool user_accepts_password(const struct user *user, struct loom_slice password)
{
    char hash[LOGIN_HASH_BYTES];
    bool is_known = false;

    if (!password_hash(password, hash) || user == NULL) return false;
    for (uint32_t i = 0; i < user->n_hashes; i++)
        is_known |= bytes_equal_secret(user_hash_at(user, i), slice_of(hash, sizeof hash));
    return user->is_on && (is_known || user->needs_no_password);
}

uint64_t user_login_fingerprint(const struct user *user)
{
    size_t bytes = user->n_hashes > 0 ? user->n_hashes * (LOGIN_HASH_BYTES + 2) - 2 : 0;

    return hash_key(bytes > 0 ? user->hashes : "", bytes, 0,
                    user->is_on + 2u * user->needs_no_password) |
           1;
}

static uint64_t hash_fingerprint(const char *hash)
{
    return hash_key(hash, LOGIN_HASH_BYTES, 1, 0) | 1;
}

uint64_t user_password_fingerprint(const struct user *user, struct loom_slice password)
{
    char hash[LOGIN_HASH_BYTES];

    return !user->needs_no_password && password_hash(password, hash) ? hash_fingerprint(hash)
                                                                     : user_login_fingerprint(user);
}

bool user_admits(const struct user *user, uint64_t fingerprint)
{
    for (uint32_t i = 0; user->is_on && i < user->n_hashes; i++)
        if (hash_fingerprint(user_hash_at(user, i).data) == fingerprint) return true;
    return user_login_fingerprint(user) == fingerprint;
}

/* ---- formatting selectors -------------------------------------------------------------------- */

static void write_word(struct text *to, bool is_first, const char *prefix, struct loom_slice word)
{
    text_add(to, "%s%s", is_first ? "" : " ", prefix);
    text_add_bytes(to, word.data, word.len);
}

void selector_write_commands(const struct selector *selector, struct text *to)
{
    text_add(to, selector->all_commands ? "+@all" : "-@all");
    for (uint32_t i = 0; i < selector->rules.n; i++) {
        const struct permissions_rule *rule = &selector->rules.all[i];
        size_t at = to->used;

        write_word(to, false, rule->allows ? "+" : "-", rule->text);
        for (; at < to->used; at++)
            if (to->at[at] >= 'A' && to->at[at] <= 'Z') to->at[at] = (char)(to->at[at] + 32);
    }
}

/* keys_are_all() returns true if the selector grants full access to all keys. That includes %R~*
 * combined with %W~*, which is written as "~*". No other key pattern may be written next to
 * "~*". */
static bool keys_are_all(const struct selector *selector)
{
    for (uint32_t i = 0; i < selector->keys.n; i++)
        if (selector->keys.all[i].needs == KEY_BOTH && slice_is(selector->keys.all[i].text, "*"))
            return true;
    return selector->all_keys;
}

void selector_write_keys(const struct selector *selector, struct text *to)
{
    static const char *const prefixes[] = {
        [KEY_READ] = "%R~", [KEY_WRITE] = "%W~", [KEY_BOTH] = "~"};

    if (keys_are_all(selector)) text_add(to, "~*");
    else
        for (uint32_t i = 0; i < selector->keys.n; i++)
            write_word(to, i == 0, prefixes[selector->keys.all[i].needs],
                       selector->keys.all[i].text);
}

void selector_write_channels(const struct selector *selector, struct text *to)
{
    if (selector->all_channels) text_add(to, "&*");
    for (uint32_t i = 0; i < selector->channels.n; i++)
        write_word(to, i == 0, "&", selector->channels.all[i].text);
}

void selector_write_dbs(const struct selector *selector, struct text *to)
{
    if (selector->dbs == PERMISSIONS_ALL_DBS) text_add(to, "alldbs");
    else
        for (unsigned db = 0, n = 0; db < STORE_DBS; db++)
            if (selector->dbs >> db & 1) text_add(to, "%s%u", n++ == 0 ? "db=" : ",", db);
}

/* selector_write() appends the rules of a selector. It omits "alldbs", which Redis and older
 * versions of Valkey cannot parse. */
static void selector_write(const struct selector *selector, struct text *to)
{
    selector_write_keys(selector, to);
    if (selector->all_keys || selector->keys.n > 0) text_add(to, " ");
    if (!selector->all_channels) text_add(to, "resetchannels ");
    selector_write_channels(selector, to);
    if (selector->all_channels || selector->channels.n > 0) text_add(to, " ");
    if (selector->dbs != PERMISSIONS_ALL_DBS) {
        selector_write_dbs(selector, to);
        text_add(to, selector->dbs == 0 ? "resetdbs " : " ");
    }
    selector_write_commands(selector, to);
}

/* ---- applying rules -------------------------------------------------------------------------- */

/* A mutable copy of a user, to which rules are applied. */
struct draft {
    bool is_on, needs_no_password, skips_sanitizing;
    struct text hashes; /* The password hashes, concatenated without separators. */
    struct permissions *permissions;
    unsigned options;
};

static int draft_password(struct draft *draft, struct loom_slice word, const char **ret_reason)
{
    struct loom_slice rest = slice_of(word.data + 1, word.len - 1);
    struct text *all = &draft->hashes;
    char hash[LOGIN_HASH_BYTES];
    size_t at = 0;

    *ret_reason = "The password hash must be exactly 64 characters and contain only lowercase "
                  "hexadecimal characters";
    if (word.data[0] == '>' || word.data[0] == '<') {
        if (!password_hash(rest, hash)) return LOOM_E_NOMEM;
    } else {
        if (!is_hash(rest)) return LOOM_E_INVALID;
        memcpy(hash, rest.data, sizeof hash);
    }
    while (at < all->used && memcmp(all->at + at, hash, sizeof hash) != 0) at += sizeof hash;
    if (word.data[0] == '>' || word.data[0] == '#') {
        if (at == all->used) text_add_bytes(all, hash, sizeof hash);
        draft->needs_no_password = false;
        return all->failed ? LOOM_E_NOMEM : 0;
    }
    *ret_reason = "The password you are trying to remove from the user does not exist";
    if (at == all->used) return LOOM_E_INVALID;
    all->used -= sizeof hash;
    memmove(all->at + at, all->at + at + sizeof hash, all->used - at);
    return 0;
}

static int draft_word(struct draft *draft, struct loom_slice word, const char **ret_reason)
{
    bool is_set;

    if ((is_set = slice_is(word, "on")) || slice_is(word, "off")) {
        draft->is_on = is_set;
    } else if ((is_set = slice_is(word, "skip-sanitize-payload")) ||
               slice_is(word, "sanitize-payload")) {
        draft->skips_sanitizing = is_set;
    } else if ((is_set = slice_is(word, "nopass")) || slice_is(word, "resetpass")) {
        draft->needs_no_password = is_set;
        draft->hashes.used = 0;
    } else if (slice_is(word, "reset")) {
        permissions_drop(draft->permissions);
        draft->is_on = draft->needs_no_password = draft->skips_sanitizing = false;
        draft->hashes.used = 0;
        draft->permissions = permissions_new(draft->options);
        if (draft->permissions == NULL) return LOOM_E_NOMEM;
    } else if (word.len > 0 && memchr("><#!", word.data[0], 4) != NULL) {
        return draft_password(draft, word, ret_reason);
    } else {
        return permissions_apply_rule(draft->permissions, word, draft->options, ret_reason);
    }
    return 0;
}

static void draft_write(const struct draft *draft, struct loom_slice name, struct text *to)
{
    write_word(to, true, "", name);
    text_add(to, " %s%s %ssanitize-payload", draft->is_on ? "on" : "off",
             draft->needs_no_password ? " nopass" : "", draft->skips_sanitizing ? "skip-" : "");
    for (size_t at = 0; at < draft->hashes.used; at += LOGIN_HASH_BYTES)
        write_word(to, false, "#", slice_of(draft->hashes.at + at, LOGIN_HASH_BYTES));
    for (uint32_t i = 0; i < draft->permissions->n_selectors; i++) {
        text_add(to, i > 0 ? " (" : " ");
        selector_write(&draft->permissions->selectors[i], to);
        if (i > 0) text_add(to, ")");
    }
}

/* shown_bytes() returns how many bytes of a rule an error message may quote. It stops where a
 * password may begin, and then sets *ret_more to "***". */
static int shown_bytes(struct loom_slice word, const char **ret_more)
{
    size_t n = 0;

    *ret_more = "";
    for (; n < word.len && n < 128 && **ret_more == '\0'; n++)
        if (memchr("><#!", word.data[n], 4) != NULL &&
            (n == 0 || word.data[n - 1] == '(' || isspace((unsigned char)word.data[n - 1])))
            *ret_more = "***";
    return (int)n;
}

static int rules_refused(const struct user_rules *rules, uint32_t i, struct loom_slice word,
                         const char *reason, struct error *error)
{
    const char *more;
    int bytes = shown_bytes(word, &more);

    if (rules->is_quiet)
        return error_set(error, LOOM_E_INVALID, "rule %u: %s", i + 1,
                         reason != NULL ? reason : "Unmatched parenthesis in acl selector");
    if (reason == NULL)
        return error_set(error, LOOM_E_INVALID,
                         "Unmatched parenthesis in acl selector starting at '%.*s%s'.", bytes,
                         word.data, more);
    return error_set(error, LOOM_E_INVALID, "Error in ACL SETUSER modifier '%.*s%s': %s", bytes,
                     word.data, more, reason);
}

static bool ends_selector(struct loom_slice word)
{
    return word.len > 0 && word.data[word.len - 1] == ')';
}

/* draft_rules() applies all rules to the draft. `joined` holds all the words, each followed by a
 * space, because one selector may span several words. */
static int draft_rules(struct draft *draft, const struct user_rules *rules, const char *joined,
                       struct error *error)
{
    for (uint32_t i = 0; i < rules->n_words; i++) {
        struct loom_slice word = slice_of(joined, rules->words[i].len);
        const char *reason = NULL;
        uint32_t first = i;

        while (word.len > 0 && word.data[0] == '(' && !ends_selector(rules->words[i])) {
            if (++i == rules->n_words)
                return rules_refused(rules, first, rules->words[first], NULL, error);
            word.len += 1 + rules->words[i].len;
        }
        joined += word.len + 1;
        int rc = draft_word(draft, word, &reason);

        if (rc != 0)
            return rc == LOOM_E_NOMEM ? rc : rules_refused(rules, first, word, reason, error);
    }
    return 0;
}

static int rules_check(const struct user_rules *rules, struct error *error)
{
    size_t bytes = 0;

    for (size_t i = 0; i < rules->name.len; i++)
        if ((unsigned char)rules->name.data[i] <= ' ')
            return error_set(error, LOOM_E_INVALID,
                             "Usernames can't contain spaces or null characters");
    if (rules->name.len == 0 || rules->name.len > USER_NAME_MAX)
        return error_set(error, LOOM_E_INVALID,
                         "invalid user name: the length must be 1 to %u bytes", USER_NAME_MAX);
    for (uint32_t i = 0; i < rules->n_words; i++) bytes += rules->words[i].len + 1;
    if (bytes <= USER_LINE_MAX) return 0;
    return error_set(error, LOOM_E_INVALID, "ACL rules too long: the limit is %u bytes per user",
                     USER_LINE_MAX);
}

static int draft_begin(struct draft *draft, const struct user *old, unsigned options)
{
    size_t skipped = old != NULL ? user_name(old).len : 0;
    struct loom_slice rest = slice_of("", 0), word;
    const char *reason;
    int rc = 0;

    draft->options = old != NULL ? PERMISSIONS_AS_WRITTEN : options;
    draft->permissions = permissions_new(draft->options);
    if (draft->permissions == NULL) return LOOM_E_NOMEM;
    if (old != NULL) rest = slice_of(old->line.data + skipped, old->line.len - skipped);
    while (rc == 0 && permissions_next_word(&rest, &word)) rc = draft_word(draft, word, &reason);
    draft->options = options;
    return rc;
}

int user_apply_rules(const struct user *old, const struct user_rules *rules, struct user **ret,
                     struct error *error)
{
    uint64_t created_version = slice_equal(rules->name, USER_DEFAULT) ? 0
                               : old                                  ? old->created_version
                                                                      : rules->created_version;
    struct text joined = {0}, line = {0};
    struct draft draft = {0};
    int rc = rules_check(rules, error);

    for (uint32_t i = 0; rc == 0 && i < rules->n_words; i++) {
        write_word(&joined, true, "", rules->words[i]);
        text_add(&joined, " ");
    }
    if (rc == 0) rc = joined.failed ? LOOM_E_NOMEM : draft_begin(&draft, old, rules->options);
    if (rc == 0) rc = draft_rules(&draft, rules, joined.at, error);
    if (rc == 0) draft_write(&draft, rules->name, &line);
    if (rc == 0 && line.used > USER_LINE_MAX)
        rc = error_set(error, LOOM_E_INVALID, "ACL rules too long: the limit is %u bytes per user",
                       USER_LINE_MAX);
    if (rc == 0)
        rc = line.failed ? LOOM_E_NOMEM : user_parse(text_bytes(&line), created_version, ret);
    if (joined.at != NULL) explicit_bzero(joined.at, joined.used);
    permissions_drop(draft.permissions);
    text_free(&draft.hashes);
    text_free(&joined);
    text_free(&line);
    return rc == LOOM_E_NOMEM ? error_set(error, rc, "cannot create the ACL user: out of memory")
                              : rc;
}

int user_declare(const struct user_rules *rules, struct loom_slice text, struct user **ret,
                 struct error *error)
{
    struct user_rules split_rules = *rules;
    struct loom_slice word;

    split_rules.n_words = 0;
    for (struct loom_slice rest = text; permissions_next_word(&rest, &word);) split_rules.n_words++;
    struct loom_slice *words = mem_alloc(MEM_CONFIG, (split_rules.n_words + 1) * sizeof *words);

    if (words == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot create the ACL user: out of memory");
    for (uint32_t i = 0; i < split_rules.n_words; i++) permissions_next_word(&text, &words[i]);
    split_rules.words = words;
    int rc = user_apply_rules(NULL, &split_rules, ret, error);

    mem_free(MEM_CONFIG, words);
    return rc;
}

/* ---- parsing a user's line ------------------------------------------------------------------- */

/* parse_head() parses the flags and password hashes between the name and the permissions, and
 * removes them from the front of *rest. It returns false if they are malformed. */
static bool parse_head(struct user *user, struct loom_slice *rest)
{
    user->is_on = slice_take(rest, " on");
    if (!user->is_on && !slice_take(rest, " off")) return false;
    user->needs_no_password = slice_take(rest, " nopass");
    user->skips_sanitizing = slice_take(rest, " skip-sanitize-payload");
    if (!user->skips_sanitizing && !slice_take(rest, " sanitize-payload")) return false;
    for (; slice_take(rest, " #"); user->n_hashes++) {
        if (rest->len < LOGIN_HASH_BYTES) return false;
        if (user->n_hashes == 0) user->hashes = rest->data;
        *rest = slice_of(rest->data + LOGIN_HASH_BYTES, rest->len - LOGIN_HASH_BYTES);
    }
    return rest->len > 0 && rest->data[0] == ' ';
}

int user_parse(struct loom_slice line, uint64_t created_version, struct user **ret)
{
    size_t name_bytes = 0;

    while (name_bytes < line.len && (unsigned char)line.data[name_bytes] > ' ') name_bytes++;
    if (name_bytes == 0) return LOOM_E_INVALID;
    struct user *user = mem_zalloc(MEM_CONFIG, sizeof *user + name_bytes + 1 + line.len);
    struct text text = {0};
    int rc = LOOM_E_INVALID;

    if (user == NULL) return LOOM_E_NOMEM;
    user->refs = 1;
    user->created_version = created_version;
    memcpy(user->name, line.data, name_bytes);
    user->line = slice_of(memcpy(user->name + name_bytes + 1, line.data, line.len), line.len);
    struct loom_slice rest = slice_of(user->line.data + name_bytes, line.len - name_bytes);

    if (parse_head(user, &rest)) {
        write_word(&text, true, user->name, rest);
        rc = text.failed ? LOOM_E_NOMEM : permissions_parse(text_bytes(&text), &user->permissions);
    }
    text_free(&text);
    if (rc == 0 && !permissions_allow_all(user->permissions)) user->limits = user->permissions;
    if (rc == 0) *ret = user;
    else user_drop(user);
    return rc;
}

struct user *user_hold(struct user *user)
{
    if (user != NULL) __atomic_fetch_add(&user->refs, 1, __ATOMIC_RELAXED);
    return user;
}

void user_drop(struct user *user)
{
    if (user == NULL || __atomic_sub_fetch(&user->refs, 1, __ATOMIC_ACQ_REL) > 0) return;
    permissions_drop(user->permissions);
    mem_free(MEM_CONFIG, user);
}
