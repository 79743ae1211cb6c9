"""Finds, starts and stops the servers under test, and reads their CPU time and memory use.

Every server gets the same number of threads, memory limit and connection limit. It listens on a free port of
127.0.0.1 and is stopped by its process id. It runs in memory only, unless `sync` is "always", "interval" or "never".
"""
import os
import shutil
import socket
import subprocess
import time
import urllib.request

LIVE = []
PEERS = {  # name: (environment variable, program)
    "redis": ("REDIS_SERVER", "redis-server"),
    "valkey": ("VALKEY_SERVER", "valkey-server"),
    "valkey-1t": ("VALKEY_SERVER", "valkey-server"),
    "memcached": ("MEMCACHED", "memcached"),
    "pogocache": ("POGOCACHE", "pogocache"),
}
PROGRAMS = {**PEERS, "etcd": ("ETCD", "etcd")}  # etcd is a peer only in the measurement "cluster".
TOOLS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../build/tools")
UNPACKED = f"{TOOLS}/usr/bin"  # scripts/setup bench unpacks Debian's packages here.


def find(name):
    """Returns the path of a peer's program, or None if it is not installed."""
    variable, program = PROGRAMS[name]
    named = os.environ.get(variable)
    if named:
        return named if os.access(named, os.X_OK) else None
    from_conda = shutil.which(program, path=f"{TOOLS}/bench-{program}/bin")
    return from_conda or shutil.which(program) or shutil.which(program, path=UNPACKED)


def version(command):
    out = subprocess.run(command, capture_output=True, text=True, timeout=10, check=False)
    lines = (out.stdout + out.stderr).strip().splitlines()
    return lines[0].strip() if lines else "version unknown"


def loomcache_durable(directory, sync, metrics_port):
    return ["server.persistence_enabled=true", f"persistence.dir={os.path.join(directory, 'data')}",
            f"persistence.sync={sync}", "exporter.plugins=prometheus",
            f"exporter.prometheus.port={metrics_port}"]


def loomcache_command(options, port, threads, memory_mb, connections, durable):
    command = [os.path.join(options.build, "loomcache"), "--port", str(port)]
    sizes = {"server.threads={}": threads, "storage.max_memory={}MiB": memory_mb, "server.max_clients={}": connections}
    settings = ["server.bind=127.0.0.1", "health.port=0", "exporter.plugins=",
                *(setting.format(size) for setting, size in sizes.items() if size is not None)]
    for setting in settings + durable + options.set:
        command += ["--set", setting]
    return command


# This maps persistence.sync to appendfsync. AOF rewriting is disabled, because it would slow the peers down.
AOF = {"always": "always", "interval": "everysec", "never": "no"}


def peer_durable(sync):
    return ["--appendonly", "yes", "--appendfsync", AOF[sync], "--auto-aof-rewrite-percentage", "0"]


def peer_command(name, port, directory, threads, memory_mb, connections, sync):
    program = find(name)
    if name == "etcd":
        clients = f"http://127.0.0.1:{port}"
        return [program, "--data-dir", os.path.join(directory, "data"), "--listen-client-urls", clients,
                "--advertise-client-urls", clients, "--logger", "zap", "--log-level", "error"]
    if name == "memcached":
        command = [program, "-p", port, "-U", 0, "-l", "127.0.0.1", "-t", threads,
                   "-m", memory_mb, "-c", connections]
        return command + (["-u", "root"] if os.getuid() == 0 else [])
    if name == "pogocache":
        return [program, "-h", "127.0.0.1", "-p", port, "--threads", threads,
                "--maxmemory", f"{memory_mb}mb", "--maxconns", connections]
    command = [program, "--port", port, "--bind", "127.0.0.1", "--dir", directory, "--save", "",
               "--daemonize", "no", "--maxclients", connections,
               "--maxmemory", f"{memory_mb}mb", "--maxmemory-policy", "allkeys-lru"]
    command += peer_durable(sync) if sync else ["--appendonly", "no"]
    return command + (["--io-threads", threads] if name == "valkey" else [])


_given = set()


def reserve_port(port):
    """Returns False if the port was reserved before."""
    is_new = port not in _given
    _given.add(port)
    return is_new


def free_port():
    """Returns a free port that no earlier call has returned, because a server may need several before it binds."""
    while True:
        with socket.socket() as s:
            s.bind(("127.0.0.1", 0))
            port = s.getsockname()[1]
        if reserve_port(port):
            return port


def ask(port, *words, timeout=600):
    """Sends one command. Returns a string, integer or error reply as text; only an error keeps its type prefix."""
    words = [str(word).encode() for word in words]
    with socket.create_connection(("127.0.0.1", port), timeout) as s:
        s.settimeout(timeout)
        s.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words))
        with s.makefile("rb") as file:
            line = file.readline().strip()
            if line[:1] == b"$":
                return file.read(int(line[1:])).decode()
            if line[:1] not in (b"+", b":", b"-"):
                raise SystemExit(f"bench: {words[0].decode()}: {line[:80]!r}")
            return (line if line[:1] == b"-" else line[1:]).decode()


