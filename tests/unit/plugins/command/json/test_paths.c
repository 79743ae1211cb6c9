/* This file tests JSONPath, its regular expressions, and the limits on the time and memory of a command. */
#include "tests/unit/plugins/command/json/json_kit.h"

TestSuite(json_paths, .init = types_open, .fini = types_close);

#define BAD_PATH "-ERR invalid JSONPath at offset..."
#define BAD_PATTERN "-ERR invalid or unsupported regular expression..."
#define GET(path, reply) {"JSON.GET k " path, reply}

/* clang-format off */
Test(json_paths, selectors)
{
    DOC_STEPS({"JSON.SET k $ {`a`:[0,1,2,3,4],`1`:{`a`:5,`x-y`:6},`$ref`:7,`é_'\\``:8}", "+OK"},
              GET("$.1.x-y", "[6]"), GET("$ref", "7"), GET("$.['1'][`a`]", "[5]"), GET("['\\u00e9_\\'`']", "8"),
              GET("$_.a_[_-1_,_0,9,-9]", "[4,0]"), GET("$.a[1:-1]", "[1,2,3]"), GET("$.a[::2]", "[0,2,4]"),
              GET("$.a[3::-2]", "[3,1]"), GET("$.a[::0]", "[]"), GET("$.a[-99:99:9007199254740991]", "[0]"),
              GET("$.1[0,:]", "[]"), GET("$.1.*", "[5,6]"), GET("$..a", "[[0,1,2,3,4],5]"),
              GET("$..[4,'x-y']", "[4,6]"),
              GET("$.a[",
              "-ERR invalid JSONPath at offset 4: expected a quoted name, an index, a slice, '*' or a filter"),
              GET("", BAD_PATH), GET("$.", BAD_PATH), GET("$...a", BAD_PATH), GET("$.a_", BAD_PATH),
              GET("$[01]", BAD_PATH), GET("$.1~", BAD_PATH),
              GET("$[9007199254740992]", BAD_PATH), GET("$['a]", BAD_PATH), GET("$.\xff", BAD_PATH),
              {"JSON.GET absent $[", BAD_PATH});
}

Test(json_paths, filters)
{
    DOC_STEPS({"JSON.SET k $ [1,1.0,-2,18446744073709551615,`a`,`\\n`,`é`,null,[1],{`a`:1,`b`:[1]},{`b`:[1.0],`a`:1}]",
              "+OK"},
              GET("$[?@==1]", "[1,1.0]"), GET("$[?(@<1)]", "[-2]"), GET("$[?@>-3&&@<=-2]", "[-2]"),
              GET("$[?@>18446744073709551614]", "[18446744073709551615]"), GET("$[?@>='a']", "[`a`,`é`]"),
              GET("$[?@<'A'||@==null]", "[`\\n`,null]"), GET("$[?@==$[9]].a", "[1,1]"), GET("$[?@.b==$[8]].a", "[1,1]"),
              GET("$[8][?@.x==@.y&&@.x!=1]", "[1]"), GET("$[?!(!@.a||@.x)].a", "[1,1]"), GET("$[?@[?@[0]]].a", "[1,1]"),
              GET("$[?length(@)==1]", "[`a`,`\\n`,`é`,[1]]"), GET("$[?count(@..*)==1]", "[[1]]"),
              GET("$[?value(@.*)==1]", "[[1]]"), GET("$[?@.*==1]", BAD_PATH), GET("$[?1]", BAD_PATH),
              GET("$[?!@==1]", BAD_PATH), GET("$[?(@]", BAD_PATH), GET("$[?length(@)]", BAD_PATH),
              GET("$[?count(1)==1]", BAD_PATH), GET("$[?match(@)]", BAD_PATH), GET("$[?@_in_[1]]", BAD_PATH));
}

Test(json_paths, regular_expressions)
{
    DOC_STEPS({"JSON.SET k $ [`Alloy`,`al_7`,`é\\``,``,7,`^a`]", "+OK"}, GET("$[?@=~'(?i)^aL']", "[`Alloy`,`al 7`]"),
              GET("$[?@=~'l{2,}o?y$|^$']", "[`Alloy`,``]"), GET("$[?@=~'\\\\s\\\\b\\\\d']", "[`al 7`]"),
              GET("$[?match(@,'.`')]", "[`é\\``]"), GET("$[?match(@,'(?:[^a-z\\\\W]|l)+.*?')]", "[`Alloy`]"),
              GET("$[?search(@,$[5])]", "[`al 7`]"), GET("$[?@=~7]", "[]"), GET("$[?@=~'(']", BAD_PATTERN),
              GET("$[?@=~')']", BAD_PATTERN), GET("$[?@=~'[a']", BAD_PATTERN), GET("$[?@=~'[b-a]']", BAD_PATTERN),
              GET("$[?@=~'a**']", BAD_PATTERN), GET("$[?@=~'\\\\']", BAD_PATTERN),
              GET("$[?@=~'\\\\p{L}']", BAD_PATTERN),
              GET("$[?@=~'(a)\\\\1']", BAD_PATTERN), GET("$[?@=~'(?=a)']", BAD_PATTERN),
              GET("$[?@=~'(?i)é']", BAD_PATTERN),
              GET("$[?@=~'[[:alpha:]]']", BAD_PATTERN), GET("$[?@=~'(a{99}){99}']", BAD_PATTERN));
    LARGE_STEPS({"JSON.SET k $ [`<20000:a>`]", "+OK"}, GET("$[?@=~'(a*)*(a|aa)+b']", "[]"),
                GET("$[?@=~'<33:(><33:)>']", BAD_PATTERN), GET("$[?@=~'<1000:b>']", "[]"));
}

