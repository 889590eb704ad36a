"""Data stays text, users see what they may, and the console works wherever a node is reached."""

import json
import random
from urllib.parse import urlsplit

import pytest
from nodes import module, until
from playwright.sync_api import expect

OWN_WAY = pytest.mark.not_through("tls", "proxy", reason="has its own way to the node")
MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>\"'"


def test_keys_and_values_stay_text_and_reach_no_other_route(cluster, console):
    cluster.api("POST", "/users/x", "secret")
    keys = {
        MARKUP: MARKUP,
        "../users/x": "../users/x",
        "a?b#c&d=%2e+": "a?b#c&d=%2e+",
        "gpj.\u202eexe\n": "gpj.\\u202eexe\\n",
        b"\xff/..": "\\xff/..",
    }
    cluster.put(dict.fromkeys(keys, f"{MARKUP}\u202e\x1b"))
    page = console.open(cluster, "keys", search="<script>", **{"in": "values"})
    for key, shown in keys.items():
        console.row(shown).click()
        expect(page.get_by_role("heading", name=shown, exact=True)).to_be_visible()
        expect(page.get_by_role("group", name="Format of the value")).to_be_visible()
        console.click("Text")
        expect(page.get_by_role("group", name="Value", exact=True)).to_have_text(f"{MARKUP}\\u202e\\u001b")
        console.click("Delete")
        console.submit()
        assert cluster.item(key) is None
    paths = {urlsplit(it.url).path.removeprefix("/rkv") for it in console.requests if it.resource_type == "fetch"}
    assert paths - {"/login", "/tokens"} == {"/auth", "/whoami", "/stats", "/servers", "/keys", "/txn"}
    assert "x" in [user["name"] for user in cluster.api("GET", "/users")]


def test_names_of_users_reach_no_other_route(cluster, console):
    cluster.api("POST", "/roles/shop")
    cluster.rkv("user", "add", "..:secret", "--role", "shop")
    console.open(cluster, "access")
    console.click("Take the role shop from ..")
    console.click("Take role")
    expect(console.dialog.get_by_role("alert")).to_contain_text("Use rkv")
    assert "shop" in [role["name"] for role in cluster.api("GET", "/roles")]


def test_events_and_logs_stay_text(cluster, console):
    cluster.rkv("machine", "add", "ledger", module("rkv-example-ledger"))
    page = console.open(cluster, "machines", name="ledger", tab="events")
    until(
        "it listens",
        lambda: page.get_by_text("Listening").count()
        and any("/events" in it.url and it.response() for it in console.requests),
    )
    cluster.rkv("machine", "call", "ledger", "--raw", '{"open":{"account":"<script>alert(1)</script>"}}')
    expect(page.get_by_role("cell", name="<script>alert(1)</script>", exact=True)).to_be_visible()

    # No example logs what it is sent.
    page.route(
        "**/log?*",
        lambda route: route.fulfill(json=[{"id": 1, "time_ms": 0, "level": "error", "module": "0", "text": MARKUP}]),
        times=1,
    )
    page.get_by_role("link", name="Log", exact=True).click()
    expect(page.get_by_role("cell", name=MARKUP, exact=True)).to_be_visible()

    cluster.rkv("machine", "add", "faulty", module("rkv-faulty"))
    cluster.send("POST", "/machines/faulty/query", "panic", node=3)
    console.open(cluster, "machines", base=cluster.url(2), name="faulty", tab="log", node="3")
    expect(page.get_by_role("table", name="Log")).to_contain_text("panic")


