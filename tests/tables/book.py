"""Books a seat with the client that generated.sh has made."""

import sys

from seats import Client
from seats.api.commands import buy, hold
from seats.api.queries import mine
from seats.models import BuyBody, HoldBody, MineBody

client = Client(base_url=sys.argv[1])
seat = HoldBody(show=1, seats=["A1"])
assert hold.sync_detailed(client=client, body=seat).status_code == 200
assert hold.sync(client=client, body=seat).failure.code == 6
for _ in range(2):
    bought = buy.sync_detailed(client=client, body=BuyBody(show=1, seat="A1", ticket="T-1"), idempotency_key="once")
    assert bought.status_code == 200
page = mine.sync(client=client, body=MineBody())
assert [(it.seat, it.ticket, it.until) for it in page.items] == [("A1", "T-1", None)]
