"""Input is taken as it is written, or refused. No default gives more than was asked for."""

import json

import pytest
from nodes import module
from playwright.sync_api import expect
from test_following import signed_in
from test_services import extend_schema, fill_row, rows

LARGE = 2**53 + 1
BOOKING = {"show": 1, "seat": "A1", "customer": "ann", "ticket": None, "until": None}


@pytest.fixture
def seats(node):
    node.rkv("machine", "add", "seats", module("rkv-example-seats"), "--unchecked")
    node.api("PUT", "/machines/seats/tables/bookings", json.dumps(BOOKING))
    return node


def paste(page, field, text):
    page.evaluate("text => navigator.clipboard.writeText(text)", text)
    field.press("Control+v")


def test_large_numbers_in_a_default_and_in_a_refusal_keep_their_digits(seats, console):
    def add_default(schema):
        schema["commands"]["hold"]["arguments"]["properties"]["seconds"]["default"] = LARGE

    refusal = json.dumps({"status": 422, "detail": "taken", "data": {"id": LARGE}})
    extend_schema(console, add_default)
    page = console.open(seats, "machines", name="seats", tab="call")
    page.route(
        "**/commands/hold",
        lambda route: route.fulfill(status=422, content_type="application/problem+json", body=refusal),
    )
    page.get_by_label("Command or query").select_option("hold")
    expect(page.get_by_text(f"Default: {LARGE}")).to_be_visible()
    page.get_by_label("show", exact=True).fill("1")
    page.get_by_label("seats", exact=True).fill("[]")
    console.click("Send")
    expect(page.get_by_role("alert")).to_contain_text(f'{{"id":{LARGE}}}')
    page.unroute_all(behavior="ignoreErrors")


def test_a_timer_needs_a_time_that_exists_and_asks_before_it_runs_at_once(seats, console):
    console.open(seats, "machines", name="seats", row='[1,"A1"]')
    console.click("Edit")
    for text in "2030", "2027-02-31 12:00", "2027-02-31":
        fill_row(console, until=text)
        console.refused("needs a date and time that exist")
    fill_row(console, until="0 ms")
    expect(console.dialog).to_contain_text("its timer runs at once")
    expect(console.dialog.locator("[type=submit]")).to_be_disabled()
    fill_row(console, until="2100-02-28 12:00")
    console.submit()
    expect(console.page.get_by_role("table", name="Rows")).to_contain_text("2100-02-28")


def test_times_numbers_and_json_are_parsed_exactly(node, consoles):
    page = consoles(timezone_id="Europe/Berlin").open(node)

    def parsed(function, texts):
        return page.evaluate(f"async texts => texts.map((await import('./lib/exact.js')).{function})", texts)

    noon = 1_835_438_400_000
    assert (
        parsed("parseTime", ["2028-02-29T12:00:00Z", "2028-02-29 13:00", "2028-02-29T14:00:00.000+02:00"]) == [noon] * 3
    )
    missing = ["2027-02-29 12:00", "2027-03-28 02:30", "2027-01-01 24:00", "2027-01-01 12:00 or so", "2027", ""]
    assert parsed("parseTime", missing) == [None] * len(missing)
    numbers = {"+.5": "0.5", "007": "7", str(LARGE): str(LARGE), "-1E3": "-1E3", "0x10": None, "1e999": None, "": None}
    assert parsed("parseNumber", list(numbers)) == list(numbers.values())
    text = f'[{LARGE},-{2**63},0.1000000000000000055,1e+400,"{LARGE} \\" {LARGE}",1.5]'
    copy = (
        "async text => { const exact = await import('./lib/exact.js'); return exact.jsonText(exact.parseJson(text)) }"
    )
    assert page.evaluate(copy, text) == text


def test_line_ends_stay_in_rows_and_in_pasted_text(seats, consoles):
    console = consoles(permissions=["clipboard-read", "clipboard-write"])
    texts = {"customer": "a\r\nb", "ticket": "a\r\nb\n"}
    seats.api("PUT", "/machines/seats/tables/bookings", json.dumps(BOOKING | texts))
    page = console.open(seats, "machines", name="seats", row='[1,"A1"]')
    console.click("Edit")
    fill_row(
        console,
        **{name: console.dialog.locator(f"[name=field-{name}]").input_value().replace("b", "c") for name in texts},
    )
    console.submit()
    assert rows(seats, "seats", "bookings") == [BOOKING | {"customer": "a\r\nc", "ticket": "a\r\nc\n"}]

    console.open(seats, "keys")
    console.click("New key")
    console.fill(key="pasted")
    paste(page, console.dialog.locator("[name=value]"), "a\r\nb\r\n")
    expect(console.dialog.get_by_label("Lines end with CRLF")).to_be_checked()
    console.submit()
    assert seats.value("pasted") == b"a\r\nb\r\n"


