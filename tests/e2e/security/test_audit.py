"""This suite tests which events the audit log records and omits, and that tampering is detected."""
import hashlib
import json
import re
import shutil
import signal
import subprocess

import pytest

from kit.audit_log import files, lines, said, wait_for
from kit.cluster import Cluster
from kit.durable import Durable
from kit.loomctl import ctl
from kit.plugins import fixture
from kit.preload import preloaded
from kit.until import until
from kit.wire import Refused, command

KEY = "a-key-of-the-audit-record"


def verify(directory, *more, code=0):
    return ctl(None, "audit", "verify", directory, *more, code=code)[0]


def pipeline(wire, n, *words):
    wire.send(command(*words) * n)
    return [wire.reply() for _ in range(n)]


def test_events_are_there_and_secrets_are_not(scene):
    directory = scene.directory / "audit"
    ini = scene.file("node.ini", "[server]\nrequirepass = hush-1\n")
    durable = Durable(scene, audit__dir=directory, audit__key="hush-" + KEY, log__level="debug",
                      plugins__load=fixture("wrong"))
    node = scene.node(ini, **durable.options)
    with node.wire() as wire:
        assert wire.ask("GET", "hush-key").startswith("NOAUTH")
        assert wire.ask("AUTH", "hush-wrong").startswith("WRONGPASS")
        assert wire.ask("AUTH", b'"\n\xff', "hush-wrong").startswith("WRONGPASS")
        assert not isinstance(wire.ask("HELLO", 2, "AUTH", "default", "hush-1"), Refused)
        wire.send(command("SET", "k", "hush-value") + command("FLUSHDB") + command("SAVE"))
        assert [wire.reply() for _ in range(3)] == ["OK"] * 3
        assert wire.ask("CONFIG", "SET", "maxclients", 77, "requirepass", "hush-2") == "OK"
        assert wire.ask("CONFIG", "SET", "eviction.wrong.secret", "hush-3") == "OK"
        assert isinstance(wire.ask("CONFIG", "SET", "hush-misplaced", "hush-4"), Refused)
        assert isinstance(wire.ask("PLUGIN", "SWAP", "eviction", "none-such", "secret", "hush-5"), Refused)
        assert wire.ask("PLUGIN", "LOAD", "eviction_fifo.so") == "OK"
        wire.ask("MIGRATE", "127.0.0.1", 1, "k", 0, 10, "AUTH", "hush-6")
        wire.ask("ACL", "SETUSER", "ada", "on", ">hush-7")
        wire.ask("ACL", "SETUSER", "ada", "<hush-8")
        assert [wire.ask(*words) for words in (["MULTI"], ["CLIENT", "UNPAUSE"], ["EXEC"])][2] == ["OK"]
        wire.ask("CONFIG", "GET", "*")
        address = "%s:%d" % wire.socket.getsockname()
    ini.write_text("[server]\nrequirepass = hush-9\nidle_timeout = 9s\n")
    node.process.send_signal(signal.SIGHUP)
    wait_for(directory, "changes", "config done server.idle_timeout = 9s")
    ctl(node, "-a", "hush-9", "backup", scene.directory / "backup")
    node.stop()
    ctl(node, "restore", scene.directory / "backup", scene.directory / "restored")
    Durable(scene, scene.directory / "restored", audit__dir=directory, audit__key="hush-" + KEY).start().stop()

    changes = said(directory, "changes")
    for once in ("command accepted flushdb of database 0", "backup accepted save", "config failed config|set: ERR",
                 "config done server.max_clients = 77", "config done eviction.wrong.secret = ***",
                 "plugin accepted plugin|swap eviction none-such", "plugin accepted plugin|load eviction_fifo.so",
                 "command accepted migrate 127.0.0.1 1", "command accepted in MULTI: client|unpause",
                 "config accepted SIGHUP", "backup accepted loom.backup|begin", "backup done restore: "):
        assert sum(text.startswith(once) for text in changes) == 1, (once, changes)
    assert changes.count("config done server.requirepass = ***") == 2 and "config|get" not in str(changes), changes
    assert "access denied get: NOAUTH" in said(directory, "unauthenticated")
    flush = next(line for line in lines(directory, "changes") if line["what"].startswith("flushdb"))
    assert (flush["user"], flush["from"], flush["client"]) == ("default", address, 1), flush
    assert [line["user"] for line in lines(directory, "unauthenticated") if line["kind"] == "login"] == ["default",
                                                                                                         '"\n\xff']
    assert [line["outcome"] for line in lines(directory, "clients") if line["kind"] == "login"] == ["accepted"] * 2
    for text in [path.read_text() for path in files(directory)] + [node.log()]:
        assert "hush" not in text, [line for line in text.splitlines() if "hush" in line]
    assert all(path.stat().st_mode & 0o027 == 0 for path in [directory, *files(directory)])
    verify(directory, "--key-file", scene.file("key", f"hush-{KEY}\n"))


