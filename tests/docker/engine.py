"""This module provides a Docker engine for tests: the running one, or else a private one (see the script daemon).

A private engine has its own state, socket, bridges and addresses. It does not modify packet filter rules; published
ports go through Docker's proxy. It is removed completely by close() or when this process exits. Without filter rules,
containers cannot reach the outside, so builds use the host's network.
"""
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time

SOURCE = pathlib.Path(__file__).resolve().parents[2]
TOOLS = SOURCE / "build" / "tools"
START_S = 40


class NoEngine(Exception):
    """No Docker engine is available. The message gives the reason."""


def _quiet(*command):
    return subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                          check=False).returncode == 0


def _libraries():
    """Returns the variables with which unpacked tools find their libraries. iptables needs its own directory."""
    named = {}
    for path in (TOOLS / "usr" / "lib").glob("*/xtables"):
        named = {"LD_LIBRARY_PATH": str(path.parent), "XTABLES_LIBDIR": str(path)}
    return named


class Engine:
    """Once an Engine is constructed, `docker` works in the environment of this process."""

    def __init__(self):
        self.process = self.directory = self.log = None
        self.is_own = not (find_tool("docker") and _quiet("docker", "version"))
        if self.is_own:
            try:
                self._start()
            except BaseException:
                self.close()
                raise
        given = os.environ.get("LOOMCACHE_DOCKER_BUILD")  # An existing engine may need these build options.
        self.build_options = ["--network", "host"] if self.is_own else (given or "").split()

    def _start(self):
        if os.geteuid() != 0:
            raise NoEngine("no engine answers, and starting one needs root")
        if not shutil.which("ip"):
            raise NoEngine("no engine answers, and starting one needs the program ip (iproute2)")
        if not find_tool("dockerd"):
            raise NoEngine("no engine answers, and dockerd is not installed. Run: scripts/setup docker")
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="loom-docker."))
        self.log = tempfile.TemporaryFile()  # pylint: disable=consider-using-with
        self.process = subprocess.Popen(  # pylint: disable=consider-using-with
            [pathlib.Path(__file__).parent / "daemon", self.directory], stdin=subprocess.PIPE,
            stdout=self.log, stderr=self.log, start_new_session=True,
            env={**os.environ, **_libraries()})
        os.environ["DOCKER_HOST"] = f"unix://{self.directory}/sock"
        end = time.monotonic() + START_S
        while not _quiet("docker", "version"):
            if self.process.poll() is not None or time.monotonic() > end:
                raise NoEngine(f"dockerd does not start here: {self._last_words()}")
            time.sleep(0.1)
        self._try_out()

    def _try_out(self):
        """Checks that a container can run, because a sandbox may allow the engine to start but not its containers."""
        program = self.directory / "true"
        (self.directory / "true.c").write_text("int main(void) { return 0; }\n")
        for command in (["cc", "-static", "-o", program, f"{program}.c"],
                        ["tar", "-C", self.directory, "-cf", f"{program}.tar", "true"],
                        ["docker", "import", f"{program}.tar", "loom-trial"],
                        ["docker", "network", "create", "loom-trial"],
                        ["docker", "run", "--rm", "--network", "loom-trial", "loom-trial", "/true"],
                        ["docker", "network", "rm", "loom-trial"]):
            done = subprocess.run(["timeout", "60", *command], stdout=subprocess.DEVNULL,
                                  stderr=subprocess.PIPE, text=True, check=False)
            if done.returncode != 0:
                raise NoEngine("dockerd starts, but containers do not run here: "
                               + " ".join(done.stderr.split()[-40:]))

    def _last_words(self):
        self.log.seek(0)
        lines = self.log.read().decode(errors="replace").splitlines()
        return " ".join([line for line in lines if "level=info" not in line][-1:])

    def close(self):
        if self.process is not None:
            self.process.stdin.close()  # This makes the daemon script exit.
            try:
                self.process.wait(60)
            except subprocess.TimeoutExpired:
                os.killpg(self.process.pid, signal.SIGKILL)  # The kernel then ends its children.
                self.process.wait()
            self.process = None
        if self.directory is not None:
            shutil.rmtree(self.directory, ignore_errors=True)
            os.environ.pop("DOCKER_HOST", None)
            self.directory = None


def find_tool(name):
    """Adds what `scripts/setup docker` has unpacked to the PATH of this process, and looks for a program."""
    directories = f":/usr/sbin:/sbin:{TOOLS}/usr/sbin:{TOOLS}/usr/bin"
    if directories not in os.environ["PATH"]:
        os.environ["PATH"] += directories
    debootstrap = TOOLS / "usr/share/debootstrap"
    if not pathlib.Path("/usr/share/debootstrap").exists() and debootstrap.exists():
        os.environ["DEBOOTSTRAP_DIR"] = str(debootstrap)
    return shutil.which(name)


def compose():
    """Returns (command, environment) for Compose: docker-compose, or else the plugin of the installed client."""
    if find_tool("docker-compose"):
        return "docker-compose", {**os.environ, "PYTHONPATH": str(TOOLS / "usr/lib/python3/dist-packages")}
    assert _quiet("docker", "compose", "version"), "Compose is not installed. Run: scripts/setup docker"
    return "docker compose", dict(os.environ)


def base_image(suite):
    """Ensures that debian:<suite>-slim exists, by pulling or bootstrapping it if necessary."""
    tag = f"debian:{suite}-slim"
    if _quiet("docker", "image", "inspect", tag):
        return
    made = subprocess.run([pathlib.Path(__file__).parent / "base-image", suite], check=False)
    if made.returncode != 0 and not _quiet("docker", "pull", tag):
        raise NoEngine(f"there is no image {tag}, and it can be neither bootstrapped nor pulled")
