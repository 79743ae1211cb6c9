"""This suite tests ACL users on one node: their permissions, their sources, and that passwords are never disclosed."""
import hashlib
import signal
import socket
import subprocess

import pytest
import redis

from kit import where
from kit.cluster import Cluster
from kit.durable import Durable
from kit.login import NO_KEY, WRONG, login
from kit.until import until
from kit.wire import Refused, command


def setuser(wire, name, rules):
    assert (said := wire.ask("ACL", "SETUSER", name, *rules.split())) == "OK", said


def both_kinds(scene):
    return scene.node(), Durable(scene).start()


def test_commands_keys_and_databases(scene):
    for node in both_kinds(scene):
        admin = node.wire()
        setuser(admin, "app", "on >x ~app:* %R~shared:* db=0,2 +@all -@dangerous +sort (+set ~log:* db=0)")
        app = login(node, "app")
        assert app.ask("ACL", "WHOAMI") == b"app" and b" user=app " in admin.ask("CLIENT", "LIST", "USER", "app")
        # Permission errors stay in order among the replies to commands that go through the WAL.
        app.send(command("SET", "app:1", 1) + command("SET", "shared:1", 1) + command("INCR", "app:1")
                 + command("GET", "log:1") + command("SET", "log:1", 1) + command("GET", "shared:1"))
        assert [app.reply() for _ in range(6)] == ["OK", NO_KEY, 2, NO_KEY, "OK", None]
        assert app.ask("KEYS", "*") == "NOPERM User app has no permissions to run the 'keys' command"
        assert app.ask("SELECT", 1) == app.ask("MOVE", "app:1", 1) == "NOPERM No permissions to access database"
        assert app.ask("RPUSH", "app:l", 1) == 1 and "denied" in app.ask("SORT", "app:l", "GET", "secret*")
        assert app.ask("SORT", "app:l", "STORE", "app:m", "STORE", "other") == NO_KEY
        assert app.ask("MIGRATE", "localhost", 1, "other", 0, 1).startswith("NOPERM")
        setuser(admin, "app", "-incr -eval")
        assert "'incr'" in app.ask("LOOM.ONCE", "token", "INCR", "app:1")
        assert app.ask("LOOM.ONCE", "token", "SET", "other", 1) == NO_KEY
        assert "internal command" in admin.ask("LOOM.USERS", "SET", 0, 0, 0, "x") == admin.ask("LOOM.USERS", "GET", 1)
        assert app.ask("RESET") == "RESET" and app.ask("ACL", "WHOAMI") == b"default"
        assert admin.info()["acl_access_denied_db"] == 2


def test_scripts_and_transactions_command_by_command(scene):
    for node in both_kinds(scene):
        admin = node.wire()
        setuser(admin, "app", "on nopass ~app:* +@all -del db=0")
        app = login(node, "app")
        for words, why in ((("set", "other", 1), "access a key"), (("del", "app:1"), "'del'"),
                           (("publish", "c", 1), "a channel"), (("select", 1), "database")):
            said = app.ask("EVAL", "return redis.call(unpack(ARGV))", 0, *words)
            assert said.startswith("ERR ACL failure in script") and why in said, said
            assert app.ask("EVAL", "return redis.acl_check_cmd(unpack(ARGV))", 0, *words) is None
        assert app.ask("EVAL", "return redis.acl_check_cmd('get', 'app:1')", 0) == 1
        assert b"lua" in admin.ask("ACL", "LOG", 1)[0]
        for words in (["MULTI"], ["SET", "app:1", 1], ["INCR", "app:1"], ["ECHO", 1],
                      ["EVAL", "return redis.call('set', 'other', 1)", 0]):
            assert app.ask(*words) in ("OK", "QUEUED")
        setuser(admin, "app", "-incr -echo")
        done = app.ask("EXEC")
        assert done[0] == "OK" and "rules changed" in done[1] == done[2] and "ACL failure" in done[3], done
        assert admin.ask("MGET", "app:1", "other") == [b"1", None]
        assert [app.ask("MULTI"), app.ask("GET", "other")] == ["OK", NO_KEY] and "EXECABORT" in app.ask("EXEC")


