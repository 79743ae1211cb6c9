/* This file compiles source code. It first rewrites two things that LuaJIT would treat differently
 * from Lua 5.1:
 *
 * - An unknown escape such as "\." stands for its second character. LuaJIT would reject it.
 * - "return redis.call(...)" gets parentheses. LuaJIT would drop the caller's frame, and an error
 *   would have no line number.
 *
 * The rewriting is not a security measure. The result is checked like any other text. */
#include <ctype.h>

#include "plugins/command/lua/library.h"

#define READ_BYTES 1024u /* The parser can be interrupted after this many bytes. */
#define RETURNS_MAX 16

struct rewriter {
    struct engine *engine;
    const char *at, *end;
    const char *copied; /* The text before this position has been written. */
    /* The depth of parentheses, and the depths at which an added parenthesis must be closed. */
    ptrdiff_t depth, closes[RETURNS_MAX];
    int n_closes;
};

static void rewrite_insert(struct rewriter *r, const char *text)
{
    engine_text_add(r->engine, r->copied, (size_t)(r->at - r->copied));
    engine_text_add(r->engine, text, strlen(text));
    r->copied = r->at;
}

static bool rewrite_sees(const struct rewriter *r, const char *text)
{
    return (size_t)(r->end - r->at) >= strlen(text) && memcmp(r->at, text, strlen(text)) == 0;
}

static void rewrite_string(struct rewriter *r)
{
    static const char known[] = "abfnrtv\\\"'\n\r0123456789";
    const char quote = *r->at++;

    for (; r->at < r->end && *r->at != quote; r->at++) {
        engine_check(r->engine);
        if (*r->at != '\\' || r->at + 1 == r->end) continue;
        if (memchr(known, r->at[1], sizeof known - 1) == NULL) {
            rewrite_insert(r, "");
            r->copied++;
        }
        r->at++;
    }
    r->at += r->at < r->end;
}

/* rewrite_bracket() returns the length of a long bracket such as "[==[" at the current position, or
 * 0 if there is none. */
static ptrdiff_t rewrite_bracket(const struct rewriter *r, char bracket)
{
    const char *at = r->at;

    if (at == r->end || *at++ != bracket) return 0;
    while (at < r->end && *at == '=') at++;
    return at < r->end && *at == bracket ? at + 1 - r->at : 0;
}

/* rewrite_long_string() skips a long string, and returns false if none starts here. */
static bool rewrite_long_string(struct rewriter *r)
{
    const ptrdiff_t n = rewrite_bracket(r, '[');

    if (n == 0) return false;
    for (r->at += n; r->at < r->end && rewrite_bracket(r, ']') != n; r->at++)
        engine_check(r->engine);
    if (r->at < r->end) r->at += n;
    return true;
}

static void rewrite_comment(struct rewriter *r)
{
    r->at += 2;
    if (rewrite_long_string(r)) return;
    while (r->at < r->end && *r->at != '\n' && *r->at != '\r') r->at++;
}

static void rewrite_word(struct rewriter *r)
{
    const char *word = r->at;

    while (r->at < r->end && (isalnum((unsigned char)*r->at) || *r->at == '_')) r->at++;
    if (r->at - word != 6 || memcmp(word, "return", 6) != 0) return;
    while (r->at < r->end && isspace((unsigned char)*r->at)) r->at++;
    if (r->n_closes == RETURNS_MAX ||
        !(rewrite_sees(r, "redis.call(") || rewrite_sees(r, "server.call(")))
        return;
    rewrite_insert(r, "(");
    r->closes[r->n_closes++] = r->depth;
}

static void rewrite_mark(struct rewriter *r)
{
    const char mark = *r->at++;

    r->depth += (mark == '(') - (mark == ')');
    if (mark != ')' || r->n_closes == 0 || r->closes[r->n_closes - 1] != r->depth) return;
    rewrite_insert(r, ")");
    r->n_closes--;
}

/* rewrite() writes the rewritten code to the engine's text buffer. */
static void rewrite(struct engine *e, struct loom_slice code)
{
    struct rewriter r = {e, code.data, code.data + code.len, .copied = code.data};

    while (r.at < r.end) {
        engine_check(e);
        if (*r.at == '"' || *r.at == '\'') rewrite_string(&r);
        else if (isalpha((unsigned char)*r.at) || *r.at == '_') rewrite_word(&r);
        else if (rewrite_sees(&r, "--")) rewrite_comment(&r);
        else if (!rewrite_long_string(&r)) rewrite_mark(&r);
    }
    rewrite_insert(&r, "");
}

static const char *compile_read(lua_State *lua, void *arg, size_t *ret_bytes)
{
    struct loom_slice *rest = arg;
    const char *at = rest->data;

    engine_check(engine_of(lua));
    *ret_bytes = rest->len < READ_BYTES ? rest->len : READ_BYTES;
    *rest = loom_slice_of(at + *ret_bytes, rest->len - *ret_bytes);
    return at;
}

/* compile_refuse_ffi() aborts the run if the parser has loaded the FFI, which it does for a literal
 * such as 1LL or 1i. No FFI value ever reaches a script, because the state is discarded. */
static void compile_refuse_ffi(lua_State *lua)
{
    lua_getfield(lua, LUA_REGISTRYINDEX, "_LOADED");
    lua_getfield(lua, -1, "ffi");
    if (!lua_isnil(lua, -1)) engine_abort(engine_of(lua), ENGINE_FFI_LITERAL);
    lua_pop(lua, 2);
}

int compile_text(lua_State *lua, struct loom_slice code, const char *name)
{
    if (code.len > 0 && code.data[0] == LUA_SIGNATURE[0]) {
        lua_pushliteral(lua, "compiled code is not accepted");
        return LUA_ERRSYNTAX;
    }
    struct engine *e = engine_text_begin(lua);

    rewrite(e, code);
    struct loom_slice rest = loom_slice_of(e->text.bytes > 0 ? e->text.at : "", e->text.bytes);
    /* The mode "t" also refuses bytecode that follows a byte order mark or a "#" line. */
    const int rc = lua_loadx(lua, compile_read, &rest, name, "t");

    compile_refuse_ffi(lua);
    return rc;
}
