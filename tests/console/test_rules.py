"""Rules on keys, the rights for them and for one machine, and the settings and messages of a machine."""

import json
import os
import re
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from nodes import module, until
from playwright.sync_api import expect
from test_actions import ODD, Ways
from test_safety import MARKUP
from test_screens import WCAG, visit

SCRIPT = """import { refuse, rule } from "rkv";

export default rule((change) => {
  while (change.cause === "existing" && change.after === "loop");
  if (change.after === "bad") refuse(40, `${change.key} is bad`);
});
"""


def rule(node, name):
    return next((it for it in node.api("GET", "/rules") if it["name"] == name), None)


def add_rule(node, name, *arguments):
    node.rkv("rule", "add", name, *arguments)
    until("the rule has started", lambda: rule(node, name)["state"] != "starting")


def write(node, key, value="x"):
    """Whether the rules let it pass."""
    return node.send("POST", "/txn", json.dumps({"then": [{"put": {"key": key, "value": value}}]}))[0] == 200


def script(node):
    (node.folder / "rule.ts").write_text(SCRIPT)
    return node.folder / "rule.ts"


@pytest.mark.parametrize("way", ["page", "rkv", "curl"])
def test_a_rule_is_added_changed_rolled_back_and_removed(cluster, console, way):
    def state():
        found = rule(cluster, "shop")
        return found and (found["settings"], found["warn"], found.get("message"))

    def do(button, **fields):
        console.open(cluster, "rules", name="shop")
        ways.do(button, **fields)

    ways = Ways(way, console, cluster)
    console.open(cluster, "rules")
    console.click("Add a rule")
    console.dialog.get_by_label("Only warn").check()
    ways.finish(name="shop", prefix="-it's ü/", setting_keys="1", setting_bytes="1MiB", message=ODD)
    assert state() == ({"keys": "1", "bytes": "1MiB"}, True, ODD)
    assert rule(cluster, "shop")["prefix"] == "-it's ü/"

    do("Enforce", message="for real")
    enforced = ({"keys": "1", "bytes": "1MiB"}, False, "for real")
    assert state() == enforced
    assert [write(cluster, f"-it's ü/{key}") for key in "ab"] == [True, False]
    do("Change", setting_keys="2", setting_bytes="")
    assert state() == ({"keys": "2"}, False, None)
    do("Roll back")
    assert state() == enforced
    do("Remove", typed="shop")
    assert state() is None
    do("Bring it back")
    assert state() == enforced
    do("Only warn")
    assert write(cluster, "-it's ü/b")


def test_the_right_for_one_prefix_is_enough(node, console):
    node.put({"acme/old": "[]", "acme/good": "{}"})
    add_rule(node, "platform", "quota", "--prefix=acme/", "--set=keys=100")
    add_rule(node, "foreign", "write-once", "--prefix=other/")
    node.shell(f"rkv module build {script(node).name}")
    node.require_users()
    for line in ["role add acme", "user add ann:secret --role acme"]:
        node.rkv(*line.split())
    page = console.open(node, "rules")
    console.sign_in("ann")
    expect(page.get_by_text("That needs the right rules.")).to_be_visible()
    denied = []
    page.on("response", lambda response: response.status == 403 and denied.append(response.url))
    node.rkv("role", "grant", "acme", "rules", "--prefix=acme/")
    expect(page.get_by_role("table", name="Rules").get_by_role("link")).to_have_text(["platform"])

    console.click("Add a rule")
    expect(console.dialog.get_by_label("Prefix")).to_have_value("acme/")
    console.fill(name="shape", prefix="other/", module="json-schema", setting_schema='{"type": "object"}')
    console.refused("needs the right rules for other/")
    console.fill(prefix="acme/")
    console.submit()
    expect(console.dialog).to_contain_text("would refuse 1 of the 2 existing keys")
    console.click("Close")
    expect(page.get_by_text("by ann")).to_be_visible()
    console.click("Violations")
    expect(console.dialog).to_contain_text("2 keys checked, 1 violation.")
    expect(console.dialog.get_by_role("cell", name="acme/old", exact=True)).to_be_visible()
    expect(console.dialog.get_by_role("link")).to_have_count(0)
    console.click("Close")

    page.get_by_role("link", name="All rules").click()
    console.click("Add a rule")
    console.fill(name="own", prefix="acme/own/", module="uploaded", new_settings="a=1=2\nb=")
    console.choose("Upload a module", node.folder / "rule.wasm")
    expect(console.dialog).to_contain_text("Upload rule")
    console.submit()
    console.submit()
    assert rule(node, "own")["settings"] == {"a": "1=2", "b": ""}
    assert [write(node, "acme/own/a", value) for value in ("{}", "bad")] == [True, False]
    expect(page.get_by_text("acme/own/a is bad")).to_be_visible()

    visit(page, "rules?name=platform", "keys")
    for name in ("Change", "Only warn", "Remove"):
        button = page.get_by_role("button", name=name, exact=True)
        expect(button).to_have_attribute("title", "Needs the right rules for all keys")
    console.click("ann: show rights")
    expect(console.dialog).to_contain_text("rules acme/")
    assert denied == []


