/* This file implements struct.pack, struct.unpack and struct.size, with the format characters of
 * Roberto Ierusalimschy's library:
 *
 *   > <            big or little endian (the default)
 *   ![n]           align fields to at most n bytes
 *   x              a zero byte of padding
 *   b B h H l L T  integers of 1 (b B), 2 (h H) and 8 (l L T) bytes; upper case is unsigned
 *   i[n] I[n]      an integer of n bytes (default 4)
 *   f d            float, double
 *   s              a NUL-terminated string
 *   c[n]           a string of n bytes; c0 packs the whole string */
#include <ctype.h>
#include <float.h>
#include <math.h>

#include "plugins/command/lua/heap.h"
#include "plugins/command/lua/library.h"

#define INTEGER_BYTES_MAX 32
#define ALIGNMENT_BYTES 8

struct packing {
    lua_State *lua;
    const char *format;
    bool is_big;
    size_t alignment;
    char kind;             /* Format character of the next field. */
    size_t bytes, padding; /* Size of that field, and number of padding bytes before it. */
};

static struct packing packing_begin(lua_State *lua)
{
    struct loom_slice format = library_string(lua, 1);

    return (struct packing){.lua = lua, .format = format.data, .alignment = 1};
}

static size_t packing_number(struct packing *p, size_t default_value)
{
    size_t n = 0;

    if (!isdigit((unsigned char)*p->format)) return default_value;
    while (isdigit((unsigned char)*p->format)) {
        n = n * 10 + (size_t)(*p->format++ - '0');
        if (n > HEAP_BYTES) luaL_error(p->lua, "integral size overflow");
    }
    return n;
}

static size_t packing_size(struct packing *p)
{
    static const char kinds[] = "sxbBhHflLTd";
    static const uint8_t sizes[] = {0, 1, 1, 1, 2, 2, 4, 8, 8, 8, 8};
    const char *known = strchr(kinds, p->kind);

    if (known != NULL) return sizes[known - kinds];
    if (p->kind == 'c') return packing_number(p, 1);
    if (p->kind != 'i' && p->kind != 'I')
        luaL_argerror(p->lua, 1, lua_pushfstring(p->lua, "invalid format option '%c'", p->kind));
    size_t n = packing_number(p, 4);

    if (n > INTEGER_BYTES_MAX)
        luaL_error(p->lua, "integral size %d is larger than limit of %d", (int)n,
                   INTEGER_BYTES_MAX);
    return n;
}

/* packing_next() parses the format of the next field, which starts at this byte offset of the data.
 * It returns false at the end of the format. */
static bool packing_next(struct packing *p, size_t offset)
{
    while ((p->kind = *p->format) != '\0') {
        engine_check(engine_of(p->lua));
        p->format++;
        if (p->kind == '>' || p->kind == '<') {
            p->is_big = p->kind == '>';
        } else if (p->kind == '!') {
            p->alignment = packing_number(p, ALIGNMENT_BYTES);
            if (__builtin_popcountll(p->alignment) != 1)
                luaL_error(p->lua, "alignment %d is not a power of 2", (int)p->alignment);
        } else if (p->kind != ' ') {
            p->bytes = packing_size(p);
            size_t to = p->bytes < p->alignment ? p->bytes : p->alignment;

            p->padding = to == 0 || p->kind == 'c' ? 0 : (to - (offset & (to - 1))) & (to - 1);
            return true;
        }
    }
    return false;
}

static void packing_add_number(const struct packing *p, double x)
{
    uint64_t bits = x >= 0x1p63 && x < 0x1p64 ? (uint64_t)x : (uint64_t)library_integer(x);
    uint8_t at[INTEGER_BYTES_MAX];
    uint32_t narrow;

    if (p->kind == 'd') memcpy(&bits, &x, sizeof bits);
    if (p->kind == 'f') {
        float f = (float)(fabs(x) > (double)FLT_MAX ? copysign(HUGE_VAL, x) : x);

        bits = *(uint32_t *)memcpy(&narrow, &f, sizeof narrow);
    }
    for (size_t i = 0; i < p->bytes; i++, bits >>= 8)
        at[p->is_big ? p->bytes - 1 - i : i] = (uint8_t)bits;
    engine_text_add(engine_of(p->lua), at, p->bytes);
}

