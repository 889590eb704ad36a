"""An action runs once, and nothing typed or running is dropped without a question."""

import json

import pytest
from nodes import module, until
from playwright.sync_api import expect
from test_edits import edit, save


def hold_requests(page, pattern):
    """Returns the list of those that wait."""
    held = []
    page.route(pattern, lambda route: held.append(route), times=1)
    return held


def wait_for(page, held):
    until("the request is sent", lambda: page.wait_for_timeout(20) or held)


def blocks_unload(page):
    return page.evaluate("() => !dispatchEvent(new Event('beforeunload', { cancelable: true }))")


@pytest.mark.smoke
def test_a_double_click_and_a_held_key_send_a_command_once(node, console):
    def answer():
        return page.get_by_role("group", name="Answer", exact=True)

    node.rkv("machine", "add", "counter", module("rkv-faulty"), "--unchecked")
    page = console.open(node, "machines", name="counter", tab="call")
    page.get_by_label("Kind").select_option("command")
    page.get_by_label("Message").fill("add")
    page.get_by_role("button", name="Send").hover()
    for clicks in 1, 2:
        page.mouse.down(click_count=clicks)
        page.mouse.up(click_count=clicks)
        expect(answer()).to_have_text("1")
        page.wait_for_timeout(600)
    for _ in range(2):
        page.keyboard.down("Enter")
        expect(answer()).to_have_text("2")
        page.wait_for_timeout(600)
    assert node.rkv("machine", "query", "counter", "--raw", "get") == "2"


def test_a_refused_key_can_be_submitted_again(node, console):
    node.put({"taken": "theirs"})
    console.open(node, "keys")
    console.click("New key")
    console.fill(key="taken", value="mine")
    for _ in range(2):
        with console.page.expect_response("**/txn"):
            console.refused("this key exists already")
    node.clear()
    console.submit()
    assert node.value("taken") == b"mine"


def test_a_revert_keeps_an_unsaved_edit(node, console):
    node.put({"key": "first"})
    revision = node.item("key")["revision"]
    node.put({"key": "second"})
    edit(console, node, "key", lambda _: "unsaved")
    page = console.page
    page.get_by_role("link", name="History").click()
    console.click(f"Revert to this: revision {revision}")
    console.submit()
    page.get_by_role("link", name="Value").click()
    expect(page.get_by_label("New value")).to_have_value("unsaved")
    console.click("Discard")
    console.click("Keep it")
    assert blocks_unload(page)
    console.click("Discard")
    expect(console.dialog).to_contain_text("Your edit of key is not saved.")
    console.click("Discard")
    expect(page.get_by_role("group", name="Value", exact=True)).to_have_text("first")
    assert not blocks_unload(page)


def test_a_key_that_had_a_lifetime_does_not_become_permanent_unasked(node, console):
    lease = node.api("POST", "/leases?ttl=1h")["id"]
    node.put({"key": "first"}, lease=lease)
    revert = f"Revert to this: revision {node.item('key')['revision']}"
    node.clear()
    console.open(node, "keys", key="key", tab="history")
    console.click(revert)
    console.submit()
    assert node.item("key")["lease"] == lease

    edit(console, node, "key", lambda _: "edited")
    node.api("DELETE", f"/leases/{lease}")
    save(console)
    console.click("Replace theirs…")
    expect(console.dialog).to_contain_text("This value had a lifetime")
    console.refused("Either give the key a lifetime")
    console.fill(ttl="1h")
    console.submit()
    assert node.item("key")["lease"] and node.value("key") == b"edited"


def test_a_backup_goes_on_while_the_user_is_elsewhere(node, console):
    page = console.open(node, "backup")
    held = hold_requests(page, "**/backup")
    console.click("Download backup")
    wait_for(page, held)
    page.get_by_role("link", name="Keys").click()
    expect(page.get_by_text("No keys yet")).to_be_visible()
    assert blocks_unload(page)
    assert len(console.download(held[0].continue_)) > 1000
    expect(console.dialog).to_contain_text("Downloaded")


def test_an_import_outlasts_escape_and_back_and_replaces_only_if_asked(node, console):
    node.put({"k000": "newer"})
    file = node.folder / "keys"
    file.write_text("".join(json.dumps({"key": f"k{at:03}", "value": "old", "ttl": 999}) + "\n" for at in range(250)))
    page = console.open(node, "cluster")
    page.get_by_role("link", name="Keys").click()
    console.choose("Import", file)
    held = hold_requests(page, "**/txn")
    console.dialog.locator("[type=submit]").click()
    wait_for(page, held)
    page.keyboard.press("Escape")
    expect(console.dialog).to_contain_text("is still running")
    console.click("Keep it")
    page.go_back()
    expect(page).to_have_title("Cluster · rkv")
    held[0].continue_()
    expect(page.get_by_text("249 of 250 keys imported, 1 skipped because they exist.")).to_be_visible()
    assert node.value("k000") == b"newer" and node.item("k249")["lease"]

    page.go_forward()
    console.choose("Import", file)
    console.dialog.get_by_label("Replace the keys that exist").check()
    console.submit()
    assert node.value("k000") == b"old"


def test_typed_text_outlasts_an_expired_sign_in_and_is_not_shown_to_another_user(node, console):
    def expire():
        for token in node.api("GET", "/tokens"):
            if token["name"].startswith("console-"):
                node.rkv("token", "rm", token["user"], token["name"])
        expect(page.get_by_text("Your unfinished work returns")).to_be_visible()

    node.put({"key": "a"})
    node.require_users()
    node.rkv("user", "add", "ann:secret", "--role", "root")
    page = console.open(node, "keys", key="key")
    console.sign_in("root")
    console.click("Edit")
    page.get_by_label("New value").fill("unsaved")
    console.click("Sign out")
    expect(console.dialog).to_contain_text("Your edit of key is not saved.")
    console.click("Keep it")
    console.click("New key")
    console.fill(key="typed")
    expire()
    console.sign_in("root")
    expect(console.dialog.locator("[name=key]")).to_have_value("typed")
    expect(page.get_by_label("New value")).to_have_value("unsaved")
    expire()
    console.sign_in("ann")
    expect(page.get_by_role("button", name="Edit")).to_be_visible()
    expect(page.locator("dialog")).to_have_count(0)


def test_the_arguments_of_a_function_outlast_other_functions_and_screens(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"), "--unchecked")
    page = console.open(node, "machines", name="seats", tab="call")
    choice, seats = page.get_by_label("Command or query"), page.get_by_label("seats", exact=True)
    choice.select_option("hold")
    seats.fill('["A1"]')
    choice.select_option("buy")
    choice.select_option("hold")
    page.get_by_role("link", name="Backup").click()
    assert blocks_unload(page)
    page.go_back()
    expect(seats).to_have_value('["A1"]')


def test_an_upload_keeps_the_form_of_a_new_machine(node, console):
    console.open(node, "machines")
    console.click("Add a state machine")
    console.fill(name="counter", memory="64")
    console.choose("Upload a module", module("rkv-faulty"))
    expect(console.dialog).to_contain_text("Upload rkv-faulty.wasm")
    console.submit()
    console.submit()
    active = node.api("GET", "/machines/counter")["active"]
    assert (active["name"], active["limits"]["memory_bytes"]) == ("faulty", 64 << 20)
