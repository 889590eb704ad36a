"""A screen follows the cluster, and a save names the version that it has read."""

import json
import signal

import pytest
from nodes import module, until
from playwright.sync_api import expect
from test_end_users import KEYS


def add_counter(node):
    """Returns the ids of the first module, and of the active one."""
    node.rkv("machine", "add", "counter", module("rkv-faulty"), "--unchecked")
    first = active_module(node)
    node.rkv("machine", "ship", "counter", module("rkv-faulty-next"), "--unchecked", "--yes")
    return first, active_module(node)


def active_module(node):
    return node.api("GET", "/machines/counter")["active"]["module"]


def signed_in(console, node, screen, **query):
    node.require_users()
    page = console.open(node, screen, **query)
    console.sign_in("root")
    return page


def test_versions_follow_a_rollback_and_offer_no_way_to_the_bad_version(node, console):
    first, second = add_counter(node)
    page = console.open(node, "machines", name="counter", tab="versions")
    active = page.get_by_role("row").filter(has=page.get_by_text("Active", exact=True))
    expect(active).to_contain_text(second[:12])
    node.api("POST", "/machines/counter/rollback")
    expect(active).to_contain_text(first[:12])
    console.click("Roll back")
    expect(console.dialog).to_contain_text("has gone back from")
    expect(console.dialog.locator("[name=state]")).to_have_value("")


def test_a_rollback_names_the_module_that_is_active_afterwards(node, console):
    first, _ = add_counter(node)
    node.api("POST", "/machines/counter/rollback")
    version = node.api("GET", "/machines/counter")["active"]["version"]
    page = console.open(node, "machines", name="counter", tab="versions")
    console.click("Roll back")
    console.fill(state="previous", typed="counter")
    console.submit()
    expect(page.get_by_text(f"faulty {version} is active").first).to_be_visible()
    assert active_module(node) == first


def test_a_dry_run_and_the_views_of_a_machine_follow_a_switch(node, console):
    node.rkv("machine", "add", "counter", module("rkv-faulty"), "--unchecked")
    second = node.rkv("module", "upload", module("rkv-faulty-next")).strip()
    page = console.open(node, "machines", name="counter", tab="ship", module=second)
    expect(page.get_by_role("button", name="Activate…")).to_be_visible()
    node.api("POST", f"/machines/counter/activate?module={second}&unchecked=true")
    expect(page.get_by_text("This module is active already.")).to_be_visible()
    page.get_by_role("link", name="Commands and queries").click()
    node.rkv("machine", "ship", "counter", module("rkv-example-ledger"), "--reset", "--unchecked", "--yes")
    expect(page.get_by_label("Command or query")).to_be_visible()
    expect(page.get_by_role("link", name="Origins")).to_be_visible()


@pytest.mark.smoke
def test_a_new_token_replaces_none_and_outlasts_the_sign_in(node, console):
    page = signed_in(console, node, "access", tab="tokens")
    console.click("Create a token")
    console.fill(name="deploy", password="wrong")
    live = node.rkv("token", "add", "root", "deploy").strip()
    expect(page.locator("main td", has_text="deploy")).to_be_visible()
    console.refused("the password is wrong")
    console.fill(password="secret")
    console.refused("has a token of this name")
    console.fill(name="other")
    console.submit()
    secret = console.dialog.locator("pre").text_content()
    page.keyboard.press("Escape")
    console.click("Keep it")
    console.click("Done")
    console.click("Sign out")
    expect(page.get_by_text("You have signed out.")).to_be_visible()
    for token in live, secret:
        assert node.shell("rkv whoami", RKV_TOKEN=token).startswith(b"root")


def test_a_replaced_token_is_not_revoked(node, console):
    page = signed_in(console, node, "access", tab="tokens")
    node.rkv("token", "add", "root", "deploy")
    console.click("Revoke deploy of root")
    live = node.rkv("token", "add", "root", "deploy", "--force", "--ttl", "1h").strip()
    expect(page.locator("main tr", has_text="deploy")).not_to_contain_text("never")
    console.refused("meanwhile")
    assert node.shell("rkv whoami", RKV_TOKEN=live).startswith(b"root")


def test_a_lease_with_more_keys_than_its_dialog_names_is_not_ended(node, console):
    lease = node.rkv("lease", "new", "1h").strip()
    console.open(node, "leases", id=lease)
    console.click("End")
    node.rkv("put", "late", "1", "--lease", lease)
    console.refused("the lease has 1 key now")
    assert node.value("late") == b"1"


def test_a_token_that_was_brought_needs_no_password(node, console):
    node.require_users()
    page = console.open(node, "access", tab="tokens")
    console.click("Use a token")
    page.get_by_label("Token").fill(node.token)
    console.click("Sign in")
    console.click("Create a token")
    expect(console.dialog).to_contain_text("the new token ends with the token")
    console.fill(name="child")
    console.submit()
    expect(console.dialog).to_contain_text("shown only once")