class Server:
    """One running server.

    `label` replaces the name in reports if a program runs several times. `settings` are LoomCache settings in
    the form section.key=value. `more` holds additional command-line arguments, and `environment` additional
    variables. `cgroup` is the directory of a cgroup to run in. For LoomCache, None in `threads`, `memory_mb` or
    `connections` keeps the default.
    """

    def __init__(self, bench, name, threads, memory_mb=4096, connections=2000, cpus=None,
                 value_bytes=64, sync=None, label=None, settings=(), port=None, more=(), wait=True,
                 environment=None, cgroup=None):
        self.name, self.port, self.metrics_port = label or name, port or free_port(), free_port()
        self.protocol = "meta" if name == "memcached" else "resp"
        self.directory = os.path.join(bench.disk if sync else bench.directory, f"{name}-{self.port}")
        os.makedirs(self.directory)
        if name == "loomcache":
            durable = loomcache_durable(self.directory, sync, self.metrics_port) if sync else []
            command = loomcache_command(bench.options, self.port, threads, memory_mb, connections,
                                        durable + list(settings))
        elif name == "baseline":
            command = [bench.baseline, self.port, threads, value_bytes]
        else:
            command = peer_command(name, self.port, self.directory, threads, memory_mb, connections,
                                   sync)
        self.command, self.cpus = [str(word) for word in [*command, *more]], cpus
        if cgroup:
            self.command = ["/bin/sh", "-c", 'echo $$ > "$0" && exec "$@"', f"{cgroup}/cgroup.procs", *self.command]
        self.environment = environment or {}
        self.start(wait=wait)

    def start(self, seconds=20, wait=True):
        """Starts or restarts the server, and returns the seconds until it replied to PING."""
        environment = {k: v for k, v in os.environ.items() if not k.startswith("LOOMCACHE_")} | self.environment
        began = time.monotonic()
        with open(os.path.join(self.directory, "out"), "wb") as out:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, cwd=self.directory,
                env=environment, start_new_session=True,
                preexec_fn=(lambda: os.sched_setaffinity(0, self.cpus)) if self.cpus else None)
        LIVE.append(self)
        if wait:
            self.await_answer(seconds)
        return time.monotonic() - began

    def await_answer(self, seconds):
        question, answer = b"*1\r\n$4\r\nPING\r\n", b"+PONG"
        if self.protocol == "meta":
            question, answer = b"version\r\n", b"VERSION"
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline and self.process.poll() is None:
            try:
                with socket.create_connection(("127.0.0.1", self.port), 2) as s:
                    s.settimeout(2)
                    s.sendall(question)
                    if s.recv(64).startswith(answer):
                        return
            except OSError:
                pass
            time.sleep(0.005)  # The server is not listening yet, or is still loading.
        self.stop()
        with open(os.path.join(self.directory, "out"), encoding="utf8", errors="replace") as f:
            tail = f.read()[-800:]
        raise SystemExit(f"bench: {self.name} did not start: {' '.join(self.command)}\n{tail}")

    def kill(self):
        """Stops the server with SIGKILL, to simulate a crash."""
        if self in LIVE:
            LIVE.remove(self)
        self.process.kill()
        self.process.wait()

    def metrics(self):
        """Returns {metric name with labels: value}, or {} if the server has no Prometheus endpoint."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics",
                                        timeout=10) as page:
                lines = page.read().decode().splitlines()
        except OSError:
            return {}
        return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1])
                for line in lines if line and not line.startswith("#")}

    def cpu_seconds(self):
        """Returns the CPU time of all threads. It reads the process's CPU clock, which has nanosecond resolution."""
        return time.clock_gettime((~self.process.pid << 3) | 2)

    def user_share(self):
        """Returns the (user, system) clock ticks. The kernel samples them, so only their ratio is used."""
        with open(f"/proc/{self.process.pid}/stat", encoding="utf8") as f:
            fields = f.read().rsplit(")", 1)[1].split()
        return int(fields[11]), int(fields[12])

    def rss_bytes(self):
        with open(f"/proc/{self.process.pid}/smaps_rollup", encoding="utf8") as f:
            for line in f:
                if line.startswith("Rss:"):
                    return int(line.split()[1]) * 1024
        raise SystemExit(f"bench: cannot read the RSS of {self.name}")

    def settled_rss_bytes(self, at_least=0.0, limit=20):
        """Returns the RSS after it has been stable for two seconds, or after `limit` seconds."""
        start = changed = time.monotonic()
        last = self.rss_bytes()
        while time.monotonic() < start + limit:
            time.sleep(0.25)
            now = self.rss_bytes()
            if abs(now - last) > 65536:
                last, changed = now, time.monotonic()
            if time.monotonic() - max(changed, start + at_least - 2) > 2:
                break
        return self.rss_bytes()

    def stop(self):
        if self in LIVE:
            LIVE.remove(self)
        if self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(8)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()


def stop_all():
    for server in list(LIVE):
        server.stop()
