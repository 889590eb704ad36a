"""The data of a small web shop, for tests that look at every screen."""

import json

from nodes import module

SETTINGS = {
    "database": {"host": "db-1.internal", "port": 5432, "pool": 20},
    "features": {"new_checkout": True, "gift_cards": False},
    "max_order_id": 9007199254740993,
    "regions": ["eu-west", "us-east"],
}


CUSTOMERS = ["Acme", "Birch & Sons", "Café Müller", "Delta Freight", "Evergreen Nursery", "Fjord Outfitters"]


def add_billing(cluster):
    def call(command, **arguments):
        cluster.api("POST", f"/machines/billing/commands/{command}", json.dumps(arguments))

    cluster.rkv("machine", "add", "billing", module("rkv-example-billing"))
    plans = {"starter": "9.00", "team": "49.00", "business": "249.00"}
    for name, monthly in plans.items():
        call("set_plan", name=name, monthly=monthly, per_unit="0.02")
    for at in range(24):
        call("subscribe", customer=CUSTOMERS[at % 6], plan=list(plans)[at * at // 5 % 3])
    call("cancel", subscription=4)


def furnish(cluster):
    lease = cluster.api("POST", "/leases?ttl=1h")["id"]
    cluster.put(
        {f"services/checkout/10.0.3.{at}": f'{{"port":8080,"zone":"{zone}"}}' for at, zone in enumerate("abc", 11)},
        lease=lease,
    )
    cluster.put({"locks/nightly-report": "worker-2"}, ttl=1800)
    cluster.put({f"sessions/{at * 2654435761 % 2**32:08x}": f'{{"cart":{at % 7}}}' for at in range(400)})
    plain = {"log-level": "info", "maintenance": "off", "motd": "Free shipping until Sunday", "rate-limit": "1200"}
    cluster.put({f"config/{name}": value for name, value in plain.items()})
    cluster.put({"config/regions/eu-west": "primary", "config/tls/ticket-key": bytes(range(200, 248))})
    for pool in (10, 16, 20):
        settings = SETTINGS | {"database": SETTINGS["database"] | {"pool": pool}}
        cluster.put({"config/checkout": json.dumps(settings, separators=(",", ":"))})
    cluster.put({"quota/trial/": "keys=2"})
    for at in range(4):
        cluster.put({f"trial/draft-{at}": "hello"})
    cluster.rkv("machine", "add", "ledger", module("rkv-example-ledger"))
    cluster.rkv("machine", "call", "ledger", "--raw", '{"open":{"account":"till"}}')
    add_billing(cluster)
    cluster.rkv("machine", "add", "vouchers", module("rkv-example-billing"), "--untried")
    cluster.rkv("machine", "rm", "vouchers")
    quota = cluster.rkv("module", "upload", module("rkv-quota-memory")).strip()
    cluster.require_users()
    for line in [
        "role add shop",
        "role grant shop readwrite sessions/*",
        "role grant shop read config/*",
        "role grant shop call --machine ledger",
        "user add checkout:secret --role shop",
        "token add checkout deploy --ttl 90d",
    ]:
        cluster.rkv(*line.split())
    return lease, quota


def screens(lease, quota):
    """The name of each, its fragment, and a text that shows once it has loaded."""
    return [
        ("cluster", "cluster", "Healthy, survives the loss of 1 node"),
        ("folders", "keys", "sessions/"),
        ("keys", "keys?prefix=config/&key=config/checkout", "9007199254740993"),
        ("history", "keys?prefix=config/&key=config/checkout&tab=history", "Revert to this"),
        ("search", "keys?search=zone&in=values", "3 found in"),
        ("no-keys", "keys?prefix=nothing/", "No key begins with this"),
        ("leases", f"leases?id={lease}", "services/checkout/10.0.3.11"),
        ("no-rules", "rules", "No rules yet"),
        ("versions", "machines?name=main", "Modules in the cluster"),
        ("ship", f"machines?name=main&tab=ship&module={quota}", "2 differences"),
        ("kept", "machines?kept=all", "The removal"),
        ("call", "machines?name=main&tab=call", "In the encoding of the module"),
        ("forms", "machines?name=ledger&tab=call", "Up to 1000 accounts"),
        ("tables", "machines?name=billing&table=subscriptions", "24 rows"),
        ("filter", "machines?name=billing&table=subscriptions&where=customer^%3DCa", "4 matching rows"),
        ("no-rows", "machines?name=billing&table=usage", "This table has no rows"),
        ("row", "machines?name=billing&table=subscriptions&row=[4]", "Edit as JSON"),
        ("state", "machines?name=main&tab=state", "Next page"),
        ("events", "machines?name=ledger&tab=events", "Listening"),
        ("log", "machines?name=ledger&tab=log", "Nothing logged"),
        ("no-failures", "machines?name=ledger&tab=failures", "No failures"),
        ("users", "access", "Set password"),
        ("roles", "access?tab=roles", "readwrite sessions/*"),
        ("tokens", "access?tab=tokens", "in 90 days"),
        ("issuers", "access?tab=issuers", "No issuers yet"),
        ("backup", "backup", "The file contains secrets"),
    ]
