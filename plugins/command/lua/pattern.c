/* This file implements string.find, match, gmatch and gsub as section 5.4.1 of the Lua 5.1 manual
 * specifies them.
 *
 * Lua's own matcher backtracks without a limit, and no hook can interrupt it. This matcher polls
 * the host, and limits the recursion depth. */
#include <ctype.h>

#include "plugins/command/lua/library.h"

#define CAPTURES_MAX 32

enum { CAPTURE_OPEN = -1, CAPTURE_POSITION = -2 };

struct matcher {
    lua_State *lua;
    struct engine *engine;
    /* Bounds of the subject string. The pattern has no such bounds, and ends at its first NUL. */
    const char *begin, *end;
    int depth, n_captures;
    struct capture {
        const char *at;
        ptrdiff_t bytes; /* Length of the capture, or CAPTURE_OPEN or CAPTURE_POSITION. */
    } captures[CAPTURES_MAX];
};

/* ---- single characters ----------------------------------------------------------------------- */

/* class_holds() returns true if c matches the character class %<letter>. */
static bool class_holds(unsigned char letter, unsigned char c)
{
    bool holds;

    switch (tolower(letter)) {
    case 'a': holds = isalpha(c); break;
    case 'c': holds = iscntrl(c); break;
    case 'd': holds = isdigit(c); break;
    case 'l': holds = islower(c); break;
    case 'p': holds = ispunct(c); break;
    case 's': holds = isspace(c); break;
    case 'u': holds = isupper(c); break;
    case 'w': holds = isalnum(c); break;
    case 'x': holds = isxdigit(c); break;
    case 'z': holds = c == 0; break;
    default: return letter == c;
    }
    return holds != (isupper(letter) != 0);
}

/* set_holds() returns true if c matches a character set. `at` points after the '[', and `end`
 * points to the ']'. */
static bool set_holds(const unsigned char *at, const unsigned char *end, unsigned char c)
{
    bool inverted = *at == '^', holds = false;

    for (at += inverted; at < end && !holds; at++) {
        if (*at == '%') {
            holds = class_holds(*++at, c);
        } else if (at[1] == '-' && at + 2 < end) {
            holds = at[0] <= c && c <= at[2];
            at += 2;
        } else {
            holds = *at == c;
        }
    }
    return holds != inverted;
}

/* item_end() returns the position after the pattern item at `item`, which matches a single
 * character. */
static const char *item_end(const struct matcher *m, const char *item)
{
    const char *at = item + 1;

    if (*item == '%' && *at++ == '\0') luaL_error(m->lua, "malformed pattern (ends with '%%')");
    if (*item != '[') return at;
    at += *at == '^';
    do {
        if (*at == '\0') luaL_error(m->lua, "malformed pattern (missing ']')");
        at += at[0] == '%' && at[1] != '\0' ? 2 : 1;
    } while (*at != ']');
    return at + 1;
}

static bool item_holds(const struct matcher *m, const char *item, const char *end, char c)
{
    engine_check(m->engine);
    if (*item == '%') return class_holds((unsigned char)item[1], (unsigned char)c);
    if (*item != '[') return *item == '.' || *item == c;
    return set_holds((const unsigned char *)item + 1, (const unsigned char *)end - 1,
                     (unsigned char)c);
}

/* ---- matching -------------------------------------------------------------------------------- */

/* The match_*() functions return the position in the subject after the match, or NULL if there is
 * no match. */
static const char *match_rest(struct matcher *m, const char *at, const char *pattern);

static const char *match_capture(struct matcher *m, const char *at, const char *pattern)
{
    bool is_position = pattern[1] == ')';

    if (m->n_captures == CAPTURES_MAX) luaL_error(m->lua, "too many captures");
    m->captures[m->n_captures++] =
        (struct capture){at, is_position ? CAPTURE_POSITION : CAPTURE_OPEN};
    const char *end = match_rest(m, at, pattern + 1 + is_position);

    if (end == NULL) m->n_captures--;
    return end;
}

