"""This suite gives loomcache-check one faulty plugin for each fault that it must find (tests/abi/fixtures/faulty.h)."""
import concurrent.futures
import os
import pathlib
import struct
import subprocess

import pytest

from kit import where
from kit.plugins import fixture
from kit.postgres import Postgres

OTHER_PROCESS = "a replica in another process holds different values"


def check(*words, **variables):
    return subprocess.run([where.build() / "loomcache-check", *words], text=True, capture_output=True, timeout=600,
                          check=False, env=os.environ | variables)


def expect(name, verdicts, *words, options=()):
    """Checks the fixture once with each fault. The verdict is a part of a failed check's line, or None for a pass.
    Returns the outputs."""
    def run(fault):
        done = check("--steps", "8000", *words, fixture(name), *options, FAULT=fault)
        failures = "\n".join(line for line in done.stdout.splitlines() if line.startswith("not ok"))
        verdict, output = verdicts[fault], f"{fault}: {done.stdout}{done.stderr[-2000:]}"
        assert done.returncode == (verdict is not None) and (verdict or "") in failures, output
        assert done.stdout.splitlines()[-1].startswith("1.."), output
        return done.stdout

    with concurrent.futures.ThreadPoolExecutor(3) as pool:  # Many of the checks only wait.
        return list(pool.map(run, verdicts))


@pytest.mark.timeout(300)
def test_commands():
    expect("faulty_commands", {
        "none": None, "pid": OTHER_PROCESS, "minute": OTHER_PROCESS,
        "seeded_read": "a different reply in another process",
        "read_writes": "only declares LOOM_KEY_READ changed a value", "no_change": "without loom_object_modify()",
        "decode_bounds": "SIGSEGV after decode() received a damaged chunk",
        "decode_overflow": "wrote beyond an allocation", "decode_leak": "release() did not free",
        "check_bounds": "SIGSEGV after validate()", "patch_bounds": "SIGSEGV after apply_edit()",
        "restore_bounds": "SIGSEGV after restore()", "restore_early": "restore() changed the key",
        "split_well": None,
        "split_short": "one array element for each key", "split_mixed": "does not depend on the other keys"})


@pytest.mark.slow
def test_types_that_lose_data():
    replicas = "as a read shows: encode(), decode() or apply_edit() loses data"
    correct, nondeterministic, *_ = expect("faulty_encoding", {
        "none": None, "coin": None, "encode": replicas, "decode": replicas, "apply_edit": replicas,
        "write_only": "a write has another result after a restart", "dump": "dump() or restore() loses data",
        "first_chunk": "encode() or decode() loses data", "narrow_length": "encode() or decode() loses data",
    }, "--steps", "30000")
    assert "SKIP" not in correct and "except for commands that are not deterministic: history.add" in nondeterministic


def test_a_policy_that_breaks_under_a_large_limit():
    expect("faulty_eviction", {"narrow_limit": "SIGABRT with a large limit"})


@pytest.mark.long
@pytest.mark.timeout(300)
def test_policies_that_break_when_they_grow():
    correct, *_ = expect("faulty_eviction", {
        "none": None, "narrow_count": "evict() returned no victim", "narrow_reference": "the policy does not hold",
    }, "--steps", "200000")
    expect("faulty_eviction", {"scan": "too slow as it grows"}, "--steps", "700000")
    assert "handles a million entries # SKIP not checked: --steps allowed only 110000 entries" in correct


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_only_the_full_check_has_a_million_entries():
    assert "million" not in expect("faulty_eviction", {"crash": None}, "--quick")[0]
    expect("faulty_eviction", {"crash": "million entries: killed by SIGABRT while the cache was filled"},
           "--steps", "2000000")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_bundled_policies_and_types_pass_the_full_check():
    for path in (*where.build().glob("plugins/eviction_*.so"), *where.build().glob("plugins/command_*.so")):
        done = check(path)
        assert done.returncode == 0 and "SKIP" not in done.stdout, done.stdout


