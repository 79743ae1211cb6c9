"""This suite damages what a running node does not need, but its next start does. The doctor must say so in time."""
import concurrent.futures
import os
import pathlib
import shutil
import signal
import socket

import pytest

from kit import where
from kit.cluster import Cluster, lead
from kit.doctor import finding, findings, healthy, report
from kit.durable import Durable, ask_all, save
from kit.loomctl import ctl
from kit.modes import cache_mode, on, replicated
from kit.pki import Authority, replace
from kit.plugins import fixture
from kit.preload import Clock, preloaded
from kit.small_disk import MIB, SmallDisk
from kit.until import until
from kit.wire import Refused, command


def write_mib(wire, n):
    assert set(ask_all(wire, [("SET", i, os.urandom(1 << 16)) for i in range(16 * n)])) == {"OK"}


def nearly_fill_segment(durable, wire):
    """Fills 3 of 4 MiB, and returns the file of the next segment when that is ready."""
    spare = durable.directory / "prepared.tmp"
    write_mib(wire, 3)
    until(lambda: spare.exists() and spare.stat().st_blocks * 512 >= 4 * MIB, "the next segment to be ready")
    return spare


def flip(path, offset):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)


def refusal(wire):
    return until(lambda: isinstance(said := wire.ask("SET", "k", "v"), Refused) and said, "a refused write", 10)


# --- the data directory ---

def replace_by_a_copy(directory):
    shutil.copytree(directory.rename(directory.with_name("former")), directory)


LOSSES = {
    "directory": shutil.rmtree,
    "copy": replace_by_a_copy,
    "segment": lambda directory: max(directory.glob("*.dat")).unlink(),
    "truncated": lambda directory: os.truncate(max(directory.glob("*.dat")), 0),
}


@pytest.mark.needs_wal
@pytest.mark.parametrize("loss", LOSSES)
def test_a_lost_wal_stops_the_writes_and_keeps_the_keys_readable(scene, loss):
    durable = Durable(scene)
    node = durable.start()
    with node.wire() as wire:
        assert wire.ask("SET", "before", 1) == "OK"
        LOSSES[loss](durable.directory)
        assert refusal(wire).startswith("MISCONF cannot append to the WAL (WAL lost: ")
        assert wire.ask("GET", "before") == b"1"
    assert "loomctl export" in finding(node, "wal_lost", str(durable.directory))["text"]
    status, page = node.http("/readyz")
    assert status == 503 and '"wal_lost"' in page
    ctl(node, "export", scene.directory / "saved.rdb")
    node.stop(expect=4)


@pytest.mark.needs_wal
def test_a_loss_just_before_the_next_segment_does_not_end_the_node(scene):
    durable = Durable(scene)
    with durable.start().wire() as wire:
        write_mib(wire, 1)
        away = durable.directory.rename(scene.directory / "away")
        wire.send(b"".join(command("SET", i, os.urandom(1 << 19)) for i in range(4)))
        finding(durable.node, "wal_lost")
        away.rename(durable.directory)
        assert all(wire.reply().startswith(("OK", "MISCONF", "UNCERTAIN")) for _ in range(4))
        (durable.directory / "prepared.tmp").unlink(missing_ok=True)
        for i in range(8):
            until(lambda: wire.ask("SET", i, os.urandom(1 << 19)) == "OK", "a write")
    assert durable.restart().wire().ask("STRLEN", 7) == 1 << 19


@pytest.mark.needs_wal
@pytest.mark.parametrize("loss", ["directory", "copy"])
def test_the_keys_can_be_exported_after_a_loss_under_load(scene, loss):
    durable = Durable(scene, persistence__segment_size="4MiB")
    late = [("SET", f"late{i}", os.urandom(1 << 16)) for i in range(24)]
    with durable.start().wire() as wire:
        nearly_fill_segment(durable, wire)
        LOSSES[loss](durable.directory)
        replies = [wire.ask(*words) for words in late]
        assert all(reply.startswith(("OK", "MISCONF")) for reply in replies), replies
        refusal(wire)
    ctl(durable.node, "export", scene.directory / "saved.rdb")
    durable.node.stop(expect=4)
    if loss == "copy":
        shutil.rmtree(durable.directory)
        durable.directory.with_name("former").rename(durable.directory)
        assert durable.start().wire().ask("EXISTS", *(words[1] for words in late)) == replies.count("OK")