static const char *match_capture_end(struct matcher *m, const char *at, const char *pattern)
{
    int i = m->n_captures - 1;

    while (i >= 0 && m->captures[i].bytes != CAPTURE_OPEN) i--;
    if (i < 0) {
        luaL_error(m->lua, "invalid pattern capture");
        return NULL;
    }
    m->captures[i].bytes = at - m->captures[i].at;
    const char *end = match_rest(m, at, pattern + 1);

    if (end == NULL) m->captures[i].bytes = CAPTURE_OPEN;
    return end;
}

/* match_again() matches a back reference, %1 to %9. */
static const char *match_again(const struct matcher *m, const char *at, int i)
{
    if (i < 0 || i >= m->n_captures || m->captures[i].bytes == CAPTURE_OPEN) {
        luaL_error(m->lua, "invalid capture index");
        return NULL;
    }
    ptrdiff_t n = m->captures[i].bytes;

    if (n < 0 || n > m->end - at) return NULL;
    return memcmp(m->captures[i].at, at, (size_t)n) == 0 ? at + n : NULL;
}

/* match_balanced() matches %bxy, a balanced pair of delimiters. */
static const char *match_balanced(const struct matcher *m, const char *at, const char *pair)
{
    if (pair[0] == '\0' || pair[1] == '\0') luaL_error(m->lua, "unbalanced pattern");
    if (at == m->end || *at != pair[0]) return NULL;
    for (int n_open = 1; ++at < m->end;) {
        engine_check(m->engine);
        n_open += *at == pair[1] ? -1 : *at == pair[0];
        if (n_open == 0) return at + 1;
    }
    return NULL;
}

/* match_special() matches %b, %f or a back reference, and advances *pattern past it. */
static const char *match_special(const struct matcher *m, const char *at, const char **pattern)
{
    const char *rest = *pattern + 2;

    if (rest[-1] == 'b') {
        at = match_balanced(m, at, rest);
        *pattern = rest + 2;
        return at;
    }
    *pattern = rest;
    if (rest[-1] != 'f') return match_again(m, at, rest[-1] - '1');
    if (*rest != '[') luaL_error(m->lua, "missing '[' after '%%f' in pattern");
    *pattern = item_end(m, rest);
    bool was_in = item_holds(m, rest, *pattern, at > m->begin ? at[-1] : '\0');

    return !was_in && item_holds(m, rest, *pattern, at < m->end ? *at : '\0') ? at : NULL;
}

/* match_repeated() matches an item with the quantifier at *end ('?', '*', '+' or '-'), and then the
 * rest of the pattern. */
static const char *match_repeated(struct matcher *m, const char *at, const char *item,
                                  const char *end)
{
    ptrdiff_t n = 0, most = *end == '?' && at < m->end ? 1 : m->end - at;
    const char *found = NULL;

    if (*end == '-') {
        while ((found = match_rest(m, at + n, end + 1)) == NULL && n < most &&
               item_holds(m, item, end, at[n]))
            n++;
        return found;
    }
    while (n < most && item_holds(m, item, end, at[n])) n++;
    for (; found == NULL && n >= (*end == '+'); n--) found = match_rest(m, at + n, end + 1);
    return found;
}

static const char *match_items(struct matcher *m, const char *at, const char *pattern)
{
    while (at != NULL && *pattern != '\0') {
        unsigned char next = (unsigned char)pattern[1];

        engine_check(m->engine);
        if (*pattern == '(') return match_capture(m, at, pattern);
        if (*pattern == ')') return match_capture_end(m, at, pattern);
        if (*pattern == '$' && next == '\0') return at == m->end ? at : NULL;
        if (*pattern == '%' && (next == 'b' || next == 'f' || isdigit(next))) {
            at = match_special(m, at, &pattern);
            continue;
        }
        const char *end = item_end(m, pattern);

        if (*end != '\0' && strchr("?*+-", *end) != NULL)
            return match_repeated(m, at, pattern, end);
        at = at < m->end && item_holds(m, pattern, end, *at) ? at + 1 : NULL;
        pattern = end;
    }
    return at;
}