def test_connections_follow_their_users(scene):
    node = scene.node()
    admin = node.wire()
    for name in "abcd":
        setuser(admin, name, "on nopass ~* &* +@all")
    loses, keeps, monitor, blocked, deleted = (login(node, name) for name in "aabcd")
    assert loses.ask("SUBSCRIBE", "secret")[2] == keeps.ask("SUBSCRIBE", "news:1")[2] == 1
    assert monitor.ask("MONITOR") == "OK"
    blocked.send(command("BLPOP", "list", 0))
    until(lambda: admin.info()["blocked_clients"] == 1, "the client to block")
    setuser(admin, "a", "resetchannels &news:*")
    setuser(admin, "b", "-monitor")
    setuser(admin, "c", "resetkeys")
    assert admin.ask("PUBLISH", "secret", 1) == 0 and admin.ask("PUBLISH", "news:1", 1) == 1
    assert loses.is_closed() and monitor.is_closed() and keeps.reply()[0] == b"message"
    assert admin.ask("RPUSH", "list", 1) == 1 and blocked.reply() == NO_KEY and admin.ask("LLEN", "list") == 1
    assert login(node, "d").ask("ACL", "DELUSER", "d", "nobody") == 1 and deleted.is_closed()
    assert admin.ask("CLIENT", "KILL", "USER", "c") == 1 and blocked.is_closed()


def test_requirepass_is_the_password_of_the_default_user(scene):
    node = scene.node(server__requirepass="one", server__enable_protected_configs="local")
    admin = login(node, "default", "one")
    assert hashlib.sha256(b"one").hexdigest().encode() in admin.ask("ACL", "LIST")[0]
    setuser(admin, "default", "-keys")
    assert admin.ask("CONFIG", "SET", "requirepass", "two") == "OK" and node.wire().ask("AUTH", "one") == WRONG
    assert "NOPERM" in login(node, "default", "two").ask("KEYS", "*")
    assert admin.ask("CONFIG", "SET", "requirepass", "a\0b") == "OK" and node.wire().ask("AUTH", "a") == WRONG
    assert admin.ask("CONFIG", "GET", "requirepass")[1].decode() == "sha256:" + hashlib.sha256(b"a\0b").hexdigest()
    setuser(admin, "default", ">two")  # A CONFIG SET that is rolled back must not remove a password.
    assert "failed" in admin.ask("CONFIG", "SET", "requirepass", "", "log.file", scene.directory / "no" / "such")
    assert [node.wire().ask("AUTH", each) for each in ("two", "a\0b", "")] == ["OK", "OK", WRONG]
    setuser(admin, "default", "off")
    assert node.wire().ask("AUTH", "two") == WRONG and node.wire().ask("PING").startswith("NOAUTH")


def test_the_acl_file_and_the_ini(scene):
    file = scene.file("users.acl", "# ours\nuser app on >x ~* +get\n\nuser gone on nopass +ping\n")
    ini = scene.file("node.ini", "[users]\nroot = on >x ~* &* +@all\n")
    node = scene.node(ini, acl__file=file, server__bind="*")
    assert node.wire().ask("PING").startswith("NOAUTH") and node.wire().ask("AUTH", "default", "") == WRONG
    root, app, gone = (login(node, name) for name in ("root", "app", "gone"))
    assert "[users]" in root.ask("ACL", "SETUSER", "root", "off") == root.ask("ACL", "DELUSER", "root")
    assert "other machines" in root.ask("ACL", "SETUSER", "default", "on")
    file.write_text("user app on >x ~* +set\nuser bad on hunter2\n")
    assert root.ask("ACL", "LOAD") == f"ERR {file}:2: rule 2: Syntax error; no user was changed"
    assert gone.ask("PING") == "PONG"
    file.write_text("user app on >x ~* +set\n")
    assert root.ask("ACL", "LOAD") == "OK" and app.ask("SET", "k", 1) == "OK" and gone.is_closed()
    setuser(root, "new", "on >x (+get ~k)")
    assert root.ask("ACL", "SAVE") == "OK" and len(file.read_text().splitlines()) == 2
    ini.write_text("[users]\nother = on >x +ping\n")
    node.process.send_signal(signal.SIGHUP)
    assert root.is_closed() and login(node, "other").ask("PING") == "PONG"
    assert login(scene.node(acl__file=file), "new").ask("GET", "k") is None
    for options, why in (({"users__a": "on hunter2"}, "rule 2"), ({"users__a": "+nosuch"}, "Unknown command"),
                         ({"acl__file": "absent"}, "absent"), ({"acl__file": file, "users__app": "on"}, "Duplicate"),
                         ({"users__default": "on nopass", "server__bind": "*"}, "other machines")):
        refused = scene.node(wait=False, **options)
        assert refused.ended() != 0 and why in refused.log() and "hunter2" not in refused.log(), refused.log()


