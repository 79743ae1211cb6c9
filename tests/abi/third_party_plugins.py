"""Usage: third_party_plugins.py DIRECTORY

This script is the last step of examples/check. It tests that the installed loomcache runs with the third-party plugins
that were built in DIRECTORY, one of each kind.
"""
import json
import pathlib
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "e2e"))
from kit import where  # noqa: E402
from kit.scene import Scene, free_port  # noqa: E402
from kit.until import until  # noqa: E402


def main(directory):
    where.set_build(directory / "prefix" / "bin")
    scene, port, lines_port = Scene(), free_port(), free_port()
    files = [directory / "eviction_mine" / "build" / "eviction_mine.so", *directory.glob("*.so")]
    peers = scene.file("peers", "one 127.0.0.1 7001\n")
    try:
        node = scene.node(plugins__load=",".join(map(str, files)), eviction__policy="mine", storage__max_items=100,
                          plugins__commands="mine,macro", protocol_DOT_mine__port=lines_port,
                          protocol_DOT_mine__database=0, server__enable_protected_configs="local")
        with socket.create_connection(("127.0.0.1", lines_port), 20) as client:
            client.sendall(b"set k v\nget k\nquit\n")
            assert client.makefile("rb").read() == b"OK\nVALUE 1\nv\n"
        with node.wire() as wire, node.wire() as waiting:
            waiting.send(b"MINE.TAKE t 5 0\r\n")
            assert wire.ask("MINE.ADD", "t", 7) == 7 and waiting.reply() == 2 and wire.ask("TYPE", "t") == "mine"
            assert wire.ask("EVAL", "#!macro\nMINE.ADD $1 1", 1, "t") == 3
            assert wire.ask("ACL", "SETUSER", "writer", "%W~*", "+@dangerous") == "OK"
            assert wire.ask("ACL", "DRYRUN", "writer", "MINE.RESET", "t") == "OK" and wire.ask("MINE.RESET", "t") == 0
            assert all(wire.ask("SET", i, "v") == "OK" for i in range(200)) and wire.ask("DBSIZE") <= 100
            assert wire.ask("PLUGIN", "SWAP", "exporter", "mine", "port", port) == "OK"
            assert wire.ask("CONFIG", "GET", "exporter.plugins")[1] == b"prometheus,mine"
            page = json.loads(node.http("/metrics.json", port)[1])
            assert page["loomcache_plugin_mine_evicted_bytes_total kind='eviction'"]
            assert wire.ask("CONFIG", "SET", "exporter.mine.prefix", "process_") == "OK"
            until(lambda: "loomcache_" not in node.http("/metrics.json", port)[1], "the option to change")
        node = scene.node(plugins__load=",".join(map(str, directory.glob("discovery_*.so"))), discovery__plugin="mine",
                          discovery_DOT_mine__path=peers, server__enable_protected_configs="local",
                          **scene.lone_member())
        with node.wire() as wire:
            node.wait_log("1 peers")
            others = scene.file("others", "one 127.0.0.1 7001\ntwo 127.0.0.1 7002\n")
            assert wire.ask("PLUGIN", "SWAP", "discovery", "listfile_rs", "path", str(others)) == "OK"
            node.wait_log("2 peers")
        node = scene.node(plugins__load=directory / "storage_mine.so", storage__backend="mine",
                          storage_DOT_mine__dir=scene.directory / "values", storage__max_memory="1MiB")
        with node.wire() as wire:
            assert all(wire.ask("SET", i, b"%4d" % i * 2000) == "OK" for i in range(400))
            assert all(wire.ask("GET", i) == b"%4d" % i * 2000 for i in range(400))
        scene.close()
    finally:
        scene.kill()


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