def test_unknown_options():
    def verdict(*words, **variables):
        done = check("--quick", *words, **variables)
        assert "hush" not in done.stdout + done.stderr and done.returncode == ("not ok" in done.stdout)
        return next((line for line in done.stdout.splitlines() if line.startswith("not ok")), "ok")

    both, lru = fixture("faulty_node_wide"), where.build() / "plugins/eviction_lru.so"
    assert verdict(both, "registry=hush", "collector=hush") == "ok"
    assert "unknown option colector; did you mean collector?" in verdict(both, "registry=hush", "colector=hush")
    assert "unknown option x; the options are registry, collector" in verdict(both, "x=hush")
    assert "the options are registry" in verdict("--only", "discovery.faulty", both, "collector=hush")
    assert "the plugin has no options" in verdict(fixture("faulty_eviction"), "--steps=5")
    assert "did you mean registry?" in verdict(both, LOOMCACHE_DISCOVERY_FAULTY_REGISTY="hush")
    assert verdict(both, LOOMCACHE_DISCOVERY_FAULTY_REGISTRY="hush") == "ok"
    assert verdict(lru, LOOMCACHE_EVICTION_LRU_SAMPLED_SAMPLES="5") == "ok"
    for words in ("--steps", "2k"), ("--steps", "0"), ("--timeout", "-1"), ("--svg", "a.svg"):
        assert check(*words, both).returncode == 2, words


def test_a_hash_that_is_seeded_by_an_address():
    if where.sanitized():
        pytest.skip("a sanitizer has its heap at a fixed address")
    if len({subprocess.check_output(["cat", "/proc/self/maps"]) for _ in range(2)}) == 1:
        pytest.skip("addresses may be the same in every process")
    expect("faulty_commands", {"address": OTHER_PROCESS})


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_discovery():
    expect("faulty_node_wide", {
        "none": None, "thread": "thread leak", "file": "file descriptor leak", "blocks": "blocked the control thread",
        "timer": "SIGABRT in a timer", "watch": "SIGABRT in a watch", "post": "SIGABRT in a posted call",
        "refresh": "SIGABRT in refresh()", "memory": "memory leak", "peer": "an invalid peer",
        "wrong_thread": "set_peers() was called on a thread of the plugin", "exit": "exited without a message",
    }, "--only", "discovery.faulty")


@pytest.mark.slow
def test_the_first_report_of_a_discovery_plugin():
    only = "--only", "discovery.faulty"
    _, late, unreachable = expect("faulty_node_wide", {"silent": "neither set_peers() nor failed() within 5 s",
                                                       "late": None, "unreachable": None}, *only)
    assert "SKIP" not in late
    assert "its peers # SKIP not checked: the first lookup failed with the default options: no route" in unreachable
    expect("faulty_node_wide", {"unreachable": "failed with the given options: no route"}, *only,
           options=["registry=a"])
    expect("faulty_node_wide", {"silent": None}, "--quick", *only)  # A node that swaps waits for the report itself.


def test_exporters():
    expect("faulty_node_wide", {"none": None, "timer": "SIGABRT in a timer", "page": "SIGABRT in a page",
                                "old_sample": "SIGSEGV in a page", "status": "expected an HTTP status code"},
           "--only", "exporter.faulty")


@pytest.mark.slow
def test_a_start_or_a_stop_that_would_fail_the_health_probes():
    expect("faulty_node_wide", {"slow_init": "3000 ms in init()", "slow_fini": "3000 ms in fini()"}, "--quick",
           "--only", "exporter.faulty")


@pytest.mark.slow
def test_a_hang_gets_a_verdict():
    expect("faulty_node_wide", {"constructor_hangs": "loads: timed out", "hangs_without_signals": "timed out"},
           "--timeout", "1", "--only", "discovery.faulty")
    expect("faulty_commands", {"command_hangs": "timed out"}, "--timeout", "1")
    expect("faulty_eviction", {"hang": "timed out while the cache was filled"}, "--timeout", "1", "--steps", "120000")
    expect("faulty_source", {"load_hangs": "timed out"}, "--timeout", "1")
    expect("faulty_protocol", {"hangs": "timed out in parse()"}, "--timeout", "1")


