/* This file tests the replies and the effects of the JSON.* commands, and the format of DUMP. */
#include "tests/unit/plugins/command/json/json_kit.h"

TestSuite(json, .init = types_open, .fini = types_close);

#define INVALID "-ERR invalid JSON at offset..."
#define MODULE "\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c"

/* clang-format off */
Test(json, stored_form)
{
    static const char *const invalid[] = {
        "", "_", "{", "[1,]", "{`a`}", "{`a`:1,}", "{a:1}", "[1_2]", "1_2", "01", "-", "1.", ".5", "1e", "+1", "1e309",
        "-2e308", "NaN", "tru", "nulls", "'a'", "`a", "`\\x`", "`\\'`", "`\\u12`", "`\\ud800`", "`\\udc00\\ud800`",
        "`\\ud800\\u0041`", "`\t`", "`\x80`", "`\xc0\xaf`", "`\xe0\x9f\xbf`", "`\xed\xa0\x80`", "`\xf4\x90\x80\x80`",
        "`\xe2\x82`", "[}", "\xef\xbb\xbf{}"};
    char line[64];

    DOC_STEPS({"JSON.SET k $ _{_`a`_:\t[_1_,\r\n-0.10e+2,18446744073709551616,1e-999_]_,`b`:{_}}_", "+OK"},
              {"JSON.GET k", "{`a`:[1,-0.10e+2,18446744073709551616,1e-999],`b`:{}}"},
              {"JSON.SET k $ `\\u0041\\/\\u00e9\\ud83d\\ude00\\u000A\\u001F\\u0000\\u0022\\\\`", "+OK"},
              {"JSON.GET k", "`A/é😀\\n\\u001f\\u0000\\`\\\\`"}, {"JSON.STRLEN k", ":13"},
              {"JSON.SET k $ {`b`:1,`a`:{`x`:1,`x`:[2]},`\\u0062`:2,`c`:3,`b`:{`y`:0,`y`:4}}", "+OK"},
              {"JSON.SET k $ [1,x]", "-ERR invalid JSON at offset 3: expected a value"});
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++) {
        snprintf(line, sizeof line, "JSON.SET k $ %s", invalid[i]);
        doc_expect(line, INVALID);
    }
    DOC_STEPS({"JSON.GET k", "{`b`:{`y`:4},`a`:{`x`:[2]},`c`:3}"}, {"TYPE k", "+ReJSON-RL"},
              {"OBJECT ENCODING k", "raw"}, {"GET k", WRONG_TYPE}, {"SET s 1", "+OK"}, {"JSON.GET s", WRONG_TYPE},
              {"JSON.SET s $ 1", WRONG_TYPE}, {"JSON.DEL s", WRONG_TYPE});
}

Test(json, set)
{
    DOC_STEPS({"JSON.SET k $.a 1", "-ERR new objects must be created at the root"}, {"JSON.SET k $ 1 XX", "$-1"},
              {"JSON.SET k . {} nx", "+OK"}, {"JSON.SET k $ 1 NX", "$-1"}, {"EXPIRE k 100", ":1"},
              {"JSON.SET k $ 1 NX XX", BAD_SYNTAX}, {"JSON.SET k $ 1 FPHA FP32", BAD_SYNTAX},
              {"JSON.SET k $.a 1 XX", "$-1"}, {"JSON.SET k a [1]", "+OK"}, {"JSON.SET k $['b`'] {} NX", "+OK"},
              {"JSON.SET k $.x.y 1", "$-1"}, {"JSON.SET k $.a.y 1", "$-1"}, {"JSON.SET k $.a[-1] 2", "+OK"},
              {"JSON.SET k $.a[1] 1", "-ERR array index out of range"},
              {"JSON.SET k $.*.c 1", "-ERR wrong static path..."}, {"JSON.GET k", "{`a`:[2],`b\\``:{}}"},
              {"JSON.SET k $..* 7", "+OK"}, {"JSON.GET k", "{`a`:7,`b\\``:7}"}, {"JSON.SET k $ 1 XX", "+OK"},
              {"TTL k", ":100"});
}

