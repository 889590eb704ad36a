"""No edit is lost, and a save changes nothing but what was edited."""

import pytest
from playwright.sync_api import expect


def edit(console, cluster, key, change):
    page = console.open(cluster, "keys", key=key)
    console.click("Edit")
    area = page.get_by_label("New value")
    area.fill(change(area.input_value()))
    return area


def save(console):
    console.click("Review and save")
    console.submit()


def test_two_editors_conflict_and_both_changes_stay(cluster, consoles):
    cluster.put({"list": "base"})
    first, second = consoles(), consoles()
    edit(first, cluster, "list", lambda text: text + "\nfirst")
    area = edit(second, cluster, "list", lambda text: text + "\nsecond")
    save(first)
    expect(second.page.get_by_text("Somebody has changed this key")).to_be_visible()
    expect(area).to_have_value("base\nsecond")
    save(second)
    for side, text in [("Base", "base"), ("Theirs", "base\nfirst"), ("Mine", "base\nsecond")]:
        assert second.dialog.get_by_role("group", name=side, exact=True).text_content() == text
    assert cluster.value("list") == b"base\nfirst"
    second.click("Merge in the editor")
    area.fill("base\nfirst\nsecond")
    save(second)
    expect(first.page.get_by_role("group", name="Value", exact=True)).to_have_text("base first second")


def test_values_survive_a_save(cluster, console):
    lease = cluster.api("POST", "/leases?ttl=1h")["id"]
    for before, old, new, after in [
        (b"\x00\xff\x80a", "61", "62", b"\x00\xff\x80b"),
        (b"a\r\nb\r\n", "b", "b\nc", b"a\r\nb\r\nc\r\n"),
        (b"a\r\nb\n", "62", "63", b"a\r\nc\n"),
        (b"\xef\xbb\xbfa\n\n", "a", "b", b"\xef\xbb\xbfb\n\n"),
        (b'{"id":12345678901234567890,"x":1.10,"a":1}', '"a"', '"b"', b'{"id":12345678901234567890,"x":1.10,"b":1}'),
    ]:
        cluster.put({"key": before}, lease=lease)
        edit(console, cluster, "key", lambda text, old=old, new=new: text.replace(old, new))
        save(console)
        assert (cluster.value("key"), cluster.item("key")["lease"]) == (after, lease)
    expect(console.page.get_by_role("group", name="Value", exact=True)).to_contain_text(
        '"id": 12345678901234567890, "x": 1.10'
    )
    assert console.download(lambda: console.click("Download")) == after


def test_the_diff_of_a_long_line_shows_the_change(cluster, console):
    cluster.put({"key": "a" * 50_000 + "b" * 50_000})
    edit(console, cluster, "key", lambda text: text.replace("ab", "a!b"))
    console.click("Review and save")
    expect(console.dialog.locator(".added")).to_have_text(f"+ …{'a' * 60}!{'b' * 60}…")


def test_the_diff_shows_two_edits_that_are_far_apart(clusters, console):
    cluster = clusters(size=1)
    for separator in "\n ":
        cluster.put({"key": separator.join(f"<{at}>" for at in range(6000))})
        page = console.open(cluster, "keys", key="key")
        console.click("Edit")
        area = page.get_by_label("New value")
        # Not `fill`, which is very slow for thousands of lines.
        for old, new in [("<5>", "first"), ("<5990>", "second")]:
            start = area.input_value().index(old)
            area.evaluate("(it, range) => { it.focus(); it.setSelectionRange(...range) }", [start, start + len(old)])
            page.keyboard.insert_text(new)
        console.click("Review and save")
        added = console.dialog.locator(".added").all_text_contents()
        assert "first" in added[0] and "second" in added[-1] and len("".join(added)) < 400


def test_json_is_edited_with_indentation_and_not_broken_without_a_warning(clusters, console):
    cluster = clusters(size=1)
    cluster.put({"key": '{"a": [1, 2], "b": "x, y: z"}\n'})
    area = edit(console, cluster, "key", lambda text: text.replace("2", "3"))
    assert area.input_value().count("\n") == 6
    save(console)
    assert cluster.value("key") == b'{"a": [1, 3], "b": "x, y: z"}\n'
    edit(console, cluster, "key", lambda text: text.replace("3", "3,"))
    console.click("Review and save")
    expect(console.dialog).to_contain_text("The value was valid JSON, and the new one is not.")
    expect(console.dialog.get_by_role("button", name="Save anyway")).to_be_visible()


