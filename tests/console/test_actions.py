"""Each action is done three times, with the same effect: on the page, and by each of the commands that it shows."""

import json
import shutil

import pytest
from nodes import module, until
from playwright.sync_api import expect

ODD = 'it\'s a "$(key)" & 100% -x'


class Ways:
    """Carries out the dialog that is open, in one way."""

    def __init__(self, way, console, cluster):
        self.way, self.console, self.cluster = way, console, cluster

    def line(self, scope, closes=False):
        command = scope.locator(f"[data-what='the {self.way} command'] pre").last.text_content()
        if closes:
            # First, because a command that turns authentication on replaces the screen.
            self.console.click("Cancel")
        return self.cluster.shell(command, RKV_NEW_PASSWORD="new secret")

    def finish(self, has_curl=True, **fields):
        self.console.fill(**fields)
        if self.way == "page" or (self.way == "curl" and not has_curl):
            return self.console.submit()
        return self.line(self.console.dialog, closes=True)

    def do(self, button, **fields):
        self.console.click(button)
        return self.finish(**fields)


@pytest.fixture(params=["page", "rkv", "curl"])
def ways(request, console, cluster):
    return Ways(request.param, console, cluster)


def test_keys(cluster, console, ways):
    key = f"-a/{ODD}"
    page = console.open(cluster, "keys")
    ways.do("New key", key=key, value=f"{ODD}\nü", ttl="1h")
    lease = cluster.item(key)["lease"]
    assert cluster.value(key) == f"{ODD}\nü".encode()

    console.open(cluster, "keys", prefix="-a/", key=key)
    console.click("Edit")
    page.get_by_label("New value").fill("-")
    ways.do("Review and save")
    assert (cluster.value(key), cluster.item(key)["lease"]) == (b"-", lease)

    console.open(cluster, "keys", key=key)
    (cluster.folder / "bytes").write_bytes(b"\0\xff\r")
    console.choose("Upload", cluster.folder / "bytes")
    ways.finish()
    assert cluster.value(key) == b"\0\xff\r"

    console.open(cluster, "keys", key=key, tab="history")
    ways.do(f"Revert to this: revision {cluster.item(key)['revision'] - 1}")
    assert cluster.value(key) == b"-"

    console.open(cluster, "keys", key=key)
    ways.do("Delete")
    assert cluster.item(key) is None


def test_prefixes_and_leases(cluster, console, ways):
    pairs = {f"it's/{at:03}".encode(): b"\xff%d" % at for at in range(150)}
    cluster.put(pairs | {"new/007": "mine"})
    console.open(cluster, "keys", prefix="it's/")
    console.click("Copy folder")
    expect(console.dialog).to_contain_text("150 keys")
    ways.finish(has_curl=False, to="new/")
    assert (cluster.value("new/007"), cluster.value("new/149")) == (b"mine", b"\xff149")

    console.click("Export")
    if ways.way == "page":
        (cluster.folder / "keys.ndjson").write_bytes(console.download(ways.finish))
        assert (cluster.folder / "keys.ndjson").read_text() == cluster.rkv("export", "it's/")
    else:
        ways.finish()
    console.click("Delete folder")
    expect(console.dialog.locator("[type=submit]")).to_be_disabled()
    ways.finish(typed="it's/")
    assert cluster.api("GET", "/keys?count=true")["count"] == 150
    console.choose("Import", cluster.folder / "keys.ndjson")
    ways.finish(has_curl=False)
    assert {key: cluster.value(key) for key in pairs} == pairs

    lease = cluster.api("POST", "/leases?ttl=1h")["id"]
    cluster.put({"held": "x"}, lease=lease)
    until("time passes", lambda: cluster.api("GET", f"/leases/{lease}")["ttl"] < 3597)
    console.open(cluster, "leases", id=lease)
    before = cluster.api("GET", f"/leases/{lease}")["ttl"]
    ways.do("Renew")
    assert cluster.api("GET", f"/leases/{lease}")["ttl"] > before
    ways.do("End")
    assert cluster.item("held") is None


def test_nodes_and_backup(cluster, console, ways):
    cluster.put({"kept": "x"})
    page = console.open(cluster, "backup", base=cluster.url(2))
    if ways.way == "page":
        (cluster.folder / "backup.rkv").write_bytes(console.download(lambda: console.click("Download backup")))
    else:
        ways.line(page)
    assert b"kv 0.5.0" in cluster.shell("rkvd restore backup.rkv --data-dir new --id 1")

    cluster.api("POST", "/leader?id=1")
    console.open(cluster, "cluster", base=cluster.url(2))
    ways.do("Make leader: node 2")
    until("node 2 leads", lambda: cluster.leader() == 2)
    ways.do("Remove node 3", typed="node 3")
    assert [it["id"] for it in json.loads(cluster.send("GET", "/servers", node=2)[1])] == [1, 2]


