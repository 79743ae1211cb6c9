"""This suite has the cases in which the randomized test (randomized/) has found a fault of sources."""
import select
import socket
import threading

import pytest

from kit.durable import Durable
from kit.loomctl import ctl
from kit.source_table import Table
from kit.until import until
from kit.wire import Refused

pytestmark = [pytest.mark.needs_wal, pytest.mark.slow]


def relay(scene, node, before_request):
    """Returns a port that leads one connection to the node. before_request(data) may delay the client's data."""
    listener = socket.create_server(("127.0.0.1", 0))
    scene.cleanups.append(listener.close)

    def serve():
        with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", node.port)) as server:
            while data := (sender := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                if sender is client:
                    before_request(data)
                (server if sender is client else client).sendall(data)
    threading.Thread(target=serve, daemon=True).start()
    return listener.getsockname()[1]


def test_a_restore_does_not_miss_the_writes_that_are_already_stored(scene):
    table, backup = Table(scene), scene.directory / "backup"
    section = table.section(write="behind")
    node = Durable(scene, **section).start()
    table.sql("BEGIN; LOCK items")
    assert node.wire().ask("MSET", "t:a", 1, "plain", 2) == "OK"
    ctl(node, "backup", backup)
    node.kill()
    table.sql("COMMIT")

    target = Durable(scene, scene.directory / "target", **section).start()
    ctl(target, "config", "set", "source.t.prefix", "")
    wire, sent = target.wire(), bytearray()
    assert wire.ask("SELECT", 15) == "OK"

    def delay_the_count(data):
        if b"DBSIZE" in data and b"loom:{" in sent:
            until(lambda: table.rows() and not isinstance(wire.ask("DBSIZE"), Refused), "the write to be stored")
        sent.extend(data)
    ctl(relay(scene, target, delay_the_count), "restore", backup)
    assert table.rows() == {"a": "1"}
