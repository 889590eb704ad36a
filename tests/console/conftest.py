"""A browser and clusters. A script error, a violation of the CSP or a dialog of the browser fails any test."""

import re
import shutil
from urllib.parse import quote

import pytest
from nodes import PATIENCE, Cluster
from playwright.sync_api import expect, sync_playwright

expect.set_options(timeout=PATIENCE * 500)


def pytest_addoption(parser):
    ways = "tls: three nodes with TLS and users. proxy: each node below a path of nginx"
    parser.addoption("--through", choices=["tls", "proxy"], help=ways)


def pytest_runtest_setup(item):
    way = item.config.getoption("through")
    for mark in item.iter_markers("not_through"):
        if way in mark.args:
            pytest.skip(mark.kwargs["reason"])


class Console:
    """One profile of the browser, with its first tab."""

    def __init__(self, browser, **options):
        self.context = browser.new_context(
            **{"viewport": {"width": 1440, "height": 900}, "ignore_https_errors": True} | options
        )
        self.context.set_default_timeout(PATIENCE * 500)
        self.faults, self.requests = [], []
        self.context.on("weberror", lambda error: self.faults.append(error.error.stack or error.error.message))
        self.context.on("console", self.note_message)
        self.context.on("dialog", self.note_dialog)
        self.context.on("request", lambda request: self.requests.append(request))
        self.context.on("response", self.note_response)
        self.page = self.context.new_page()

    def note_message(self, message):
        # The browser also reports each refusal of the API.
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            self.faults.append(message.text)

    def note_dialog(self, dialog):
        if dialog.type != "beforeunload":
            self.faults.append(f"a dialog: {dialog.message}")
        dialog.accept()

    def note_response(self, response):
        if "Basic" in response.headers.get("www-authenticate", ""):
            self.faults.append(f"{response.url} would open the dialog for a password")

    def open(self, cluster, screen="", base=None, **query):
        """Loads a screen anew, by default through a follower."""
        fragment = "&".join(f"{name}={quote(value, safe='/')}" for name, value in query.items())
        self.page.goto("about:blank")
        self.page.goto(f"{base or cluster.url(cluster.follower())}/console/#/{screen}?{fragment}")
        if cluster.needs_sign_in:
            expect(self.page.get_by_role("button", name=re.compile("^Sign (in|out)$"))).to_be_visible()
            if self.page.get_by_role("button", name="Sign in").count():
                self.sign_in("root")
        return self.page

    @property
    def dialog(self):
        return self.page.get_by_role("dialog").last

    def click(self, name):
        """A button of the dialog if one is open, else of the page."""
        scope = self.dialog if self.page.get_by_role("dialog").count() else self.page
        scope.get_by_role("button", name=name, exact=True).click()

    def fill(self, **fields):
        for name, value in fields.items():
            field = self.dialog.locator(f"[name={name}]")
            field.select_option(value) if field.evaluate("it => it.localName") == "select" else field.fill(value)

    def submit(self):
        dialog = self.dialog.element_handle()
        self.dialog.locator("[type=submit]").click()
        dialog.wait_for_element_state("hidden")

    def choose(self, button, path):
        with self.page.expect_file_chooser() as chooser:
            self.click(button)
        chooser.value.set_files(path)

    def download(self, act):
        with self.page.expect_download() as download:
            act()
        return download.value.path().read_bytes()

    def refused(self, text):
        """Submits the dialog, which stays open with this error."""
        self.dialog.locator("[type=submit]").click()
        expect(self.dialog.get_by_role("alert")).to_contain_text(text)

    def row(self, text):
        return self.page.get_by_role("option").filter(has=self.page.get_by_text(text, exact=True)).first

    def names(self):
        return self.page.locator("rkv-rows .name")

    def sign_in(self, user, password="secret"):
        self.page.get_by_label("User", exact=True).fill(user)
        self.page.get_by_label("Password").fill(password)
        self.click("Sign in")
        expect(self.page.get_by_role("button", name="Sign out")).to_be_visible()


@pytest.fixture(scope="session")
def browser():
    program = shutil.which("chromium")
    assert program, "chromium is missing: hack/setup.sh --console"
    # The name is for tests without a secure context. The browser resolves no other one, and asks no proxy.
    flags = ["--host-resolver-rules=MAP rkv-node 127.0.0.1, MAP *.* ~NOTFOUND, EXCLUDE 127.*", "--no-proxy-server"]
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=flags)


@pytest.fixture
def consoles(browser):
    made = []

    def make(**options):
        made.append(Console(browser, **options))
        return made[-1]

    yield make
    for console in made:
        console.context.close()
    assert [fault for console in made for fault in console.faults] == []


@pytest.fixture
def console(consoles):
    return consoles()


@pytest.fixture
def clusters(tmp_path_factory, pytestconfig):
    made = []

    def make(**options):
        made.append(Cluster(tmp_path_factory.mktemp("cluster"), through=pytestconfig.getoption("through"), **options))
        return made[-1]

    yield make
    for cluster in made:
        cluster.stop()
        shutil.rmtree(cluster.folder)


@pytest.fixture
def cluster(clusters):
    return clusters()


@pytest.fixture
def node(clusters):
    """A cluster of one node, unless `--through` asks for more."""
    return clusters(size=1)
