"""This module drives the web console in headless Chromium.

The console redraws its pages while a test looks at them. The methods therefore take CSS selectors instead of elements,
and wait until they succeed.
"""
import base64
import contextlib
import json
import os
import shutil
import tempfile

import pytest

from kit import programs
from kit.scene import free_port
from kit.until import until

LIMIT_S = 60
LAPTOP, PHONE = (1366, 800), (390, 800)
# These are the key codes of WebDriver.
TAB, ENTER, SHIFT, ESCAPE, END = "\ue004", "\ue007", "\ue008", "\ue00c", "\ue010"
ARGUMENTS = (
    "--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars", "--no-proxy-server",
    "--no-sandbox",  # The sandbox does not start as root or in a container. The browser opens only our own pages.
    "--disable-background-networking", "--disable-component-update", "--disable-extensions", "--disable-crash-reporter",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)
# A node may reply 503 during an election, and 408 if the browser is short of CPU time. Chromium cancels its requests
# when any network interface of the machine changes. The console tries again in all these cases.
ALWAYS_EXPECTED = ("status of 503", "status of 408", "net::ERR_NETWORK_CHANGED")

_shared = None


class Browser:
    def __init__(self):
        chromium, chromedriver = programs.required("chromium"), programs.required("chromedriver")
        try:
            from selenium import webdriver
            from selenium.webdriver.chrome.service import Service
        except ImportError:
            pytest.skip("python3-selenium is not installed. Run: scripts/setup ci")
        self.home = tempfile.mkdtemp(prefix="loomcache-browser-")
        self.origin = None
        options = webdriver.ChromeOptions()
        options.binary_location = chromium
        options.ignore_local_proxy_environment_variables()
        options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        options.add_experimental_option("prefs", {"credentials_enable_service": False,
                                                  "profile.password_manager_leak_detection": False})
        for argument in ARGUMENTS:
            options.add_argument(argument)
        service = Service(chromedriver, port=free_port(), env={**os.environ, "HOME": self.home, "TMPDIR": self.home})
        self.driver = webdriver.Chrome(service=service, options=options)

    def close(self):
        try:
            self.driver.quit()
        finally:
            shutil.rmtree(self.home, ignore_errors=True)

    def reset(self):
        """Leaves the console, and forgets its messages and requests."""
        self.driver.get("about:blank")
        for log in "browser", "performance":
            self.driver.get_log(log)

    def emulate(self, size=LAPTOP, theme="light", scale=1):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
            "width": size[0], "height": size[1], "deviceScaleFactor": scale, "mobile": False})
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {
            "features": [{"name": "prefers-color-scheme", "value": theme}]})

    def add_headers(self, headers):
        self.driver.execute_cdp_cmd("Network.setExtraHTTPHeaders", {"headers": headers})

    def open(self, node, page=""):
        self.origin = f"http://127.0.0.1:{node.health_port}"
        self.driver.get(f"{self.origin}/ui/#/{page}")

    def go(self, page):
        """Follows a link within the console. The console has drawn the new page when this returns."""
        self.driver.execute_async_script("""
            const [hash, done] = arguments;
            if (location.hash === hash) return done();
            addEventListener("hashchange", () => setTimeout(done), { once: true });
            location.hash = hash;""", f"#/{page}")

    # --- looking ---

    def run(self, script, *arguments):
        return self.driver.execute_script(script, *arguments)

    def texts(self, selector):
        return self.run("return [...document.querySelectorAll(arguments[0])].map((e) => e.textContent)", selector)

    def wait(self, condition, description):
        try:
            return until(condition, description, LIMIT_S)
        except AssertionError as error:
            shown = " ".join(self.run("return document.body.innerText").split())
            raise AssertionError(f"{error}. The page shows: {shown[:1000]}") from None

    def see(self, selector, text=""):
        """Waits for an element that matches the selector and contains the text."""
        self.wait(lambda: any(text in found for found in self.texts(selector)), f"{selector} with {text!r}")

    def see_no(self, selector):
        self.wait(lambda: not self.texts(selector), f"{selector} to disappear")

    def has_focus(self, selector):
        return self.run("return document.activeElement.matches(arguments[0])", selector)

    def screenshot(self, **how):
        return base64.b64decode(self.driver.execute_cdp_cmd("Page.captureScreenshot", how)["data"])

    # --- acting ---

    def click(self, selector, until_seen):
        """Clicks an element until the selector until_seen matches. A click misses if a refresh moves its target."""
        from selenium.common import exceptions as errors

        def has_effect():
            if self.texts(until_seen):
                return True
            with contextlib.suppress(errors.NoSuchElementException, errors.StaleElementReferenceException,
                                     errors.ElementClickInterceptedException, errors.ElementNotInteractableException):
                self.driver.find_element("css selector", selector).click()
            return False
        self.wait(has_effect, f"a click on {selector} to show {until_seen}")

    def type(self, text):
        """Sends text, which may include the constants TAB, ENTER and ESCAPE, to the focused element."""
        from selenium.webdriver import ActionChains
        ActionChains(self.driver).send_keys(text).perform()

    def tab_to(self, selector, limit=80):
        """Presses Tab or Shift+Tab until the element has the focus."""
        from selenium.webdriver import ActionChains
        self.see(selector)
        for _ in range(limit):
            if self.has_focus(selector):
                return
            if self.run("""return document.activeElement.compareDocumentPosition(document.querySelector(arguments[0]))
                                  & Node.DOCUMENT_POSITION_PRECEDING""", selector):
                ActionChains(self.driver).key_down(SHIFT).send_keys(TAB).key_up(SHIFT).perform()
            else:
                self.type(TAB)
        raise AssertionError(f"{limit} presses of the tab key did not reach {selector}")

    # --- checking ---

    def check(self, *expected):
        """Asserts that the console logged no error or warning but the expected, and contacted only its own node.

        Chromium logs uncaught exceptions, violations of the content security policy, and failed requests.
        """
        problems = [entry["message"] for entry in self.driver.get_log("browser")
                    if entry["level"] in ("SEVERE", "WARNING")
                    and not any(text in entry["message"] for text in expected + ALWAYS_EXPECTED)]
        assert not problems, problems
        events = [json.loads(entry["message"])["message"] for entry in self.driver.get_log("performance")]
        urls = {event["params"]["request"]["url"] for event in events if event["method"] == "Network.requestWillBeSent"}
        assert urls, "Chromium recorded no request"
        # Chromium draws the controls of some form fields from data: addresses.
        foreign = [url for url in urls if not url.startswith((f"{self.origin}/ui/", "data:"))]
        assert not foreign, foreign


def close_shared():
    global _shared
    browser, _shared = _shared, None
    if browser is not None:
        browser.close()


def _release_shared():
    try:
        _shared.reset()
    except Exception:  # pylint: disable=broad-except
        with contextlib.suppress(Exception):  # The next test starts a new browser.
            close_shared()


def shared(scene):
    """Returns the browser of the running suite, with a blank page and its default settings."""
    global _shared
    if _shared is None:
        _shared = Browser()
    scene.cleanups.append(_release_shared)
    _shared.reset()
    _shared.emulate()
    _shared.add_headers({})
    return _shared
