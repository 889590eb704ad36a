"""Services: the plan of a switch, rows, and functions."""

import json

import pytest
from nodes import module
from playwright.sync_api import expect


@pytest.fixture
def node(clusters):
    return clusters(size=1)


def show(console, node, name, **query):
    return console.open(node, "machines", base=node.url(1), name=name, **query)


def call(node, machine, command, **arguments):
    return node.api("POST", f"/machines/{machine}/commands/{command}", json.dumps(arguments))


def test_a_switch_that_deletes_rows_shows_its_plan_and_needs_confirmation(node, console):
    def active():
        return node.api("GET", "/machines/seats")["active"]["module"]

    node.rkv("machine", "add", "seats", module("rkv-seats-0"))
    dropping, seats = active(), node.rkv("fsm", "upload", module("rkv-example-seats")).strip()
    page = show(console, node, "seats", tab="ship", module=seats)
    console.click("Activate…")
    expect(console.dialog.get_by_role("region", name="Plan")).to_be_visible()
    console.submit()
    assert active() == seats and not any("confirm" in it.url for it in console.requests)
    call(node, "seats", "hold", show=1, seats=["A1", "A2"])

    for query, button in [({"tab": "ship", "module": dropping}, "Activate…"), ({"tab": "versions"}, "Roll back")]:
        show(console, node, "seats", **query)
        console.click(button)
        expect(console.dialog.get_by_role("region", name="Plan")).to_contain_text("deletes the table bookings (2 rows)")
        expect(console.dialog.locator("[type=submit]")).to_be_disabled()
    line = page.locator("dialog [data-what='the rkv command'] pre").text_content()
    console.fill(typed="seats")
    console.submit()
    assert active() == dropping
    # The command of the dialog must not undo the rollback.
    node.shell(f"! {line}")
    assert active() == dropping
