"""The seat map as its `start.sh` runs it. With SCREENSHOTS=FOLDER, the test saves pictures of the page there."""

import base64
import json
import os
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest
from nodes import PATIENCE, Cluster, until
from playwright.sync_api import expect

EXAMPLE = Path(__file__).parents[2] / "fsm-guest/examples/seat-map"
PORTS = 8

pytestmark = pytest.mark.not_through("tls", "proxy", reason="the example starts its own cluster")


def are_free(first):
    try:
        with ExitStack() as stack:
            for port in range(first, first + PORTS):
                stack.enter_context(socket.create_server(("127.0.0.1", port)))
        return True
    except OSError:
        return False


def until_slow(what, condition, pause=time.sleep):
    """For what includes a compilation, or the leeway of a token."""
    deadline = time.monotonic() + 8 * PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"never happened: {what}"
        pause(0.5)


class App:
    def __init__(self, folder):
        # Below the range from which the system assigns ports.
        self.port = next(filter(are_free, range(20_000, 30_000, PORTS)))
        self.url, self.issuer = (f"http://127.0.0.1:{self.port + it}" for it in (0, 1))
        self.nodes, self.log = {1, 2, 3}, folder / "log"
        self.shell = Cluster(folder, size=0).shell
        environment = Cluster(folder, size=0).environment() | {"TOKEN_SECONDS": "10"}
        # npm may need the proxy, unlike the programs that talk to each other.
        environment |= {
            f"npm_config_{name.lower()}": value for name, value in os.environ.items() if name.lower() == "https_proxy"
        }
        with self.log.open("w") as output:
            self.process = subprocess.Popen(
                [EXAMPLE / "start.sh", str(self.port)], stdout=output, stderr=output, env=environment
            )

    def has_printed(self, text):
        assert self.process.poll() is None, self.log.read_text()
        return text in self.log.read_text()

    @property
    def folder(self):
        return Path(self.log.read_text().split("process ids are in ")[1].splitlines()[0])

    def signal(self, name, number):
        os.kill(int((self.folder / f"{name}.pid").read_text()), number)

    def send(self, path, token=None, **arguments):
        """The status and the body. A path of the service is called with the arguments."""
        body = json.dumps(arguments).encode() if path.startswith(("commands/", "queries/")) else None
        url = f"http://127.0.0.1:{self.port + 2 * min(self.nodes)}/{'machines/seat-map/' if body else ''}{path}"
        request = urllib.request.Request(url, body, {"Authorization": f"Bearer {token}"} if token else {})
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    def kill_leader(self):
        root = (self.folder / "env").read_text().split("RKV_TOKEN=")[1].strip()
        leader = until("a leader", lambda: [it["id"] for it in self.send("servers", root)[1] if it["leader"]])[0]
        self.signal(f"node-{leader}", signal.SIGKILL)
        self.nodes.remove(leader)


@pytest.fixture
def app(tmp_path):
    app = App(tmp_path)
    try:
        until_slow("the page is served", lambda: app.has_printed("open http"))
        yield app
    finally:
        app.process.terminate()
        assert app.process.wait(PATIENCE) == 0, app.log.read_text()
    assert not app.folder.exists()
    until("all programs have stopped", lambda: are_free(app.port))


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def sign_in(page, name):
    button(page, "Sign in").click()
    page.get_by_label("Name", exact=True).fill(name)
    button(page, "Continue").click()
    expect(button(page, "Sign out")).to_be_visible()
    expect(page.get_by_role("status")).to_have_text("Live")


def token_of(page):
    stored = """async () => {
        const result = (request) => new Promise((resolve) => { request.onsuccess = () => resolve(request.result); });
        const database = await result(indexedDB.open("keyval-store"));
        return (await result(database.transaction("keyval").objectStore("keyval").getAll()))[0];
    }"""
    return json.loads(page.evaluate(stored))["access_token"]


def key_of(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))["kid"]


