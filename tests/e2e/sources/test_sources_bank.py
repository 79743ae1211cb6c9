"""Runs a bank on PostgreSQL by write-through, and compares every reply with the audit table of the database."""
import bisect
import collections
import contextlib
import dataclasses
import itertools
import random
import shutil
import subprocess
import threading
import time

import pytest

from kit.cluster import Cluster
from kit.durable import Durable
from kit.loomctl import run, tool
from kit.postgres import Postgres
from kit.row_service import RowService
from kit.settle import settle
from kit.until import until
from kit.wire import Closed, Refused, command

N_ACCOUNTS = 3
SCHEMA = f"""
CREATE TABLE accounts (id int PRIMARY KEY, balance bigint CHECK (balance >= 0), version bigint);
INSERT INTO accounts SELECT id, 0, 0 FROM generate_series(0, {N_ACCOUNTS - 1}) id;
CREATE TABLE audit (position serial, id int, amount bigint, balance bigint);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO audit (id, amount, balance) VALUES (NEW.id, NEW.balance - OLD.balance, NEW.balance);
    RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION audit()"""
SECTION = {"plugin": "postgres", "prefix": "account:", "write": "through", "ttl": "1h", "threads": 3,
           "load": "SELECT balance FROM accounts WHERE id = $1",
           "store": "UPDATE accounts SET balance = $2, version = $3 WHERE id = $1 AND version < $3"}
SCRIPT = "local balance = redis.call('GET', KEYS[1]) + ARGV[1] redis.call('SET', KEYS[1], balance) return balance"
# The outcome of a failed operation follows from the beginning of its error.
OUTCOMES = {"IOERR source bank has rejected the write": "rejected", "UNCERTAIN": "uncertain",
            "IOERR source bank has not stored the write": "not stored",
            **dict.fromkeys(("TRYAGAIN", "CLUSTERDOWN", "LOADING", "EXECABORT", "IOERR source bank cannot load"),
                            "not executed")}


@dataclasses.dataclass
class Operation:
    how: str
    node: int
    account: int
    amount: int  # It is 0 for a read. Otherwise it is unique, and its remainder modulo 10 is the node.
    began: float
    ended: float = None
    outcome: str = "uncertain"
    reply: object = None


# Each of these functions returns the balance, an error, or None for a transaction that WATCH has aborted.
def read(wire, key, _):
    reply = wire.ask("GET", key)
    return reply if isinstance(reply, Refused) else int(reply)


def add(wire, key, amount):
    return wire.ask("INCRBY", key, amount)


def add_in_script(wire, key, amount):
    return wire.ask("EVAL", SCRIPT, 1, key, amount)


def transaction(wire, *commands):
    """Returns the last reply of the transaction."""
    for words in ("MULTI",), *commands, ("EXEC",):
        if isinstance(reply := wire.ask(*words), Refused):
            return reply
    return reply and reply[-1]


def add_in_transaction(wire, key, amount):
    return transaction(wire, ("INCRBY", key, amount - 1), ("INCR", key))


def add_after_watch(wire, key, amount):
    if (reply := wire.ask("WATCH", key)) != "OK" or isinstance(reply := read(wire, key, 0), Refused):
        return reply
    return transaction(wire, ("SET", key, reply + amount), ("INCRBY", key, 0))


def add_once(wire, key, amount):
    """Repeats the command. The second reply must agree with the first, and may settle an uncertain one."""
    words = "LOOM.ONCE", amount, "INCRBY", key, amount
    first = wire.ask(*words)
    if outcome_of(first) not in ("done", "uncertain"):
        return first
    second = wire.ask(*words)
    if outcome_of(second) in ("uncertain", "not executed"):
        return first
    assert outcome_of(first) == "uncertain" or second == first, (words, first, second)
    return second


WRITES = add, add_in_script, add_in_transaction, add_after_watch, add_once


def outcome_of(reply):
    if not isinstance(reply, Refused):
        return "aborted" if reply is None else "done"
    outcome = next((outcome for start, outcome in OUTCOMES.items() if reply.startswith(start)), None)
    assert outcome, f"unexpected error: {reply}"
    return outcome


