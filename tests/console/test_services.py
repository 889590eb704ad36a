"""Services: the plan of a switch, rows, and functions."""

import csv
import json
import re

import pytest
from nodes import module, until
from playwright.sync_api import expect


def show(console, node, name, **query):
    return console.open(node, "machines", name=name, **query)


def rows(node, machine, table):
    return node.api("GET", f"/machines/{machine}/tables/{table}")["items"]


def column(page, number):
    return page.get_by_role("table", name="Rows").locator(f"tbody tr > :nth-child({number})")


def add_filter(page, field, comparison, value=None):
    page.get_by_label("Field of the filter").select_option(field)
    page.get_by_label("Comparison").select_option(label=comparison)
    if value is not None:
        page.get_by_label("Value of the filter").fill(value)
    page.get_by_role("button", name="Filter", exact=True).click()


def fill_row(console, **fields):
    console.fill(**{f"field-{name}": value for name, value in fields.items()})


def test_a_switch_that_deletes_rows_shows_its_plan_and_needs_confirmation(node, console):
    def active():
        return node.api("GET", "/machines/seats")["active"]["module"]

    node.rkv("machine", "add", "seats", module("rkv-seats-0"))
    dropping, seats = active(), node.rkv("module", "upload", module("rkv-example-seats")).strip()
    page = show(console, node, "seats", tab="ship", module=seats)
    console.click("Activate…")
    expect(console.dialog.get_by_role("region", name="Plan")).to_be_visible()
    console.submit()
    assert active() == seats and not any("confirm" in it.url for it in console.requests)
    node.call("seats", "hold", show=1, seats=["A1", "A2"])

    for query, button in [({"tab": "ship", "module": dropping}, "Activate…"), ({"tab": "versions"}, "Roll back")]:
        show(console, node, "seats", **query)
        console.click(button)
        expect(console.dialog.get_by_role("region", name="Plan")).to_contain_text("deletes the table bookings (2 rows)")
        expect(console.dialog.get_by_text("the command hold is removed")).to_be_visible()
        console.dialog.locator("[type=submit]").click()
        expect(console.dialog.get_by_role("alert")).to_contain_text("tick the box that accepts the findings")
        assert active() == seats
    console.dialog.get_by_label("Accept the findings").check()
    expect(console.dialog.locator("[type=submit]")).to_be_disabled()
    line = page.locator("dialog [data-what='the rkv command'] pre").text_content()
    console.fill(typed="seats")
    console.submit()
    assert active() == dropping
    # The command of the dialog must not undo the rollback.
    assert json.loads(node.shell(line))["changed"] is False
    assert active() == dropping


