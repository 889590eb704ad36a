"""The failures of machines with their replays, and who keeps the cluster busy."""

import json
import os
import re
import socket
import time
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from nodes import module, until
from playwright.sync_api import expect
from test_actions import Ways
from test_safety import MARKUP
from test_screens import WCAG, visit

SERVICE = """import { command, query, service, t, table } from "rkv";

const stock = table("stock", { row: { item: t.string, count: t.u32 }, key: ["item"] });

export default service({
  name: "shop",
  tables: [stock],
  commands: {
    add: command({ item: t.string }, t.u32, (tx, { item }) => {
      const count = (tx.get(stock, item)?.count ?? 0) + 1;
      console.log(`adding ${item}`);
      tx.put(stock, { item, count });
      if (count > 1) throw new RangeError(`no room for ${item}`);
      return count;
    }),
  },
  queries: {
    price: query({ item: t.string }, t.u32, (_, { item }) => {
      throw new TypeError(`no price for ${item}`);
    }),
  },
});
"""

RULE = """import { rule } from "rkv";

export default rule((change) => {
  if (change.after === "bad") throw new RangeError("a bug in the rule");
});
"""


def add_shop(cluster):
    (cluster.folder / "shop.ts").write_text(SERVICE)
    cluster.rkv("machine", "add", "shop", cluster.folder / "shop.ts", "--unchecked")


def fail(cluster, path, body, node=None):
    """Returns the problem."""
    status, answer = cluster.send("POST", f"/machines/{path}", body, node)
    assert status >= 400, answer
    return json.loads(answer)


def overfill(cluster, item):
    """Returns the index of the command that throws."""
    cluster.call("shop", "add", item=item)
    return fail(cluster, "shop/commands/add", json.dumps({"item": item}))["index"]


def put_slowly(cluster, node, key):
    """The body comes late."""
    host, port = cluster.addresses[node].split(":")
    token = f"Authorization: Bearer {cluster.token}\r\n" if cluster.token else ""
    with socket.create_connection((host, int(port))) as connection:
        head = f"PUT /keys/{key} HTTP/1.1\r\nHost: {host}:{port}\r\nPrefer: forward\r\n{token}Content-Length: 1\r\n\r\n"
        connection.sendall(head.encode())
        time.sleep(0.3)
        connection.sendall(b"x")
        assert connection.recv(10) == b"HTTP/1.1 2"


def rows(scope, name):
    return scope.get_by_role("table", name=name).locator("tbody tr")


def text_of(scope, name):
    return scope.get_by_role("group", name=name, exact=True)


def test_failures_are_grouped_and_a_replay_changes_nothing(cluster, console):
    add_shop(cluster)
    cluster.require_users()
    page = console.open(cluster, "machines", name="shop", tab="failures")
    console.sign_in("root")
    expect(page.get_by_text("No failures")).to_be_visible()
    first, second = overfill(cluster, "pear"), overfill(cluster, MARKUP)
    calls = rows(page, "Failed calls of add")
    expect(calls.locator("> :first-child")).to_have_text([str(second), str(first)])
    expect(calls.first).to_contain_text(re.compile(r"\d\d:\d\d:\d\droot.*<script>alert"))
    expect(page.get_by_text("2 failures", exact=True)).to_be_visible()
    assert re.search(r"\n +at .*shop\.ts:13", text_of(page, "Stack").text_content())

    before = cluster.rkv("machine", "rows", "shop", "stock")
    console.click(f"Replay index {first}")
    dialog = console.dialog
    expect(dialog.locator(".facts")).to_contain_text(re.compile("EndingFailedFuel[1-9]"))
    expect(text_of(dialog, "Result")).to_contain_text("no room for pear")
    expect(text_of(dialog, "Log")).to_contain_text("adding pear")
    expect(rows(dialog, "Reads").filter(has_text="pear")).to_contain_text('"count":1')
    expect(rows(dialog, "Writes").filter(has_text="pear")).to_contain_text("Undone")
    assert json.loads(Ways("curl", console, cluster).line(dialog))["call"]["index"] == first
    # rkv fails if the call does.
    line = dialog.locator("[data-what='the rkv command'] pre").text_content()
    assert b"adding pear" in cluster.shell(f"! {line}")
    console.click("Close")
    assert b"2 failures" in Ways("rkv", console, cluster).line(page)
    assert cluster.rkv("machine", "rows", "shop", "stock") == before