class History:
    """History has the balances that one account has had, and the positions among them that clients have observed."""

    def __init__(self, rows, operations):
        writes = {one.amount: one for one in operations if one.amount}
        self.balances, self.stored_after = [0], [0]
        for amount, balance in rows:
            write = writes.pop(amount, None)
            assert write, f"a write was lost or stored twice: {self.balances[-3:]} is followed by {balance}"
            assert write.outcome == "uncertain" or (write.outcome, write.reply) == ("done", balance), (write, balance)
            self.balances.append(balance)
            self.stored_after.append(max(self.stored_after[-1], write.began))
        assert not [one for one in writes.values() if one.outcome == "done"], "acknowledged writes were not stored"
        positions = {balance: position for position, balance in enumerate(self.balances)}
        done = sorted((one for one in operations if one.outcome == "done"), key=lambda one: one.ended)
        assert not [one for one in done if one.reply not in positions], "the database has never had these balances"
        self.times = [0, *(one.ended for one in done)]
        self.observed = [0, *itertools.accumulate((positions[one.reply] for one in done), max)]

    def during(self, operation):
        """Returns the balances that the account may have had between the beginning and the end of an operation."""
        return self.balances[self.observed[bisect.bisect(self.times, operation.began) - 1]:
                             bisect.bisect(self.stored_after, operation.ended)]


