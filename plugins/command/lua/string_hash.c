/* This file replaces the function with which Lua finds or creates a string, so that the hash covers
 * the whole string. Lua 5.1.5 hashes only a sample of a string of 32 bytes or more, which makes
 * similar strings take quadratic time. The hash also determines the order of a table's keys, so it
 * must be exactly that of Redis.
 *
 * No other file knows Lua's private structures. cmake/LoomLua.cmake defines LOOM_LUA_STATIC only
 * after cmake/lua_layout.c has verified them against the installed library. */
#include <lua.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#ifdef LOOM_LUA_STATIC

/* The garbage collector alternates between two bits that mark an object as not reached yet. */
#define WHITE_BITS 3u

struct private_string {
    struct private_string *next;
    uint8_t type, marks, keyword;
    uint32_t hash;
    size_t bytes;
    char text[];
};

/* These two structs are only the beginnings of Lua's global_State and lua_State. */
struct private_shared {
    struct private_string **buckets;
    uint32_t n_strings, n_buckets;
    lua_Alloc allocate;
    void *allocate_arg;
    uint8_t white;
};

struct private_coroutine {
    void *next;
    uint8_t type, marks, status;
    void *top, *base;
    struct private_shared *shared;
};

/* These replace the standard streams in Lua's library. Only print(), dofile(), loadfile() and the
 * default panic handler would use them, and no script can reach those functions. */
__attribute__((used, visibility("hidden"))) FILE *string_hash_stdin, *string_hash_stdout,
    *string_hash_stderr;

void *luaM_realloc_(lua_State *lua, void *at, size_t old_bytes, size_t bytes);
void luaS_resize(lua_State *lua, int n_buckets);
struct private_string *__wrap_luaS_newlstr(lua_State *lua, const char *text, size_t bytes);

__attribute__((used)) struct private_string *__wrap_luaS_newlstr(lua_State *lua, const char *text,
                                                                 size_t bytes)
{
    struct private_shared *shared = ((struct private_coroutine *)(void *)lua)->shared;
    const uint8_t white = shared->white & WHITE_BITS;
    uint32_t hash = (uint32_t)bytes;

#pragma GCC unroll 4
    for (size_t i = bytes; i > 0; i--) hash ^= (hash << 5) + (hash >> 2) + (uint8_t)text[i - 1];
    struct private_string **bucket = &shared->buckets[hash & (shared->n_buckets - 1)], *s;

    for (s = *bucket; s != NULL; s = s->next) {
        if (s->hash != hash || s->bytes != bytes) continue;
        if (bytes > 0 && memcmp(s->text, text, bytes) != 0) continue;
        /* A string with the other white bit is garbage that has not been swept yet. */
        if (s->marks & (white ^ WHITE_BITS)) s->marks ^= WHITE_BITS;
        return s;
    }
    s = luaM_realloc_(lua, NULL, 0, sizeof *s + bytes + 1);
    *s = (struct private_string){*bucket, LUA_TSTRING, white, 0, hash, bytes};
    if (bytes > 0) memcpy(s->text, text, bytes);
    s->text[bytes] = '\0';
    *bucket = s;
    if (++shared->n_strings > shared->n_buckets && shared->n_buckets <= INT32_MAX / 2)
        luaS_resize(lua, (int)shared->n_buckets * 2);
    return s;
}

#endif
