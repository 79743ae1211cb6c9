"""This module lists calls of the commands that are not in tests/command-examples.txt, because they do not work on data.

A word that begins with @ is a key.
"""
import shlex

EXCLUDED = {
    "shutdown": "The faults stop nodes with signals.",
    "loom.source": "Only nodes send this command.",
    "loom.source_ro": "Only nodes send this command.",
}

# Each line runs on a connection of its own.
SESSIONS = [[shlex.split(call) for call in line.split(";")] for line in (
    "SET @s v; WAIT 0 1; WAITAOF 0 0 1",
    "SCRIPT KILL; FUNCTION KILL; PING; ECHO a; TIME; LOLWUT; HELLO 3; CLIENT SETNAME a; CLIENT LIST; RESET; QUIT",
    "ACL SETUSER app on >secret ~* +@all; AUTH app secret; ACL LIST; LOOM.USERS HELP; ACL LOG",
    "CONFIG GET max*; DEBUG DIGEST-VALUE @s; MODULE LIST; PLUGIN LIST; COMMAND INFO get; LASTSAVE; LOOM.BACKUP END",
    "INFO everything; LATENCY LATEST; MEMORY STATS; SLOWLOG GET; LOOM.TOP LOCAL; HOTKEYS GET; LOOM.ADVISOR SHOW LOCAL",
    "LOOM.FIGURES 1000; LOOM.ABANDON; LOOM.APPLY LIMITS ALL; LOOM.APPLY RESULT 1",
    "LOOM.CONFIG; ROLE; REPLICAOF NO ONE; SLAVEOF NO ONE; SENTINEL MASTERS; LOOM.DOCTOR",
    "READONLY; GET @s; READWRITE; ASKING; CLUSTER SLOTS; GET @s",
    "PUBLISH c m; SPUBLISH @c m; PUBSUB NUMSUB c; SUBSCRIBE c; UNSUBSCRIBE c; PSUBSCRIBE c*; PUNSUBSCRIBE c*",
    "SSUBSCRIBE @c; SUNSUBSCRIBE @c; MONITOR",
)]
