"""This suite tests client libraries with every data type, and application libraries across a leader failure.

The application libraries (queues, locks, rate limiters and WebSockets) run against three nodes whose leader is killed.
The long tests need `scripts/setup libraries`, which `make test-long` runs.
"""
import contextlib
import itertools
import os
import subprocess

import pytest
import redis

from kit import node_js, programs, where
from kit.cluster import Cluster, kill_the_leader
from kit.until import until

pytestmark = pytest.mark.slow

FOLDER = where.E2E / "libraries"
N_JOBS = 3000


def program(name):
    return programs.required(name, "libraries")


def says_done(*words, **how):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=200, check=False, **how)
    assert done.returncode == 0 and done.stdout == "done\n", done.stdout + done.stderr


# ---- every type ----

def test_redis_py(scene):
    r = redis.Redis(port=scene.node().port, socket_timeout=30, decode_responses=True)
    assert [r.set("string", "v"), r.get("string"), r.setbit("bits", 9, 1), r.bitcount("bits")] == [True, "v", 0, 1]
    assert [r.hset("hash", mapping={"a": 1}), r.hincrbyfloat("hash", "a", 0.5)] == [1, 1.5]
    assert r.hgetall("hash") == dict(r.hscan_iter("hash")) == {"a": "1.5"}
    assert [r.rpush("list", *"abc"), tuple(r.blpop("list", 1))] == [3, ("list", "a")]
    assert [r.sadd("set", *"ab"), r.sadd("other", "b"), set(r.sinter("set", "other"))] == [2, 1, {"b"}]
    assert r.zadd("zset", {"a": 2.5, "b": 2}) == 2
    assert [tuple(each) for each in r.zrange("zset", 0, -1, withscores=True)] == [("b", 2), ("a", 2.5)]
    assert r.geoadd("geo", (13.361389, 38.115556, "p", 15.087269, 37.502669, "c")) == 2
    assert r.geodist("geo", "p", "c", "km") == 166.2742
    assert [r.pfadd("hll", *"aba"), r.pfcount("hll")] == [1, 2]
    assert [r.xadd("stream", {"f": "v"}, "1-1"), r.xgroup_create("stream", "g", 0)] == ["1-1", True]
    assert r.xreadgroup("g", "anna", {"stream": ">"}) == [["stream", [("1-1", {"f": "v"})]]]
    assert [r.xpending("stream", "g")["pending"], r.xack("stream", "g", "1-1")] == [1, 1]
    r.function_load("#!lua name=l\nredis.register_function('n', function(k) return redis.call('llen', k[1]) end)")
    assert r.fcall("n", 1, "list") == 2


@pytest.mark.timeout(300)
def test_ioredis_and_node_redis(scene):
    node = node_js.packages()
    for package in "ioredis-5", "redis-5", "ioredis", "redis":
        says_done(node, node_js.FOLDER / "types.mjs", package, scene.node().port)


@pytest.mark.long
def test_phpredis(scene):
    says_done(program("php"), FOLDER / "types.php", scene.node().port)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_go_redis(scene):
    debian = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": str(scene.directory / "go"),
              "CGO_ENABLED": "0"}
    says_done(program("go"), "run", FOLDER / "types.go", scene.node().port, env=os.environ | debian)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_jedis(scene):
    jars = where.SOURCE / "build" / "tools" / "jedis"
    if not jars.exists():
        pytest.skip("Jedis is not installed. Install micromamba, then run: scripts/setup libraries")
    says_done(program("java"), "-cp", f"{jars}/*", FOLDER / "Types.java", scene.node().port)


# ---- across a leader failure ----

def three_nodes(scene):
    cluster = Cluster(scene, server__threads=1, eviction__policy="none").start_all().calm()
    for node in cluster.nodes:
        until(lambda node=node: "not found" in node.wire().ask("FCALL", "none", 0), "the node to take scripts")
    return cluster


def kill_leader(cluster):
    """Kills the leader, waits until the other nodes have elected a new one, and returns the killed node's index."""
    leader = [cluster.name(i) for i in range(3)].index(cluster.status(0)["leaders"][0])
    cluster.kill(leader)
    until(lambda: isinstance(cluster.nodes[leader - 1].wire().ask("INCR", "probe"), int), "another leader")
    return leader


def end(cluster):
    assert not any("quarantine" in node.log() for node in cluster.nodes)
    cluster.stop_all()


