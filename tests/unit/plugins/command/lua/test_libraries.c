/* This file compares our Lua pattern matching with the original, and checks the exact output of the other Lua
 * libraries. */
#include <lauxlib.h>
#include <lualib.h>

#include "tests/unit/core/server/script_kit.h"

#define HEX "local function hex(s) return (s:gsub('.', function(c) return ('%02x'):format(c:byte()) end)) end "

TestSuite(libraries, .init = script_kit_open, .fini = script_kit_close);

static const char drawn_patterns[] =
    "local x, out = 1, {} "
    "local function draw(n) x = x * 16807 % 2147483647 return x % n + 1 end "
    "local function text(parts, n) local s = '' for i = 2, draw(n) do s = s .. parts[draw(#parts)] end return s end "
    "local letters = {'a', 'a', 'b', 'B', '1', ' ', '(', ')', '-', ']', '\\0', '\\200'} "
    "local items = {'a', 'a', 'b', '.', '.', '*', '+', '-', '?', '(', ')', '()', '(.)', '(a*)', '%a', '%D', '%s', "
    "  '%z', '%', '%1', '%2', '[', ']', '[a-b]', '[^%d]', '[]-]', '^', '$', '%b()', '%b', '%f[%w]', '%f', "
    "  '%(', '\\0'} "
    "local function all(s, p) local t = {} for a, b in s:gmatch(p) do t[#t + 1] = a .. (b or '') end "
    "  return table.concat(t, '/') end "
    "local function note(...) for i = 1, select('#', ...) do "
    "  out[#out + 1] = tostring((select(i, ...))):gsub('^.*:%d+: ', ''):gsub('%z', '0') end end "
    "for i = 1, 4000 do local s, p = text(letters, 9), text(items, 6) "
    "  note(pcall(string.find, s, p, draw(14) - 5, draw(9) == 1)) note(pcall(string.match, s, p)) "
    "  note(pcall(all, s, p)) "
    "  note(pcall(string.gsub, s, p, ({'<%0>', '%1%%', '%2', {a = 'T', b = {}}, string.upper})[draw(5)], draw(9) - 1)) "
    "end return table.concat(out, ',')";

Test(libraries, patterns_match_as_luas_own)
{
    lua_State *lua = luaL_newstate();

    luaL_openlibs(lua);
    cr_assert_eq(luaL_loadbuffer(lua, drawn_patterns, strlen(drawn_patterns), "=own") || lua_pcall(lua, 0, 1, 0), 0,
                 "%s", lua_tostring(lua, -1));
    const char *own = lua_tostring(lua, -1), *ours = strchr(script_say(drawn_patterns), '\n') + 1;
    size_t n = 0;

    while (own[n] != '\0' && own[n] == ours[n]) n++;
    cr_expect(n > 100000 && own[n] == '\0', "at %zu: %.80s, not %.80s", n, ours + n, own + n);
    lua_close(lua);
}

Test(libraries, cjson)
{
    SCRIPT_STEPS({"return cjson.encode({1, 'a/\\n\\1\"', {}, {k=false}, cjson.null, 0.1, 1e15, [9]=1})",
                  "\n[1,\"a\\/\\n\\u0001\\\"\",{},{\"k\":false},null,0.1,1e+15,null,1]\r"},
                 {"return cjson.encode({[1.5]=1})", "{\"1.5\":1}"}, {"cjson.encode({[99]=1})", "excessively sparse"},
                 {"return cjson.encode({[1700000000000]=1})", "{\"1700000000000\":1}"},
                 {"return cjson.encode({7, [2^31]=1})", "{\"1\":7,\"2147483648\":1}"},
                 {"cjson.encode_sparse_array(true) return cjson.encode({[99]=1})", "{\"99\":1}"},
                 {"cjson.encode(0/0)", "must not be NaN or Inf"}, {"cjson.encode({[true]=1})", "table key must be"},
                 {"cjson.encode(type)", "Cannot serialise function: type not supported"},
                 {"return cjson.encode(cjson.decode(' [ -1.5e1, {\"a\" : [null, true]}, \"\" ] '))",
                  "[-15,{\"a\":[null,true]},\"\"]"},
                 {"return cjson.decode([[\"\\t\\u00e9\\u20ac\\ud83d\\ude00\"]])", "\t\u00e9\u20ac\U0001f600\r"},
                 {"cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{}]'))", "[[],{}]"},
                 {"cjson.decode('')", "Expected value but found T_END at character 1"},
                 {"cjson.decode('[1,]')", "Expected value but found T_ARR_END at character 4"},
                 {"cjson.decode('{\"a\":1,}')", "Expected object key string but found T_OBJ_END"},
                 {"cjson.decode('1 x')", "Expected the end but found invalid token at character 3"},
                 {"cjson.decode('\"a')", "unexpected end of string"}, {"cjson.decode('\"\\\\')", "invalid escape"},
                 {"cjson.decode([[\"\\ud83d\"]])", "invalid unicode escape"});
}

