"""Extracts the shell commands from a page in docs/guides, so that tests can run them as written."""
import pathlib
import re

GUIDES = pathlib.Path(__file__).resolve().parents[2] / "docs" / "guides"


def commands_in(text):
    """Returns the commands in the ```sh blocks of a text. A line that ends with a backslash is continued."""
    script = "".join(re.findall(r"^```sh\n(.*?)^```$", text, re.M | re.S))
    return [line for line in re.sub(r"\\\n\s*", "", script).splitlines() if line]


def commands(page, heading):
    """Returns the commands of the section `## heading`."""
    section = re.search(rf"^## {re.escape(heading)}$\n(.*?)(?=^## |\Z)", (GUIDES / page).read_text(), re.M | re.S)
    if section is None:
        raise AssertionError(f"{page} has no heading '{heading}'")
    return commands_in(section[1])