@contextlib.contextmanager
def running(words, **how):
    with subprocess.Popen(list(map(str, words)), text=True, **how) as process:
        try:
            yield process
        finally:
            process.kill()


def work_through_a_failover(scene, library):
    node = node_js.packages(FOLDER)
    cluster = three_nodes(scene)
    with running([node, FOLDER / "work.mjs", library, N_JOBS, *(each.port for each in cluster.nodes)],
                 stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        said = list(itertools.takewhile(lambda line: line != "under way\n", process.stdout))
        assert process.poll() is None, said
        cluster.start(kill_leader(cluster))
        said = process.communicate("killed\n", timeout=200)[0]
        assert process.returncode == 0 and said.endswith(f"done {N_JOBS}\n"), said
    end(cluster.ready())


@pytest.mark.elections("1s")
@pytest.mark.long
@pytest.mark.timeout(400)
def test_bullmq(scene):
    work_through_a_failover(scene, "bullmq")


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(400)
def test_bullmq_at_surviving_nodes(scene):
    node = node_js.packages(FOLDER)
    cluster = Cluster(scene).start_all()
    with running([node, FOLDER / "work.mjs", "bullmq_once", 200, *(each.port for each in cluster.nodes[:2])],
                 stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        def resume():
            while (line := process.stdout.readline()) != "under way\n":
                # The library warns about the eviction policy.
                assert line.startswith("IMPORTANT"), line + process.communicate(timeout=20)[0]

        for _ in range(8):
            kill_the_leader(cluster, resume)
        said = process.communicate("enough\n", timeout=200)[0]
        assert process.returncode == 0 and said.endswith("done 200\n"), said
    end(cluster)


@pytest.mark.elections("1s")
@pytest.mark.long
@pytest.mark.timeout(400)
def test_socket_io(scene):
    work_through_a_failover(scene, "socketio")


@pytest.mark.elections("1s")
@pytest.mark.long
@pytest.mark.timeout(400)
def test_redlock(scene):
    work_through_a_failover(scene, "redlock")


@pytest.mark.elections("1s")
@pytest.mark.long
@pytest.mark.timeout(400)
def test_rate_limiter(scene):
    work_through_a_failover(scene, "limiter")


@pytest.mark.elections("1s")
@pytest.mark.long
@pytest.mark.timeout(400)
def test_sidekiq(scene):
    """Sidekiq fetches a job with BRPOP and loses it if the reply is lost. Each thread may lose at most one job."""
    cluster, n_threads, jobs = three_nodes(scene), 4, FOLDER / "jobs.rb"
    at = [os.environ | {"REDIS_URL": f"redis://127.0.0.1:{node.port}/0"} for node in cluster.nodes]

    def enqueue(i, first, last):
        subprocess.run([program("ruby"), jobs, str(first), str(last)], env=at[i], check=True, timeout=200)

    def n_done(i):
        said = cluster.nodes[i].wire().ask("SCARD", "done")
        return said if isinstance(said, int) else 0

    enqueue(0, 0, N_JOBS)
    with contextlib.ExitStack() as stack:
        log = stack.enter_context(open(scene.directory / "sidekiq.log", "w", encoding="utf-8"))
        workers = [stack.enter_context(running([program("sidekiq"), "-r", jobs, "-c", n_threads], env=env, stdout=log,
                                               stderr=log, cwd=scene.directory)) for env in at]
        # Sidekiq exits if its server is down while it starts.
        until(lambda: cluster.nodes[0].wire().ask("SCARD", "processes") == len(workers), "all workers to start", 120)
        until(lambda: n_done(0) >= N_JOBS // 10, "the first jobs", 120)
        dead = kill_leader(cluster)
        enqueue(dead - 1, N_JOBS, N_JOBS + 500)
        cluster.start(dead)
        cluster.ready()
        until(lambda: n_done(dead) >= N_JOBS + 500 - 3 * n_threads, "the other jobs", 200)
        for worker in workers[:dead] + workers[dead + 1:]:
            worker.terminate()
            assert worker.wait(60) == 0
        enqueue(dead, -99, 0)  # These jobs are for the worker whose node was killed.
        until(lambda: all(cluster.nodes[dead].wire().ask("SMISMEMBER", "done", *range(-99, 0))), "its jobs", 120)
    end(cluster)