def test_the_rows_of_a_removed_service_are_exported(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"), "--unchecked")
    node.call("seats", "hold", show=1, seats=["A1"])
    page = show(console, node, "seats")
    console.click("Remove seats")
    console.fill(typed="seats")
    console.submit()
    page.get_by_role("table", name="Kept states").get_by_role("button", name="Export").click()
    assert b'"A1"' in console.download(console.submit)
    expect(page.get_by_role("navigation", name="State machines")).not_to_contain_text("seats")


@pytest.mark.smoke
def test_rows_are_filtered_edited_and_stay_current(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    node.call("seats", "hold", show=1, seats=["ann", "bob"])
    page = show(console, node, "seats")
    add_filter(page, "seat", "begins with", "an")
    expect(column(page, 2)).to_have_text(["ann"])
    node.call("seats", "hold", show=1, seats=["anna"])
    expect(column(page, 2)).to_have_text(["ann", "anna"])
    expect(column(page, 5).last).to_contain_text("in 10 min")

    before = rows(node, "seats", "bookings")[1]
    column(page, 2).last.click()
    page.reload()
    console.click("Edit")
    fill_row(console, ticket="<b>T")
    console.submit()
    expect(column(page, 4)).to_have_text(["null", "<b>T"])
    assert rows(node, "seats", "bookings")[1] == before | {"ticket": "<b>T"}
    console.click("Delete")
    console.submit()
    expect(column(page, 2)).to_have_text(["ann"])


def test_an_edit_keeps_every_digit_and_the_changes_of_others(node, console):
    node.rkv("machine", "add", "billing", module("rkv-example-billing"))
    page = show(console, node, "billing", table="invoices")
    row = {"number": 2**64 - 1, "subscription": 2**53 + 1, "month": "2020-01-01T00:00:00Z", "units": 1, "total": "1.10"}
    console.click("Add a row")
    fill_row(console, **{name: str(value) for name, value in (row | {"units": "1.5"}).items()})
    console.click("Add row")
    expect(console.dialog.get_by_role("alert")).to_contain_text("units needs a whole number")
    fill_row(console, units="-1")
    console.click("Add row")
    expect(console.dialog.get_by_role("alert")).to_contain_text("-1")
    fill_row(console, units="1")
    console.submit()
    expect(column(page, 1)).to_have_text([str(2**64 - 1)])
    expect(page.get_by_role("cell", name="2020-01-01 00:00:00 UTC")).to_be_visible()
    [stored] = rows(node, "billing", "invoices")
    assert stored | {"month": row["month"]} == row

    console.click("Add a row")
    fill_row(console, **{name: str(value) for name, value in row.items()})
    console.click("Add row")
    expect(console.dialog.get_by_role("alert")).to_contain_text("exists already")
    console.click("Discard")

    console.click("Edit")
    fill_row(console, total="2.50")
    node.api("PUT", "/machines/billing/tables/invoices", json.dumps(stored | {"units": 7}))
    console.click("Save row")
    expect(console.dialog.get_by_role("alert")).to_contain_text("units changed meanwhile")
    expect(console.dialog.get_by_label("units")).to_have_value("7")
    node.shell(console.dialog.locator("[data-what='the rkv command'] pre").text_content())
    assert rows(node, "billing", "invoices") == [stored | {"units": 7, "total": "2.50"}]
    console.click("Discard")

    expect(page.get_by_role("region", name="Row", exact=True)).to_contain_text("2.50")
    console.click("Edit as JSON")
    area = console.dialog.get_by_label("The row as JSON")
    area.fill(area.input_value().replace("2.50", "3.00"))
    console.submit()
    assert rows(node, "billing", "invoices") == [stored | {"units": 7, "total": "3.00"}]
    console.click("Delete")
    node.shell(console.dialog.locator("[data-what='the rkv command'] pre").text_content())
    console.click("Cancel")
    expect(page.get_by_text("There is no such row")).to_be_visible()


def test_a_change_right_before_a_write_is_not_overwritten(node, console):
    def put(**fields):
        node.api("PUT", "/machines/seats/tables/bookings", json.dumps(row | fields))

    def race(button, change, message):
        """Changes the row when the browser has sent its write, and the node does not have it yet."""
        changes.append(change)
        console.click(button)
        expect(console.dialog.get_by_role("alert")).to_contain_text(message)

    def delay(route):
        if route.request.method != "GET" and changes:
            changes.pop()()
        route.fallback()

    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    row, changes = {"show": 1, "seat": "A1", "customer": "ann", "ticket": None, "until": None}, []
    page = show(console, node, "seats", row='[1,"A1"]')
    page.route("**/tables/bookings*", delay)
    console.click("Add a row")
    fill_row(console, show="1", seat="A1", customer="mine")
    race("Add row", put, "exists already")
    assert rows(node, "seats", "bookings") == [row]
    console.click("Discard")

    console.click("Edit")
    fill_row(console, ticket="T")
    race("Save row", lambda: put(customer="bob"), "customer changed meanwhile")
    assert rows(node, "seats", "bookings") == [row | {"customer": "bob"}]
    console.submit()
    assert rows(node, "seats", "bookings") == [row | {"customer": "bob", "ticket": "T"}]

    expect(page.get_by_role("region", name="Row", exact=True).get_by_text("T", exact=True)).to_be_visible()
    console.click("Delete")
    race("Delete row", lambda: put(customer="eve"), "Nothing was deleted")
    node.shell("! " + console.dialog.locator("[data-what='the rkv command'] pre").text_content())
    assert rows(node, "seats", "bookings") == [row | {"customer": "eve"}]
    console.click("Close")

    expect(page.get_by_role("region", name="Row", exact=True)).to_contain_text("eve")
    console.click("Edit")
    fill_row(console, ticket="U")
    race("Save row", lambda: node.rkv("machine", "delete", "seats", "bookings", '[1,"A1"]'), "deleted meanwhile")
    assert rows(node, "seats", "bookings") == []


def test_a_write_of_a_row_is_repeated_after_a_refusal_and_after_a_lost_answer(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    row = {"show": 1, "seat": "A1", "customer": "ann", "ticket": "T", "until": None}
    node.api("PUT", "/machines/seats/tables/bookings", json.dumps(row))
    page = show(console, node, "seats")
    console.click("Add a row")
    fill_row(console, show="1", seat="A2", customer="ann", ticket="T")
    console.click("Add row")
    expect(console.dialog.get_by_role("alert")).to_contain_text("ticket")
    node.rkv("machine", "delete", "seats", "bookings", '[1,"A1"]')
    page.route("**/tables/bookings", lambda route: (route.fetch(), route.abort()), times=1)
    console.click("Add row")
    expect(console.dialog.get_by_role("alert")).to_contain_text("The outcome is unknown")
    console.submit()
    assert rows(node, "seats", "bookings") == [row | {"seat": "A2"}]


def test_rows_are_paged_ordered_opened_and_exported(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    seats, long = [f'<b>"{{{at:02}' for at in range(60)], "long " * 100 + "end"
    node.call("seats", "hold", show=1, seats=seats)
    row = {"show": 2, "seat": " null", "customer": "zoe", "ticket": long, "until": None}
    node.api("PUT", "/machines/seats/tables/bookings", json.dumps(row))
    page = show(console, node, "seats")
    expect(column(page, 2)).to_have_text(seats[:50])
    expect(page.get_by_text("61 rows")).to_be_visible()
    column(page, 2).last.scroll_into_view_if_needed()
    expect(page.get_by_role("columnheader", name="customer")).to_be_in_viewport()
    console.click("Next page")
    page.reload()
    expect(column(page, 2)).to_have_text([*seats[50:], '" null"'])
    column(page, 4).last.click()
    expect(page.get_by_role("group", name="ticket")).to_have_text(long)
    page.keyboard.press("Escape")
    expect(column(page, 1).last.get_by_role("link")).to_be_focused()

    page.get_by_label("Order").select_option("ticket")
    expect(column(page, 3)).to_have_text(["zoe"])
    page.get_by_label("Order").select_option("")
    add_filter(page, "until", "is null")
    add_filter(page, "seat", "=", " null")
    expect(page.get_by_text("1 matching row")).to_be_visible()
    for scope in ("matching", "table", "all"):
        console.click("Export")
        console.fill(scope=scope)
        line = console.dialog.locator("[data-what='the rkv command'] pre").text_content()
        exported = console.download(console.submit)
        assert exported == node.shell(f"{line}; cat *.ndjson; rm *.ndjson")
        assert json.loads(exported) == row if scope == "matching" else exported.count(b'{"table":"bookings"') == 61
    console.click("Export")
    line = console.dialog.locator("[data-what='the command for CSV'] pre").text_content()
    table = list(csv.DictReader(node.shell(f"{line}; cat *.csv").decode("utf-8-sig").splitlines()))
    assert [it["seat"] for it in table[:60]] == seats and table[60]["ticket"] == long
    console.click("Cancel")

    node.kill(node.serving(page))
    expect(page.get_by_text(" s old")).to_be_visible()
    expect(column(page, 3)).to_have_text(["zoe"])


def test_a_filter_searches_past_an_empty_page_and_jobs_and_imports_are_shown(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    for number in range(6):
        node.call("seats", "hold", show=number, seats=[str(at) for at in range(9000)])
    node.call("seats", "hold", show=9, seats=["last"])
    page = show(console, node, "seats", where="seat^=la")
    expect(column(page, 2)).to_have_text(["last"])
    expect(page.get_by_text("1 matching row")).to_be_visible()

    node.api("POST", "/machines/seats/import")
    console.click("Resume…")
    console.submit()
    expect(page.get_by_text("An import has begun")).to_have_count(0)

    # At this quota the job waits, so it is there for as long as the test looks.
    used = next(it for it in node.api("GET", "/machines") if it["machine"] == "seats")["map"]["used_bytes"]
    node.rkv("machine", "ship", "seats", module("rkv-seats-2"), "--unchecked", "--quota-mb", str(used // 2**20 + 1), "--yes")
    expect(page.get_by_role("table", name="Jobs")).to_contain_text("build the index bookings.euros")
    expect(page.get_by_role("columnheader", name="euros")).to_be_visible()


def test_an_answer_belongs_to_its_arguments_and_events_outlast_other_tabs(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    page = show(console, node, "seats", tab="call")
    page.get_by_label("Command or query").select_option("hold")
    page.get_by_label("show", exact=True).fill("1")
    page.get_by_label("seats", exact=True).fill('["a"], "seconds": 0')
    console.click("Send")
    expect(page.get_by_role("alert")).to_contain_text("seats is not JSON")
    page.get_by_label("seats", exact=True).fill('["A1", "A2"]')
    console.click("Send")
    expect(page.get_by_text("The command has succeeded")).to_be_visible()
    page.get_by_label("seats", exact=True).fill('["A1"]')
    expect(page.get_by_text("The command has succeeded")).to_have_count(0)
    console.click("Send")
    expect(page.get_by_role("alert")).to_contain_text("already has the row")
    expect(page.get_by_role("table", name="Calls")).to_contain_text("hold")

    until("it listens", lambda: page.title() and any("/events" in it.url and it.response() for it in console.requests))
    node.call("seats", "buy", show=1, seat="A1", ticket="first")
    page.get_by_role("link", name="Backup").click()
    node.call("seats", "buy", show=1, seat="A2", ticket="second")
    page.go_back()
    page.get_by_role("link", name="Events").click()
    expect(page.get_by_role("table", name="Events").locator("tbody tr")).to_contain_text(["second", "first"])


def extend_schema(console, change):
    """Lets `change` edit each schema that the page gets."""

    def answer(route):
        response = route.fetch()
        schema = response.json()
        change(schema)
        route.fulfill(response=response, json=schema)

    console.page.route(re.compile(r"/machines/\w+/schema\b"), answer)


def test_schedules_show_their_runs_in_utc(node, console):
    schedules = {
        "digest": {"cron": "0 9 * * *", "last": None, "next": "2999-01-01T09:00:00.000Z", "failing": False},
        "<b>": {"cron": "* * * * *", "last": "2020-01-01T00:00:00Z", "next": "2020-01-01T00:01:00Z", "failing": True},
    }
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    extend_schema(console, lambda schema: schema.update(schedules=schedules))
    cells = show(console, node, "seats").get_by_role("table", name="Schedules").locator("td")
    digest = ["digest", "0 9 * * *", "Never", "2999-01-01 09:00:00 UTC", "On time"]
    expect(cells).to_contain_text([*digest, "<b>", "* * * * *", "2020-01-01 00:00:00 UTC", "00:01:00 UTC", "Failing"])
    console.page.unroute_all(behavior="ignoreErrors")


def test_own_functions_come_first_and_a_partial_sends_only_what_is_filled_in(node, console):
    def add_command(schema):
        partial = {"type": "object", "properties": {"title": {"type": "string"}, "done": {"type": "boolean"}}}
        arguments = {"type": "object", "properties": {"patch": partial, **partial["properties"]}, "required": ["patch"]}
        schema["commands"]["update"] = {"doc": "", "arguments": arguments}

    node.rkv("machine", "add", "post", module("rkv-post"))
    extend_schema(console, add_command)
    page = show(console, node, "post", tab="call")
    choice = page.get_by_label("Command or query")
    choice.select_option("update")
    names = [it.split(":")[0] for it in choice.locator("option").all_text_contents()]
    assert names.index("update") < names.index("asked_backlog")
    with page.expect_request(re.compile("/commands/update")) as sent:
        console.click("Send")
    assert sent.value.post_data == '{"patch":{}}'
    page.unroute_all(behavior="ignoreErrors")


def test_a_warning_appears_once(node, console):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"))
    node.api("POST", "/machines/seats/import")
    warning = re.compile("no timer runs until", re.IGNORECASE)
    expect(console.open(node, "cluster").get_by_text(warning)).to_have_count(1)
    page = show(console, node, "seats", tab="versions")
    expect(page.get_by_text(warning)).to_have_count(1)
    page.get_by_role("link", name="Tables", exact=True).click()
    expect(page.get_by_text("An import has begun")).to_be_visible()
    expect(page.get_by_text(warning)).to_have_count(1)