Test(libraries, cmsgpack)
{
    SCRIPT_STEPS(
        {HEX "return hex(cmsgpack.pack(127, 128, 65536, 2^32, -32, -33, -129, -2^31, -2^31 - 1, 0.5, 0.1))",
         "\n7fcc80ce00010000cf0000000100000000e0d0dfd1ff7fd280000000d3ffffffff7fffffffca3f000000"
         "cb3fb999999999999a\r"},
        {HEX "return hex(cmsgpack.pack({}, {true, 'a'}, {k=false}, {[2]=1}, nil))", "\n9092c3a16181a16bc2810201c0\r"},
        {"for _, n in ipairs({15, 16, 31, 32, 255, 256, 65535, 65536}) do local list, map = {}, {} "
         "for i = 1, n do list[i], map[-i] = -i, i + 0.5 end "
         "local s, l, m = cmsgpack.unpack(cmsgpack.pack(('x'):rep(n), list, map)) "
         "assert(#s == n and #l == n and l[n] == -n and m[-n] == n + 0.5) end return 'all'",
         "$3\r\nall"},
        {"return {cmsgpack.unpack_limit('\\1\\2\\3\\4', 2, 1)}", "*3\r\n:3\r\n:2\r\n:3\r\n"},
        {"return {cmsgpack.unpack_one('\\196\\1a')}", "*2\r\n:-1\r\n$1\r\na\r\n"},
        {"cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes"},
        {"cmsgpack.unpack('\\193')", "Bad data format"}, {"cmsgpack.unpack_one('a', 2)", "greater than input"});
}

Test(libraries, struct_and_bit)
{
    SCRIPT_STEPS(
        {HEX "return hex(struct.pack('>hI3<Hbxsc2c0!4i', -2, 3, 4, -1, 'a', 'bcd', 'e', 5))",
         "\nfffe0000030400ff006100626365000005000000\r"},
        {"return table.concat({struct.unpack('>hBc0sdf', struct.pack('>hBc0sdf', -2, 2, 'ab', 'c', 0.1, 0.5))}, ' ')",
         "\n-2 ab c 0.1 0.5 20\r"},
        {"return struct.size('!bd')", ":16\r\n"}, {"struct.unpack('i', 'abcd', 2)", "too short"},
        {"struct.unpack('bc0', '\\255')", "too short"}, {"struct.unpack('s', 'a')", "unfinished string"},
        {"struct.pack('i99', 1)", "larger than limit"}, {"struct.size('c99999999999')", "overflow"},
        {"return {bit.band(7, 6, 12), bit.bor(1, 2), bit.bxor(-1, 1), bit.bnot(0), bit.tobit(2^32 + 1)}",
         "*5\r\n:4\r\n:3\r\n:-2\r\n:-1\r\n:1\r\n"},
        {"return {bit.lshift(1, 33), bit.rshift(-1, 28), bit.arshift(-16, 2), bit.rol(2^31, 1), bit.ror(2, 0)}",
         "*5\r\n:2\r\n:15\r\n:-4\r\n:1\r\n:2\r\n"},
        {"return bit.tohex(bit.bswap(171)) .. bit.tohex(171, -3) .. bit.tohex(1, -2^31)", "\nab0000000AB00000001\r"});
}
