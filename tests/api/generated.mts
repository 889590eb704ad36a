// Uses the types that generated.sh has made.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import createClient from "openapi-fetch";
import type { paths } from "./rkv.mjs";

const [baseUrl, token] = process.argv.slice(2);
const client = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });

const { data: lease } = await client.POST("/leases", { params: { query: { ttl: "60s" } } });
assert(lease);
const path = { key: "ts/a" };
const put = await client.PUT("/keys/{key}", {
  params: { path, query: { lease: lease.id }, header: { "If-None-Match": "*" } },
  body: "1",
  bodySerializer: (body) => body,
  parseAs: "text",
});
assert.equal(put.response.headers.get("ETag"), `"${put.data}"`);
assert.equal((await client.GET("/keys/{key}", { params: { path }, parseAs: "text" })).data, "1");
assert.equal((await client.GET("/keys/{key}", { params: { path: { key: "ts/b" } } })).error?.code, "no_such_key");
assert.equal((await client.PUT("/leases/{id}", { params: { path: { id: lease.id } } })).data?.ttl, 60);

const { data: done } = await client.POST("/txn", {
  // biome-ignore lint/suspicious/noThenProperty: the API names the steps so
  body: { if: [{ key: "ts/a", value: "1" }], then: [{ put: { key: "ts/b", value: "2" } }, { get: { prefix: "ts/" } }] },
});
assert.deepEqual(
  done?.results[1].items?.map((item) => item.value),
  ["1", "2"],
);
assert.deepEqual((await client.GET("/keys", { params: { query: { prefix: "ts/" } } })).data, ["ts/a", "ts/b"]);

const types = readFileSync("rkv.d.mts", "utf8");
for (const [, id] of readFileSync("openapi.json", "utf8").matchAll(/"operationId":"(\w+)"/g)) {
  assert(types.includes(`operations["${id}"]`), id);
}