def test_a_mistake_or_a_change_meanwhile_changes_nothing(node, console):
    add_rule(node, "shop", "quota", "--prefix=shop/", "--set=keys=5")
    console.open(node, "rules")
    console.click("Add a rule")
    for fields, text in [
        ({"name": "shop", "prefix": "shop/*", "setting_keys": "1"}, "without a *"),
        ({"prefix": "shop/"}, "exists already"),
        ({"name": "new", "setting_keys": "many"}, "keys=many"),
        ({"module": "json-schema", "setting_schema": "{"}, "the schema is not JSON"),
        ({"module": "uploaded"}, "Upload a module"),
        ({"module_id": "0" * 64, "new_settings": "a"}, "NAME=VALUE"),
        ({"new_settings": "a=1\na=2"}, "given twice"),
    ]:
        console.fill(**fields)
        console.refused(text)
    console.click("Discard")
    assert [(it["name"], it["settings"]) for it in node.api("GET", "/rules")] == [("shop", {"keys": "5"})]

    page = console.open(node, "rules", name="shop")
    console.click("Change")
    node.rkv("rule", "set", "shop", "bytes=1MiB")
    console.fill(setting_keys="6")
    console.submit()
    expect(page.get_by_role("cell", name="6", exact=True)).to_be_visible()
    assert rule(node, "shop")["settings"] == {"keys": "6", "bytes": "1MiB"}
    console.click("Roll back")
    node.rkv("rule", "set", "shop", "keys=7")
    console.refused("somebody has changed shop meanwhile")
    assert rule(node, "shop")["settings"]["keys"] == "7"


def test_a_failed_rule_shows_its_cause_and_starts_again(node, console):
    node.put({"app/<b>": "loop"})
    add_rule(node, "app", script(node), "--prefix=app/", "--untried", "--message=first")
    page = console.open(node, "rules")
    expect(page.get_by_role("cell", name="Failed")).to_be_visible()
    page.get_by_role("link", name="app", exact=True).click()
    expect(page.get_by_text(re.compile("The rule has failed .*app/<b>"))).to_be_visible()
    console.click("Violations")
    expect(console.dialog).to_contain_text("The other keys were not checked")
    console.click("Close")
    node.clear()
    console.click("Start again")
    console.submit()
    expect(page.get_by_text("Active", exact=True)).to_be_visible()
    assert rule(node, "app")["message"] == "first"


def test_what_users_write_stays_text(node, console):
    node.put({MARKUP.encode() + b"\xff": "bad"})
    mixed = "a\r\nb\nc"
    settings = [f"--set=text={MARKUP}\u202e", f"--set=__proto__={mixed}", "--set=name=x"]
    add_rule(node, "odd", script(node), f"--prefix={MARKUP}", f"--message={MARKUP}", *settings)
    assert not write(node, f"{MARKUP}1", "bad")
    page = console.open(node, "rules")
    for text in (f"text={MARKUP[:40]}…", f"{MARKUP}1 is bad"):
        expect(page.get_by_role("table", name="Rules")).to_contain_text(text)
    expect(page.get_by_text(MARKUP, exact=True)).to_have_count(2)
    page.get_by_role("link", name="odd").click()
    expect(page.get_by_role("cell", name=f"{MARKUP}\\u202e", exact=True)).to_be_visible()
    expect(page.get_by_text(MARKUP, exact=True)).to_have_count(2)
    console.click("Violations")
    expect(console.dialog.get_by_role("link", name=f"{MARKUP}\\xff", exact=True)).to_be_visible()
    console.click("Close")

    console.click("Change")
    console.fill(setting_name="@file", new_settings="-a=1")
    Ways("rkv", console, node).finish()
    assert rule(node, "odd")["settings"] == {"text": f"{MARKUP}\u202e", "__proto__": mixed, "name": "@file", "-a": "1"}
    console.open(node, "rules", name=MARKUP.replace("/", ""))
    expect(page.get_by_text(f"There is no rule {MARKUP.replace('/', '')}")).to_be_visible()