@pytest.mark.needs_wal
def test_a_loss_during_a_rotation(scene):
    hangs = scene.directory / "hangs"
    durable = Durable(scene, env=preloaded(sync_hangs=hangs), persistence__segment_size="4MiB",
                      persistence__sync="never")
    with durable.start().wire() as wire:
        spare = nearly_fill_segment(durable, wire)
        hangs.touch()
        wire.send(command("SET", "late", os.urandom(MIB)))
        until(lambda: any(spare.read_bytes()[:64]), "the header of the next segment")
        away = durable.directory.rename(scene.directory / "away")
        hangs.unlink()
        assert wire.reply() == "OK"
    ctl(durable.node, "export", scene.directory / "saved.rdb")
    durable.node.kill()
    away.rename(durable.directory)
    assert durable.start().wire().ask("STRLEN", "late") == MIB


@pytest.mark.needs_wal
def test_a_node_writes_nothing_into_the_directory_of_its_successor(scene):
    clock = Clock(scene, 0)
    old, new = Durable(scene, env=clock.env), Durable(scene)
    assert old.start().wire().ask("SET", "k", "old") == "OK"
    old.directory.rename(scene.directory / "away")
    assert new.start().wire().ask("SET", "k", "new") == "OK"
    assert old.node.wire().ask("SAVE").startswith("ERR")
    clock.set(3600)
    until(lambda: "cannot save the clock offset" in old.node.log(), "a refused write of a state file", 10)
    old.node.stop(expect=4)
    assert not (new.directory / "clock").exists()
    assert new.restart().wire().ask("GET", "k") == b"new"


@pytest.mark.needs_wal
def test_the_files_of_the_operator_stay_out_of_a_replaced_directory(scene):
    old = Durable(scene)
    data, link = old.directory, scene.directory / "link"
    link.symlink_to(data)
    data.mkdir(0o700)
    (data / "users.acl").touch()
    options = {"acl__file": link / "users.acl", "audit__dir": link / "audit", "audit__file_max": "64KiB",
               "audit__keep": 2, "server__admin_socket": data / "socket"}
    old.start(**options)
    shutil.copytree(data.rename(scene.directory / "away"), data, ignore=shutil.ignore_patterns("socket"))

    def contents():
        return {path: path.is_file() and path.read_bytes() for path in data.rglob("*")}
    with socket.socket(socket.AF_UNIX) as successor, old.node.wire() as wire:
        successor.bind(str(data / "socket"))
        successor.listen()
        before = contents()
        assert "Stale file handle" in wire.ask("ACL", "SAVE")
        until(lambda: ask_all(wire, [("CONFIG", "SET", "server.max_clients", 77)] * 100)
              and ("the data directory has been replaced" in old.node.log() or contents() != before), "a rotation")
        old.node.stop(expect=4)
        assert contents() == before


@pytest.mark.needs_wal
def test_a_stop_right_after_the_loss_is_no_success(scene):
    durable = Durable(scene)
    durable.start()
    durable.directory.rename(scene.directory / "away")
    durable.node.stop(expect=4)


@pytest.mark.needs_wal
def test_a_directory_that_is_moved_back_ends_the_refusal(scene):
    durable = Durable(scene)
    with durable.start().wire() as wire:
        away = durable.directory.rename(scene.directory / "away")
        refusal(wire)
        away.rename(durable.directory)
        until(lambda: wire.ask("SET", "after", 1) == "OK", "a write")
    healthy(durable.node)
    assert durable.restart().wire().ask("GET", "after") == b"1"