def test_a_name_or_a_prefix_with_a_space_is_refused_and_shown(node, console):
    node.api("POST", "/users/dora%20")
    page = console.open(node, "access")
    expect(page.get_by_role("cell", name="dora\\x20", exact=True)).to_be_visible()
    console.click("Add a user")
    console.fill(name="carl ")
    console.refused("ends with a space")
    for prefix, error in [
        ("t1/* ", "ends with a space"),
        ("t1/ *", "ends with a space"),
        ("t1/*/a", "only at the end"),
    ]:
        console.fill(name="carl", prefix=prefix)
        console.refused(error)
    assert "carl" not in [user["name"].strip() for user in node.api("GET", "/users")]


def test_a_grant_takes_nothing_away_and_opens_no_machine_unasked(node, console):
    def role():
        return next(role for role in node.api("GET", "/roles") if role["name"] == "app")

    node.rkv("role", "add", "app")
    node.rkv("role", "grant", "app", "readwrite", "t1/*")
    page = console.open(node, "access", tab="roles")
    console.click("Grant keys: app")
    console.fill(keys="t1/* ", access="read")
    console.refused("ends with a space")
    console.fill(keys="t1/*")
    console.refused("has readwrite t1/* already")
    console.click("Discard")
    for right, machine in [("call", "*"), ("outbox", "post")]:
        console.click("Grant right: app")
        console.fill(right=right)
        console.refused("needs a state machine")
        console.fill(machine=machine)
        console.submit()
        expect(page.get_by_role("button", name=f"Take {right} {machine} from app".replace(" *", ""))).to_be_visible()
    assert (role()["keys"][0]["access"], role()["rights"], role()["outboxes"]) == ("readwrite", ["call"], ["post"])


def test_the_functions_of_an_outbox_need_their_own_right(node, console):
    node.rkv("machine", "add", "post", module("rkv-post"), "--unchecked")
    node.require_users()
    for line in ["role add app", "role grant app call --machine post", "user add ann:secret --role app"]:
        node.rkv(*line.split())
    page = console.open(node, "machines", name="post", tab="call")
    console.sign_in("ann")
    page.get_by_label("Command or query").select_option("asked_backlog")
    expect(page.get_by_text("That needs the right outbox.")).to_be_visible()
    node.rkv("role", "grant", "app", "outbox", "--machine", "post")
    console.click("Send")
    expect(page.get_by_role("group", name="Answer", exact=True)).to_be_visible()


def test_a_caller_with_another_prefix_is_refused(node, console):
    node.rkv("machine", "add", "notes", module("notes-ts"), "--unchecked")
    page = signed_in(console, node, "machines", name="notes", tab="call")
    page.get_by_label("Command or query").select_option("me")
    page.get_by_label("As the end user").fill("app:42")
    console.click("Send")
    expect(page.get_by_role("alert")).to_contain_text("only for end users whose names begin with user:")
    page.get_by_label("As the end user").fill("user:42")
    console.click("Send")
    expect(page.get_by_role("group", name="Answer", exact=True)).to_have_text('"user:42 -"')


def test_a_folder_is_copied_to_a_folder(node, console):
    node.put({"app/prod/config.json": "{}"})
    console.open(node, "keys", prefix="app/prod/")
    console.click("Copy folder")
    console.fill(to="app/staging")
    expect(console.dialog).to_contain_text("becomes app/staging/NAME")
    console.submit()
    assert node.api("GET", "/keys") == ["app/prod/config.json", "app/staging/config.json"]


def test_long_names_show_where_they_differ(seats, console):
    def expect_ends(names):
        expect(names).to_have_count(2)
        is_end_shown = """name => {
            const range = document.createRange(), text = name.lastChild.lastChild;
            range.setStart(text, text.length - 1);
            range.setEnd(text, text.length);
            const { x, y, width, height } = range.getBoundingClientRect();
            return document.elementFromPoint(x + width / 2, y + height / 2) === name.lastChild;
        }"""
        assert [name.evaluate(is_end_shown) for name in names.all()] == [True, True]

    names = ["long-" * 40 + end for end in "ab"]
    seats.put(dict.fromkeys(names, "value"))
    seats.call("seats", "hold", show=2, seats=names)
    page = console.open(seats, "keys")
    expect_ends(console.names())
    console.open(seats, "machines", name="seats", where="show=2")
    expect_ends(page.get_by_role("table", name="Rows").locator(".distinct"))


@pytest.mark.not_through("tls", reason="a secure cluster invites its nodes")
def test_a_node_on_another_host_is_told_to_be_insecure(node, console):
    def elsewhere(route):
        route.fulfill(json=[member | {"http_addr": "node-1.internal:10002"} for member in route.fetch().json()])

    page = console.open(node, "cluster")
    expect(page.get_by_role("cell", name=node.addresses[1])).to_be_visible()
    console.click("Add a node")
    expect(console.dialog.locator("pre")).not_to_contain_text("--insecure")
    console.click("Close")
    page.route("**/servers", elsewhere)
    expect(page.get_by_role("cell", name="node-1.internal")).to_be_visible()
    console.click("Add a node")
    expect(console.dialog.locator("pre")).to_contain_text("--insecure")
    page.unroute_all(behavior="ignoreErrors")
