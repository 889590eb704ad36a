import assert from "node:assert/strict";
import { test } from "node:test";
import { problem, startNode } from "./mock.mjs";

const { clientOf } = await import(`${process.env.CLIENT}/runtime.js`);

const echo = [["echo", "echo", {}]];
const described = { machine: "m", commands: echo, queries: echo, types: {} };
const connect = (nodes, options) => clientOf({ endpoints: nodes.map((node) => node.url), ...options }, described);
const numbered = (count) => Array.from({ length: count }, (_, number) => ({ number }));
const callAll = (method, all) => Promise.all(all.map((args) => method(args).catch((error) => error)));
const callsOf = ({ body }) => JSON.parse(body).commands ?? JSON.parse(body).queries;
const keysOf = (request) => callsOf(request)?.map((call) => call.idempotency_key) ?? request.headers["idempotency-key"];

/** The sorted paths since the last look, each batch with its number of calls. */
function takePaths(node) {
  const pathOf = (request) => `${request.url.replace("/machines/m/", "")} ${callsOf(request)?.length ?? ""}`.trim();
  return node.requests.splice(0).map(pathOf).sort();
}

test("the calls of one turn share a request without a timer, and a lone call takes its own route", async (context) => {
  const node = await startNode(context);
  for (const token of [undefined, "t", () => "t", async () => await Promise.resolve("t")]) {
    const order = [];
    const noting = (url, init) => order.push("fetch") && fetch(url, init);
    const { commands, queries } = connect([node], { token, fetch: noting });
    setImmediate(() => order.push("next turn"));
    const all = numbered(20);
    assert.deepEqual(await Promise.all([callAll(commands.echo, all), callAll(queries.echo, all)]), [all, all]);
    assert.deepEqual(order, ["fetch", "fetch", "next turn"]);
    assert.deepEqual(takePaths(node), ["batch 20", "batch 20"]);
    await Promise.all([commands.echo(), queries.echo()]);
    assert.deepEqual(takePaths(node), ["commands/echo", "queries/echo"]);
  }
});

test("a call waits neither for an earlier batch nor for the token of a later call", async (context) => {
  const node = await startNode(context);
  const [tokens, held] = [["t", "t", "t"], []];
  const token = () => tokens.shift() ?? new Promise((resolve) => held.push(resolve));
  const { queries } = connect([node], { token });
  const arrived = new Promise((resolve) => Object.assign(node, { onBatch: resolve }));
  const early = callAll(queries.echo, numbered(2));
  const response = await arrived;
  const [lone, late] = [queries.echo(), queries.echo()];
  await lone;
  held[0]("t");
  response.writeHead(200, { "x-request-id": "1" }).end('{"results":[{"result":18446744073709551615},{}]}');
  assert.deepEqual([await early, await late], [[2n ** 64n - 1n, null], {}]);
});

test("a batch never mixes tokens, users or consistencies", async (context) => {
  const node = await startNode(context);
  const client = connect([node], { token: () => tokens.shift() });
  const callers = [["a"], ["b"], ["a", "ann"], ["a", "bob"], ["a", undefined, "stale"]];
  const tokens = [...callers, ...callers].map(([own]) => own);
  const call = ([own, user, consistency]) =>
    (user ? client.as(user) : client).queries.echo({ token: `Bearer ${own}`, user, consistency }, { consistency });
  await Promise.all([...callers, ...callers].map(call));
  assert.equal(node.requests.length, callers.length);
  for (const request of node.requests) {
    const { authorization, "rkv-act-as": user } = request.headers;
    const sent = JSON.stringify({ token: authorization, user, consistency: request.url.split("=")[1] });
    for (const call of callsOf(request)) assert.equal(JSON.stringify(call.arguments), sent);
  }
});

test("a batch is bounded in calls and in length", async (context) => {
  const node = await startNode(context);
  const { commands } = connect([node]);
  assert.deepEqual(await callAll(commands.echo, numbered(250)), numbered(250));
  assert.deepEqual(takePaths(node), ["batch 100", "batch 100", "batch 50"]);
  const large = [100, 300, 100, 100, 100].map((size) => ({ text: "x".repeat(size * 1_000) }));
  assert.deepEqual(await callAll(commands.echo, large), large);
  assert.deepEqual(takePaths(node), ["batch 2", "batch 2", "commands/echo"]);
});

test("ordered commands, keys that a header would change, and `batch: false` go alone", async (context) => {
  const node = await startNode(context);
  for (const options of [{ token: "a.b.c" }, { batch: false }]) {
    await callAll(connect([node], options).commands.echo, numbered(3));
    assert.deepEqual(takePaths(node), Array(3).fill("commands/echo"));
  }
  const { commands } = connect([node]);
  await Promise.all(['"a"', " b", 'c"d', "e"].map((idempotencyKey) => commands.echo({}, { idempotencyKey })));
  assert.deepEqual(node.requests.map(keysOf).sort(), ['"a"', "b", ['c"d', "e"]]);
});