@pytest.mark.needs_wal
def test_the_data_of_a_deleted_old_segment_is_written_again(scene):
    durable = Durable(scene, snapshot__entries=0)
    with durable.start().wire() as wire:
        write_mib(wire, 3)
        durable.segments()[0].unlink()
        until(lambda: list(durable.directory.glob("*.manifest")), "a snapshot")
        until(lambda: wire.ask("SET", "after", 1) == "OK", "a write")
    healthy(durable.node)
    assert durable.restart().wire().ask("DBSIZE") == 49


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections
def test_a_leader_with_a_lost_wal_hands_over(scene):
    cluster = Cluster(scene).start_all()
    lead(cluster.calm(), 0)
    shutil.rmtree(cluster.directory_of(0))
    assert finding(cluster.nodes[1], "wal_lost")["node"] == "node-1"
    until(lambda: "node-1" not in cluster.status(1)["leaders"], "another leader")
    until(lambda: cluster.nodes[0].wire().ask("SET", "k", "v") == "OK", "a write through that node")
    cluster.kill(0)


@pytest.mark.needs_wal
def test_damaged_snapshots_and_state_files(scene):
    durable = Durable(scene)
    node = durable.start()
    with node.wire() as wire:
        for damage, words in ((lambda file: file.unlink(), "is missing"),
                              (lambda file: file.with_name(file.name[:17] + ".manifest").unlink(), "is missing"),
                              (lambda file: file.write_bytes(file.read_bytes()[::-1]), "was changed")):
            assert wire.ask("INCR", "k") and save(wire) == "OK"
            healthy(node)
            damage(max(durable.directory.glob("*.snap")))
            finding(node, "data_files", words, "BGREWRITEAOF")
        assert save(wire) == "OK"
    healthy(node)
    identity = durable.directory / "node"
    intact = identity.read_bytes()
    identity.write_bytes(intact[:-3])
    finding(node, "data_files", "corrupt state file")
    identity.unlink()
    finding(node, "data_files", "restart would fail", str(identity))
    identity.write_bytes(intact)
    healthy(node)


@pytest.mark.needs_wal
def test_a_corrupt_frame_in_the_wal_of_a_running_node(scene):
    durable = Durable(scene)
    with durable.start().wire() as wire:
        write_mib(wire, 2)
    node = durable.restart()
    with node.wire() as wire:
        assert wire.ask("SET", "large", os.urandom(3 * MIB)) == wire.ask("SET", "k", "needle") == "OK"
        assert [findings(node) for _ in range(5)] == [[]] * 5
        segment, = (path for path in durable.segments() if b"needle" in path.read_bytes())
        flip(segment, segment.read_bytes().index(b"needle"))
        finding(node, "data_files", f"corrupt WAL segment {segment.name}", "BGREWRITEAOF")
        assert save(wire) == "OK"
    healthy(node)
    durable.stop()
    assert durable.start().wire().ask("GET", "k") == b"needle"


@pytest.mark.needs_wal
def test_each_run_reads_a_long_wal_to_its_end(scene):
    durable = Durable(scene, snapshot__entries=0, snapshot__wal_size="1GiB", persistence__segment_size="16MiB")
    with durable.start().wire() as wire:
        write_mib(wire, 40)
        assert wire.ask("SET", "k", "needle") == "OK"
    first, *_, last = durable.segments()
    assert ctl(durable.node, "doctor")[0].startswith("ok")
    flip(first, MIB), flip(last, last.read_bytes().index(b"needle"))
    assert f"corrupt WAL segment {first.name}" in ctl(durable.node, "doctor", code=1)[0]
    flip(first, MIB)
    assert f"corrupt WAL segment {last.name}" in ctl(durable.node, "doctor", code=1)[0]


