"""Nodes fail, modules are replaced, and keys are many. Times are printed, never asserted."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

from nodes import BUILT, module, until
from playwright.sync_api import expect


def test_the_loss_of_the_leader_is_shown_and_no_change_is_missed(cluster, console):
    page = console.open(cluster, "keys")
    status = console.context.new_page()
    status.goto(page.url.split("#")[0])
    expect(status.get_by_text("Healthy, survives the loss of 1 node")).to_be_visible()
    old = cluster.leader()
    cluster.put({"0": "x"})
    expect(console.names()).to_have_text(["0"])
    began = time.monotonic()
    cluster.kill(old)
    expect(status.get_by_role("row", name=cluster.addresses[old])).to_contain_text("No answer")
    print(f"\nthe loss of the leader is shown after {time.monotonic() - began:.1f} s")
    for key in "123456789":
        until("a write", lambda key=key: cluster.send("PUT", f"/keys/{key}", "x")[0] == 200)
    expect(status.get_by_role("row", name=cluster.addresses[cluster.leader()])).to_contain_text("Leader")
    expect(status.get_by_text("Degraded, cannot lose a node")).to_be_visible()
    expect(console.names()).to_have_text(list("0123456789"))


def test_a_leader_that_commits_nothing_is_not_called_an_election(cluster, console):
    def stall(route):
        answer = route.fetch().json()
        for node in answer["nodes"]:
            node["stats"]["checks"]["quorum"] = "no entry has been committed for 9 s"
        route.fulfill(json=answer)

    page = console.open(cluster)
    page.route("**/stats?scope=cluster", stall)
    expect(page.get_by_text("No progress: the leader commits no writes")).to_be_visible()
    page.unroute_all(behavior="ignoreErrors")


def test_the_page_marks_its_data_as_old_while_its_node_is_down(cluster, console):
    own = cluster.follower()
    page = console.open(cluster, "keys")
    cluster.put({"before": "x"})
    expect(console.names()).to_have_text(["before"])
    cluster.kill(own)
    expect(page.get_by_text(" s old")).to_be_visible()
    cluster.put({"meanwhile": "x"})
    cluster.start(own)
    expect(console.names()).to_have_text(["before", "meanwhile"])
    expect(page.get_by_text("Live")).to_be_visible()


def test_sign_in_and_diagnosis_work_without_a_majority(cluster, console):
    cluster.put({"kept": "value"})
    cluster.require_users()
    own = cluster.follower()
    base, others = cluster.url(own), [node for node in cluster.processes if node != own]
    until("it has the key", lambda: cluster.send("GET", "/keys/kept", node=own)[0] == 200)
    for node in others:
        cluster.kill(node)
    page = console.open(cluster, base=base)
    console.sign_in("root")
    expect(page.get_by_text("No majority: 1 of 3 nodes")).to_be_visible()
    expect(page.get_by_text("rkvd recover").first).to_be_visible()
    assert page.evaluate("sessionStorage.length + localStorage.length") == 0
    expect(page.get_by_text("remove it and add")).to_have_count(0)
    expect(page.get_by_role("button", name=f"Remove node {others[0]}")).to_be_disabled()
    page.get_by_role("link", name="Keys").click()
    expect(page.get_by_role("alert")).to_contain_text("No leader can be elected until more nodes are back")
    console.click("Show stale data")
    console.click("Export")
    assert json.loads(console.download(console.submit))["value"] == "value"
    console.row("kept").click()
    expect(page.get_by_role("group", name="Value", exact=True)).to_have_text("value")
    expect(page.get_by_text("Stale reads.")).to_be_visible()

    def sent(path):
        page.wait_for_timeout(50)
        return sum(request.url.endswith(path) for request in console.requests)

    logins, probes = sent("/login"), sent("/readyz")
    until("the console has looked twice", lambda: sent("/readyz") >= probes + 2)
    assert sent("/login") == logins
    for node in others:
        cluster.start(node)
    until("the password becomes a token", lambda: page.evaluate("sessionStorage.length"))


def test_quota_is_shipped_and_rolled_back(cluster, console):
    for key, value in [("quota/acme/", "keys=1"), ("acme/a", "1"), ("acme/b", "2")]:
        cluster.put({key: value})
    page = console.open(cluster, "machines", name="main", tab="ship")
    (cluster.folder / "broken.wasm").write_bytes(module("rkv-quota-memory").read_bytes()[:5000])
    console.choose("Choose a file", cluster.folder / "broken.wasm")
    expect(page.get_by_role("alert")).to_contain_text("invalid_module")

    files = page.evaluate_handle(
        "bytes => { const it = new DataTransfer(); it.items.add(new File([Uint8Array.fromHex(bytes)], 'quota.wasm')); return it }",
        module("rkv-quota-memory").read_bytes().hex(),
    )
    page.locator(".drop").dispatch_event("drop", {"dataTransfer": files})
    expect(page.get_by_text(": compiled")).to_have_count(3)
    expect(page.get_by_role("table", name="Differences")).to_contain_text("its quota is 1")
    console.click("Activate…")
    console.submit()
    assert cluster.send("PUT", "/keys/acme/c", "3")[0] == 422
    console.click("Roll back")
    console.submit()
    assert cluster.send("PUT", "/keys/acme/c", "3")[0] == 200


def test_what_cargo_builds_is_taken_as_it_is(cluster, console):
    core = max(BUILT.parent.glob("**/wasm32-unknown-unknown/*/rkv_example_ledger.wasm"), key=os.path.getmtime)
    page = console.open(cluster, "machines", name="main", tab="ship")
    console.choose("Choose a file", core)
    expect(page.get_by_text("It does not take over the state")).to_be_visible()
    assert cluster.rkv("module", "upload", core).strip() in page.url


def test_a_refused_activation_is_explained_without_http_parameters(cluster, console):
    ledger = cluster.rkv("module", "upload", module("rkv-example-ledger")).strip()
    page = console.open(cluster, "machines", name="main", tab="ship", module=ledger)
    advice = "You can activate it with an empty state."
    expect(page.get_by_text(advice)).to_be_visible()
    console.click("Activate…")
    console.click("Activate")
    alert = console.dialog.get_by_role("alert")
    expect(alert).to_contain_text(advice)
    expect(alert).not_to_contain_text("state=reset")


def test_an_activation_does_not_replace_one_that_came_after_its_dry_run(cluster, console):
    quota = cluster.rkv("module", "upload", module("rkv-quota-memory")).strip()
    console.open(cluster, "machines", name="main", tab="ship", module=quota)
    console.click("Activate…")
    cluster.rkv("machine", "ship", "main", module("rkv-example-ledger"), "--reset", "--unchecked", "--yes")
    console.click("Activate")
    expect(console.dialog.get_by_role("alert")).to_contain_text("was expected to be active")


def test_the_keys_from_before_a_reset_are_restored_after_another_switch(cluster, console):
    cluster.put({"precious": "x"})
    store = cluster.api("GET", "/fsm")["active"]["module"]
    cluster.rkv("machine", "ship", "main", module("rkv-quota-memory"), "--reset", "--unchecked", "--yes")
    [kept] = cluster.api("GET", "/kept")
    console.open(cluster, "machines", name="main", tab="ship", module=store)
    console.click("Activate…")
    console.submit()
    assert cluster.send("GET", "/keys/precious")[0] == 404
    console.click(f"Restore the state {kept['id']} of main")
    console.fill(typed="main")
    console.submit()
    assert cluster.value("precious") == b"x"


def test_keys_are_not_called_live_without_a_majority(cluster, console):
    cluster.put({"key": "x"})
    page = console.open(cluster, "keys")
    expect(page.get_by_text("Live")).to_be_visible()
    for node in [node for node in cluster.processes if cluster.url(node) not in page.url]:
        cluster.kill(node)
    expect(page.get_by_text(" s old")).to_be_visible()
    expect(page.get_by_role("button", name="Show stale data")).to_be_visible()


def test_a_list_opens_at_its_key_and_stays_there_while_keys_above_change(cluster, console):
    cluster.put({f"k{at:04}": "x" for at in range(3000)})
    page = console.open(cluster, "keys", key="k2500")
    expect(console.row("k2500")).to_be_in_viewport()
    place = console.row("k2500").bounding_box()
    for change, count in [
        (lambda: cluster.rkv("del", "--yes", "--prefix", "k0"), "2,000"),
        (lambda: cluster.put({f"a{at}": "x" for at in range(1500)}), "3,500"),
    ]:
        change()
        expect(page.get_by_text(f"{count} keys")).to_be_visible()
        assert console.row("k2500").bounding_box() == place


def fill_with_a_million(cluster):
    def write(batch):
        pairs = {f"users/{at // 10_000:02}/{at:07}": "value" for at in range(batch * 100, batch * 100 + 100)}
        until("a write", lambda: cluster.send("POST", "/keys", json.dumps(pairs), node=leader)[0] == 200)

    leader = cluster.leader()
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, range(10_000)))


def test_a_million_keys(cluster, console):
    fill_with_a_million(cluster)
    page = console.open(cluster, "keys", prefix="users/")
    expect(console.row("00/")).to_be_visible()
    opening = """() => new Promise((done) => {
        const began = performance.now();
        location.hash = "/keys?prefix=users/42/";
        const look = () => document.querySelector("rkv-rows .preview") ? done(performance.now() - began) : requestAnimationFrame(look);
        look();
    })"""
    print(f"\na folder opens in {page.evaluate(opening):.0f} ms")
    rows = page.get_by_role("listbox")
    until("far down", lambda: rows.press("End") or int(console.names().last.text_content()) > 422_000)
    elements = page.locator("*").count()
    print(f"the page has {elements} elements")
    assert elements < 3000
    console.open(cluster, "keys", search="0999999")
    began = time.monotonic()
    expect(console.names()).to_have_text(["users/99/0999999"], timeout=120_000)
    expect(page.get_by_text("1 found in 1,000,000 keys")).to_be_visible()
    print(f"the search finds the last key in {time.monotonic() - began:.1f} s")

    held = []
    page.route("**/keys?*search=*", lambda route: held.append(route))
    console.open(cluster, "keys", search="nowhere")
    console.click("Cancel")
    expect(page.get_by_role("button", name="Continue")).to_be_visible()
    for route in held:
        route.abort()