def book(page, seat, others):
    button(page, f"{seat} free").click()
    for other in others:
        expect(button(other, f"{seat} held")).to_be_disabled()
    button(page, f"Buy {seat}").click()
    expect(button(page, f"{seat} yours")).to_be_visible()
    for other in others:
        expect(button(other, f"{seat} sold")).to_be_disabled()


def save(page, name):
    if folder := os.environ.get("SCREENSHOTS"):
        page.screenshot(path=Path(folder) / f"seat-map-{name}.png", full_page=True, animations="disabled")


def test_a_page_loads_with_an_expired_token_and_saves_in_order_through_a_leader_kill(app, console):
    # An address of the same origin that runs no script.
    page, elsewhere = console.page, f"{app.url}/tsconfig.json"

    def wait(seconds):
        page.wait_for_timeout(1000 * seconds)

    def load_with_expired_token():
        page.goto(elsewhere)
        token = token_of(page)
        until_slow("the token expires", lambda: app.send("queries/mine", token)[0] == 401, wait)
        page.goto(app.url)

    page.goto(app.url)
    sign_in(page, "ann")
    book(page, "B2", [])
    load_with_expired_token()
    field = page.get_by_label("Name on ticket B2")
    expect(field).to_be_visible()
    # The provider ends the session if it sees a refresh token twice.
    renewals = [it.post_data for it in console.requests if "grant_type=refresh_token" in (it.post_data or "")]
    assert renewals and len(set(renewals)) == len(renewals)

    saved = []
    page.on("response", lambda it: it.status == 200 and it.url.endswith("/name") and saved.append(it.request))
    field.evaluate("it => { for (let n = 1; n <= 200; n++) { it.focus(); it.value = n; it.blur(); } }")
    until_slow("the saves begin", lambda: saved, lambda _: wait(0.01))
    app.kill_leader()
    until_slow("all saves are answered", lambda: len(saved) >= 200, wait)
    assert [it.post_data_json["guest"] for it in saved] == [str(it) for it in range(1, 201)]
    until_slow("the last one is stored", lambda: "'200'" in str(app.send("queries/mine", token_of(page))), wait)

    refusal = {"status": 400, "json": {"error": "invalid_grant"}, "headers": {"access-control-allow-origin": "*"}}
    page.goto(elsewhere)
    console.context.route(f"{app.issuer}/token", lambda route: route.fulfill(**refusal))
    load_with_expired_token()
    expect(button(page, "Sign in")).to_be_visible()
    expect(button(page, "B2 sold")).to_be_visible()
    console.context.close()
    console.faults[:] = [it for it in console.faults if not it.startswith("WebSocket connection to")]