def test_members_and_refused_peers(scene):
    cluster = Cluster(scene, cluster__secret="hush-1", cluster__expect=2, cluster__replicas=1)
    for i, secret in enumerate(("hush-1", "hush-1", "hush-2")):
        cluster.start(i, audit__dir=scene.directory / f"audit-{i}", cluster__secret=secret)
    directory = scene.directory / "audit-0"
    wait_for(directory, "unauthenticated",
             "member denied peer authentication failed: 'node-3' has a different cluster.secret")
    until(lambda: re.search(r"2 members in epoch \d+; node-. .* active; node-. .* active", str(said(directory))),
          "both")
    with cluster.nodes[0].wire() as wire:
        wire.ask("LOOM.CLUSTER", "DRAIN", "node-2", "on")
    wait_for(directory, "changes", "member accepted loom.cluster|drain node-2 on")
    assert "hush" not in str(lines(directory))


def test_users_their_changes_and_refusals(scene):
    directory = scene.directory / "audit"
    ini = scene.file("node.ini", "[users]\nadmin = on >hush-1 +@all\nb = on\nc = on\n")
    node = scene.node(ini, **Durable(scene, audit__dir=directory).options)
    with node.wire() as admin, node.wire() as ada:
        assert admin.ask("AUTH", "admin", "hush-1") == "OK"
        assert admin.ask("ACL", "SETUSER", "ada", "on", ">hush-2", "~own:*", "+set") == "OK"
        assert ada.ask("AUTH", "ada", "hush-2") == "OK"
        assert ada.ask("SET", "other", "hush-3").startswith("NOPERM") and ada.ask("FLUSHALL").startswith("NOPERM")
        assert admin.ask("ACL", "DELUSER", "ada") == 1
    ini.write_text("[users]\nadmin = on >hush-4 +@all\nb = on\nd = on\n")
    node.process.send_signal(signal.SIGHUP)
    wait_for(directory, "changes", "user done [users] c was removed")
    assert said(directory, "changes")[-3:-1] == ["user done [users] admin is changed", "user done [users] d is new"]
    node.stop()
    for chain, wanted in (("changes", [("admin", "accepted"), ("admin", "done")] * 2 + [(None, "done")] * 3),
                          ("clients", [("admin", "accepted"), ("ada", "accepted")] + [("ada", "denied")] * 2)):
        assert [(line.get("user"), line["outcome"]) for line in lines(directory, chain)
                if line["kind"] not in ("node", "config")] == wanted, said(directory, chain)
    assert "hush" not in str(lines(directory)) + node.log()


def record(scene, **options):
    """Writes an audit log that spans several files and two runs of the node. Returns it with its anchor."""
    directory = scene.directory / "audit"
    for _ in range(2):
        node = scene.node(**{"audit__dir": directory, "audit__file_max": "4KiB", "audit__keep": 4, **options})
        with node.wire() as wire:
            pipeline(wire, 40, "CLIENT", "UNPAUSE")
        node.stop()
    return directory, re.search(r"the final anchor is (\S+)", node.log())[1]


def seal_anew(directory):
    """Recomputes the hash chain, as any attacker with write access to the files could."""
    prev = None
    for path in files(directory, "changes"):
        sealed = []
        for line in path.read_text().splitlines():
            body = line[:line.index(',"prev":')] + f',"prev":"{prev or json.loads(line)["prev"]}"'
            prev = hashlib.sha256(body.encode()).hexdigest()
            sealed.append(f'{body},"hash":"{prev}"}}\n')
        path.write_text("".join(sealed))


def edited(scene, directory, which, edit):
    """Returns a copy of the log in which edit() has rewritten one "changes" file. None removes the file."""
    copy = scene.directory / "copy"
    shutil.rmtree(copy, ignore_errors=True)
    path = files(shutil.copytree(directory, copy), "changes")[which]
    if edit is None:
        path.unlink()
    else:
        path.write_text("".join(edit(path.read_text().splitlines(keepends=True))))
    return copy