Test(json, several_keys)
{
    DOC_STEPS({"JSON.MSET a $ {} b . [1] a $.x 1 a y 2", "+OK"}, {"SET s 1", "+OK"}, {"EXPIRE a 100", ":1"},
              {"JSON.MSET a $.x 5 c $ 1 b $ [", INVALID}, {"JSON.MSET a $.x 5 s $ 1", WRONG_TYPE},
              {"JSON.MSET a $.x 5 a $.p.q 1", "-ERR Path '$.p.q' does not exist"},
              {"JSON.MSET a $.x 5 c $.x 1", "-ERR new objects..."}, {"JSON.MSET a $ 1 b", "-ERR wrong number..."},
              {"JSON.MGET a b c s a $.x", "*5 [1] [] $-1 $-1 [1]"}, {"JSON.MGET a b .x", "*2 1 $-1"},
              {"JSON.MSET b $[0] 2 a $.x 3", "+OK"}, {"JSON.MGET a b .", "*2 {`x`:3,`y`:2} [2]"}, {"TTL a", ":100"},
              {"JSON.MGET a b $[?@==$[0]]", "*2 [] [2]"});
}

Test(json, get)
{
    DOC_STEPS({"JSON.GET k", "$-1"}, {"JSON.SET k $ {`a`:[1,{},`[,:`],`b`:{`a`:[]}}", "+OK"},
              {"JSON.GET k ..a", "[1,{},`[,:`]"}, {"JSON.GET k $.x", "[]"},
              {"JSON.GET k x", "-ERR Path '$.x' does not exist"}, {"JSON.GET k b .x", "-ERR Path '$.x' does not exist"},
              {"JSON.GET k .b NOESCAPE a[0] .b", "{`.b`:{`a`:[]},`a[0]`:1}"},
              {"JSON.GET k .x $[`b`]", "{`.x`:[],`$[\\`b\\`]`:[{`a`:[]}]}"}, {"JSON.GET k INDENT", BAD_SYNTAX},
              {"JSON.GET k INDENT - NEWLINE / $ SPACE +",
               "[/-{/--`a`:+[/---1,/---{},/---`[,:`/--],/--`b`:+{/---`a`:+[]/--}/-}/]"});
}

Test(json, merge)
{
    DOC_STEPS({"JSON.MERGE k $.a 1", "-ERR new objects..."},
              {"JSON.MERGE k $ {`a`:{`b`:1,`n`:null},`c`:[null]}", "+OK"},
              {"JSON.GET k", "{`a`:{`b`:1},`c`:[null]}"},
              {"JSON.MERGE k $ {`z`:1,`c`:{`d`:null,`e`:2},`a`:{`b`:null,`a`:{}},`n`:null}", "+OK"},
              {"JSON.GET k", "{`a`:{`a`:{}},`c`:{`e`:2},`z`:1}"}, {"JSON.MERGE k $..a {`x`:1}", "+OK"},
              {"JSON.MERGE k $.c null", "+OK"}, {"JSON.MERGE k $.n null", "+OK"}, {"JSON.MERGE k $.p.q 1", "$-1"},
              {"JSON.MERGE k $.m {`n`:null}", "+OK"}, {"JSON.MERGE k z [1]", "+OK"}, {"JSON.MERGE k z[0] null", "+OK"},
              {"JSON.GET k", "{`a`:{`a`:{`x`:1},`x`:1},`z`:[null],`m`:{}}"});
}

Test(json, delete_and_clear)
{
    DOC_STEPS({"JSON.DEL k", ":0"}, {"JSON.CLEAR k", NO_KEY}, {"JSON.SET k $ [0,1,2,3,4,{`a`:{`a`:1},`b`:2}]", "+OK"},
              {"JSON.DEL k $..a", ":1"}, {"JSON.DEL k $[5,0,4,4,2]", ":4"}, {"JSON.GET k", "[1,3]"},
              {"JSON.FORGET k .x", ":0"}, {"JSON.DEL k $[::-1]", ":2"}, {"JSON.GET k", "[]"},
              {"JSON.DEL k $ $", "-ERR wrong number..."}, {"JSON.DEL k $", ":1"}, {"EXISTS k", ":0"},
              {"JSON.SET k $ [[1],{`a`:1},[],0.0,2.5,`s`,true]", "+OK"}, {"JSON.CLEAR k $..*", ":3"},
              {"JSON.GET k", "[[],{},[],0.0,0,`s`,true]"}, {"JSON.CLEAR k", ":1"}, {"JSON.CLEAR k", ":0"});
}