def test_a_limited_user_sees_its_ranges_and_a_sign_out_ends_all(cluster, console):
    cluster.put({"app/a": "1", "app/b": "2", "config/mine": "3", "config/other": "4", "private": "5"})
    cluster.require_users()
    for line in [
        "role add app",
        "role grant app readwrite app/*",
        "role grant app read config/mine",
        "user add ann:secret --role app",
    ]:
        cluster.rkv(*line.split())
    page = console.open(cluster, "keys")
    page.get_by_label("User").fill("ann")
    page.get_by_label("Password").fill("wrong")
    console.click("Sign in")
    expect(page.get_by_role("alert")).to_have_text("The user or the password is wrong.")
    console.sign_in("ann")
    expect(console.names()).to_have_text(["app/", "config/"])
    console.row("config/").click()
    expect(console.names()).to_have_text(["mine"])
    console.row("mine").click()
    expect(page.get_by_role("button", name="Edit")).to_have_attribute("title", "Needs the right to write config/mine")
    page.get_by_role("link", name="Cluster").click()
    expect(page.get_by_role("button", name="Remove node 1")).to_be_disabled()

    other = console.context.new_page()
    other.goto(page.url.split("#")[0] + "#/keys?prefix=app/")
    expect(other.locator("rkv-rows .name")).to_have_text(["a", "b"])

    def listeners():
        texts = [cluster.send("GET", "/metrics", node=node)[1].decode() for node in cluster.processes]
        return sum(
            int(line.split()[1])
            for text in texts
            for line in text.splitlines()
            if line.startswith("rkv_http_event_listeners ")
        )

    def tokens():
        return [it["name"] for it in cluster.api("GET", "/tokens") if it["name"].startswith("console-")]

    until("it watches", lambda: listeners() == 1)
    assert len(tokens()) == 1 and console.context.cookies() == []
    console.click("Sign out")
    expect(other.get_by_text("You have signed out.")).to_be_visible()
    until("the stream ends", lambda: listeners() == 0)
    assert tokens() == [] and other.evaluate("sessionStorage.length") == 0

    console.sign_in("ann")
    cluster.rkv("role", "revoke", "app", "readwrite", "app/*")
    expect(other.get_by_text("You may not read these keys")).to_be_visible()
    cluster.rkv("user", "rm", "ann")
    expect(page.get_by_text("Your sign-in has expired or was revoked.")).to_be_visible()


def test_ten_tabs_share_six_connections(cluster, console):
    cluster.put({"first": "x"})
    tabs = [console.open(cluster, "keys")]
    for _ in range(9):
        tabs.append(console.context.new_page())
        tabs[-1].goto(tabs[0].url)
        expect(tabs[-1].locator("rkv-rows .name")).to_have_text(["first"])
    console.click("New key")
    console.fill(key="second")
    console.submit()
    for tab in tabs:
        expect(tab.locator("rkv-rows .name")).to_have_text(["first", "second"])


@OWN_WAY
def test_a_secure_cluster(clusters, consoles):
    cluster = clusters(secure=True)
    files, base = cluster.folder / "node-1/client", cluster.url(2)
    console = consoles()
    console.open(cluster, base=base)
    console.sign_in("root", (files / "root.password").read_text().strip())
    console.click("Add a node")
    token = cluster.rkv("token", "add", "root", "tests").strip()
    for way in ("rkv", "curl"):
        line = console.dialog.locator(f"[data-what='the {way} command'] pre").text_content()
        assert cluster.host.encode() in cluster.shell(line, RKV_TOKEN=token, RKV_CERT="", RKV_KEY="")
    console.submit()
    cluster.add(join=console.dialog.locator("pre").text_content())
    console.click("Done")
    expect(console.page.get_by_text("4 nodes")).to_be_visible()

    certified = consoles(
        client_certificates=[{"origin": base, "certPath": files / "root.crt", "keyPath": files / "root.key"}]
    )
    page = certified.open(cluster, base=base)
    certified.click("root: show rights")
    expect(page.get_by_role("dialog")).to_contain_text("certificate")


def write_through(console, cluster, base):
    console.page.goto(f"{base}/")
    console.sign_in("root")
    console.page.get_by_role("link", name="Keys").click()
    console.click("New key")
    console.fill(key="a/b", value="c")
    console.dialog.get_by_text("As a command").click()
    console.click("Copy the curl command")
    expect(console.dialog.get_by_text("Copied", exact=True)).to_be_visible()
    console.submit()
    cluster.put({"a/live": "x"})
    expect(console.names()).to_have_text(["b", "live"])


