"""Extracts the shell commands from a page in docs/guides, so that tests can run them as written."""
import pathlib
import re

GUIDES = pathlib.Path(__file__).resolve().parents[2] / "docs" / "guides"


def commands(page, heading):
    """Returns the commands in the ```sh blocks of the section `## heading`, one string per command.
    A line that ends with a backslash is joined with the next line."""
    section = re.search(rf"^## {re.escape(heading)}$\n(.*?)(?=^## |\Z)", (GUIDES / page).read_text(), re.M | re.S)
    if section is None:
        raise AssertionError(f"{page} has no heading '{heading}'")
    script = "".join(re.findall(r"^```sh\n(.*?)^```$", section[1], re.M | re.S))
    return [line for line in re.sub(r"\\\n\s*", "", script).splitlines() if line]
