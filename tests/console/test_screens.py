"""Every screen with realistic data. With RKV_SCREENSHOTS=FOLDER, a picture of each is kept."""

import os
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from nodes import module
from playwright.sync_api import expect
from shop import furnish, screens

WCAG = {"runOnly": {"type": "tag", "values": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]}}


def visit(page, fragment, text):
    page.evaluate("fragment => { location.hash = '/' + fragment }", fragment)
    expect(page.get_by_text(text).locator("visible=true").first).to_be_visible()


@pytest.mark.smoke
def test_each_screen_shows_its_data(cluster, console):
    places = screens(*furnish(cluster))
    console.page.goto(cluster.url(cluster.follower()))
    console.sign_in("root")
    for _, fragment, text in places:
        visit(console.page, fragment, text)
    expect(console.page.get_by_role("alert")).to_have_count(0)


@pytest.mark.parametrize("width", [390, 800, 1440])
def test_each_screen_passes_axe_and_fits_its_width(cluster, consoles, width):
    places = screens(*furnish(cluster))
    console = consoles(viewport={"width": width, "height": 844})
    page, found = console.open(cluster), []

    def check(name):
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            if folder := os.environ.get("RKV_SCREENSHOTS"):
                page.screenshot(path=Path(folder) / f"{name}-{width}-{scheme}.png")
            for violation in Axe().run(page, options=WCAG).response["violations"]:
                found.append((name, scheme, violation["id"], [node["html"][:120] for node in violation["nodes"][:3]]))
        wide = page.locator("html, main, .list, .detail, dialog").evaluate_all(
            "all => all.filter(it => it.scrollWidth > it.clientWidth).map(it => it.outerHTML.slice(0, 60))"
        )
        found.extend((name, "too wide", it) for it in wide)

    expect(page.get_by_label("Password")).to_be_visible()
    check("sign-in")
    console.sign_in("root")
    for name, fragment, text in places:
        visit(page, fragment, text)
        check(name)

    visit(page, "machines?name=billing&table=subscriptions&row=[4]", "Edit as JSON")
    for button, name in [
        ("Add a row", "add-row"),
        ("Edit", "edit-row"),
        ("Delete", "delete-row"),
        ("Export", "export"),
    ]:
        console.click(button)
        check(name)
        console.click("Cancel")
    visit(page, "keys?prefix=config/&key=config/checkout", "Edit")
    console.click("Edit")
    area = page.get_by_label("New value")
    area.fill(area.input_value().replace("db-1", "db-2"))
    check("editor")
    console.click("Review and save")
    check("save")
    cluster.put({"config/checkout": cluster.value("config/checkout").replace(b"20", b"32", 1)})
    console.submit()
    check("conflict")
    console.click("Keep theirs, discard mine")
    # Shortcuts are ignored until the closed dialog has left the page.
    expect(page.locator("dialog")).to_have_count(0)
    page.keyboard.press("Control+k")
    page.keyboard.type("config/r")
    expect(page.get_by_role("option", name="config/rate-limit")).to_be_visible()
    check("jump")
    page.keyboard.press("Escape")
    visit(page, "access", "Add a user")
    console.click("Add a user")
    console.fill(name="reports", password="secret", prefix="reports/")
    check("add-user")
    console.click("Cancel")

    console.click("Sign out")
    console.sign_in("checkout")
    visit(page, "keys?prefix=locks/", "You may not read these keys")
    check("forbidden")
    own = page.url
    for node in [node for node in cluster.processes if cluster.url(node) not in own]:
        cluster.kill(node)
    visit(page, "cluster", "No majority: 1 of 3")
    check("no-majority")
    visit(page, "keys?prefix=config/", "Show stale data")
    check("failed")
    assert found == []


def test_the_keyboard_alone_reaches_everything(cluster, console):
    places = screens(*furnish(cluster))
    page = console.open(cluster)
    keyboard = page.keyboard
    expect(page.get_by_label("User")).to_be_focused()
    keyboard.type("root")
    keyboard.press("Tab")
    keyboard.type("secret\n")
    controls = "a[href], button:enabled, input, select, textarea, summary, rkv-rows"
    for name, fragment, text in places:
        visit(page, fragment, text)
        wanted = page.locator(controls).locator("visible=true")
        page.evaluate(
            "() => { window.reached = new Set(); addEventListener('focusin', (it) => reached.add(it.target)) }"
        )
        page.locator("a[href]").first.focus()
        for _ in range(page.locator(f"{controls}, [tabindex], .list, .detail, main").count() + 4):
            keyboard.press("Tab")
        assert wanted.evaluate_all("all => all.filter(it => !reached.has(it)).map(it => it.outerHTML)") == [], name

    keyboard.press("Control+k")
    keyboard.type("keys\n")
    page.get_by_role("listbox", name="Keys and folders").focus()
    keyboard.press("Enter")
    expect(console.row("log-level")).to_be_visible()
    keyboard.press("ArrowDown")
    keyboard.press("Enter")
    page.get_by_role("button", name="Edit").press("Enter")
    expect(page.get_by_label("New value")).to_be_focused()
    keyboard.press("Control+a")
    keyboard.type("debug")
    keyboard.press("Control+Enter")
    keyboard.press("Enter")
    expect(page.get_by_text("Saved as revision")).to_be_visible()
    assert cluster.value("config/log-level") == b"debug"
    keyboard.press("/")
    keyboard.type("motd\n")
    expect(console.names()).to_have_text(["motd"])


def test_the_pairs_of_a_stored_machine_are_paged_and_stay_text(cluster, console):
    cluster.put({f"<b>{at:02}": "x" for at in range(60)})
    cluster.rkv("machine", "add", "locks", module("rkv-example-lock"))
    page = console.open(cluster, "machines", name="main", tab="state")
    page.get_by_label("Keys that begin with").fill("k<b>")
    page.keyboard.press("Enter")
    keys = page.get_by_role("table", name="Pairs").locator("tbody tr > :first-child")
    first = [f"k<b>{at:02}" for at in range(50)]
    expect(keys).to_have_text(first)
    console.click("Next page")
    expect(keys).to_have_text([f"k<b>{at}" for at in range(50, 60)])
    console.click("Previous page")
    expect(keys).to_have_text(first)

    console.open(cluster, "machines", name="locks", tab="state")
    expect(page.get_by_text("This state is in the module's memory")).to_be_visible()