def test_two_people_book_seats_through_failures_and_keep_their_tickets_private(app, consoles):
    profiles = [consoles(), consoles(), consoles(viewport={"width": 420, "height": 900})]
    ann, bob, visitor = pages = [it.page for it in profiles]
    sent, received = {}, []

    def note_socket(opened):
        if opened.url.endswith("/live"):
            frames = sent[opened] = []
            opened.on("framesent", lambda text: frames.append(json.loads(text)["type"]))
            opened.on("framereceived", lambda text: received.append(text))

    def wait(seconds):
        ann.wait_for_timeout(1000 * seconds)

    def check_privacy():
        status, mine = app.send("queries/mine", token_of(bob))
        assert status == 200 and {it["owner"] for it in mine} == {"app:bob"}, mine
        for command, more in {"name": {"guest": "Bob"}, "release": {}, "buy": {}}.items():
            status, body = app.send(f"commands/{command}", token_of(bob), seat="B2", **more)
            assert (status, body["failure"]["code"], body["data"]) == (422, 12, {"seat": "B2"})
        assert app.send("queries/mine")[0] == app.send("commands/hold", seat="A1")[0] == 401
        assert app.send("queries/mail_backlog", token_of(bob))[0] == 403
        assert received and not any("Secret" in it or "app:ann" in it for it in received)
        expect(ann.get_by_label("Name on ticket B2")).to_have_value("Secret Guest")

    def both_book(row):
        book(ann, f"{row}7", [bob, visitor])
        book(bob, f"{row}8", [ann, visitor])
        check_privacy()

    bob.on("websocket", note_socket)
    for page in pages:
        page.goto(app.url)
        expect(button(page, "Q16 free")).to_be_visible()
    button(visitor, "A1 free").click()
    expect(visitor.get_by_role("alert")).to_have_text("Sign in to choose a seat.")
    sign_in(ann, "ann")
    sign_in(bob, "bob")
    expect(button(bob, "Q16 free")).to_be_visible()
    frames = list(sent.values())[-1]
    assert frames.count("subscribe") - frames.count("unsubscribe") == 20

    book(ann, "B2", [bob, visitor])
    expect(ann.get_by_text("Mailed", exact=True)).to_be_visible()
    assert app.log.read_text().count('mail to "ann@example.com"') == 1
    ann.get_by_label("Name on ticket B2").fill("Secret Guest")
    ann.keyboard.press("Enter")
    until_slow("the name is stored", lambda: "Secret" in str(app.send("queries/mine", token_of(ann))), wait)
    both_book("C")

    app.kill_leader()
    both_book("D")

    # Without the provider, ann's token runs out.
    profiles[0].context.route(f"{app.issuer}/token", lambda route: route.abort())
    until_slow("the token expires", lambda: app.send("queries/mine", token_of(ann))[0] == 401, wait)
    expect(ann.get_by_role("status")).to_have_text("Reconnecting")
    book(bob, "E1", [visitor])
    profiles[0].context.unroute(f"{app.issuer}/token")
    expect(button(ann, "E1 sold")).to_be_visible()
    both_book("E")

    old = key_of(token_of(ann))
    app.signal("provider", signal.SIGUSR2)
    until_slow("tokens have the new key", lambda: old not in map(key_of, map(token_of, (ann, bob))), wait)
    both_book("F")

    # The new version counts otherwise, although no row has changed.
    source = (EXAMPLE / "seat-map.ts").read_text()
    changed = source.replace("db.all(bookings).count()", "db.all(bookings).count() + 100")
    assert changed != source
    (app.log.parent / "next.ts").write_text(changed)
    app.shell(f"source {app.folder}/env; rkv machine ship seat-map next.ts --yes --unchecked --timeout 4m")
    for page in pages:
        expect(page.get_by_text("162 of 272 seats are free")).to_be_visible()
    both_book("G")

    # A page that was open all the time has lost no sale, and a new one loads them all.
    sold = ["G8", "G7", "F8", "F7", "E8", "E7", "E1", "D8", "D7", "C8", "C7", "B2"]
    expect(ann.get_by_role("region", name="Latest sales").locator("b")).to_have_text(sold)
    visitor.reload()
    for count in 5, 10:
        expect(visitor.get_by_role("region", name="Latest sales").locator("b")).to_have_text(sold[:count])
        button(visitor, "Show earlier sales").click()
    expect(visitor.get_by_role("region", name="Latest sales").locator("b")).to_have_text(sold)

    tabs = [profiles[0].context.new_page() for _ in range(9)]
    for tab in tabs:
        tab.goto(app.url)
        expect(button(tab, "Sign out")).to_be_visible()
    book(bob, "H3", [ann, *tabs])
    button(tabs[-1], "J9 free").click()
    for tab in ann, *tabs:
        expect(button(tab, "J9 chosen")).to_be_visible()
    for name, page in {"ann": ann, "bob": bob, "visitor": visitor}.items():
        save(page, name)

    button(bob, "Sign out").click()
    expect(button(bob, "H3 sold")).to_be_visible()
    for profile in profiles:
        profile.context.close()
        # The browser reports each attempt to reach the dead node.
        profile.faults[:] = [it for it in profile.faults if not it.startswith("WebSocket connection to")]
