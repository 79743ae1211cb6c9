"""This suite tests the help of loomctl, its addresses, and its completion in real shells."""
import os
import pty
import re
import select
import subprocess

import pytest

from kit import programs, where
from kit.loomctl import ctl, rows
from kit.until import until


def test_every_way_to_ask_for_help():
    overview = ctl(None, "help")[0]
    assert overview == ctl(None, "--help")[0] == ctl(None, "-h")[0] == ctl(None, code=2)[0]
    for command in rows(None, "help"):
        words = command["name"].split()
        text = ctl(None, "help", *words)[0]
        assert text == ctl(None, *words, "-h")[0] == ctl(None, "--help", *words)[0] and command["usage"] in overview
        assert text.startswith(f"Usage: loomctl {command['usage']}") and command["examples"][0] in text, text
        listed = re.findall(r"^  (?:-\w, )?(--[\w-]+)", text, re.M)
        assert sorted(listed) == sorted(row["name"] for row in command["options"]), text
    cluster = ctl(None, "cluster", code=2)[0]
    assert cluster == ctl(None, "help", "cluster")[0] == ctl(None, "cluster", "-h")[0]
    assert "cluster remove NAME" in cluster and "backup" not in cluster, cluster
    assert "did you mean cluster remove?" in ctl(None, "help", "cluster", "remvoe", code=2)[1]


def test_one_form_of_address(scene):
    four, six = scene.node(), scene.node(server__bind="127.0.0.1,::1")
    assert four.wire().ask("SET", "k", "v") == "OK"
    copied = ctl(None, "-h", f"127.0.0.1:{four.port}", "copy", f"[::1]:{six.port}")[0]
    assert copied.endswith(f"copied to [::1]:{six.port}\n"), copied
    for words in ["-h", f"[::1]:{six.port}"], ["-h", "::1", "--port", six.port], [f"--host=localhost:{six.port}"]:
        assert rows(None, "status", *words)[0]["items"] == 1


# Each line is typed, followed by a tab. The shell must turn it into the second text.
COMPLETIONS = [("clu", "cluster"), ("cluster remo", "cluster remove"), ("help wal rep", "help wal repair"),
               ("-h [::1]:1 -a watch --json wal rep", "-h [::1]:1 -a watch --json wal repair"),
               ("cluster remove a --d", "cluster remove a --dry-run"), ("trace --d", "trace --duration"),
               ("status --d", "status --d"), ("plugin swap ev", "plugin swap eviction"),
               ("restore mon", "restore monday.loom"), ("status mon", "status mon"),
               ("--cacert mon", "--cacert monday.loom"), ("--cacert=mon", "--cacert=monday.loom")]
# Ctrl-T appends the line to a file and clears it.
BASH = r'''source <(loomctl completion bash); bind -x '"\C-t": echo "$READLINE_LINE" >>lines; READLINE_LINE=' '''
ZSH = r'''autoload -U compinit; compinit -u -D; bindkey -e; keep() { print -r -- $BUFFER >>lines; BUFFER= }
zle -N keep; bindkey '^T' keep; '''


def check_completion(scene, shell, setup):
    scene.file("monday.loom", "")
    scene.file("setup", setup + "\nPS1='ready> '\n")
    lines, screen = scene.file("lines", ""), bytearray()
    master, slave = pty.openpty()

    def shown():
        while select.select([master], [], [], 0)[0]:
            screen.extend(os.read(master, 65536))
        return screen

    environment = {"PATH": f"{where.build()}:/usr/bin:/bin", "TERM": "xterm", "HOME": str(scene.directory)}
    with subprocess.Popen(["setsid", "--ctty", *shell], stdin=slave, stdout=slave, stderr=slave, env=environment,
                          cwd=scene.directory) as process:
        try:
            os.write(master, b". ./setup\n")
            until(lambda: b"ready> " in shown(), "the prompt", 60)
            for n, (typed, expected) in enumerate(COMPLETIONS, 1):
                os.write(master, f"loomctl {typed}\t\x14".encode())
                until(lambda n=n: shown() and lines.read_text().count("\n") == n, f"the completion of {typed}", 60)
                assert lines.read_text().splitlines()[-1].strip() == f"loomctl {expected}", screen
        finally:
            process.kill()
            os.close(master)
            os.close(slave)


def test_completion_in_bash(scene):
    check_completion(scene, ["bash", "--norc", "-i"], BASH)


@pytest.mark.slow
@pytest.mark.parametrize("is_installed", [False, True])
def test_completion_in_zsh(scene, is_installed):
    scene.file("_loomctl" if is_installed else "script", ctl(None, "completion", "zsh")[0])
    setup = f"fpath+=($PWD); {ZSH}" if is_installed else f"{ZSH} source ./script"
    check_completion(scene, [programs.required("zsh"), "-f", "-i"], setup)