test("each call of a batch ends as it would alone", async (context) => {
  const node = await startNode(context);
  const problems = [
    problem(422, "refused", { failure: { code: 10, message: "no" }, data: { a: 1 } }),
    problem(403, "permission_denied"),
    problem(409, "already_applied", { outcome: "applied" }),
    problem(422, "trapped"),
  ];
  const all = [{}, ...problems.map((own) => ({ problem: { ...own, request_id: "r" } }))];
  const batched = await callAll(connect([node]).commands.echo, all);
  assert.deepEqual(takePaths(node), ["batch 5"]);
  assert.deepEqual(batched, await callAll(connect([node], { batch: false }).commands.echo, all));
});

test("only the failed calls of a batch are repeated, with their keys", async (context) => {
  const errors = [problem(504, "timeout", { outcome: "unknown" }), problem(429, "overloaded", { retryable: true })];
  const results = [{ result: 7 }, ...errors.map((error) => ({ error }))];
  const onBatch = (response) => response.writeHead(200, { "x-request-id": "1" }).end(JSON.stringify({ results }));
  const node = await startNode(context, { onBatch, accepts: () => false });
  const [result, unknown, refused] = await callAll(connect([node]).commands.echo, numbered(3));
  assert.deepEqual([result, unknown.name, refused.name], [7, "OutcomeUnknown", "RequestFailed"]);
  const [keys, ...repeated] = node.requests.map(keysOf);
  assert.deepEqual([repeated.sort(), unknown.idempotencyKey], [keys.slice(1).sort(), keys[1]]);
});

const refusing = (status, code) => (response) =>
  response.writeHead(status, { "content-type": "application/problem+json" }).end(JSON.stringify(problem(status, code)));

for (const [name, onBatch, errorName] of [
  ["an earlier release", refusing(404, "no_such_route"), "RequestFailed"],
  ["a limit for bodies", refusing(413, "too_large"), "RequestFailed"],
  ["a limit for callers", refusing(429, "rate_limited"), "RequestFailed"],
  ["a proxy that refuses", (response) => response.writeHead(403).end(), "RequestFailed"],
  ["a proxy that serves a page", (response) => response.end("<html>"), "OutcomeUnknown"],
  ["a broken connection", (response) => response.destroy(), "OutcomeUnknown"],
  ["missing results", (response) => response.writeHead(200, { "x-request-id": "1" }).end("{}"), "OutcomeUnknown"],
]) {
  test(`after ${name}, the calls of a batch go alone, and so do those of the next minute`, async (context) => {
    const node = await startNode(context, { onBatch });
    const { commands } = connect([node]);
    const [result, error] = await callAll(commands.echo, [{}, { problem: problem(403, "permission_denied") }]);
    assert.deepEqual([result, error.name], [{}, errorName]);
    const [keys, ...repeated] = node.requests.splice(0).map(keysOf);
    assert.deepEqual(repeated.sort(), keys.sort());
    await callAll(commands.echo, numbered(2));
    assert.deepEqual(takePaths(node), ["commands/echo", "commands/echo"]);
    const later = Date.now() + 60_000;
    context.mock.method(Date, "now", () => later);
    await callAll(commands.echo, numbered(2));
    assert.equal(takePaths(node)[0], "batch 2");
  });
}

test("a silent node costs a batch one attempt, and batches go on at the next node", async (context) => {
  const nodes = [await startNode(context), await startNode(context)];
  const { commands } = connect(nodes, { attemptMs: 12_345 });
  await callAll(commands.echo, numbered(2));
  const timers = context.mock.method(globalThis, "setTimeout");
  nodes[0].onBatch = () => timers.mock.calls.find((call) => call.arguments[1] === 12_345).arguments[0]();
  for (const _ of [1, 2]) assert.deepEqual(await callAll(commands.echo, numbered(2)), numbered(2));
  assert.deepEqual(nodes.map(takePaths), [
    ["batch 2", "batch 2"],
    ["batch 2", "commands/echo", "commands/echo"],
  ]);
});

test("the calls of a batch renew a refused token", async (context) => {
  const node = await startNode(context, { accepts: (token) => token === "new" });
  const { commands } = connect([node], { token: ({ renew }) => (renew ? "new" : "old") });
  assert.deepEqual(await callAll(commands.echo, numbered(3)), numbered(3));
  assert.equal(new Set(node.requests.flatMap(keysOf)).size, 3);
});
