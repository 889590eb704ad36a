"""Live queries and outboxes in the console."""

from nodes import module, until
from playwright.sync_api import expect


def test_rows_and_answers_change_without_polling(node, console):
    node.rkv("machine", "add", "ledger", module("rkv-example-ledger"))
    page = console.open(node, "machines", name="ledger", tab="call")
    page.get_by_label("Command or query").select_option("balance")
    page.get_by_label("account").fill("a")
    console.click("Send")
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("code")
    node.call("ledger", "open", account="a")
    node.call("ledger", "deposit", account="a", amount=123)
    expect(page.get_by_role("group", name="Answer", exact=True)).to_have_text("123")

    console.open(node, "machines", name="ledger", table="accounts")
    node.call("ledger", "open", account="later")
    expect(page.get_by_text("2 rows")).to_be_visible()

    def is_quiet():
        console.requests.clear()
        page.wait_for_timeout(2500)
        return not any("/machines/ledger/" in it.url for it in console.requests)

    until("the page sends no requests for the service", is_quiet)
    expect(page.get_by_text("Live", exact=True)).to_be_visible()


def test_dead_letters_are_shown_and_retried(node, console):
    node.rkv("machine", "add", "post", module("rkv-post"))
    page = console.open(node, "machines", name="post")
    node.call("post", "ask", numbers=[1, 2])
    receipt = node.call("post", "asked_take", limit=1)["messages"][0]["receipt"]
    node.call("post", "asked_fail", messages=[{"receipt": receipt, "error": "<b>no such box", "dead": True}])
    cells = page.get_by_role("table", name="Outboxes").get_by_role("row").filter(has_text="asked").locator("> *")
    expect(cells.nth(1)).to_have_text("2")
    page.get_by_role("link", name="Show").click()
    expect(page.get_by_role("cell", name="<b>no such box")).to_be_visible()
    console.click("Retry the dead letters of asked")
    console.submit()
    expect(cells.nth(3)).to_have_text("0")
    assert len(node.call("post", "asked_take")["messages"]) == 2