def test_the_records_of_all_nodes_are_merged(cluster, console):
    cluster.rkv("machine", "add", "faulty", module("rkv-faulty"), "--unchecked")
    own = cluster.leader()
    other = cluster.follower()
    fail(cluster, "faulty/apply", "panic")
    fail(cluster, "faulty/query?consistency=stale", "panic", other)
    page = console.open(cluster, "machines", base=cluster.url(own), name="faulty", tab="failures")
    expect(page.locator(".failure .badge")).to_have_text([f"1 failure on node {other}", "1 failure"])
    page.get_by_role("button", name="Replay query").click()
    expect(text_of(console.dialog, "Result")).to_contain_text("panicked at")
    console.click("Close")

    cluster.kill(other)
    expect(page.get_by_text(f"Node {other} has not answered")).to_be_visible()
    expect(page.locator(".failure .badge")).to_have_text(["1 failure"])
    page.get_by_role("button", name="Replay index").click()
    expect(text_of(console.dialog, "Input")).to_have_text("panic")


def test_rules_link_to_their_failures_and_only_root_sees_inputs_and_callers(node, console):
    (node.folder / "rule.ts").write_text(RULE)
    node.rkv("rule", "add", "app", node.folder / "rule.ts", "--prefix=app/")
    node.require_users()
    for line in ["role add ops", "role grant ops modules", "user add olga:secret --role ops"]:
        node.rkv(*line.split())
    assert node.send("PUT", "/keys/app/a", "bad")[0] >= 400
    page = console.open(node, "rules")
    console.sign_in("root")
    page.get_by_role("link", name="Recent failures").click()
    expect(rows(page, "Failed calls")).to_contain_text("put app/a bad")
    page.get_by_role("button", name="Replay index").click()
    expect(text_of(console.dialog, "Result")).to_contain_text("a bug in the rule")
    console.click("Close")

    console.click("Sign out")
    console.sign_in("olga")
    console.requests.clear()
    visit(page, "machines?name=main&tab=failures", "You may not see the failures of main")
    expect(page.get_by_role("link", name="Failures")).to_have_count(0)
    visit(page, "rules?name=app", "Private pairs")
    expect(page.get_by_role("link", name="Recent failures")).to_have_count(0)
    visit(page, "cluster", "Healthy")
    expect(page.get_by_role("heading", name="Activity")).to_have_count(0)
    assert not any(re.search(r"/(failures|activity)\?", it.url) for it in console.requests)


@pytest.mark.not_through("tls", reason="the slow request is plain HTTP")
def test_the_cluster_names_busy_callers_and_slow_requests(cluster, console):
    cluster.require_users()
    page = console.open(cluster, "cluster")
    console.sign_in("root")
    prefixes = rows(page, "Busiest key prefixes")

    def is_named():
        # Reads, which do not move the log.
        for at in range(30):
            cluster.send("GET", f"/keys/%3Cb%3E/{at}", node=at % 3 + 1)
        return prefixes.filter(has_text="<b>/").count()

    until("the prefix is named", is_named)
    expect(prefixes.first).to_contain_text(re.compile(r"^<b>/[\d.]+root@127\."))
    expect(rows(page, "Busiest callers").first).to_contain_text(re.compile(r"^root@127\..*<b>/$"))
    expect(rows(page, "Latency")).to_contain_text([re.compile(r"ms.*ms")] * 3)
    expect(rows(page, "Nodes")).to_contain_text([re.compile(r"of .*B[\d.]+ MiB")] * 3)

    other = max(set(cluster.processes) - {cluster.serving(page)})
    put_slowly(cluster, other, "late")
    expect(rows(page, "Recent slow requests").filter(has_text="late")).to_contain_text("msPUT /keys/{key} lateroot@")
    cluster.kill(other)
    expect(page.get_by_text(f"The requests to node {other} are missing")).to_be_visible()
    expect(rows(page, "Latency")).to_have_count(2)


@pytest.mark.not_through("tls", reason="the slow request is plain HTTP")
@pytest.mark.parametrize("width", [390, 800, 1440])
def test_failures_and_activity_pass_axe_and_fit_their_width(node, consoles, width):
    add_shop(node)
    overfill(node, "pear")
    index = overfill(node, "long" * 50)
    fail(node, "shop/queries/price", '{"item":"plum"}')
    console = consoles(viewport={"width": width, "height": 844})

    def check(name):
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            if folder := os.environ.get("RKV_SCREENSHOTS"):
                page.screenshot(path=Path(folder) / f"{name}-{width}-{scheme}.png")
            assert [it["id"] for it in Axe().run(page, options=WCAG).response["violations"]] == [], name
        parts = page.locator("html, main, .detail, dialog")
        assert not parts.evaluate_all("all => all.some(it => it.scrollWidth > it.clientWidth)"), name

    page = console.open(node, "machines", name="shop", tab="failures")
    expect(page.get_by_text("2 failures")).to_be_visible()
    check("failures")
    console.click(f"Replay index {index}")
    expect(text_of(console.dialog, "Result")).to_be_visible()
    check("replay")
    console.click("Close")
    put_slowly(node, 1, "reports/" + "long" * 30)
    visit(page, "cluster", "reports/")
    page.get_by_role("heading", name="Activity").evaluate("it => it.scrollIntoView()")
    check("activity")