def test_an_edit_of_an_issuer_keeps_its_keys_and_the_change_of_another(node, console):
    def issuer():
        return node.api("GET", "/issuers")[0]

    page = signed_in(console, node, "access", tab="issuers")
    settings = {"issuer": "urn:a", "audience": "web", "machines": ["notes"], "jwks": KEYS}
    added = node.api("PUT", "/issuers/app", json.dumps(settings))
    console.click("Edit app")
    console.fill(audience="web, phone")
    node.api("PUT", "/issuers/app", json.dumps(settings | {"audience": ["web", "tv"], "claims": ["email"]}))
    console.refused("somebody has changed this meanwhile")
    assert issuer()["audiences"] == ["web", "tv"]
    expect(console.dialog.locator("[name=claims]")).to_have_value("email")
    # A change of something else is no conflict.
    node.rkv("role", "add", "unrelated")
    console.submit()
    assert issuer() == added | {"audiences": ["web", "tv", "phone"], "claims": ["email"]}

    node.api("DELETE", "/issuers/app")
    expect(page.get_by_text("No issuers yet")).to_be_visible()
    console.click("Add an issuer")
    console.fill(name="app", issuer="urn:b", machines="notes", jwks=json.dumps(KEYS))
    console.refused("rows of others")
    console.dialog.get_by_label("Take over the name").check()
    console.fill(typed="app")
    console.submit()
    assert issuer()["issuer"] == "urn:b"


def test_an_edit_of_origins_keeps_the_change_of_another(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"), "--unchecked")
    signed_in(console, node, "machines", name="seats", tab="origins")
    console.click("Edit origins")
    console.fill(origins="https://mine.test")
    node.api("PUT", "/machines/seats/origins", '["https://theirs.test"]')
    console.refused("somebody has changed this meanwhile")
    console.submit()
    assert node.api("GET", "/machines/seats/origins") == ["https://mine.test", "https://theirs.test"]


def test_a_search_follows_the_keys_and_can_be_repeated(node, console):
    def searches():
        return sum("search=" in request.url for request in console.requests)

    node.put({"apple": "1"})
    page = console.open(node, "keys", search="app")
    expect(console.names()).to_have_text(["apple"])
    node.put({"applet": "2"})
    expect(console.names()).to_have_text(["apple", "applet"])
    rows, before = page.get_by_role("listbox").element_handle(), searches()
    console.click("Search")
    rows.wait_for_element_state("hidden")
    expect(console.names()).to_have_text(["apple", "applet"])
    assert searches() > before


def test_a_frozen_or_dead_node_is_not_called_live_and_links_to_the_others(cluster, console):
    cluster.put({"key": "old"})
    page = console.open(cluster, "keys")
    own, live = cluster.serving(page), page.get_by_text("Live", exact=True)
    expect(live).to_be_visible()
    cluster.processes[own].send_signal(signal.SIGSTOP)
    expect(page.get_by_text(" s old")).to_be_visible()
    expect(live).to_have_count(0)
    other = cluster.leader() if own != min(cluster.processes) else max(cluster.processes)
    assert cluster.send("PUT", "/keys/key", "new", node=other)[0] == 200
    cluster.processes[own].send_signal(signal.SIGCONT)
    expect(page.locator("rkv-rows .preview")).to_have_text("new")
    expect(live).to_be_visible()

    cluster.kill(own)
    with console.context.expect_page() as opened:
        page.get_by_role("link", name=f"Open node {other}").click()
    expect(opened.value).to_have_url(f"{cluster.endpoint(other)}/console/#/keys?")
    expect(opened.value.get_by_role("heading", level=1)).to_be_attached()


def test_the_count_of_many_keys_follows_a_deletion(node, console):
    for first in range(0, 20_000, 100):
        node.api("POST", "/keys", json.dumps({f"{at % 2}/{at}": "" for at in range(first, first + 100)}))
    page = console.open(node, "keys")
    expect(page.get_by_text("20,000 keys", exact=True)).to_be_visible()
    node.rkv("del", "--yes", "--prefix", "0/")
    expect(page.get_by_text("10,000 keys", exact=True)).to_be_visible()


def test_a_removal_and_a_reset_tell_how_to_get_the_data_back(node, console):
    def count():
        return node.rkv("machine", "query", "counter", "--raw", "get")

    def restore(cause):
        page.get_by_role("row").filter(has_text=cause).get_by_role("button", name="Restore").click()
        console.fill(typed="counter")
        console.submit()

    node.rkv("machine", "add", "counter", module("rkv-faulty"), "--unchecked")
    node.rkv("machine", "call", "counter", "--raw", "add")
    page = console.open(node, "machines", name="counter")
    console.click("Remove counter")
    expect(console.dialog).to_contain_text("where you can restore")
    console.fill(typed="counter")
    console.submit()
    expect(page.get_by_text("is under Kept states")).to_be_visible()
    restore("The removal")
    assert count() == "1"

    first = active_module(node)
    node.rkv("machine", "ship", "counter", module("rkv-faulty-next"), "--reset", "--unchecked", "--yes")
    expect(page.get_by_role("cell", name="A reset")).to_be_visible()
    console.open(node, "machines", name="counter", tab="ship", module=first)
    console.click("Activate…")
    console.submit()
    until("it is active", lambda: active_module(node) == first)
    assert count() == "0"
    restore("A reset")
    assert count() == "1"


def test_the_log_marks_what_a_trial_has_logged(node, console):
    node.rkv("machine", "add", "counter", module("rkv-faulty"), "--unchecked")
    node.rkv("machine", "call", "counter", "--raw", "who")
    second = node.rkv("module", "upload", module("rkv-faulty-next")).strip()
    leader = node.leader()
    node.send("POST", "/machines/counter/query", "panic", node=leader)
    page = console.open(node, "machines", base=node.url(leader), name="counter", tab="ship", module=second)
    expect(page.get_by_role("button", name="Activate…")).to_be_visible()
    page.get_by_role("link", name="Log", exact=True).click()
    rows = page.get_by_role("table", name="Log").get_by_role("row")
    expect(rows.filter(has_text="panics in this version").first).to_contain_text("Trial")
    expect(rows.filter(has_text="panics as asked").first).not_to_contain_text("Trial")
