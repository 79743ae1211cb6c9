"""This module runs the terminal transcripts of a Markdown page, and compares the output with the page.

docs/development/writing.md describes the format for authors. The commands of one page run in order
in one Bash process. That process has a terminal, its own working directory, and its own network,
mount and process namespaces, so a page can use the default ports and leaves no process behind.
"""
import dataclasses
import os
import pty
import re
import select
import subprocess
import time

import pytest

FENCE = re.compile(r'^```(\w+)(?: title="([^"]+)")?\n(.*?)^```$', re.M | re.S)
EXAMPLE_CLUSTER = re.compile(r"\[the example cluster\]\(([^)#]+)#([^)]+)\)")
ESCAPE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
END = re.compile(r"<<exit (\d+)>>\r?\n\Z")
NAMESPACES = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child"]
COMMAND_S = 120  # The longest time that one command may run.
SETTLE_S = 30  # The longest time for which a command is repeated until its output matches.


@dataclasses.dataclass
class Step:
    """A command with its expected output, or a file to write if file_name is set."""
    line: int
    text: str
    expected: list = dataclasses.field(default_factory=list)
    file_name: str = None


def steps(page):
    """Yields the steps of a page in order."""
    for block in FENCE.finditer(page):
        first_line = page.count("\n", 0, block.start()) + 2
        if block[2]:
            yield Step(first_line, block[3], file_name=block[2])
        elif block[1] == "console":
            yield from _commands(first_line, block[3].splitlines())


def _with_example_cluster(path):
    """Yields (page, step). A page that links to "the example cluster" begins with the steps of the linked section."""
    text = path.read_text()
    if link := EXAMPLE_CLUSTER.search(text):
        other = path.parent / link[1]
        other_text = other.read_text()
        section = re.search(rf"^## {link[2].replace('-', ' ')}\n.*?(?=^## )", other_text, re.M | re.S | re.I)
        blank_lines = "\n" * other_text.count("\n", 0, section.start())  # They preserve the line numbers.
        yield from ((other, step) for step in steps(blank_lines + section[0]))
    yield from ((path, step) for step in steps(text))


def _commands(first_line, lines):
    found = []
    for number, line in enumerate(lines, first_line):
        if found and found[-1].text.endswith(("\\", "|")) and not found[-1].expected:
            found[-1].text += "\n" + line
        elif line.startswith("$ "):
            found.append(Step(number, line[2:]))
        else:
            assert found, f"line {number}: a console block must begin with '$ '"
            found[-1].expected.append(line)
    return found


def _pattern(expected):
    """Returns a regular expression for the lines. "..." matches any text, or alone any lines."""
    def one(line):
        if line == "...":
            return r"(?:.*\n)*?"
        return ".*".join(map(re.escape, line.split("..."))) + r"\n"
    return re.compile("".join(map(one, _normalized("\n".join(expected)).splitlines())))


def _normalized(output):
    """Returns the text as a terminal shows it, without blank lines and with single spaces."""
    lines = (line.rstrip("\r").rsplit("\r", 1)[-1] for line in ESCAPE.sub("", output).split("\n"))
    return "".join(" ".join(line.split()) + "\n" for line in lines if line.strip())


class Shell:
    def __init__(self, directory, environment):
        if subprocess.run(NAMESPACES + ["true"], capture_output=True, check=False).returncode:
            pytest.skip("user namespaces are not available")
        self.directory = directory
        self.terminal, child = pty.openpty()
        self.process = subprocess.Popen(NAMESPACES + ["bash"], cwd=directory / "work", env=environment, text=True,
                                        stdin=subprocess.PIPE, stdout=child, stderr=child)
        os.close(child)
        assert self.run("ip link set lo up") == (0, "")

    def run(self, command, redirection=""):
        """Returns the exit code and the output of a command."""
        script = self.directory / "command.sh"
        script.write_text(command + "\n")
        self.process.stdin.write(f'. "{script}" </dev/null {redirection}; echo "<<exit $?>>"\n')
        self.process.stdin.flush()
        output, deadline = b"", time.monotonic() + COMMAND_S
        while not (end := END.search(text := output.decode(errors="replace"))):
            is_ready = select.select([self.terminal], [], [], max(deadline - time.monotonic(), 0))[0]
            assert is_ready, f"'{command}' did not finish within {COMMAND_S} s. It printed:\n{text}"
            output += os.read(self.terminal, 65536)
        return int(end[1]), _normalized(text[:end.start()])

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        os.close(self.terminal)


def _run_step(shell, step):
    """Returns None, or the output that did not match."""
    if step.file_name:
        code, output = shell.run(f"cat >{step.file_name} <<'END_OF_FILE'\n{step.text}END_OF_FILE")
        return output if code else None
    is_background = re.search(r"&(\s+#.*)?$", step.text)
    log = shell.directory / f"line-{step.line}.log"
    if is_background:
        shell.run(step.text, f'>"{log}" 2>&1')
    pattern = _pattern(step.expected + ["..."] * bool(is_background))
    deadline = time.monotonic() + SETTLE_S
    while True:
        code, output = (0, _normalized(log.read_text())) if is_background else shell.run(step.text)
        if pattern.fullmatch(output) and (code == 0 or step.expected):
            return None
        if time.monotonic() > deadline:
            return f"{output}(exit code {code})"
        time.sleep(0.1)


def run_page(path, directory, environment):
    """Runs the steps of a page in directory/work, and raises AssertionError at the first difference."""
    shell = Shell(directory, environment)
    try:
        for page, step in _with_example_cluster(path):
            if (output := _run_step(shell, step)) is not None:
                logs = "".join(f"\n{log.name}:\n{log.read_text()[-600:]}" for log in sorted(directory.glob("*.log")))
                raise AssertionError(f"{page.name}:{step.line}: '{step.text}' printed:\n{output}{logs}")
    finally:
        shell.close()