class Bank:
    """Bank runs two clients on each node of a cluster while it is open. They stay with their node."""

    def __init__(self, scene, timeout, n=3, **options):
        self.scene, self.database = scene, Postgres(scene)
        self.database.sql(SCHEMA)
        section = {**SECTION, "connection": self.database.conninfo, "timeout": timeout}
        self.cluster = Cluster(scene, n, cluster__expect=n, persistence__sync="never", server__threads=1, **options,
                               **{f"source_DOT_bank__{key}": value for key, value in section.items()})
        self.cluster.start_all().calm()
        self.operations, self.problems, self.serial = [], [], itertools.count(1)
        self.counts = collections.Counter()  # Each client thread has its own keys: (client, outcome of a write).
        self.clients, self.over = range(2 * n), threading.Event()
        scene.cleanups.append(self.over.set)
        self.open()

    def open(self):
        self.over.clear()
        self.threads = [threading.Thread(target=self._serve, args=(client,)) for client in self.clients]
        for thread in self.threads:
            thread.start()

    def close(self):
        self.over.set()
        for thread in self.threads:
            thread.join()
        assert not self.problems, self.problems

    def _serve(self, client):
        rng = random.Random(next(self.serial))
        while not self.over.is_set():
            node = self.cluster.nodes[client // 2]
            try:
                if node is not None:
                    with node.wire() as wire:
                        while not self.over.is_set() and self._operate(client, wire, rng):
                            pass
            except TimeoutError:
                self.problems.append(f"client {client} got no reply")
            except (Closed, OSError):
                pass
            except Exception as problem:  # The main thread reports it.
                self.problems.append(problem)
            self.over.wait(.02)

    def _operate(self, client, wire, rng):
        """Returns False if the connection may be left in a transaction. Withdrawals prevail, so that many fail."""
        how = rng.choice((read, read, *WRITES))
        amount = 0 if how is read else rng.randrange(-11_000, 9_000) * 10**7 + next(self.serial) * 10 + client // 2
        one = Operation(how.__name__, client // 2, rng.randrange(N_ACCOUNTS), amount, time.monotonic())
        self.operations.append(one)
        one.reply = how(wire, f"account:{one.account}", amount)
        one.ended, one.outcome = time.monotonic(), outcome_of(one.reply)
        self.counts[client, one.outcome] += amount != 0
        return one.outcome in ("done", "rejected", "aborted")

    def proceed(self, n=3, outcomes=("done",)):
        """Waits until each client of a running node has made n more writes with these outcomes."""
        def count(client):
            return sum(self.counts[client, outcome] for outcome in outcomes)
        goals = {client: count(client) + n for client in self.clients
                 if (node := self.cluster.nodes[client // 2]) is not None and not node.is_paused}
        until(lambda: self.problems or all(count(client) >= goal for client, goal in goals.items()),
              lambda: f"{n} writes of each client after {self.operations[-8:]}", 90)
        assert not self.problems, self.problems

    def leader(self):
        """Returns the index of the node that leads the most groups."""
        name = until(lambda: collections.Counter(self.cluster.status(0)["leaders"]).most_common(1)[0][0], "a leader")
        return int(name.removeprefix("node-")) - 1

    def check(self):
        """Closes the bank, checks all operations, and returns the number of writes with each outcome."""
        self.close()
        for account in range(N_ACCOUNTS):
            operations = [one for one in self.operations if one.account == account]
            history = History(self.database.sql("SELECT amount, balance FROM audit WHERE id = %s ORDER BY position",
                                                account), operations)
            for one in operations:
                if one.outcome == "done":
                    assert one.reply in history.during(one), f"an old balance: {one}, {history.during(one)}"
                elif one.outcome == "rejected":
                    assert min(history.during(one)) + one.amount < 0, f"the account had enough money: {one}"
        return collections.Counter(one.outcome for one in self.operations if one.amount)


# ---- faults, which happen while the clients run ----

def kill_node(bank, i):
    bank.cluster.kill(i)
    bank.proceed(1)
    bank.cluster.start(i)


def pause_node(bank, i):
    """The node may hold the lock of a row, so the writes of the other nodes need not succeed meanwhile."""
    bank.cluster.pause(i)
    bank.proceed(1, ("done", "rejected", "uncertain", "not stored", "not executed"))
    bank.cluster.resume(i)


def kill_leader(bank):
    kill_node(bank, bank.leader())


def kill_follower(bank):
    kill_node(bank, (bank.leader() + 1) % 3)


def pause_leader(bank):
    pause_node(bank, bank.leader())


def pause_follower(bank):
    pause_node(bank, (bank.leader() + 1) % 3)


def transfer_leadership(bank):
    with bank.cluster.nodes[0].wire() as wire:
        wire.ask("LOOM.CLUSTER", "TRANSFER", 0, bank.cluster.name((bank.leader() + 1) % 3))


def restart_database(bank):
    bank.database.stop()
    bank.proceed(1, ("not stored", "not executed", "uncertain"))
    bank.database.start()


def crash_database(bank):
    bank.database.stop(crash=True)
    bank.database.start()


def pause_database(bank):
    bank.database.pause()
    bank.proceed(1, ("not stored", "not executed", "uncertain"))
    bank.database.resume()


def lose_commit(bank):
    """Kills the leader while the database commits the write of another node's client, which awaits the outcome."""
    leader = bank.leader()
    bank.database.sql(f"""CREATE OR REPLACE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                              PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END $$;
                          CREATE CONSTRAINT TRIGGER delay AFTER UPDATE ON accounts INITIALLY DEFERRED FOR EACH ROW
                              WHEN (mod(NEW.balance - OLD.balance - {leader}, 10) <> 0) EXECUTE FUNCTION delay()""")
    bank.database.sql("SELECT pg_advisory_lock(1)")
    until(lambda: bank.database.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"), "a commit")
    bank.cluster.kill(leader)
    bank.database.sql("SELECT pg_advisory_unlock(1)")
    bank.database.sql("DROP TRIGGER delay ON accounts")
    bank.proceed(1)
    bank.cluster.start(leader)


# ---- restores of a backup that the database has outdated ----

def back_up(bank):
    path = bank.scene.directory / f"backup-{next(bank.serial)}"
    tool("backup", path, port=bank.cluster.ports[0])
    return path


def destroy_cluster(bank):
    for i in range(len(bank.cluster.nodes)):
        bank.cluster.kill(i)
    for i in range(len(bank.cluster.nodes)):
        shutil.rmtree(bank.cluster.directory_of(i))


def restore_directory(bank):
    backup, cluster = back_up(bank), bank.cluster
    bank.proceed()
    destroy_cluster(bank)
    tool("restore", backup, cluster.directory_of(0))
    cluster.start(0)
    bank.proceed(1)
    for i in range(1, len(cluster.nodes)):
        cluster.start(i)


def restore_copies(bank):
    """Copies the directories of all members at one moment, as a snapshot of their volumes does."""
    cluster, copies = bank.cluster, bank.scene.directory / f"copies-{next(bank.serial)}"
    members = range(len(cluster.nodes))
    copies.mkdir()
    for i in members:
        cluster.pause(i)
    subprocess.run(["cp", "-r", *map(cluster.directory_of, members), copies], check=True)
    for i in members:
        cluster.resume(i)
    bank.proceed()
    destroy_cluster(bank)
    for i in members:
        (copies / cluster.name(i)).rename(cluster.directory_of(i))
    cluster.start_all()


def restore_online(bank):
    """The clients stay away, because their writes would go only to the cache while the source is off."""
    backup, port = back_up(bank), bank.cluster.ports[0]
    bank.proceed()
    bank.close()
    tool("config", "set", "source.bank.prefix", "", port=port)
    until(lambda: run("restore", backup, "--yes", port=port).returncode == 0, "the backlog to be empty")
    tool("config", "set", "source.bank.prefix", SECTION["prefix"], port=port)
    bank.open()


def run_faults(bank, faults):
    bank.proceed()
    for fault in faults:
        print(fault.__name__)
        # After a restore, the cluster survives the loss of a node only when the others have become voters.
        until(lambda: all(len(voters) == 3 for voters in bank.cluster.status(0)["voters"]), "three voters", 60)
        fault(bank)
        bank.proceed()
    outcomes = bank.check()
    assert outcomes["rejected"] and outcomes["uncertain"], outcomes


def check_turns(bank):
    """Keeps one account busy from all nodes. The leader is the first to find it free, but must not take every turn."""
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(node.wire()) for node in bank.cluster.nodes for _ in range(2)]
        for wire in wires:
            wire.send(20 * command("INCR", "account:0"))
        balances = [[wire.reply() for _ in range(20)] for wire in wires]
    assert max(some[9] for some in balances) < min(some[-1] for some in balances), balances


SHARDED = {"n": 4, "cluster__groups": 8}


@pytest.mark.parametrize("n_writes, options", [pytest.param(20, {}, id="short", marks=pytest.mark.slow),
                                               pytest.param(200, SHARDED, id="sharded", marks=pytest.mark.long)])
def test_without_faults_every_write_has_an_outcome(scene, n_writes, options):
    bank = Bank(scene, "30s", **options)
    bank.proceed(n_writes)
    outcomes = bank.check()
    assert not [one for one in bank.operations if one.outcome not in ("done", "rejected", "aborted")]
    assert outcomes["rejected"]
    assert {one.how for one in bank.operations if one.outcome == "done"} == {how.__name__ for how in (read, *WRITES)}
    check_turns(bank)


@pytest.mark.slow
@pytest.mark.elections("500ms")
def test_a_failover_a_database_crash_and_a_restore(scene):
    run_faults(Bank(scene, "10s"), (lose_commit, crash_database, restore_directory))


@pytest.mark.long
@pytest.mark.elections("500ms")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("options", [{}, SHARDED], ids=["clustered", "sharded"])
def test_all_faults(scene, options):
    faults = 2 * [kill_leader, kill_follower, pause_leader, pause_follower, transfer_leadership, restart_database,
                  crash_database, pause_database, lose_commit, restore_directory, restore_copies, restore_online]
    random.shuffle(faults)
    run_faults(Bank(scene, "1s", **options), faults)


@pytest.mark.parametrize("method", ["directory", "online", pytest.param("copy", marks=pytest.mark.long)])
def test_a_restore_does_not_store_a_write_that_was_rejected_after_the_backup(scene, method):
    service, backup, copy = RowService(scene, a="100"), scene.directory / "backup", scene.directory / "copy"
    durable = Durable(scene, **service.section(write="through"))
    with durable.start().wire() as wire:
        service.hold("a")
        wire.send(command("SET", "t:a", 70))
        service.await_request("PUT", "a")
        tool("backup", backup, port=durable.node.port)
        shutil.copytree(durable.directory, copy)
        service.statuses["PUT"] = 422
        service.release()
        assert "has rejected the write" in wire.reply()
        service.statuses.clear()
        if method == "online":
            assert wire.ask("CONFIG", "SET", "source.t.prefix", "") == "OK"
            tool("restore", backup, "--yes", port=durable.node.port)
            assert wire.ask("CONFIG", "SET", "source.t.prefix", "t:") == "OK"
    if method != "online":
        durable.kill()
        shutil.rmtree(durable.directory)
        if method == "copy":
            copy.rename(durable.directory)
            time.sleep(11)  # The node cannot distinguish a recent copy from a restart.
        else:
            tool("restore", backup, durable.directory)
        durable.start(**service.section(write="through", timeout="1s" if method == "copy" else "30s"))
    with durable.node.wire() as wire:
        settle(wire)
        assert (wire.ask("GET", "t:a"), service.rows) == (b"100", {"a": "100"})