static const char *match_rest(struct matcher *m, const char *at, const char *pattern)
{
    if (++m->depth > ENGINE_DEPTH_MAX) luaL_error(m->lua, "pattern too complex");
    engine_check(m->engine);
    at = match_items(m, at, pattern);
    m->depth--;
    return at;
}

static void matcher_init(struct matcher *m, lua_State *lua, struct loom_slice subject)
{
    m->lua = lua;
    m->engine = engine_of(lua);
    m->begin = subject.data;
    m->end = subject.data + subject.len;
}

static const char *matcher_try(struct matcher *m, const char *at, const char *pattern)
{
    m->depth = m->n_captures = 0;
    return match_rest(m, at, pattern);
}

/* matcher_push() pushes capture i. If the pattern has no captures, capture 0 is the whole match. */
static void matcher_push(const struct matcher *m, int i, const char *at, const char *end)
{
    if (i >= m->n_captures && i != 0) luaL_error(m->lua, "invalid capture index");
    struct capture capture = i < m->n_captures ? m->captures[i] : (struct capture){at, end - at};

    if (capture.bytes == CAPTURE_OPEN) luaL_error(m->lua, "unfinished capture");
    if (capture.bytes == CAPTURE_POSITION) lua_pushinteger(m->lua, capture.at - m->begin + 1);
    else lua_pushlstring(m->lua, capture.at, (size_t)capture.bytes);
}

/* matcher_push_all() pushes all captures and returns their number. If there are none, it pushes the
 * whole match, unless `at` is NULL. */
static int matcher_push_all(const struct matcher *m, const char *at, const char *end)
{
    int n = m->n_captures == 0 && at != NULL ? 1 : m->n_captures;

    luaL_checkstack(m->lua, n, "too many captures");
    for (int i = 0; i < n; i++) matcher_push(m, i, at, end);
    return n;
}

/* ---- the functions --------------------------------------------------------------------------- */

static int pattern_search(lua_State *lua, bool is_find)
{
    struct loom_slice subject = library_string(lua, 1), pattern = library_string(lua, 2);
    int64_t from = library_integer(luaL_optnumber(lua, 3, 1)), n = (int64_t)subject.len;
    bool is_anchored = *pattern.data == '^';
    const char *at, *end = NULL;
    struct matcher m;

    if (from < 0) from += n + 1;
    at = subject.data + (from < 1 ? 0 : from > n ? n : from - 1);
    matcher_init(&m, lua, subject);
    if (is_find && (lua_toboolean(lua, 4) || strpbrk(pattern.data, "^$*+?.([%-") == NULL)) {
        const char *found = memmem(at, (size_t)(m.end - at), pattern.data, pattern.len);

        m.n_captures = 0;
        if (found != NULL) at = found, end = found + pattern.len;
    } else {
        while ((end = matcher_try(&m, at, pattern.data + is_anchored)) == NULL && at < m.end &&
               !is_anchored)
            at++;
    }
    if (end == NULL) {
        lua_pushnil(lua);
        return 1;
    }
    if (!is_find) return matcher_push_all(&m, at, end);
    lua_pushinteger(lua, at - m.begin + 1);
    lua_pushinteger(lua, end - m.begin);
    return 2 + matcher_push_all(&m, NULL, NULL);
}

static int pattern_find(lua_State *lua) { return pattern_search(lua, true); }
static int pattern_match(lua_State *lua) { return pattern_search(lua, false); }

/* pattern_next() is the iterator that gmatch returns. Its upvalues are the subject, the pattern and
 * the current offset. */