def test_a_new_key_outlasts_escape_a_change_of_rights_and_the_refusal_of_a_proxy(clusters, console):
    cluster = clusters(size=1)
    cluster.put({"a": "x"})
    cluster.require_users()
    for line in ["role add app", "role grant app readwrite a*", "user add ann:secret --role app"]:
        cluster.rkv(*line.split())
    page = console.open(cluster, "keys")
    console.sign_in("ann")
    console.click("New key")
    console.fill(key="a ", value="typed")
    for _ in range(3):
        page.keyboard.press("Escape")
        expect(page.locator("dialog")).to_have_count(2)
        page.keyboard.press("Escape")
        expect(page.locator("dialog")).to_have_count(1)
    frame = page.locator(".frame").element_handle()
    cluster.rkv("role", "grant", "app", "read", "b*")
    frame.wait_for_element_state("hidden")
    page.route("**/txn", lambda route: route.fulfill(status=413, body="too large"), times=1)
    console.click("Create key")
    expect(console.dialog.get_by_role("alert")).to_contain_text("too large for a proxy")
    expect(console.dialog.get_by_role("alert")).not_to_contain_text("unknown")
    console.submit()
    assert cluster.value("a ") == b"typed"
    expect(console.names()).to_have_text(["a", "a\\x20"])


def test_the_focus_stays_in_the_screen(clusters, console):
    cluster = clusters(size=1)
    cluster.put({f"key{at}": "a" for at in range(60)})
    edit(console, cluster, "key1", lambda _: "b")
    page, focus = console.page, console.page.locator("main:focus, main :focus")
    save(console)
    expect(page.get_by_role("button", name="Edit")).to_be_visible()
    expect(focus).to_have_count(1)
    page.keyboard.press("Control+k")
    page.keyboard.type("state m\n")
    expect(page.get_by_role("heading", name="main")).to_be_visible()
    expect(focus).to_have_count(1)
    page.get_by_role("link", name="State", exact=True).click()
    console.click("Next page")
    expect(page.get_by_role("button", name="Previous page")).to_be_visible()
    expect(focus).to_have_count(1)


def test_an_edit_outlasts_a_visit_to_another_screen(cluster, console):
    cluster.put({"key": "a"})
    edit(console, cluster, "key", lambda _: "unsaved")
    console.page.get_by_role("link", name="Backup").click()
    console.page.go_back()
    expect(console.page.get_by_label("New value")).to_have_value("unsaved")


def test_a_lost_answer_is_unknown_and_its_repetition_takes_effect_once(cluster, console):
    cluster.put({"key": "a"})
    edit(console, cluster, "key", lambda _: "b")
    console.page.route("**/txn", lambda route: (route.fetch(), route.abort()), times=1)
    console.click("Review and save")
    console.click("Save")
    expect(console.dialog.get_by_role("alert")).to_contain_text("The outcome is unknown")
    console.submit()
    expect(console.page.get_by_text("Saved as revision")).to_be_visible()
    assert cluster.item("key")["version"] == 2


def test_a_delete_spares_a_key_that_has_changed(cluster, console):
    cluster.put({"key": "a"})
    console.open(cluster, "keys", key="key")
    console.click("Delete")
    cluster.put({"key": "b"})
    console.click("Delete key")
    expect(console.dialog.get_by_role("alert")).to_contain_text("Nothing was deleted")
    assert cluster.value("key") == b"b"


@pytest.mark.parametrize(
    "line",
    [
        b'{"key":"b"}',
        b'{"key":"b","value":"YQ==","mod_revision":1}',
        b'{"key":"b","value":"\xff"}',
        b"{",
        b'{"key":"b","value":"cut off","first":true}\n',
    ],
)
def test_an_import_refuses_with_the_line_before_it_writes(clusters, console, line):
    cluster = clusters(size=1)
    (cluster.folder / "keys").write_bytes(b'\xef\xbb\xbf{"key":"a","value":"1"}\r\n\r\n' + line)
    console.open(cluster, "keys", base=cluster.url(1))
    console.choose("Import", cluster.folder / "keys")
    expect(console.dialog).to_contain_text("Nothing was imported. Line 3:")
    assert cluster.api("GET", "/keys") == []
