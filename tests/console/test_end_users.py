"""Issuers, origins, the right to act for end users, and open functions."""

import json

import pytest
from nodes import module
from playwright.sync_api import expect

# The public key of RFC 8037.
KEYS = {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}


@pytest.fixture
def node(clusters):
    node = clusters(size=1)
    node.rkv("machine", "add", "notes", module("notes-ts"), "--unchecked")
    node.require_users()
    return node


def show(console, node, screen, **query):
    page = console.open(node, screen, **query)
    console.sign_in("root")
    return page


def command_line(page):
    return page.locator("dialog [data-what='the rkv command'] pre").text_content()


def test_an_issuer_is_added_edited_and_removed(node, console):
    page = show(console, node, "access", tab="issuers")
    console.click("Add an issuer")
    console.fill(name="app", issuer="urn:<b>", audience="notes", machines="notes, chat", claims="email", jwks="{")
    expect(console.dialog).to_contain_text("The keys are not JSON")
    console.fill(jwks=json.dumps(KEYS))
    line = command_line(page)
    console.submit()
    for text in ["urn:<b>", "notes, chat", "email", "1 key, fixed"]:
        expect(page.get_by_role("table", name="Issuers")).to_contain_text(text)
    added = node.api("GET", "/issuers")
    console.click("Edit app")
    expect(console.dialog.locator("[name=machines]")).to_have_value("notes, chat")
    console.fill(audience="web, phone")
    console.submit()
    assert node.api("GET", "/issuers") == [added[0] | {"audience": "web", "audiences": ["web", "phone"]}]
    console.click("Remove app")
    console.submit()
    expect(page.get_by_text("No issuers yet")).to_be_visible()
    assert node.api("GET", "/issuers") == []
    node.shell(line)
    assert node.api("GET", "/issuers") == added


def test_origins_are_edited_and_cleared(node, console):
    page = show(console, node, "machines", name="notes", tab="origins")
    console.click("Edit origins")
    console.fill(origins="https://a.test/path")
    console.click("Save origins")
    expect(console.dialog.get_by_role("alert")).to_contain_text("is not an origin")
    origins = ["http://localhost:*", "https://a.test"]
    console.fill(origins="\n".join(origins))
    line = command_line(page)
    console.submit()
    expect(page.get_by_role("table", name="Origins").locator("code")).to_have_text(origins)
    console.click("Edit origins")
    console.fill(origins="")
    console.submit()
    assert node.api("GET", "/machines/notes/origins") == []
    node.shell(line)
    assert node.api("GET", "/machines/notes/origins") == origins


def test_the_right_to_act_is_granted_and_revoked(node, console):
    def acts():
        return next(it for it in node.api("GET", "/roles") if it["name"] == "backend").get("acts")

    node.rkv("role", "add", "backend")
    show(console, node, "access", tab="roles")
    console.click("Grant right: backend")
    console.fill(right="act", machine="notes", prefix="app")
    console.submit()
    assert acts() == {"notes": "app"}
    console.click("Take act notes as app from backend")
    console.submit()
    assert acts() is None


def test_open_functions_are_marked_and_a_refusal_shows_its_data(node, console):
    page = show(console, node, "machines", name="notes", tab="call")
    choice = page.get_by_label("Command or query")
    for name, text in [("post", "post: command, open to end users"), ("closed", "closed: command")]:
        expect(choice.locator(f"option[value={name}]")).to_have_text(text)
    choice.select_option(label="taken: command, open to anyone")
    page.locator("main form [type=submit]").click()
    expect(page.get_by_role("alert")).to_contain_text('{"seat":7}')


def test_a_function_is_called_as_an_end_user(node, console):
    page = show(console, node, "machines", name="notes", tab="call")
    page.get_by_label("Command or query").select_option("me")
    page.get_by_label("As the end user").fill("zoë 1")
    page.locator("main form [type=submit]").click()
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    expect(page.locator("main")).to_contain_text("user:zoë 1 -")
    assert "user:zoë 1".encode() in node.shell(page.locator("main [data-what='the rkv command'] pre").text_content())
    page.get_by_label("Command or query").select_option("closed")
    expect(page.get_by_label("As the end user")).to_have_count(0)
