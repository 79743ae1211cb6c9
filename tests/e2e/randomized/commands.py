"""This module lists calls of the commands that generators/ lacks. A word that begins with @ is a key."""
import hashlib
import shlex

EXCLUDED = {
    "shutdown": "The faults stop nodes with signals.",
    "loom.source": "Only nodes send this command.",
    "loom.source_ro": "Only nodes send this command.",
    "loom.unwait": "Only nodes send this command.",
}
SHA = hashlib.sha1(b"return 1").hexdigest()
LIBRARY = ("#!lua name=random\n"
           "redis.register_function{function_name='one', callback=function() return 1 end, flags={'no-writes'}}")

# Each line runs on a connection of its own.
SESSIONS = [[shlex.split(call) for call in line.split(";")] for line in (
    "SET @s v; DIGEST @s; DELEX @s IFEQ w; DELIFEQ @s w; OBJECT ENCODING @s; MEMORY USAGE @s; DUMP @s; MOVE @s 4",
    "SET @s v; EXPIRE @s 1; PEXPIRE @s 20; TTL @s; PTTL @s; PEXPIRETIME @s; COPY @s @t DB 4 REPLACE",
    "HSET @h f v g w; HPEXPIRE @h 20 FIELDS 1 f; HEXPIRE @h 1 FIELDS 1 g; HTTL @h FIELDS 1 f; HPTTL @h FIELDS 1 g",
    "MC.SET @i 1 7 100; MC.STORE @i 0 0 0 APPEND; MC.ARITH @i 5; MC.INVALIDATE @i STALE; MC.TOUCH @i TTL 1 LEASE; "
    "MC.GET @i FULL; COPY @i @j REPLACE; MC.GET @s; MC.DELETE @i",
    "SET @s 1; INCREX @s UBOUND 5 EX 100 ENX",
    "XADD @x * f v; XGROUP CREATE @x g 0; XACKDEL @x g IDS 1 1-1; XDELEX @x IDS 1 1-1",
    "RPUSH @l a b c; BRPOPLPUSH @l @m 0.01; BLMOVE @l @m LEFT RIGHT 0.01; BLMPOP 0.01 1 @l LEFT; BLPOP @l 0.01",
    "BF.RESERVE @b 0.01 100; BF.ADD @b a; BF.MADD @b b c; BF.INSERT @b ITEMS d; BF.EXISTS @b a; BF.MEXISTS @b a e; "
    "BF.CARD @b; BF.INFO @b; BF.DEBUG @b; BF.SCANDUMP @b 0; BF.LOADCHUNK @c 1 PREVIOUS; DEL @b @c",
    """JSON.SET @j $ '{"a":[1,2],"b":true,"s":"x"}'; JSON.MSET @j $.n 1 @k $ []; JSON.MERGE @j $ '{"o":{}}'; """
    "JSON.ARRAPPEND @j .a 3; JSON.ARRINSERT @j $.a 0 0; JSON.ARRINDEX @j $.a 2; JSON.ARRLEN @k; JSON.ARRPOP @j $.a; "
    """JSON.ARRTRIM @j $.a 0 1; JSON.STRAPPEND @j $.s '"y"'; JSON.STRLEN @j $..s; JSON.TOGGLE @j $.b; JSON.TYPE @j; """
    "JSON.NUMINCRBY @j $..* 1; JSON.NUMMULTBY @j $.n 1.5; JSON.OBJKEYS @j; JSON.OBJLEN @j; JSON.RESP @j; JSON.GET @j; "
    "JSON.MGET @j @k other $; JSON.DEBUG MEMORY @j; JSON.CLEAR @j $.a; JSON.FORGET @j $.o; JSON.DEL @k",
    "SADD @e a b; DUMP @e; RESTORE @r 50 PREVIOUS REPLACE; MIGRATE 127.0.0.1 1 @absent 0 10",
    "SET @s v; DUMP @s; LOOM.RESTORE @s 0 PREVIOUS APPEND OFFSET 9",
    "SCAN 0 COUNT 100; KEYS *a; RANDOMKEY; DBSIZE; LOOM.EVICTED; SWAPDB 3 4; SELECT 4; FLUSHDB ASYNC",
    "WATCH @s; UNWATCH; MULTI; SET @s v; DISCARD; LOOM.ONCE @token INCR @n; WAIT 0 1; WAITAOF 0 0 1",
    f"SCRIPT LOAD 'return 1'; EVALSHA {SHA} 1 @s; EVALSHA_RO {SHA} 1 @s; EVAL_RO 'return 2' 1 @s; SCRIPT FLUSH",
    f'FUNCTION LOAD REPLACE "{LIBRARY}"; FCALL one 1 @s; FCALL_RO one 1 @s; FUNCTION DUMP; FUNCTION DELETE random',
    "SCRIPT KILL; FUNCTION KILL; PING; ECHO a; TIME; LOLWUT; HELLO 3; CLIENT SETNAME a; CLIENT LIST; RESET; QUIT",
    "ACL SETUSER app on >secret ~* +@all; AUTH app secret; ACL LIST; LOOM.USERS HELP; ACL LOG",
    "CONFIG GET max*; DEBUG DIGEST-VALUE @s; MODULE LIST; PLUGIN LIST; COMMAND INFO get; LASTSAVE; LOOM.BACKUP END",
    "INFO everything; LATENCY LATEST; MEMORY STATS; SLOWLOG GET; LOOM.TOP LOCAL; HOTKEYS GET; LOOM.ADVISOR SHOW LOCAL",
    "LOOM.FIGURES 1000; LOOM.ABANDON; LOOM.APPLY LIMITS ALL; LOOM.APPLY RESULT 1",
    "LOOM.CONFIG; ROLE; REPLICAOF NO ONE; SLAVEOF NO ONE; SENTINEL MASTERS; LOOM.DOCTOR; LOOM.RESTORING OFF",
    "READONLY; GET @s; READWRITE; ASKING; CLUSTER SLOTS; GET @s",
    "PUBLISH c m; SPUBLISH @c m; PUBSUB NUMSUB c; SUBSCRIBE c; UNSUBSCRIBE c; PSUBSCRIBE c*; PUNSUBSCRIBE c*",
    "SSUBSCRIBE @c; SUNSUBSCRIBE @c; MONITOR",
)]