@pytest.mark.needs_wal
def test_a_run_that_begins_during_another_reads_the_whole_wal(scene):
    hangs = scene.directory / "hangs"
    durable = Durable(scene, env=preloaded(replay_hangs=hangs), snapshot__entries=0, snapshot__wal_size="1GiB",
                      persistence__segment_size="16MiB")

    def read_bytes():
        return int(pathlib.Path(f"/proc/{durable.node.process.pid}/io").read_text().split()[1])
    with durable.start().wire() as wire:
        write_mib(wire, 40)
        hangs.touch()
        before = read_bytes()
        wire.ask("LOOM.DOCTOR")
        until(lambda: read_bytes() - before > MIB // 2, "the first run to pass the place of the damage")
        flip(durable.segments()[0], MIB // 8)
        wire.ask("LOOM.DOCTOR")
        hangs.unlink()
        said = until(lambda: "not checked" not in (text := str(wire.ask("LOOM.DOCTOR", "LAST"))) and text, "the result")
    assert f"corrupt WAL segment {durable.segments()[0].name}" in said


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections
def test_a_member_that_returns_during_a_run_reads_its_wal(scene):
    hangs = scene.directory / "hangs"
    cluster = Cluster(scene, snapshot__entries=0, persistence__segment_size="4MiB")
    for i in range(3):
        cluster.start(i, env=preloaded(replay_hangs=hangs) if i == 0 else {})
    first = cluster.ready().nodes[0]
    lead(cluster.calm(), 0)
    write_mib(first.wire(), 2)
    segment = min(cluster.directory_of(2).glob("*.dat"))
    until(lambda: any(segment.read_bytes()[MIB:2 * MIB]) and not findings(first), "the third copy")
    cluster.pause(2)
    flip(segment, MIB // 2)

    def last():
        """A request without LAST would wait in the socket of the paused member."""
        with first.wire(limit_s=30) as wire:
            return str(wire.ask("LOOM.DOCTOR", "LAST"))
    until(lambda: "node_unreachable" in last(), "the member to be missed")
    hangs.touch()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        run = pool.submit(ctl, first, "doctor", code=1)
        until(lambda: "restart_unchecked" in last(), "the run to begin")
        cluster.resume(2)
        until(lambda: "node_unreachable" not in last(), "the member to return")
        hangs.unlink()
    assert "no problems" not in run.result()[0]


@pytest.mark.slow
@pytest.mark.needs_wal
def test_checks_that_do_not_end_are_no_success(scene):
    hangs = scene.directory / "hangs"
    node = Durable(scene, env=preloaded(replay_hangs=hangs), persistence__segment_size="4MiB").start()
    write_mib(node.wire(), 2)
    hangs.touch()
    out, err = ctl(node, "doctor", code=1)[:2]
    hangs.unlink()
    assert "restart not checked" in out and "no problems" not in out and "the checks have not ended" in err


@pytest.mark.needs_wal
def test_a_wal_that_is_slow_or_impossible_to_read(scene):
    hangs, fails = scene.directory / "hangs", scene.directory / "fails"
    node = Durable(scene, env=preloaded(replay_hangs=hangs, replay_fails=fails), snapshot__entries=0,
                   persistence__segment_size="4MiB").start()
    with node.wire() as wire:
        write_mib(wire, 2)
        hangs.touch()
        for words in ((), ("LAST",), ("LOCAL", "LAST")):
            assert b"restart not checked yet" in wire.ask("LOOM.DOCTOR", *words)[0][-1]
        hangs.rename(fails)
    finding(node, "data_files", "cannot read WAL segment", "Input/output error")
    fails.unlink()
    healthy(node)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_files_that_the_node_could_not_open_again(scene):
    durable = Durable(scene)
    # Root must lose its right to ignore the mode of a file.
    node = durable.start(prefix=("setpriv", "--bounding-set=-dac_override,-dac_read_search") * (os.geteuid() == 0))
    for path in durable.directory / "lock", durable.segments()[-1], durable.directory:
        mode = path.stat().st_mode
        path.chmod(0o500)
        finding(node, "data_files", str(path), "Permission denied")
        path.chmod(mode)
        healthy(node)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_disk_without_space_for_the_next_snapshot(scene):
    disk = SmallDisk(scene)
    node = Durable(scene, disk.at / "data").start()
    with node.wire() as wire:
        write_mib(wire, 6)
        assert save(wire) == "OK"
        healthy(node)
        disk.fill(leave=5 * MIB)
        finding(node, "disk_nearly_full", "Free some space")
        assert wire.ask("SET", "k", "v") == "OK"
    disk.clear()
    healthy(node)


# --- the configuration ---

def test_an_edit_that_would_stop_a_start(scene):
    logs = scene.directory / "logs"
    valid = "[storage]\nmax_items = 100\n"
    ini = scene.file("node.ini", valid)
    node = scene.node(ini)
    for text, words in (("[storage]\nmax_memroy = 1MiB\n", "node.ini:2: [storage] max_memroy: unknown key"),
                        ("[storage\n", "node.ini:1"),
                        ("[server]\nbacklog = hunter2\n", "[server] backlog: expected"),
                        ("[eviction]\npolicy = seive\n", "[eviction] policy"),
                        ("[eviction.s3fifo]\nnonsense = 1\n", "nonsense"),
                        ("[server]\nrequirepass_file = /nonexistent\n", "requirepass_file"),
                        ("[tls]\nclients = on\ncert_file = /nonexistent\nkey_file = /nonexistent\n", "/nonexistent"),
                        (f"[log]\nfile = {logs}/node.log\n", "cannot create log.file")):
        ini.write_text(text)
        found = finding(node, "restart_fails", "restart would fail", words)
        assert found["level"] == "bad" and "hunter2" not in found["text"]
    logs.mkdir()
    healthy(node)
    ini.unlink()
    finding(node, "restart_fails", "cannot read", "node.ini")
    ini.write_text(valid + "[eviction]\npolicy = sieve\n")
    healthy(node)


def test_a_damaged_acl_file(scene):
    users = scene.file("users.acl", "user app on >x +@all\n")
    node = scene.node(acl__file=users)
    users.write_text("user app on bogus\n")
    finding(node, "restart_fails", "users.acl:1")


def test_a_deleted_secret_file(scene):
    secret = scene.file("key", "k" * 32)
    node = scene.node(audit__key_file=secret, audit__dir=scene.directory / "audit")
    secret.unlink()
    finding(node, "restart_fails", "key_file")


@pytest.mark.needs_wal
def test_a_valid_edit_that_would_leave_the_data_behind(scene):
    ini = scene.file("node.ini", f"[persistence]\ndir = {scene.directory}/data\n")
    node = scene.node(ini, server__persistence_enabled="true", persistence__segment_size="1MiB")
    ini.write_text(f"[persistence]\ndir = {scene.directory}/other\n")
    assert finding(node, "restart_fails", "persistence.dir")["level"] == "warn"
    assert not (scene.directory / "other").exists()


@on(slow=(replicated, cache_mode))
def test_a_secret_file_that_has_changed_on_one_member(scene, mode):
    cluster, files = mode.cluster(scene), [scene.file(f"secret-{i}", "first") for i in range(3)]
    for i, file in enumerate(files):
        cluster.start(i, cluster__secret_file=file)
    healthy(cluster.ready().nodes[0])
    files[2].write_text("second")
    assert finding(cluster.nodes[0], "restart_fails", "cluster.secret")["node"] == "node-3"
    files[2].write_text("first")
    healthy(cluster.nodes[0])


# --- plugins and the program ---

def test_third_party_plugins_are_checked_without_running_them(scene):
    file, ran = scene.directory / "mine.so", scene.directory / "ran"
    shutil.copy(fixture("announcing"), file)
    valid = f"[plugins]\nload = {file}\n[eviction]\npolicy = announcing\n"
    ini = scene.file("node.ini", valid)
    node = scene.node(ini, env={"LOOM_TEST_MARKER": str(ran)})
    for text, words in ((valid + "[eviction.announcing]\nnonsense = 1\n", "nonsense"),
                        (valid.replace("= announcing", "= anouncing"), "[eviction] policy"),
                        (valid + "[storage]\nmax_memroy = 1\n", "max_memroy"),
                        (valid + "[users]\nbob = on +nosuch\n", "[users] bob"),
                        (valid + "[log]\nfile = /nonexistent/log\n", "cannot create log.file")):
        ini.write_text(text)
        finding(node, "restart_fails", words)
        ini.write_text(valid)
        healthy(node)
    for code, level, words in ((file.read_bytes()[:2000], "bad", "truncated"),
                               (fixture("announcing").read_bytes().replace(b"libc.so.6", b"libx.so.6"), "bad",
                                "libx.so.6 => not found"),
                               (fixture("bad_unresolved").read_bytes(), "bad", "undefined symbol"),
                               (fixture("announcing").read_bytes() + b"new", "note", "has not been tried")):
        replace(file, code)
        assert finding(node, "restart_fails", words)["level"] == level
    file.unlink()
    finding(node, "restart_fails", "[plugins] load")
    assert ran.read_text() == "loaded\n", "the constructor of a plugin has run again"


def test_an_upgrade_by_a_symbolic_link(scene):
    current = scene.directory / "current"
    for release in "v1", "v2":
        shutil.copytree(where.build() / "plugins", scene.directory / release / "plugins")
        shutil.copy(where.program(), scene.directory / release)
    current.symlink_to("v1")
    node = scene.node(program=current / "loomcache")
    (scene.directory / "v2/plugins/command_hashes.so").rename(scene.directory / "away")
    current.unlink()
    current.symlink_to("v2")
    shutil.rmtree(scene.directory / "v1")
    finding(node, "restart_fails", "v2/plugins/command_hashes.so")


def test_a_damaged_installation(scene):
    home, ran = scene.directory / "installed", scene.directory / "ran"
    shutil.copytree(where.build() / "plugins", home / "plugins")
    program = shutil.copy(where.program(), home)
    node = scene.node(program=program, eviction__policy="sieve", env={"LOOM_TEST_MARKER": str(ran)})
    for name in "plugins/command_hashes.so", "plugins/eviction_sieve.so", "loomcache":
        away = (home / name).rename(home / "away")
        finding(node, "restart_fails", "restart would fail")
        away.rename(home / name)
        until(lambda: all(one["level"] == "note" for one in findings(node)), lambda: report(node))
    replace(home / "plugins/eviction_sieve.so", fixture("announcing").read_bytes())
    assert finding(node, "restart_fails", "eviction_sieve.so")["level"] == "note"
    assert not ran.exists(), "the constructor of a plugin has run"


# --- new connections to the peers ---

@on(slow=(replicated, cache_mode))
def test_a_renewed_certificate_that_the_peers_would_refuse(scene, mode):
    ca = Authority(scene)
    cluster, own = mode.cluster(scene, tls__peers="on"), [ca.issue(f"node-{i + 1}") for i in range(3)]
    for i, certificate in enumerate(own):
        cluster.start(i, **certificate.options())
    first = cluster.ready().nodes[0]
    healthy(first)

    def renew(new):
        replace(own[2].key, new.key.read_bytes())
        replace(own[2].crt, new.crt.read_bytes())
    for unusable in (ca.issue("node-3", uses=["server"]), ca.issue("node-3", uses=["client"]), ca.issue("app"),
                     Authority(scene).issue("node-3")):
        renew(unusable)
        found = finding(first, "reconnect_failing", "2 connected members", "clientAuth")
        assert (found["node"], found["level"]) == ("node-3", "bad")
        renew(ca.issue("node-3"))
        healthy(first)
    assert "peer connection lost" not in first.log().partition("TLS error")[2]


def test_a_new_certificate_with_a_short_life_is_no_finding(scene):
    ca = Authority(scene)
    own = ca.issue(from_days=0, days=6)
    node = ca.node(own, tls__clients="optional")
    assert findings(node) == []
    for hours_left, level, words in (30, "warn", "within 2 days"), (12, "bad", "within 18 hours"):
        new = ca.issue(from_days=hours_left / 24 - 6, days=hours_left / 24)
        replace(own.key, new.key.read_bytes())
        replace(own.crt, new.crt.read_bytes())
        node.process.send_signal(signal.SIGHUP)
        assert finding(node, "tls_files", words)["level"] == level
