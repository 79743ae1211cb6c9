"""This suite compares the Lua language and its libraries with those of real servers, byte for byte."""
import json
import pathlib
import random
import re

import pytest

from kit import programs, valkey
from kit.wire import Wire, command

pytestmark = pytest.mark.slow

PROBES = [line for line in pathlib.Path(__file__).with_name("lua_probes.txt").read_text().splitlines()
          if line and not line.startswith("#")]
SHOW = """local function show(v)
    if type(v) == 'number' then return ('%.17g'):format(v) end
    if type(v) == 'string' then return '"' .. v .. '"' end
    if type(v) ~= 'table' then return type(v) == 'boolean' and tostring(v) or type(v) end
    local all = {}
    for key, value in pairs(v) do all[#all + 1] = show(key) .. '=' .. show(value) end
    table.sort(all)
    return '{' .. table.concat(all, ',') .. '}'
end
local function list(...) return show({n = select('#', ...), ...}) end
"""
# Each row has a probe, a part of our reply, and the reason why Valkey 8.0 replies differently.
DIFFERENCES = [
    ("return type(load)", "nonexistent", "Its reader can make the parser use freed memory (CVE-2025-49844)."),
    ("return type(newproxy)", "nonexistent", "Finalizers run outside their script. Redis 8.8 and Valkey 9 lack it."),
    ("return type(setfenv)", "nonexistent", "It changes the code of other users. Redis 8.8 and Valkey 9 lack it."),
    ("return type(getfenv)", "nonexistent", "It is only useful with setfenv. Redis 8.8 and Valkey 9 lack it."),
    ("return type(__redis__err__handler)", "nonexistent", "It is a detail of the implementation."),
    ("= server.SERVER_NAME, server.VALKEY_VERSION", "{\"n\"=3,1=true}", "This is not Valkey. Redis lacks them too."),
    ("= cmsgpack._COPYRIGHT", "{\"n\"=2,1=true}", "The implementation is our own."),
    ("= cmsgpack.unpack('\\196\\1a')", '"a"', "Valkey rejects the binary type, which current encoders write."),
    ("= getmetatable(math) == math", "2=true", "A library is a read-only view, and Lua has no read-only tables."),
    ("= redis.pcall('incr')", "{\"err\"=\"ERR Wrong number of args calling command from script\"}",
     "Valkey adds a private field for its statistics."),
    ("= loadstring('\\27Lua')", "compiled code is not accepted", "Valkey reports a syntax error."),
    ("= ('a'):rep(2000):find(('a?'):rep(2000))", "pattern too complex", "Valkey's recursion has no limit."),
    ("= cmsgpack.unpack(('\\145'):rep(2000) .. '\\1')", "nested too deeply", "Valkey's limit is about 4,000 levels."),
    ("= math.random(0, 2 ^ 31 - 1) >= 0", "2=true", "Valkey's range overflows, and gives a negative number."),
    ("error('two\\nlines')", "two lines", "Valkey sends the line feed, which breaks the protocol."),
    ("= pcall()", "value expected", "Valkey calls a placeholder of its own by mistake."),
    ("return [[a[[b]]", "nesting of [[...]]", "Lua 5.1 rejects it. Redis accepts it since its fix of CVE-2025-46819."),
    ("= struct.pack('c3', 'a')", "bad argument #2", "Valkey names the wrong argument."),
    ("= cmsgpack.unpack('\\207' .. ('\\255'):rep(8))", "e+19", "Valkey makes an unsigned number negative."),
    ("= cjson.decode_array_with_array_mt()", "2=false", "Only Redis 8 has this function."),
]
ORDERS = [
    "return cjson.encode(cjson.decode(ARGV[1]))",
    "return cmsgpack.pack(cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1]))))",
    "local t, all = {}, {} for k in ARGV[1]:gmatch('\"(.-)\"') do t[k] = 1 t[#k / 4] = 1 t[#k % 2 == 0] = 1 end "
    "for k in pairs(t) do all[#all + 1] = tostring(k) end return all",
    "return cjson.encode(loadstring('return ' .. ARGV[1]:gsub('(\"%w*\"):', '[%1]='))())",
    "redis.call('del', 'h') for k in ARGV[1]:gmatch('\"(%w%w?%w?)\"') do redis.call('hset', 'h', k, 1) end "
    "redis.setresp(3) return cjson.encode(redis.call('hgetall', 'h').map)",
]


def raw_reply(wire):
    line = wire.line()
    kind, rest = line[:1], line[1:]
    if kind in b"$=" and rest != b"-1":
        return kind + wire.file.read(int(rest) + 2)[:-2]
    if kind in b"*~%":
        return line + b"[" + b" ".join(raw_reply(wire) for _ in range(int(rest) * (2 if kind == b"%" else 1))) + b"]"
    line = re.sub(rb"This (Valkey|Redis) command", b"This command", line)
    return re.sub(rb" script: \w*,? ?on ", b" script: on ", line)  # Valkey 9 omits the script's SHA-1.


def run(wire, probe):
    script = f"{SHOW}return list(pcall(function(...) return {probe[1:]} end))" if probe[0] == "=" else probe
    wire.send(command("DEL", "k") + command("EVAL", script, 1, "k", 10, "text"))
    wire.reply()
    return raw_reply(wire).decode("latin-1")


def test_the_language_and_the_libraries_are_those_of_valkey(scene):
    ours, theirs = scene.node().wire(), Wire(valkey.start(scene))
    for protocol in 2, 3:
        for wire in ours, theirs:
            wire.ask("HELLO", protocol)
        probes = [probe for probe in PROBES if protocol == 2 or probe[0] != "="]
        replies = [(probe, run(ours, probe), run(theirs, probe)) for probe in probes]
        different = [f"{probe}\n   ours {a!a:.600}\n theirs {b!a:.600}" for probe, a, b in replies if a != b]
        assert not different, "\n".join(different)
    for probe, expected, reason in DIFFERENCES:
        assert expected in run(ours, probe), f"{probe}: {reason}"


def test_table_keys_have_the_order_of_redis(scene):
    """Scripts use encoded tables as keys and members. Valkey changed the order in 8.1, so Redis is the reference."""
    ours, theirs = scene.node().wire(), Wire(valkey.start(scene, program=programs.required("redis-server", "ci")))
    chance = random.Random(1)
    for n_keys in [*range(1, 40), 200]:
        names = ["".join(chance.choices("abcXYZ019", k=chance.choice([1, 3, 8, 31, 32, 33, 64, 200])))
                 for _ in range(n_keys)]
        text = json.dumps({name: {"id": 1, "queue": 2, name: 3} for name in names})
        for script in ORDERS:
            reply = ours.ask("EVAL", script, 0, text)
            assert isinstance(reply, (bytes, list)) and reply == theirs.ask("EVAL", script, 0, text), script
