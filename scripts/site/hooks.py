"""MkDocs calls these functions while it builds the site. mkdocs.yml has the other settings."""
import pathlib
import re

from mkdocs.structure.files import File
from mkdocs.utils import get_relative_url

HERE = pathlib.Path(__file__).resolve().parent
ASSETS = {"site.css": HERE, "mermaid.tiny.js": HERE / "node_modules/@mermaid-js/tiny/dist"}
LINK = re.compile(r"\]\(([\w./-]+\.md)(?:#[^)]*)?\)")
ROW_TITLE = re.compile(r"\| ([^[|]+) \|")


def section_entries(lines, seen):
    """Yields the linked pages. A table row that begins with plain text becomes a subsection."""
    for line in lines:
        pages = [page for page in dict.fromkeys(LINK.findall(line)) if page not in seen]
        seen.update(pages)
        title = ROW_TITLE.match(line)
        yield from [{title[1]: pages}] if title and pages else pages


def on_config(config):
    """Makes a section of the navigation from each heading of docs/README.md."""
    docs, seen = pathlib.Path(config["docs_dir"]), set()
    config["nav"] = [{"Home": "README.md"}]
    for section in (docs / "README.md").read_text("utf-8").split("\n## ")[1:]:
        title, *lines = section.splitlines()
        if entries := list(section_entries(lines, seen)):
            config["nav"].append({title: entries})
    return config


def on_files(files, config):
    for file in list(files):
        if file.src_uri.startswith("man/"):
            files.remove(file)
    for name, directory in ASSETS.items():
        file = File(f"assets/{name}", "", config["site_dir"], use_directory_urls=False)
        file.abs_src_path = str(directory / name)
        files.append(file)
    return files


def on_page_content(html, page, **_):
    # Unlike GitHub, Python-Markdown keeps the backslash of an escaped bar in the code in a table.
    html = re.sub(r"<td\b.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)
    if '<div class="diagram">' in html:  # The script is large, so the other pages do not load it.
        html += (f'<script src="{get_relative_url("assets/mermaid.tiny.js", page.url)}"></script>'
                 '<script>mermaid.run({querySelector: ".diagram"})</script>')
    return html