def test_users_and_what_their_scripts_did_survive(scene):
    file = scene.file("users.acl", "user app on >x ~app:* +@all\n")
    durable = Durable(scene, acl__file=file, cluster__groups=4)
    admin, app = durable.start().wire(), login(durable.node, "app")
    script = "return redis.call('set', KEYS[1], type(redis.pcall('get', 'other')))"
    setuser(admin, "early", "on >x +ping")
    assert admin.ask("SAVE") == "OK" and app.ask("EVAL", script, 1, "app:1") == "OK"
    assert [app.ask("MULTI"), app.ask("EVAL", script, 1, "app:2"), app.ask("EXEC")] == ["OK", "QUEUED", ["OK"]]
    setuser(admin, "default", ">secret")
    assert "ACL SETUSER default" in admin.ask("CONFIG", "SET", "requirepass", "other")
    before = admin.ask("ACL", "LIST")
    durable.kill()
    file.write_text("user app on >x ~* +@all\n")
    node = durable.start(wait=False)
    until(node.listens, "the port to open")
    assert node.wire().ask("CONFIG", "GET", "port").startswith(("LOADING", "NOAUTH"))
    admin = login(node.wait_ready(), "default", "secret")
    assert admin.ask("ACL", "LIST") == before and admin.ask("MGET", "app:1", "app:2") == [b"table"] * 2
    assert "ACL file ignored" in node.log()


def test_an_open_default_of_the_log_opens_no_address(scene):
    durable = Durable(scene)
    setuser(durable.start().wire(), "default", "-flushall")
    node = durable.restart(wait=False, server__bind="*", server__requirepass="secret").wait_ready()
    assert node.wire().ask("GET", "k").startswith("NOAUTH") and "server.requirepass instead" in node.log()
    assert login(node, "default", "secret").ask("GET", "k") is None


def test_no_password_is_shown_or_kept(scene):
    durable = Durable(scene, log__level="debug")
    node = durable.start()
    admin, monitor = node.wire(), node.wire()
    assert admin.ask("CONFIG", "SET", "slowlog-log-slower-than", 0) == monitor.ask("MONITOR") == "OK"
    said = [admin.ask("ACL", "SETUSER", "app", *rules) for rules in
            (["on", ">hunter2", "+@all"], ["<hunter2x"], ["(+get", ">hunter2)"], ["(>hunter2"], ["#hunter2"])]
    assert said[0] == "OK" and all(isinstance(each, Refused) for each in said[1:])
    said += [node.wire().ask(*words) for words in (["AUTH", "app", "hunter2"], ["AUTH", "app", "hunter2x"],
                                                   ["HELLO", 3, "AUTH", "app", "hunter2"])]
    said += [admin.ask(*words) for words in (["ACL", "DRYRUN", "app", "AUTH", "hunter2"], ["SLOWLOG", "GET", -1],
                                             ["ACL", "LOG"], ["ACL", "LIST"], ["ECHO", "last"])]
    while "last" not in (line := monitor.reply()):
        said.append(line)
    durable.stop()
    kept = b"".join(path.read_bytes() for path in durable.directory.rglob("*") if path.is_file())
    assert hashlib.sha256(b"hunter2").hexdigest().encode() in kept
    assert "hunter2" not in str(said) + node.log() and b"hunter2" not in kept


