"""These tests check the documentation site that `make docs` builds."""
import functools
import html.parser
import http.server
import json
import subprocess
import threading
import urllib.parse

import pytest

from kit import programs
from kit.browser import Browser
from kit.where import SOURCE

pytestmark = pytest.mark.slow
DOCS = SOURCE / "docs"
# {the path of a page in the site: its Markdown}
PAGES = {str(path.relative_to(DOCS).with_suffix(".html")).replace("README", "index"): path.read_text("utf-8")
         for path in DOCS.rglob("*.md")}


class Page(html.parser.HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.anchors, self.links, self.loads, self.navigation = set(), set(), set(), set()
        self.feed(path.read_text("utf-8"))

    def handle_starttag(self, tag, attrs):
        attributes = dict(attrs)
        self.anchors.add(attributes.get("id"))
        if address := attributes.get("href") or attributes.get("src"):
            (self.links if tag == "a" else self.loads).add(address)
            if "md-nav__link" in attributes.get("class", ""):
                self.navigation.add(address)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    subprocess.run([programs.required("mkdocs"), "build", "--site-dir", directory], cwd=SOURCE, check=True)
    return directory


def broken_addresses(site, pages):
    for name, page in pages.items():
        for address in page.links | page.loads:
            target = urllib.parse.urlsplit(urllib.parse.urljoin(name, address))
            if target.scheme or target.netloc:
                if address in page.loads:
                    yield f"{name} loads {address} from another host"
            elif not (site / target.path).is_file():
                yield f"{name} links to the missing file {address}"
            elif target.fragment and urllib.parse.unquote(target.fragment) not in pages[target.path].anchors:
                yield f"{name} links to the missing anchor {address}"


def test_every_page_is_linked_and_indexed(site):
    pages = {name: Page(site / name) for name in PAGES}
    unlisted = sorted(PAGES.keys() - pages["index.html"].navigation)
    assert not unlisted, "list these pages in docs/README.md"
    assert list(broken_addresses(site, pages)) == []
    index = json.loads((site / "search/search_index.json").read_text("utf-8"))
    indexed = {entry["location"].split("#")[0] for entry in index["docs"] if entry["text"]}
    assert sorted(PAGES.keys() - indexed) == []


@pytest.fixture
def origin(site):
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=site)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def browser():
    opened = Browser()
    opened.emulate()
    yield opened
    opened.close()


@pytest.mark.long
def test_diagrams_and_search_work_without_other_hosts(origin, browser):
    """The browser resolves no host name, so it logs an error for any file from another host."""
    for name, text in PAGES.items():
        if n_diagrams := text.count("```mermaid"):
            browser.driver.get(f"{origin}/{name}")
            drawn = ".diagram svg[aria-roledescription]:not([aria-roledescription=error])"
            browser.wait(lambda: len(browser.texts(drawn)) == n_diagrams, f"the diagrams of {name}")
    browser.driver.get(f"{origin}/index.html?q=backup")
    browser.see(".md-search-result__link[href*='guides/backup-restore.html']")
    assert [entry["message"] for entry in browser.driver.get_log("browser") if entry["level"] == "SEVERE"] == []
