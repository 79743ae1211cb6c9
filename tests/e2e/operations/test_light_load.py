"""This suite tests that a request to a lightly loaded node causes no avoidable work in the kernel."""
import pathlib

from kit.until import until

N_REQUESTS = 1000


def field(path, name):
    return int(path.read_text().split(f"{name}:")[1].split()[0])


def test_a_request_needs_no_timer_no_file_call_and_no_second_thread(scene):
    node = scene.node(server__threads=1, storage__expire_interval="1min")
    threads = list(pathlib.Path(f"/proc/{node.process.pid}/task").iterdir())
    io, = (thread for thread in threads if (thread / "comm").read_text() == "io 0\n")

    def counts():
        """The kernel counts read() and write(), also of an eventfd, but not recvfrom() and sendto()."""
        return (field(io / "io", "syscr") + field(io / "io", "syscw"),
                sum(field(thread / "status", "voluntary_ctxt_switches") for thread in threads if thread != io))

    def is_cheap():
        before = counts()
        for _ in range(N_REQUESTS // 2):
            assert wire.ask("SET", "key", "value") == "OK" and wire.ask("GET", "key") == b"value"
        return all(after - n < N_REQUESTS / 4 for after, n in zip(counts(), before))

    def waits_without_timeout():
        """The timeout is the fourth argument of epoll_wait() and epoll_pwait()."""
        words = (io / "syscall").read_text().split()
        return len(words) > 4 and words[4].endswith("ffffffff")

    with node.wire() as wire:
        until(is_cheap, "requests without read(), write() and wake-ups of other threads")
        until(waits_without_timeout, "the I/O thread to wait without a timeout")