def test_failed_logins_wait_and_no_others(scene):
    node = scene.node(acl__login_delay="10s", users__app="on >x +ping", users__other="on >x +ping")
    admin, guesser = node.wire(), node.wire()
    assert [guesser.ask("AUTH", "app", i) for i in range(16)] == [WRONG] * 16 and admin.info()["acl_login_waits"] == 0
    waiting = node.wire()
    # Even the correct password is delayed, or the delay would reveal whether a guess is right.
    waiting.send(command("AUTH", "app", "x") + command("PING"))
    until(lambda: admin.info()["acl_login_waits"] > 1, "the attempt to be put off")
    assert [admin.ask("MULTI"), admin.ask("AUTH", "app", "x")] == ["OK", "QUEUED"]
    assert admin.ask("EXEC")[0].startswith("TRYAGAIN")
    with socket.create_connection(("127.0.0.1", node.port), 20, ("127.0.0.2", 0)) as elsewhere:
        elsewhere.sendall(command("AUTH", "app", "x"))
        assert elsewhere.recv(5) == b"+OK\r\n"
    assert login(node, "other").ask("PING") == "PONG" and not waiting.is_over()
    assert admin.ask("CONFIG", "SET", "acl.login_delay", 0) == "OK"
    assert [waiting.reply(), waiting.reply()] == ["OK", "PONG"]


def test_a_plugins_commands_take_part_by_their_row(scene):
    node = scene.node(plugins__load=where.build() / "tests" / "fixtures" / "stack.so", plugins__commands="stack",
                      users__reader="on nopass %R~s +@read", users__writer="on nopass ~s +@all -stack.all")
    reader, writer = login(node, "reader"), login(node, "writer")
    assert b"stack.push" in writer.ask("ACL", "CAT", "write") and writer.ask("STACK.PUSH", "s", 1) == 1
    assert writer.ask("STACK.PUSH", "t", 1) == NO_KEY == reader.ask("STACK.ALL", "t")
    assert reader.ask("STACK.ALL", "s") == [1] and "'stack.push'" in reader.ask("STACK.PUSH", "s", 1)
    assert "'stack.all'" in writer.ask("STACK.ALL", "s")


def test_redis_py_and_loomctl(scene):
    node = scene.node(server__requirepass="root")
    admin = redis.Redis(port=node.port, password="root")
    assert admin.acl_setuser("app", enabled=True, passwords=["+x"], keys=["app:*"], categories=["+@read"],
                             commands=["+set", "+info"])
    assert admin.acl_users() == ["app", "default"] and admin.acl_getuser("app")["enabled"]
    app = redis.Redis(port=node.port, username="app", password="x")
    assert app.set("app:1", 1) and app.get("app:1") == b"1" and len(admin.acl_genpass()) == 64
    for client, error in ((app, redis.exceptions.NoPermissionError),
                          (redis.Redis(port=node.port, username="app", password="y"), redis.RedisError)):
        try:
            client.get("other")
            raise AssertionError("it was served")
        except error:
            pass
    denied = [entry for entry in admin.acl_log() if entry["object"] != "client|setinfo"]  # redis-py 5 sends it.
    assert [entry["reason"] for entry in denied] == ["auth", "key"] and admin.acl_deluser("app") == 1
    setuser(login(node, "default", "root"), "ops", "on >y ~* +@all")
    for password, works in (("y", True), ("root", False)):
        done = subprocess.run([where.build() / "loomctl", "-p", str(node.port), "--user", "ops", "status"],
                              env={"LOOMCTL_PASSWORD": password}, capture_output=True, timeout=30, check=False)
        assert (done.returncode == 0) == works, done


@pytest.mark.needs_wal
def test_users_can_be_stored_in_the_configuration_only(scene):
    durable = Durable(scene, acl__storage="config", acl__file=scene.file("users.acl", ""))
    with durable.start().wire() as wire:
        for words in ("SETUSER", "saved"), ("SAVE",), ("SETUSER", "unsaved"):
            assert wire.ask("ACL", *words) == "OK"
    assert durable.restart().wire().ask("ACL", "USERS") == [b"default", b"saved"]
    member = Cluster(scene, acl__storage="config").start(0)
    assert member.ended() == 2 and "acl.storage = config needs a standalone node" in member.log()