@OWN_WAY
def test_plain_http_by_name(clusters, console):
    cluster = clusters(host="127.0.0.1")
    cluster.require_users()
    write_through(console, cluster, cluster.url(cluster.follower()).replace("127.0.0.1", "rkv-node"))
    assert (
        console.page.evaluate("[isSecureContext, Boolean(crypto.subtle), Boolean(navigator.clipboard)]") == [False] * 3
    )


@OWN_WAY
def test_below_a_path_behind_nginx(cluster, consoles):
    cluster.require_users()
    proxy = cluster.add_proxy(cluster.follower())
    console = consoles(permissions=["clipboard-write"])
    write_through(console, cluster, proxy.url)
    console.click("New key")
    console.fill(key="a/c", value="d")
    line = console.dialog.locator("[data-what='the rkv command'] pre").text_content()
    cluster.shell(line, RKV_ENDPOINTS="")
    assert cluster.value("a/c") == b"d"
    console.page.goto(f"{proxy.origin}/wrong/")
    expect(console.page.get_by_text("proxy_set_header Host $http_host;")).to_be_visible()


def test_the_parsers_of_the_page_keep_every_byte(clusters, console):
    """Random input, with a seed. Python is the reference for JSON."""
    cluster = clusters(size=1)
    page = console.open(cluster, base=cluster.url(1))
    pick = random.Random(47)

    def value(depth):
        kinds = [
            lambda: pick.randint(-(10**25), 10**25),
            lambda: "".join(pick.choices('a "\\{}[],:\nü', k=4)),
            lambda: None,
        ]
        kinds += [
            lambda: [value(depth - 1) for _ in range(pick.randrange(3))],
            lambda: {str(kinds[1]()): value(depth - 1) for _ in range(pick.randrange(3))},
        ] * depth
        return pick.choice(kinds)()

    documents = [[value(3)] for _ in range(300)]
    texts = [json.dumps(it, ensure_ascii=False) for it in documents]
    indented = page.evaluate("async texts => texts.map((await import('./lib/formats.js')).indented)", texts)
    assert indented == [json.dumps(it, ensure_ascii=False, indent=2) for it in documents]

    samples = [
        "".join(pick.choices("\0\x01\x02\x08\n\n\r\x12ab%/\xc3\xbc\xff", k=pick.randrange(12))) for _ in range(3000)
    ]
    wrong = page.evaluate(
        """async (samples) => {
            const { fromText, percent, shown, unpercent } = await import("./lib/bytes.js");
            const { hexText, parseHex, protobuf } = await import("./lib/formats.js");
            const { diff } = await import("./lib/diff.js");
            const { lineOf, parseLines } = await import("./screens/keys/lines.js");
            if (new Set(samples.map(shown)).size !== new Set(samples).size) return ["two keys look the same"];
            return samples.filter((bytes, at) => {
                protobuf(bytes);
                const [old, now] = [bytes, samples.at(at - 1)].map((it) => it.replace(/[^\\nab]/g, "\\n"));
                const side = (left) => diff(old, now).filter(([sign]) => sign !== left).map(([, line]) => line).join("\\n");
                const [line] = parseLines(fromText(lineOf({ key: `k${bytes}`, value: bytes })));
                const kept = [unpercent(percent(bytes)), parseHex(hexText(bytes)), line.value, line.key.slice(1)];
                return kept.some((it) => it !== bytes) || side("+") !== old || side("-") !== now;
            });
        }""",
        samples,
    )
    assert wrong == []
    fields = page.evaluate(
        "async it => (await import('./lib/formats.js')).protobuf(it)", "\x08\x96\x01\x12\x04\n\x02hi"
    )
    assert fields == '1: 150\n2: {\n  1: "hi"\n}'