@pytest.mark.parametrize("way", ["page", "rkv", "curl"])
def test_the_rights_for_a_prefix_and_for_a_machine_are_granted_and_revoked(node, console, way):
    def rights():
        role = next(it for it in node.api("GET", "/roles") if it["name"] == "team")
        return {name: role[name] for name in ("rights", "rule_prefixes", "deploys") if role.get(name)}

    ways = Ways(way, console, node)
    node.rkv("role", "add", "team")
    for fields, text, granted in [
        ({"right": "rules", "prefix": MARKUP}, f"rules {MARKUP}", {"rule_prefixes": [MARKUP]}),
        ({"right": "rules"}, "rules", {"rights": ["rules"]}),
        ({"right": "modules", "machine": "jobs"}, "modules jobs", {"deploys": ["jobs"]}),
        ({"right": "modules"}, "modules", {"rights": ["modules"]}),
    ]:
        console.open(node, "access", tab="roles")
        ways.do("Grant right: team", **fields)
        assert rights() == granted
        ways.do(f"Take {text} from team")
        assert rights() == {}


def test_the_deployer_of_a_machine_sees_its_settings_and_messages_and_rolls_back(node, console):
    node.rkv("machine", "add", "notes", module("notes-ts"), "--unchecked", f"--set=motd={MARKUP}", "--message=first")
    node.rkv("machine", "set", "notes", "motd=later", "tone=calm", f"--message={MARKUP}", "--untried")
    node.require_users()
    for line in ["role add team", "role grant team modules --machine notes", "user add ann:secret --role team"]:
        node.rkv(*line.split())
    page = console.open(node, "machines", name="notes")
    console.sign_in("ann")
    values = page.get_by_role("table", name="Settings").get_by_role("cell")
    expect(values).to_have_text(["motd", "later", "tone", "calm"])
    rows = page.get_by_role("table", name="Versions").locator("tbody tr")
    expect(rows).to_contain_text(["motd=later", "first"])
    expect(rows.first.get_by_text(MARKUP, exact=True)).to_be_visible()
    console.click("Roll back")
    expect(console.dialog).to_contain_text("with its earlier settings")
    expect(console.dialog.get_by_role("region", name="Plan")).to_be_visible()
    console.submit()
    expect(values).to_have_text(["motd", MARKUP])
    visit(page, "machines?name=notes&tab=log", "Nothing logged")
    visit(page, "machines?name=main&tab=log", "You may not read the log")


@pytest.mark.parametrize("width", [390, 800, 1440])
def test_the_rules_pass_axe_and_fit_their_width(node, consoles, width):
    schema = json.dumps({"type": "object", "required": ["host"], "description": "x" * 300}, indent=2)
    node.put({"config/db": '{"host":"db-1"}', "config/motd": "hello", f"config/{'long' * 40}": "{}"})
    add_rule(node, "acme", "quota", "--prefix=acme/", "--set=keys=1", "--set=bytes=10MiB", "--message=Plan of 2027")
    add_rule(node, "config", "json-schema", "--prefix=config/", f"--set=schema={schema}", "--warn")
    add_rule(node, "releases", "write-once", "--prefix=releases/", f"--message={'f00d' * 40}")
    node.rkv("machine", "set", "main", f"schema={schema}", f"--message={'f00d' * 40}")
    assert [write(node, key) for key in ("acme/a", "acme/b", "config/c")] == [True, False, True]
    console = consoles(viewport={"width": width, "height": 844})
    page, found = console.open(node), []

    def check(name):
        if folder := os.environ.get("RKV_SCREENSHOTS"):
            page.screenshot(path=Path(folder) / f"{name}-{width}-light.png")
        for violation in Axe().run(page, options=WCAG).response["violations"]:
            found.append((name, violation["id"], [it["html"][:120] for it in violation["nodes"][:3]]))
        wide = page.locator("html, main, .detail, dialog").evaluate_all(
            "all => all.filter(it => it.scrollWidth > it.clientWidth).map(it => it.outerHTML.slice(0, 60))"
        )
        found.extend((name, "too wide", it) for it in wide)

    visit(page, "machines?name=main", "Modules in the cluster")
    check("settings")
    visit(page, "rules", "exceeds the quota")
    check("rules")
    console.click("Add a rule")
    check("add-rule")
    console.click("Cancel")
    visit(page, "rules?name=config", "Last refusal")
    check("rule")
    console.click("Violations")
    expect(console.dialog).to_contain_text("3 violations")
    check("violations")
    assert found == []