static int packing_pack(lua_State *lua)
{
    struct packing p = packing_begin(lua);
    struct engine *e = engine_text_begin(lua);

    lua_pushnil(lua); /* The error for a missing argument says "got nil" in Redis. */
    for (int arg = 2; packing_next(&p, e->text.bytes);) {
        for (size_t i = 0; i < p.padding + (p.kind == 'x'); i++) engine_text_add(e, "", 1);
        if (p.kind == 'c' || p.kind == 's') {
            struct loom_slice text = library_string(lua, arg);

            luaL_argcheck(lua, text.len >= p.bytes, arg, "string too short");
            engine_text_add(e, text.data, p.bytes != 0 ? p.bytes : text.len + (p.kind == 's'));
            arg++;
        } else if (p.kind != 'x') {
            packing_add_number(&p, luaL_checknumber(lua, arg++));
        }
    }
    engine_text_push(lua);
    return 1;
}

static double packing_read_number(const struct packing *p, const char *at)
{
    size_t unused = p->bytes > 0 && p->bytes < 8 ? 64 - 8 * p->bytes : 0;
    uint64_t bits = 0;
    double wide;
    float narrow;

    for (size_t i = 0; i < p->bytes; i++)
        bits = bits << 8 | (uint8_t)at[p->is_big ? i : p->bytes - 1 - i];
    memcpy(&wide, &bits, sizeof wide);
    memcpy(&narrow, &(uint32_t){(uint32_t)bits}, sizeof narrow);
    if (p->kind == 'd' || p->kind == 'f') return p->kind == 'd' ? wide : (double)narrow;
    return islower(p->kind) ? (double)((int64_t)(bits << unused) >> unused) : (double)bits;
}

/* packing_read_string() pushes a 'c' or 's' field, and sets p->bytes to the number of bytes
 * consumed. */
static void packing_read_string(struct packing *p, struct loom_slice rest)
{
    lua_State *lua = p->lua;

    if (p->kind == 's') {
        p->bytes = strlen(rest.data) + 1;
        if (p->bytes > rest.len) luaL_error(lua, "unfinished string in data");
    } else if (p->bytes == 0) {
        double n = lua_tonumber(lua, -1);

        if (lua_gettop(lua) == 2 || !lua_isnumber(lua, -1))
            luaL_error(lua, "format 'c0' needs a previous size");
        luaL_argcheck(lua, n >= 0 && n <= (double)rest.len, 2, "data string too short");
        p->bytes = (size_t)n;
        lua_pop(lua, 1);
    }
    lua_pushlstring(lua, rest.data, p->bytes - (p->kind == 's'));
}

static int packing_unpack(lua_State *lua)
{
    struct packing p = packing_begin(lua);
    struct loom_slice data = library_string(lua, 2);
    int64_t from = library_integer(luaL_optnumber(lua, 3, 1));

    luaL_argcheck(lua, from > 0, 3, "offset must be 1 or greater");
    size_t offset = (size_t)from - 1;

    lua_settop(lua, 2);
    for (; packing_next(&p, offset); offset += p.bytes) {
        offset += p.padding;
        luaL_argcheck(lua, offset + p.bytes <= data.len, 2, "data string too short");
        luaL_checkstack(lua, 2, "too many results");
        if (p.kind == 'c' || p.kind == 's')
            packing_read_string(&p, loom_slice_of(data.data + offset, data.len - offset));
        else if (p.kind != 'x') lua_pushnumber(lua, packing_read_number(&p, data.data + offset));
    }
    lua_pushnumber(lua, (double)offset + 1);
    return lua_gettop(lua) - 2;
}

static int packing_measure(lua_State *lua)
{
    struct packing p = packing_begin(lua);
    size_t offset = 0;

    for (; packing_next(&p, offset); offset += p.padding + p.bytes) {
        luaL_argcheck(lua, p.kind != 's', 1, "option 's' has no fixed size");
        luaL_argcheck(lua, p.kind != 'c' || p.bytes > 0, 1, "option 'c0' has no fixed size");
    }
    lua_pushnumber(lua, (double)offset);
    return 1;
}

void packing_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"pack", packing_pack}, {"unpack", packing_unpack}, {"size", packing_measure}, {0}};

    luaL_register(lua, NULL, functions);
}
