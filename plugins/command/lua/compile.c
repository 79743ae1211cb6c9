/* This file compiles source code. It keeps scripts away from the known faults of Lua 5.1.5's parser
 * and from its loader of bytecode, which checks too little. */
#include "plugins/command/lua/library.h"

#define READ_BYTES 1024u /* The parser can be interrupted after this many bytes. */
/* Some counters of the parser overflow at 2 GiB (CVE-2025-46819). */
#define SOURCE_MIB_MAX 64

/* compile_read() must not run Lua code or collect garbage, because the parser is not ready for that
 * at its first read. */
static const char *compile_read(lua_State *lua, void *arg, size_t *ret_bytes)
{
    struct loom_slice *rest = arg;
    const char *at = rest->data;

    engine_check(engine_of(lua));
    *ret_bytes = rest->len < READ_BYTES ? rest->len : READ_BYTES;
    *rest = loom_slice_of(at + *ret_bytes, rest->len - *ret_bytes);
    return at;
}

int compile_text(lua_State *lua, struct loom_slice code, const char *name)
{
    if (code.len > 0 && code.data[0] == LUA_SIGNATURE[0]) {
        lua_pushliteral(lua, "compiled code is not accepted");
        return LUA_ERRSYNTAX;
    }
    if (code.len > (size_t)SOURCE_MIB_MAX << 20) {
        lua_pushfstring(lua, "the source text is longer than %d MiB", SOURCE_MIB_MAX);
        return LUA_ERRSYNTAX;
    }
    /* The parser does not protect the name from the garbage collector (CVE-2025-49844). */
    lua_pushstring(lua, name);
    const int rc = lua_load(lua, compile_read, &code, name);

    lua_remove(lua, -2);
    return rc;
}