Test(json_paths, depth_and_length)
{
    LARGE_STEPS({"JSON.SET k $ <129:[><129:]>",
                "-ERR invalid JSON at offset 128: expected at most 128 levels of nesting"},
                {"JSON.SET k $ <100000:{`a`:>", "-ERR invalid JSON..."},
                {"JSON.SET k $ 0.<2047:1>", "-ERR invalid JSON..."},
                {"JSON.SET k $ <310:1>", "-ERR invalid JSON..."}, {"JSON.SET k $ <127:[>{`a`:1}<127:]>", "+OK"},
                {"JSON.SET k $..a []", TOO_DEEP}, {"JSON.SET k $<127:[0]>.b {}", TOO_DEEP},
                {"JSON.MERGE k $<127:[0]> {`b`:{}}", TOO_DEEP}, {"JSON.ARRAPPEND k $..* [[]]", TOO_DEEP},
                {"JSON.MSET k $..a 2 k $..a []", TOO_DEEP}, GET("$..a", "[1]"),
                {"JSON.ARRAPPEND k $<126:[0]> []", "*1 :2"},
                {"JSON.SET k $..* [[1]]", "+OK"}, GET("$<8:[?@><8:]>", "[]"), GET("$<9:[?@><9:]>", BAD_PATH),
                GET("$[?<30000:(>", BAD_PATH), GET("$[?<9000:length(>", BAD_PATH), GET("$[?<9000:@.a||>@]", "[[[1]]]"),
                GET("$<32768:.a>", "-ERR JSONPath too long..."));
}

/* Each of these commands would reach the limit on its work if it took quadratic time. */
Test(json_paths, large_documents)
{
    LARGE_STEPS({"JSON.SET k $ {<20000:`#`:0,><20000:`#`:#,>`n`:19999}", "+OK"}, {"JSON.OBJLEN k", ":20001"},
                GET("$[?@==$.n]", "[19999,19999]"), {"JSON.MERGE k $ {<20000:`#`:null,>`m`:1}", "+OK"},
                GET(".", "{`n`:19999,`m`:1}"), {"JSON.SET k $ [<50000:0,>0]", "+OK"},
                {"JSON.DEL k $[:0:-1]", ":50000"});
}

Test(json_paths, SLOW_explosions)
{
    LARGE_STEPS({"JSON.SET k $ <100:[>`<9999:a>`<100:]>", "+OK"}, GET("$<20:..*>.x", TOO_EXPENSIVE),
                {"JSON.DEL k $<40:[0,0]>", TOO_EXPENSIVE}, GET("$<8:..[?@>.x<8:]>", TOO_EXPENSIVE),
                GET("$[<9000:0,>0]", TOO_EXPENSIVE), {"JSON.RESP k $<99:[0]>[<9000:0,>0]", TOO_EXPENSIVE},
                {"JSON.ARRPOP k $<97:[0]>[<9000:0,>0]", TOO_EXPENSIVE}, GET("INDENT <9999:x>", TOO_EXPENSIVE),
                GET("INDENT <99999:x>", "-ERR reply too large..."),
                {"JSON.DEBUG MEMORY k", ":10201"}, {"JSON.SET k $ [<9999:{},>{}]", "+OK"},
                {"JSON.SET k $[*] `<99999:x>`", "-ERR JSON document too large..."},
                {"JSON.MERGE k $[*] {`a`:`<9999:x>`}", TOO_EXPENSIVE}, {"JSON.DEBUG MEMORY k", ":30001"},
                {"JSON.SET k $ [[<9999:0,>0],`<999999:x>`]", "+OK"},
                GET("$[0][<300:*,>*]", "-ERR JSONPath has too many matches..."),
                GET("$[?@=~'(x?){600}b']", TOO_EXPENSIVE), {"JSON.MSET <200:k $[0][#] 1 >k $ 1", TOO_EXPENSIVE},
                {"JSON.MGET <200:k >$[0][0]", TOO_EXPENSIVE}, GET("[0][0]", "0"));
}

Test(json_paths, memory_limit)
{
    types_close();
    fixture_open(&f, &(struct fixture_setup){.types = true, .policy = "none", .max_memory = 2 << 20});
    LARGE_STEPS({"JSON.SET k $ [<999:[],>[1,2]]", "+OK"}, {"JSON.SET k $..* `<9999:x>`", "-OOM..."},
                {"JSON.ARRAPPEND k $[*] `<9999:x>`", "-OOM..."}, {"JSON.MSET a $ 1 k $[*] `<9999:x>`", "-OOM..."},
                {"EXISTS a", ":0"}, {"JSON.DEBUG MEMORY k", ":3004"}, {"JSON.SET a $ `<1200000:x>`", "+OK"},
                {"JSON.SET k $[*] `<1200:x>`", "-OOM..."}, {"JSON.ARRPOP k [-1]", "2"});
}
/* clang-format on */