def forged(all_):
    return [all_[0], all_[1].replace("default", "mallory"), *all_[2:]]


def test_every_edit_is_found(scene):
    directory, anchor = record(scene)
    found = [json.loads(line) for line in verify(directory, "--json", "--anchor", anchor).splitlines()]
    assert ",".join(chain["anchor"] for chain in found) == anchor
    assert (found[0]["last"], found[0]["files"]) == (84, 4) and found[0]["first"] > 1, found
    for which, edit, words in ((1, forged, ".jsonl:2: audit log digest mismatch"),
                               (1, lambda all_: all_[:3] + all_[4:], ":4: audit log sequence"),
                               (1, lambda all_: all_[:3] + all_[2:], ":4: audit log sequence"),
                               (1, lambda all_: [all_[1], all_[0], *all_[2:]], ":1: audit log sequence"),
                               (1, lambda all_: all_[:-1], ":1: audit log sequence"),
                               (1, lambda all_: all_ + ['{"what":"x"}'], "ends in the middle of a line"),
                               (1, lambda all_: all_ + ["\n"], "does not have the format of chain"),
                               (1, None, ":1: audit log sequence"), (0, None, "not removed by rotation")):
        assert words in verify(edited(scene, directory, which, edit), code=1), words
    verify(edited(scene, directory, 0, None), "--partial")
    cut = edited(scene, directory, -1, lambda all_: all_[:-1])
    assert "cannot be detected" in verify(cut) and "log truncated" in verify(cut, "--anchor", anchor, code=1)
    seal_anew(rewritten := edited(scene, directory, 1, forged))
    assert "cannot be detected" in verify(rewritten) and "rewritten" in verify(rewritten, "--anchor", anchor, code=1)
    files(directory, "clients")[0].unlink()
    assert "clients has no files or no lines" in verify(directory, code=1)
    verify(directory, "--anchor", "changes:1", code=2)


def test_with_a_key_it_cannot_be_sealed_anew(scene):
    key = scene.file("key", KEY + "\n")
    directory, _ = record(scene, audit__key_file=key)
    verify(directory, "--key-file", key)
    assert "no key was given" in verify(directory, code=1)
    assert "the key is wrong" in verify(directory, "--key-file", scene.file("other", KEY + "!"), code=1)
    seal_anew(rewritten := edited(scene, directory, 1, forged))
    assert "is not signed" in verify(rewritten, "--key-file", key, code=1)
    scene.node(audit__dir=rewritten, audit__key_file=key, audit__keep=0).stop()
    first = json.loads(files(rewritten, "changes")[-1].read_text().splitlines()[0])
    assert "chain restarted" in first["what"] and first["prev"] == "0" * 64, "the node vouches for no forgery"


def test_a_torn_line_and_a_second_node(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory)
    second = scene.node(audit__dir=directory, wait=False)
    assert second.ended() == 1 and "another node is using it" in second.log()
    node.kill()
    with open(files(directory, "changes")[0], "a", encoding="ascii") as file:
        file.write('{"time":"20')
    assert "followed by an incomplete line" in verify(directory)
    scene.node(audit__dir=directory).stop()
    assert said(directory, "changes")[1] == "node failed removed an incomplete last line of 11 bytes"
    assert "unfinished" not in verify(directory)


def limit_files(node, limit):
    """Simulates a full disk with a file size limit: one write stops within a line, and the next one fails."""
    subprocess.run(["prlimit", "--pid", str(node.process.pid), f"--fsize={limit}:"], check=True)


def test_a_full_disk_holds_nobody_up(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory, prefix=("env", "--ignore-signal=XFSZ"))
    limit_files(node, files(directory, "changes")[0].stat().st_size + 50)
    with node.wire() as wire:
        assert pipeline(wire, 2100, "CLIENT", "UNPAUSE") == ["OK"] * 2100 and wire.ask("SET", "k", "v") == "OK"
        until(lambda: node.metrics()["loomcache_audit_failing"] == 1, "the metric")
        assert node.metrics()['loomcache_audit_dropped_total{reason="full"}'] == 2100 - 2048
        status, page = node.http("/health")
        assert status == 200 and "cannot write the audit log" in page
        limit_files(node, "unlimited")
        until(lambda: wire.info("loomcache")["audit_written"] == 3 + 2048, "what has waited")
        verify(directory, "--anchor", wire.info("loomcache")["audit_anchor"])
    assert said(directory, "changes").count("node failed 52 events were dropped") == 1
    assert node.metrics()["loomcache_audit_events_total"] == 2100 and "audit" not in node.http("/health")[1]