def test_state_machines(cluster, console, ways):
    def machine():
        return cluster.api("GET", "/machines/counter")["active"]["module"]

    def show(tab, **query):
        return console.open(cluster, "machines", name="counter", tab=tab, **query)

    shutil.copy(module("rkv-faulty"), cluster.folder / "my module.wasm")
    console.open(cluster, "machines")
    console.click("Add a state machine")
    expect(console.dialog).to_be_visible()
    console.choose("Upload a module", cluster.folder / "my module.wasm")
    expect(console.dialog).to_contain_text("Upload my module.wasm")
    ways.finish()
    first = cluster.shell("sha256sum < 'my module.wasm'").split()[0].decode()
    console.open(cluster, "machines")
    ways.do("Add a state machine", name="counter", module=first, memory="64")
    assert machine() == first

    page = show("call")
    for kind, body in [("command", "add"), ("query", "get")]:
        page.get_by_label("Kind").select_option(kind)
        page.get_by_label("Message").fill(body)
        if ways.way == "page":
            console.click("Send")
            expect(page.get_by_role("group", name="Answer", exact=True)).to_have_text("1")
        else:
            assert ways.line(page) == b"1"

    second = cluster.rkv("module", "upload", module("rkv-faulty-next")).strip()
    show("ship", module=second)
    ways.do("Activate…")
    assert machine() == second
    cluster.rkv("machine", "call", "counter", "--raw", "add")
    show("versions")
    console.click("Roll back")
    expect(console.dialog).to_contain_text("drops 1 command since the switch")
    ways.finish(state="previous", typed="counter")
    assert (machine(), cluster.rkv("machine", "query", "counter", "--raw", "get")) == (first, "1")

    show("versions")
    ways.do("Remove counter", typed="counter")
    assert [it["machine"] for it in cluster.api("GET", "/machines")] == ["main"]
    console.open(cluster, "machines", kept="all")
    ways.do(f"Restore the state {cluster.api('GET', '/kept/counter')['id']} of counter", typed="counter")
    assert cluster.rkv("machine", "query", "counter", "--raw", "get") == "1"
    cluster.rkv("machine", "rm", "counter")
    for kept in cluster.api("GET", "/kept"):
        console.open(cluster, "machines", kept="all")
        ways.do(f"Delete the state {kept['id']} of counter", typed="counter")
    assert cluster.api("GET", "/kept") == []
    page = console.open(cluster, "machines")
    page.get_by_role("row", name=second[:12]).get_by_role("button", name="Delete").click()
    ways.finish()
    assert second not in [it["module"] for it in cluster.api("GET", "/fsm/modules")]


@pytest.mark.not_through("tls", reason="turns authentication on and off")
def test_access(cluster, console, ways):
    def do(tab, button, **fields):
        page.evaluate("tab => { location.hash = '/access?tab=' + tab }", tab)
        page.reload()
        return ways.do(button, **fields)

    def role(name):
        found = [it for it in cluster.api("GET", "/roles") if it["name"] == name]
        return (
            found
            and [f"{it['access']} {it['key']}" for it in found[0]["keys"]] + found[0]["rights"] + found[0]["machines"]
        )

    def user():
        return [it["roles"] for it in cluster.api("GET", "/users") if it["name"] == ODD]

    def logs_in(name):
        return cluster.send("POST", "/login", json.dumps({"user": name, "password": "new secret"}))[0] == 200

    page = console.open(cluster, "access")
    ways.do("Turn on", password="new secret")
    cluster.token = cluster.rkv("--user", "root:new secret", "token", "add", "root", "tests").strip()
    console.sign_in("root", "new secret")
    do("users", "Add a user", name=ODD, prefix="shop/", access="read")
    assert (user(), role(ODD), logs_in(ODD)) == ([[ODD]], ["read shop/"], False)
    do("users", f"Set password: {ODD}", password="new secret")
    assert logs_in(ODD)

    do("roles", "Add a role", name="-ops")
    do("roles", "Grant keys: -ops", keys="é/*", access="read")
    do("roles", "Grant keys: -ops", keys="é/*", access="write")
    do("roles", "Grant right: -ops", right="members")
    do("roles", "Grant right: -ops", right="call", machine="jobs")
    assert role("-ops") == ["readwrite é/", "members", "jobs"]
    do("roles", "Take readwrite é/* from -ops")
    do("roles", "Take call jobs from -ops")
    assert role("-ops") == ["members"]
    do("users", f"Give role: {ODD}", role="-ops")
    do("users", f"Take the role {ODD} from {ODD}")
    assert user() == [["-ops"]]

    printed = do("tokens", "Create a token", name="a b", user=ODD, password="new secret")
    secret = printed.decode() if printed else console.dialog.locator("pre").text_content()
    secret = json.loads(secret)["token"] if ways.way == "curl" else secret.strip()
    assert cluster.shell("rkv whoami", RKV_TOKEN=secret).decode().startswith(ODD)
    do("tokens", f"Revoke a b of {ODD}")
    assert "a b" not in [it["name"] for it in cluster.api("GET", "/tokens")]
    expect(page.locator("body")).not_to_contain_text(secret)

    do("roles", "Delete -ops")
    do("users", f"Delete {ODD}")
    assert (user(), role("-ops")) == ([], [])
    do("users", "Turn off")
    assert not cluster.api("GET", "/auth")["enabled"]