Test(json, numbers)
{
    DOC_STEPS({"JSON.NUMINCRBY k $ 1", NO_KEY}, {"JSON.SET k $ [1,0.1,`s`,9007199254740993]", "+OK"},
              {"JSON.NUMINCRBY k $[*] 2", "[3,2.1,null,9007199254740995]"}, {"JSON.NUMINCRBY k $[0,0] 1", "[4,4]"},
              {"JSON.NUMMULTBY k [0] 2.5", "10.0"}, {"JSON.NUMMULTBY k [0] 1e14", "1000000000000000.0"},
              {"JSON.NUMMULTBY k [0] 10", "1e16"}, {"JSON.NUMMULTBY k [0] -1.5e-21", "-0.000015"},
              {"JSON.NUMMULTBY k [0] 0.01", "-1.5000000000000002e-7"}, {"JSON.NUMMULTBY k [0] -0.0", "0.0"},
              {"JSON.NUMMULTBY k $[*] 1e308", "-ERR result is not a number"},
              {"JSON.NUMMULTBY k $[*] 2000", "-ERR result is not a 64-bit integer..."},
              {"JSON.NUMINCRBY k [3] 9223372036854775807", "-ERR result is not a 64-bit integer..."},
              {"JSON.NUMINCRBY k [0] inf", INVALID}, {"JSON.NUMINCRBY k [0] `1`", "-ERR bad input number"},
              {"JSON.NUMINCRBY k . 1", "-ERR Path '$' does not exist or does not contains a number"},
              {"JSON.NUMINCRBY k $.x 1", "[]"}, {"JSON.GET k", "[0.0,2.1,`s`,9007199254740995]"});
}

Test(json, strings_and_booleans)
{
    DOC_STEPS({"JSON.STRLEN k", "$-1"}, {"JSON.STRLEN k $", NO_KEY}, {"JSON.SET k $ `é`", "+OK"},
              {"JSON.STRAPPEND k `\\n`", ":3"}, {"JSON.STRAPPEND k $ 1", "-WRONGTYPE wrong type of path value..."},
              {"JSON.GET k", "`é\\n`"}, {"JSON.SET k $ [`a`,true,``,false]", "+OK"},
              {"JSON.STRAPPEND k $[*] `bc`", "*4 :3 $-1 :2 $-1"}, {"JSON.STRLEN k .*", ":3"},
              {"JSON.STRAPPEND k .* ``", ":2"}, {"JSON.STRLEN k .x", "-ERR Path '$.x' does not exist"},
              {"JSON.STRLEN k", "-WRONGTYPE wrong type of path value - expected string but found array"},
              {"JSON.TOGGLE k $[*]", "*4 $-1 :0 $-1 :1"}, {"JSON.TOGGLE k [1]", "true"},
              {"JSON.TOGGLE k .", "-ERR Path '$' does not exist or not a bool"},
              {"JSON.GET k", "[`abc`,true,`bc`,true]"});
}

Test(json, arrays)
{
    DOC_STEPS({"JSON.SET k $ [[],[1],2]", "+OK"}, {"JSON.ARRAPPEND k $[*] 3 [_]", "*3 :2 :3 $-1"},
              {"JSON.ARRINSERT k $[*] 3 0", "-ERR index out of bounds"},
              {"JSON.ARRINSERT k . -4 0", "-ERR index out..."},
              {"JSON.ARRAPPEND k $ 1 x", INVALID}, {"JSON.ARRINSERT k $..* 0 9", "*8 :3 :4 $-1 $-1 :1 $-1 $-1 :1"},
              {"JSON.GET k", "[[9,3,[9]],[9,1,3,[9]],2]"}, {"JSON.ARRLEN k $[*]", "*3 :3 :4 $-1"},
              {"JSON.ARRPOP k $..[?@[0]]", "*4 [9] [9] 9 9"}, {"JSON.ARRPOP k [1] -9", "9"}, {"JSON.ARRPOP k . 9", "2"},
              {"JSON.GET k", "[[9,3],[1,3]]"}, {"JSON.ARRTRIM k $[*] 2 5", "*2 :0 :0"}, {"JSON.ARRPOP k [0]", "$-1"},
              {"JSON.ARRPOP k .x", "-ERR Path '$.x' does not exist or not an array"},
              {"JSON.SET k $ [0,1.0,1,{`a`:1,`b`:[2]},1]", "+OK"}, {"JSON.ARRINDEX k . 1", ":2"},
              {"JSON.ARRINDEX k . 1.00", ":1"}, {"JSON.ARRINDEX k $ {`b`:[2],`a`:1}", "*1 :3"},
              {"JSON.ARRINDEX k . 1 3 0", ":4"}, {"JSON.ARRINDEX k . 1 -2 -1", ":-1"}, {"JSON.ARRINDEX k . 1 99", ":4"},
              {"JSON.ARRINDEX k . 0 -9223372036854775808 -9223372036854775808", ":-1"},
              {"JSON.ARRTRIM k . 1 -2", ":3"}, {"JSON.ARRTRIM k . -9 1", ":2"}, {"JSON.GET k", "[1.0,1]"});
}

