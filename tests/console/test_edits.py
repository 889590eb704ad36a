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
    "line", [b'{"key":"b"}', b'{"key":"b","value":"YQ==","mod_revision":1}', b'{"key":"b","value":"\xff"}', b"{"]
)
def test_an_import_refuses_with_the_line_before_it_writes(clusters, console, line):
    cluster = clusters(size=1)
    (cluster.folder / "keys").write_bytes(b'\xef\xbb\xbf{"key":"a","value":"1"}\r\n\r\n' + line)
    console.open(cluster, "keys", base=cluster.url(1))
    console.choose("Import", cluster.folder / "keys")
    expect(console.dialog).to_contain_text("Nothing was imported. Line 3:")
    assert cluster.api("GET", "/keys") == []