@pytest.mark.slow
def test_protocols():
    correct, unknown, *_ = expect("faulty_protocol", {
        "none": None, "only_frames": None, "option": "the key database", "excess": "parse() consumed",
        "early": "called submit() and returned 0", "submits": "more than 64 times", "note": "a note has 65537 bytes",
        "any_command": "which a protocol must not use", "late_submit": "outside parse()",
        "overread": "SIGSEGV in parse()", "instance": "SIGSEGV in parse()", "state": "SIGSEGV in parse()",
        "loses_byte": "changes the commands", "impatient": "changes whether the connection is closed",
        "late_limit": "changes whether the connection is closed", "state_for_note": "changes the responses",
        "pointer": "changes the responses", "endless_line": "still waits after 64 MiB",
        "no_items": "SIGSEGV in render()", "element": "SIGSEGV in render()", "error_as_miss": "of get like a miss",
        "constant": "of own.command like a success", "oom_as_success": "the error OOM of own.command like a success"})
    assert "SKIP" not in correct and all(name in correct for name in (" get", " del", " own.command"))
    assert unknown.count("# SKIP not checked: no input led to a command") == 4


@pytest.mark.parametrize("steps", [20_000, pytest.param(2_000_000, marks=pytest.mark.long)])
@pytest.mark.timeout(300)
def test_memcached_passes(scene, steps):
    def frame(opcode, key=b"", n_extras=0, value=b""):
        body = bytes(n_extras) + key + value
        return struct.pack(">BBHB3xI12x", 0x80, opcode, len(key), n_extras, len(body)) + body

    requests = [line + b"\r\n" for line in (
        b"get a b c", b"gats 10 a b", b"set a 5 60 2\r\nhi", b"append a 0 0 1 noreply\r\n1", b"cas a 0 0 1 7\r\n1",
        b"incr a 5", b"touch a 3000000", b"delete a", b"flush_all", b"stats", b"mg a v c f s t k Oab N30 R10 T5",
        b"mg YQ== b v q", b"ms a 2 T60 F1 C3 I MA c k q\r\nhi", b"md a I T5 C3 q", b"ma a N0 J1 D2 MD v t c\r\nmn")]
    requests += [frame(0x00, b"a"), frame(0x0d, b"a"), frame(0x01, b"a", 8, b"v"), frame(0x04, b"a"), frame(0x10),
                 frame(0x05, b"a", 20), frame(0x1d, b"a", 4), frame(0x21, b"PLAIN", 0, b"\0user\0password")]
    samples = scene.file("samples", "\n".join("".join(f"\\x{byte:02x}" for byte in one) for one in requests))
    done = subprocess.run([where.build() / "loomcache-check", "--steps", str(steps), "--samples", samples,
                           where.build() / "plugins/protocol_memcached.so"],
                          text=True, capture_output=True, check=False)
    assert done.returncode == 0 and "SKIP" not in done.stdout, done.stdout
    assert all(f" mc.{name}" in done.stdout for name in ("get", "store", "arith", "touch", "delete")), done.stdout