def ask_with_a_hanging_disk(scene, **options):
    directory, switch = scene.directory / "audit", scene.directory / "hang"
    with scene.node(audit__dir=directory, env=preloaded(sync_hangs=switch), **options).wire() as wire:
        assert wire.ask("SET", "k", "v") == "OK"
        switch.touch()
        replies = [wire.ask("FLUSHALL"), wire.ask("GET", "k"), wire.ask("SWAPDB", 0, 1), wire.info()["audit_written"]]
        switch.unlink()
        wait_for(directory, "changes", "command accepted swapdb 0 1")
    return replies


def test_a_disk_that_hangs_holds_nobody_up(scene):
    assert ask_with_a_hanging_disk(scene) == ["OK", None, "OK", 3]


@pytest.mark.long
def test_required_gives_up_on_a_disk_that_hangs(scene):
    replies = ask_with_a_hanging_disk(scene, audit__required="true")
    assert replies[0].startswith("NOAUDIT") and replies[1] == b"v"


def test_required_refuses_what_it_cannot_record(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory, audit__required="true", server__requirepass="secret",
                      prefix=("env", "--ignore-signal=XFSZ"))
    with node.wire() as known, node.wire() as late:
        assert known.ask("AUTH", "secret") == "OK" and said(directory, "clients")[-1].startswith("login accepted")
        assert known.ask("FLUSHALL") == "OK" and said(directory, "changes")[-1] == "command accepted flushall"
        limit_files(node, 100)
        assert known.ask("SET", "k", "v") == "OK"
        for words in (["FLUSHALL"], ["CONFIG", "SET", "maxclients", 7], ["SHUTDOWN"]):
            assert known.ask(*words).startswith("NOAUDIT"), words
        replies = [known.ask(word) for word in ("MULTI", "FLUSHALL", "EXEC")]
        assert replies[1].startswith("NOAUDIT") and replies[2].startswith("EXECABORT")
        assert late.ask("AUTH", "secret").startswith("NOAUDIT") and late.ask("GET", "k").startswith("NOAUTH")
        assert known.ask("GET", "k") == b"v" and known.info("loomcache")["audit_refused"] == 5
        node.process.send_signal(signal.SIGHUP)
        until(lambda: known.info("loomcache")["audit_refused"] == 6, "SIGHUP to be refused")
        limit_files(node, "unlimited")
        assert "cannot be changed at run time" in known.ask("CONFIG", "SET", "audit.required", "false")
        assert late.ask("AUTH", "secret") == "OK" and late.ask("FLUSHDB") == "OK"
    assert "command denied flushall" in said(directory, "changes")
    verify(directory)
    assert scene.node(audit__required="true", wait=False).ended() == 2


def test_an_application_pushes_no_change_out(scene):
    directory = scene.directory / "audit"
    with scene.node(audit__dir=directory).wire() as wire:
        assert wire.ask("FUNCTION", "DELETE", "none").startswith("ERR") and wire.ask("SCRIPT", "FLUSH") == "OK"
        assert wire.ask("FLUSHALL") == "OK"
    wait_for(directory, "clients", "command accepted script|flush")
    wait_for(directory, "changes", "command accepted flushall")
    assert not any("function" in text or "script" in text for text in said(directory, "changes"))


def test_strangers_push_nothing_out(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory, audit__file_max="4KiB", audit__keep=1, server__requirepass="secret")
    with node.wire() as wire:
        assert wire.ask("AUTH", "secret") == "OK" and wire.ask("FLUSHALL") == "OK"
        for _ in range(4):
            with node.wire() as outsider:
                assert all(reply.startswith("NOAUTH") for reply in pipeline(outsider, 250, "FLUSHALL"))
        assert node.metrics()["loomcache_audit_events_total"] == 1002 and wire.info()["audit_dropped_flood"] > 0
    node.stop()
    assert lines(directory, "unauthenticated")[0]["seq"] > 1, "their own lines have gone"
    assert "command accepted flushall" in said(directory, "changes") and len(said(directory, "clients")) == 3
    assert len(files(directory, "unauthenticated")) == 1
    verify(directory)