static int pattern_next(lua_State *lua)
{
    struct loom_slice subject = library_string(lua, lua_upvalueindex(1));
    const char *pattern = lua_tostring(lua, lua_upvalueindex(2));
    struct matcher m;

    matcher_init(&m, lua, subject);
    for (size_t i = (size_t)lua_tointeger(lua, lua_upvalueindex(3)); i <= subject.len; i++) {
        const char *at = m.begin + i, *end = matcher_try(&m, at, pattern);

        if (end == NULL) continue;
        lua_pushinteger(lua, end - m.begin + (end == at));
        lua_replace(lua, lua_upvalueindex(3));
        return matcher_push_all(&m, at, end);
    }
    return 0;
}

static int pattern_gmatch(lua_State *lua)
{
    luaL_checkstring(lua, 1);
    luaL_checkstring(lua, 2);
    lua_settop(lua, 2);
    lua_pushinteger(lua, 0);
    lua_pushcclosure(lua, pattern_next, 3);
    return 1;
}

static void pattern_expand(const struct matcher *m, luaL_Buffer *out, const char *at,
                           const char *end)
{
    struct loom_slice with = library_string(m->lua, 3);

    for (size_t i = 0; i < with.len; i++) {
        engine_check(m->engine);
        if (with.data[i] != '%' || !isdigit((unsigned char)with.data[++i])) {
            luaL_addlstring(out, &with.data[i], 1);
            continue;
        }
        if (with.data[i] == '0') lua_pushlstring(m->lua, at, (size_t)(end - at));
        else matcher_push(m, with.data[i] - '1', at, end);
        luaL_addvalue(out);
    }
}

static void pattern_replace(const struct matcher *m, luaL_Buffer *out, const char *at,
                            const char *end)
{
    lua_State *lua = m->lua;

    if (lua_isstring(lua, 3)) {
        pattern_expand(m, out, at, end);
        return;
    }
    if (lua_istable(lua, 3)) {
        matcher_push(m, 0, at, end);
        lua_gettable(lua, 3);
    } else {
        lua_pushvalue(lua, 3);
        lua_call(lua, matcher_push_all(m, at, end), 1);
    }
    if (!lua_toboolean(lua, -1)) {
        lua_pop(lua, 1);
        lua_pushlstring(lua, at, (size_t)(end - at));
    }
    if (!lua_isstring(lua, -1))
        luaL_error(lua, "invalid replacement value (a %s)", luaL_typename(lua, -1));
    luaL_addvalue(out);
}

static int pattern_gsub(lua_State *lua)
{
    struct loom_slice subject = library_string(lua, 1);
    const char *pattern = luaL_checkstring(lua, 2), *at = subject.data;
    int64_t n = 0, most = library_integer(luaL_optnumber(lua, 4, (double)subject.len + 1));
    bool is_anchored = *pattern == '^';
    struct matcher m;
    luaL_Buffer out;

    luaL_argcheck(lua, lua_isstring(lua, 3) || lua_istable(lua, 3) || lua_isfunction(lua, 3), 3,
                  "string/function/table expected");
    engine_check_stack(lua);
    matcher_init(&m, lua, subject);
    luaL_buffinit(lua, &out);
    while (n < most) {
        const char *end = matcher_try(&m, at, pattern + is_anchored);

        if (end != NULL) pattern_replace(&m, &out, at, end);
        n += end != NULL;
        if (end != NULL && end > at) at = end;
        else if (at < m.end) luaL_addlstring(&out, at++, 1);
        else break;
        if (is_anchored) break;
    }
    luaL_addlstring(&out, at, (size_t)(m.end - at));
    luaL_pushresult(&out);
    lua_pushinteger(lua, (lua_Integer)n);
    return 2;
}

void pattern_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"find", pattern_find},     {"match", pattern_match},
                                         {"gmatch", pattern_gmatch}, {"gfind", pattern_gmatch},
                                         {"gsub", pattern_gsub},     {0}};

    luaL_register(lua, NULL, functions);
}