def test_samples_of_a_protocol(scene):
    samples = scene.file("samples", "# A frame.\n\n" r"\x9c\xe1\x05\xb7\x03\x00\x00\x00\r\n\\" "\n")
    verdicts = {"only_frames": None, "endless_frame": "still waits", "announces_all": "missing_bytes too high"}
    found, *_ = expect("faulty_protocol", verdicts, "--samples", samples)
    assert "it submitted get\n" in found
    for text, message in ("a\n\\q\n", "samples:2: invalid sample"), ("", "contains no sample"):
        expect("faulty_protocol", {"none": message}, "--samples", scene.file("samples", text))


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_sources():
    expect("faulty_source", {
        "store": None,  # Without --write, store() is never called.
        "overrun": "but timeout_ms was", "shared": "different results in concurrent batches",
        "option": "the key timeout", "index": "received the index 16, but", "twice": "already reported",
        "injection": "found a row for the id \"x' OR", "nul": 'found a row for the id "1\\x00x"',
        "long_id": 'SIGABRT for the id "777', "outage": "could open the circuit breaker",
        "code": "expected a value of enum", "secret": "the secret option password", "alloc": "use malloc()",
        "file": "file descriptor leak", "worker_size": "beyond the worker_size",
        "no_absent": "load() reported no result", "load_stores": "load() called stored()",
        "thread": "flush() was called on a thread of the plugin", "no_flush": "withheld a result", "slow_flush": None,
        "narrow": "different result in a batch of 4096", "load_limit": "failed for all of 4096",
        "no_fields": "wants_fields was true", "only_fields": "wants_fields was false", "same_field": "field a twice",
        "listen_secret": "the secret option password", "idle_fails": "failed while it waited",
        "wait_overrun": "listen() took", "heartbeat_overrun": "listen() took"})


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_sources_that_write():
    correct, without_trigger, *_ = expect("faulty_source", {
        "none": None, "no_trigger": None, "deaf": "did not report the new row",
        "text": "did not return the value", "first_only": "did not return the value",
        "nul": "a write to a longer id", "version": "an older version overwrote", "tombstone": "restored a deleted row",
        "silent": "store() reported no result", "always_stored": "called stored() for a version",
        "equal": "called stored() for a version", "decimal": "not_applied() for the version 1000000000000000000",
        "double": "exactly: store() called not_applied()", "32_bits": "exactly: store() called not_applied()",
        "promise": "promised that it had not written", "store_overrun": "store() took",
        "early": "only after the commit", "store_limit": "failed for the index 1000 of 4096",
        "no_round_trip": "before it had reported the update", "quiet_deletion": "before it had reported the deletion",
    }, "--write")
    assert "SKIP" not in correct and "stored 4096 of 4096" in correct
    assert "have changed # SKIP not checked: the trigger is missing" in without_trigger


@pytest.mark.long
@pytest.mark.timeout(300)
def test_postgres_passes_twice_and_listens_only_with_triggers(scene):
    def check():
        store = ("INSERT INTO items VALUES ($1, {}) ON CONFLICT (id) DO UPDATE SET value = excluded.value,"
                 " version = excluded.version WHERE items.version < excluded.version").format
        done = subprocess.run([where.build() / "loomcache-check", "--write",
                               where.build() / "plugins/source_postgres.so",
                               f"connection={database.conninfo}", "load=SELECT value FROM items WHERE id = $1",
                               f"store={store('$2, $3')}", f"delete={store('NULL, $2')}"],
                              text=True, capture_output=True, check=False)
        assert done.returncode == 0, done.stdout
        return done.stdout
    database = Postgres(scene)
    database.sql("CREATE TABLE items (id text PRIMARY KEY, value text, version bigint);"
                 "INSERT INTO items VALUES ('1', 'one', 0)")
    assert "have changed # SKIP" in check()
    database.sql("""CREATE FUNCTION notify() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                        PERFORM pg_notify(TG_ARGV[0], coalesce(NEW.id, OLD.id, '')); RETURN NULL;
                    END $$;
                    CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON items
                        FOR EACH ROW EXECUTE FUNCTION notify('loomcache_check');
                    CREATE TRIGGER emptied AFTER TRUNCATE ON items EXECUTE FUNCTION notify('loomcache_check')""")
    assert "SKIP" not in (output := check()), output


def test_a_source_that_leaks_from_malloc():
    if where.sanitized() or b"mallctl" not in pathlib.Path(where.build(), "loomcache-check").read_bytes():
        pytest.skip("only jemalloc counts the allocations")
    expect("faulty_source", {"malloc": "bytes from malloc() are still allocated"})