Test(json, descriptions)
{
    DOC_STEPS({"JSON.TYPE k", "$-1"}, {"JSON.OBJLEN k", "$-1"}, {"JSON.OBJKEYS k $", NO_KEY}, {"JSON.RESP k $", "$-1"},
              {"JSON.DEBUG MEMORY k", ":0"}, {"JSON.DEBUG MEMORY k $", "*0"},
              {"JSON.SET k $ {`a\\t`:[1,1.5,null,true,`s`],`b`:{}}", "+OK"},
              {"JSON.TYPE k $..*", "*7 array object integer number null boolean string"}, {"JSON.TYPE k x", "$-1"},
              {"JSON.OBJKEYS k", "*2 a\t b"}, {"JSON.OBJKEYS k $.*", "*2 $-1 *0"}, {"JSON.OBJLEN k x", "$-1"},
              {"JSON.OBJLEN k $", "*1 :2"}, {"JSON.RESP k", "*5 +{ a\t *6 +[ :1 1.5 $-1 +true s b *1 +{"},
              {"JSON.DEBUG MEMORY k $.*", "*2 :21 :2"}, {"JSON.TYPE k $ $", "-ERR wrong number..."});
    f.session.proto = 3;
    DOC_STEPS({"JSON.TYPE k", "*1 object"}, {"JSON.TYPE k $.*", "*1 *2 array object"}, {"JSON.TYPE none", "*1 _"},
              {"JSON.NUMINCRBY k $.*[:3] 1", "*3 :2 ,2.5 _"}, {"JSON.NUMMULTBY k .*[0] 2", "*1 :4"},
              {"JSON.RESP k .*[1]", ",2.5"}, {"JSON.GET k b", "{}"});
}

Test(json, dump_and_restore)
{
    RESTORES(MODULE "\3\5\x0d{\"a\": [1, 2]}\0");
    DOC_STEPS({"JSON.GET k", "{`a`:[1,2]}"}, {"DUMP k", MODULE "\3\5\x0b{`a`:[1,2]}\\0\x09\\0..."});
    RESTORES(MODULE "\3\5\xc1\xfe\xff\0");
    DOC_STEPS({"JSON.GET k", "-2"});
    RESTORES(MODULE "\3\5\xc3\x08\x0d\1\"x\xe0\1\0\0\"\0");
    REFUSES(MODULE "\3\5\xc3\x08\x0d\1\"x\xe0\1\2\0\"\0");
    REFUSES(MODULE "\3\5\xc3\x08\x0c\1\"x\xe0\1\0\0\"\0");
    REFUSES(MODULE "\3\5\xc3\x08\x80\x1f\0\0\0\1\"x\xe0\1\0\0\"\0");
    REFUSES(MODULE "\3\5\1" "12\0");
    cr_expect_not_null(strstr(types_restore(MODULE "\3\5\1[\0", 14), "-ERR invalid JSON"));
    cr_expect_not_null(strstr(types_restore(MODULE "\4\5\1" "1\0", 14), "version 4 of the type ReJSON-RL"));
    DOC_STEPS({"JSON.GET k", "`xxxxxxxxxxx`"});
}

Test(json, failed_allocations)
{
    LARGE_STEPS({"JSON.SET A $ {`a`:[<3000:[#],>[]],`s`:``}", "+OK"}, {"JSON.SET B $ [<9000:0,>0]", "+OK"});
    types_fail_each("JSON.ARRAPPEND a $..* 1");
    types_fail_each("JSON.MERGE a $..* '{\"b\":1,\"b\":2}'");
    types_fail_each("JSON.ARRPOP a $.a[::-1]");
    types_fail_each("JSON.MSET a $.s 1 b $[0] 22 a $.t 3");
    types_fail_each("JSON.MSET a $.a[*] '[1,2,3,4,5,6,7,8]' b $[*] 1234567890");
}
/* clang-format on */
