"""This suite tests that the man pages in docs/man match the programs' own help and cover every option."""
import json
import re
import shlex
import subprocess

import pytest

from kit import where

MAN = where.SOURCE / "docs" / "man"


def said(program, *words):
    return subprocess.run([where.build() / program, *words], capture_output=True, text=True,
                          check=True, timeout=60).stdout


def words_of(page):
    """Returns the text of a man page without roff escapes."""
    return (MAN / page).read_text().replace("\\-", "-").replace("\\(aq", "'").replace("\\&", "")


@pytest.mark.needs_wal
def test_pages_are_what_the_programs_say(scene):
    done = subprocess.run([where.SOURCE / "scripts" / "man-pages", where.build(), scene.directory],
                          capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr[-1000:]
    for page in ("loomcache.1", "loomcache-launcher.1", "loomctl.1", "loomcache.ini.5"):
        same = (scene.directory / page).read_text() == (MAN / page).read_text()
        assert same, f"docs/man/{page} is out of date: run scripts/man-pages build/dev"


def test_every_option_has_its_place():
    page = words_of("loomcache.ini.5")
    parts = dict(re.findall(r"^\.SH \[(.+?)\]$(.*?)(?=^\.SH )", page, re.M | re.S))
    options = [json.loads(line) for line in said("loomcache", "--describe", "--json").splitlines()]
    options = [row for row in options if row["type"] == "option"]
    assert len(options) > 50
    for row in options:
        part = parts.get(row["section"], "")
        assert f"\\fB{row['key']}\\fR = {row['default']}".rstrip() in part, row
        assert row["environment"] in part, row


def test_every_flag_and_command_has_its_place():
    for program in ("loomcache", "loomctl"):
        page = words_of(f"{program}.1")
        usage = said(program, "--help")
        for flag in set(re.findall(r"(?<![\w-])--[a-z][a-z-]+", usage)):
            assert flag in page, f"{program} {flag}"
    page = words_of("loomctl.1")
    for command in map(json.loads, said("loomctl", "help", "--json").splitlines()):
        for text in (command["usage"], *command["examples"], *(row["help"] for row in command["options"])):
            assert text in page, text


def test_the_guides_show_commands_that_exist(scene):
    """Every loomctl command line in the documentation is accepted. It is run against a closed port."""
    guides = [where.SOURCE / "README.md", *where.SOURCE.glob("docs/**/*.md"), *where.SOURCE.glob("deploy/*.md")]
    found = set()
    for guide in guides:
        # The suite `guides` runs the console blocks, so only the sh blocks need this check.
        script = "".join(re.findall(r"^```sh\n(.*?)^```$", guide.read_text(), re.M | re.S)).replace("\\\n", " ")
        found |= {(guide.name, line.strip()) for line in re.findall(
            r"^(?:\w+=\S+ )*(?:kubectl exec \S+ -- |docker exec \S+ )?loomctl ([^#|>&;\n]+)", script, re.M)}
    assert len(found) > 5, found
    scene.file("audit.key", "k" * 32)  # An example of the reference reads this file.
    for guide, line in found:
        words = shlex.split(re.sub(r"(?<!\S)(-[hp]|--host|--port) \S+", "", line))
        # The commands that work on files refuse a port.
        port = [] if "\nConnection options:" not in said("loomctl", "--help", *words) else ["-p", "1"]
        done = subprocess.run([where.build() / "loomctl", *port, *words], capture_output=True, text=True,
                              check=False, timeout=20, cwd=scene.directory, stdin=subprocess.DEVNULL)
        assert done.returncode != 2, f"{guide}: loomctl {line}: {done.stderr}"
