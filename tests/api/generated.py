"""Uses the client that generated.sh has made."""

import importlib
import io
import json
import sys

from rkv import AuthenticatedClient
from rkv.api.store import get_key, grant_lease, list_keys, put_key, renew_lease, run_transaction
from rkv.models import Condition, Get, GetStep, Problem, Put, PutStep, Txn
from rkv.types import File

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2])

lease = grant_lease.sync(client=client, ttl="60s")
put = put_key.sync_detailed("py/a", client=client, body=File(io.BytesIO(b"1")), lease=lease.id, if_none_match="*")
assert put.headers["ETag"] == f'"{put.parsed}"'
assert get_key.sync("py/a", client=client).payload.read() == b"1"
assert get_key.sync("py/b", client=client).code == "no_such_key"
assert renew_lease.sync(lease.id, client=client).ttl == 60

steps = [PutStep(Put(key="py/b", value="2")), GetStep(Get(prefix="py/"))]
done = run_transaction.sync(client=client, body=Txn(if_=[Condition(key="py/a", value="1")], then=steps))
assert done.succeeded
assert [item.value for item in done.results[1].items] == ["1", "2"]
assert list_keys.sync(client=client, prefix="py/") == ["py/a", "py/b"]
assert list_keys.sync(client=client, prefix="py/", count=True).count == 2
assert list_keys.sync(client=client, prefix="py/", values=True).items[0].lease == lease.id
assert list_keys.sync(client=AuthenticatedClient(base_url=sys.argv[1], token="wrong")).status == 401

# Every operation has a function. Each read that needs no argument also returns a body that its type can parse.
with open("openapi.json") as file:
    paths = json.load(file)["paths"]
for path, operations in paths.items():
    for method, operation in operations.items():
        function = importlib.import_module(f"rkv.api.{operation['tags'][0]}.{operation['operationId']}")
        content = operation["responses"].get("200", {}).get("content", {})
        if method == "get" and "application/json" in content and not any(p.get("required") for p in operation["parameters"]):
            response = function.sync_detailed(client=client)
            assert response.parsed is not None, path
            assert isinstance(response.parsed, Problem) == (response.status_code != 200), path
