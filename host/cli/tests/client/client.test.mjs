// Run by `hack/typescript.sh test`, which compiles template/client into the folder CLIENT.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import "./batch.test.mjs";
import { problem, startNode } from "./mock.mjs";

const { clientOf } = await import(`${process.env.CLIENT}/runtime.js`);

const functions = (...names) => names.map((it) => [it, it, {}]);
const described = { machine: "m", commands: functions("put"), queries: functions("get", "list"), types: {} };
const connect = (nodes, options) => clientOf({ endpoints: nodes.map((it) => it.url), ...options }, described);
const down = (from, to) => Array.from({ length: from - to + 1 }, (_, at) => from - at);

async function until(condition) {
  for (let tries = 0; !condition(); tries++) {
    assert(tries < 6_000, `never happened: ${condition}`);
    await sleep(10);
  }
}

/** The results, refusals and the error of a live query so far. */
function follow(context, client) {
  const [stop, seen] = [new AbortController(), []];
  context.after(() => stop.abort());
  (async () => {
    for await (const it of client.live.get({}, { signal: stop.signal })) seen.push(it.refusal ?? it.result);
  })().catch((error) => seen.push(error));
  return Object.defineProperty(seen, "stop", { value: () => stop.abort() });
}

function followList(context, client) {
  const lists = [];
  const pages = client.pages.list({}, { onChange: (it) => lists.push(it) });
  context.after(pages.close);
  const shows = (rows) => until(() => lists.at(-1)?.items.join() === rows.join() && !lists.at(-1).isLoading);
  return { lists, pages, shows };
}

function renewing() {
  let number = 1;
  return async ({ renew }) => `t${renew ? ++number : number}`;
}

test("live queries share one socket, which closes after the last", async (context) => {
  const node = await startNode(context);
  const client = connect([node]);
  const all = down(20, 1).map(() => follow(context, client));
  assert.equal(client.connection.state, "connecting");
  await until(() => all.every((it) => it.length === 1));
  node.change({ value: 1 });
  await until(() => all.every((it) => it.join() === "0,1"));
  assert.deepEqual([node.auths, node.requests], [[{ token: null, as: null }], []]);
  for (const it of all) it.stop();
  await until(() => node.sockets.size === 0 && client.connection.state === "idle");
});

for (const [name, options] of Object.entries({ "a socket": {}, "a stream": { WebSocket: null } })) {
  test(`${name} outlasts an outage of all nodes, and reports it`, async (context) => {
    const nodes = [await startNode(context), await startNode(context, { value: 2 })];
    const [client, states] = [connect(nodes, options), []];
    client.connection.listen((it) => states.push(it));
    const [seen, limited] = [follow(context, client), follow(context, connect(nodes, { ...options, timeoutMs: 300 }))];
    await until(() => seen.length === 1 && limited.length === 1);
    for (const it of nodes) it.stop();
    await until(() => limited[1]?.code === "unavailable");
    await nodes[1].start();
    await until(() => seen.join() === "0,2");
    assert.deepEqual(states, ["connecting", "connected", "reconnecting", "connected"]);
  });

  test(`${name} renews a refused token once`, async (context) => {
    const node = await startNode(context, { accepts: (it) => it === "t2" });
    const seen = follow(context, connect([node], { ...options, token: renewing() }));
    await until(() => seen.length === 1);
    node.accepts = () => false;
    node.cut();
    await until(() => seen[1]?.code === "invalid_credentials");
    assert.deepEqual([seen[0], node.auths.length + node.requests.length], [0, 4]);
  });

  test(`a list on ${name} has no gap while it grows, splits and reconnects`, async (context) => {
    const node = await startNode(context, { rows: down(7, 1) });
    const { lists, pages, shows } = followList(context, connect([node], options));
    await shows([7, 6, 5]);
    pages.loadMore();
    pages.loadMore();
    await shows(down(7, 2));
    for (const top of [8, 30, 31]) {
      node.change({ rows: down(top, 1) });
      if (top === 31) node.cut();
      await shows(down(top, 2));
    }
    pages.loadMore();
    await shows(down(31, 1));
    node.change({ rows: down(31, -9) });
    await shows(down(31, -9));
    assert.equal(lists.at(-1).hasMore, false);
    for (const { items } of lists) assert.deepEqual(items, down(items[0], items.at(-1)));
    pages.close();
    await until(() => node.watches.size === 0);
  });

  test(`a list on ${name} starts again with as many pages when its cursors are refused`, async (context) => {
    const node = await startNode(context, { rows: down(42, 1) });
    const { lists, pages, shows } = followList(context, connect([node], options));
    await shows(down(42, 40));
    pages.loadMore();
    await shows(down(42, 37));
    const [before, falling, rising] = [lists.length, down(42, 37), down(6, 1).reverse()];
    for (const isRising of [true, false, true, false, true]) {
      node.change({ isRising });
      await shows(isRising ? rising : falling);
      await sleep(100);
    }
    for (const { items, error } of lists.slice(before)) {
      assert.equal(error, undefined);
      assert([falling.join(), rising.join()].includes(items.join()), items.join());
    }
    pages.close();
    await until(() => node.watches.size === 0);
  });

  test(`a list on ${name} reports a refusal that a new start does not cure`, async (context) => {
    for (const [refuses, starts] of [
      [() => true, 1],
      [(after) => after !== null, 3],
    ]) {
      const node = await startNode(context, { rows: down(42, 1) });
      const { lists, shows } = followList(context, connect([node], options));
      await shows(down(42, 40));
      await until(() => node.watches.size === 1);
      let firsts = 0;
      const counting = (after) => {
        if (after === null) firsts++;
        return refuses(after);
      };
      node.change({ refuses: counting });
      await until(() => lists.at(-1).error);
      assert.deepEqual([lists.at(-1).error.code, lists.at(-1).isLoading], [1, false]);
      assert(firsts >= starts && firsts <= starts + 1, `${firsts} starts`);
    }
  });

  test(`a feed on ${name} goes on beyond the most pages, at either end`, async (context) => {
    for (const isRising of [false, true]) {
      const node = await startNode(context, { rows: [1], isRising, delayMs: 0 });
      const { lists, pages } = followList(context, connect([node], options));
      await until(() => lists.length > 0);
      node.change({ rows: down(400, 1) });
      await until(() => lists.at(-1).items.length >= 298 && lists.at(-1).items.includes(400));
      const { items, error, hasMore, hasEarlier } = lists.at(-1);
      assert.deepEqual([error, hasMore, hasEarlier], [undefined, !isRising, isRising || undefined]);
      assert.deepEqual(isRising ? items.toReversed() : items, down(400, 401 - items.length));
      pages.loadMore();
      if (hasMore) await until(() => lists.at(-1).error?.message.includes("at most 100 pages"));
      pages.close();
    }
  });

  test(`a limit on ${name} delays one list, which says why`, async (context) => {
    const node = await startNode(context, { rows: [1] });
    const limited = problem(429, "rate_limited", { retry_after: 1 });
    node.answers.push(
      "WebSocket" in options ? [limited, { "retry-after": 1 }] : { status: 429, ends: true, problem: limited },
    );
    const client = connect([node], options);
    const { lists, shows } = followList(context, client);
    await until(() => lists.length > 0);
    const { code, retryAfterMs } = lists[0].error;
    assert.deepEqual([code, retryAfterMs, client.connection.state], ["rate_limited", 1_000, "connected"]);
    await shows([1]);
    assert.equal(lists.at(-1).error, undefined);
  });

  test(`a list on ${name} is not loading beside an error`, async (context) => {
    const node = await startNode(context, { accepts: () => false });
    const { lists } = followList(context, connect([node], { ...options, token: "expired" }));
    await until(() => lists.length > 0);
    assert.deepEqual([lists[0].error.code, lists[0].isLoading], ["invalid_credentials", false]);
  });
}

test("a page of another origin that never had an answer is told how to allow it", async (context) => {
  const node = await startNode(context);
  context.after(() => delete globalThis.location);
  const [answered, connected] = [connect([node], { timeoutMs: 500 }), connect([node], { timeoutMs: 500 })];
  await answered.queries.get();
  const seen = follow(context, connected);
  await until(() => seen.length === 1);
  seen.stop();
  node.stop();
  async function hinted(origin, client = connect([node], { timeoutMs: 500 })) {
    globalThis.location = origin && { origin };
    const live = follow(context, client);
    await until(() => client.connection.error);
    const errors = [client.connection.error, await client.commands.put().catch((error) => error)];
    live.stop();
    return errors.map((it) => it.message.includes(`rkv machine origins m ${origin}`));
  }
  const page = "http://localhost:5173";
  assert.deepEqual(await hinted(page), [true, true]);
  for (const it of [[page, answered], [page, connected], [node.url], [undefined]]) {
    assert.deepEqual(await hinted(...it), [false, false]);
  }
});

test("streams replace a socket that never opens, but not after an outage", async (context) => {
  const [old, late] = [await startNode(context, { upgrades: false }), await startNode(context)];
  late.stop();
  const client = connect([late]);
  const seen = [follow(context, connect([old])), follow(context, client)];
  await until(() => seen[0].length === 1 && client.connection.state === "reconnecting");
  await late.start();
  await until(() => seen[1].length === 1);
  assert.deepEqual([seen.flat(), late.sockets.size], [[0, 0], 1]);
});

test("a silent socket is replaced", async (context) => {
  const nodes = [await startNode(context), await startNode(context, { value: 2 })];
  const real = setTimeout;
  context.mock.method(globalThis, "setTimeout", (run, ms, ...more) => real(run, ms === 20_000 ? 300 : ms, ...more));
  const seen = follow(context, connect(nodes));
  await until(() => seen.includes(2));
});

test("a socket gets a new token before the old one expires", async (context) => {
  const node = await startNode(context, { expiresInMs: 2_000 });
  follow(context, connect([node], { token: renewing() }).as("42"));
  await until(() => node.auths.length >= 2);
  assert.deepEqual([node.auths[1], node.watches.size], [{ token: "t2", as: "42" }, 1]);
});

test("a refusal is an update, a limit is waited out, and a missing right ends one live query", async (context) => {
  const node = await startNode(context);
  node.answers.push(
    { status: 422, ends: false, problem: { failure: { code: 10, message: "no" }, data: { a: 1 }, request_id: "r" } },
    { status: 429, ends: true, problem: problem(429, "too_many") },
    { status: 403, ends: true, problem: problem(403, "permission_denied") },
  );
  const client = connect([node]);
  const seen = [1, 2, 3].map(() => follow(context, client));
  await until(() => seen.every((it) => it.length === 1));
  const [refusal, result, error] = seen.flat();
  assert.deepEqual([refusal.data, refusal.requestId, result, error.code], [{ a: 1 }, "r", 0, "permission_denied"]);
});

test("calls share one renewal, keep their key, and name the user", async (context) => {
  const node = await startNode(context, { accepts: (it) => it === "t2" });
  const next = renewing();
  const token = (reason) =>
    until(() => !reason.renew || node.requests.length >= 2).then(() => sleep(100, reason).then(next));
  const client = connect([node], { token, batch: false }).as("zoë");
  await Promise.all([client.commands.put(), client.commands.put()]);
  const headers = (name) => new Set(node.requests.map((it) => it.headers[name]));
  assert.deepEqual([headers("idempotency-key").size, [...headers("rkv-act-as")]], [2, ["zo%C3%AB"]]);
  node.accepts = () => false;
  await assert.rejects(client.queries.get(), { code: "invalid_credentials" });
  assert.equal(node.requests.length, 6);
  assert.throws(() => client.as(undefined), TypeError);
  await assert.rejects(connect([node], { token: () => Promise.reject("down") }).commands.put(), { code: "no_token" });
});

test("a call waits for Retry-After, or reports it", async (context) => {
  const node = await startNode(context);
  const limited = (seconds) => [problem(429, "too_many", { request_id: "r" }), { "retry-after": seconds }];
  node.answers.push(limited(1));
  assert.equal(await connect([node]).commands.put(), 0);
  node.answers.push(limited(90));
  await assert.rejects(connect([node]).commands.put(), { code: "too_many", retryAfterMs: 90_000, requestId: "r" });
});

test("the function for the token never runs twice at once, and a failure ends only its own call", async (context) => {
  const node = await startNode(context);
  let [running, most, calls] = [0, 0, 0];
  async function token() {
    most = Math.max(most, ++running);
    await sleep(20);
    running--;
    if (++calls === 1) throw new Error("down");
    return "t";
  }
  const client = connect([node], { token });
  const failed = assert.rejects(client.queries.get(), { code: "no_token" });
  const seen = follow(context, client);
  await Promise.all([failed, client.commands.put(), client.queries.get(), until(() => seen.length === 1)]);
  assert.deepEqual([most, calls], [1, 4]);
});

test("the commands of a person keep their order, and those of a backend do not wait", async (context) => {
  for (const [options, subject, isOrdered] of [
    [{ token: "a.b.c" }, null, true],
    [{ token: "rkv", ordered: true }, null, true],
    [{ token: "a.b.c", ordered: false }, null, false],
    [{ token: "rkv" }, null, false],
    [{ token: "rkv", ordered: true }, "42", false],
    [{}, null, false],
  ]) {
    const node = await startNode(context);
    // The first command is repeated after a pause.
    node.answers.push([problem(429, "too_many"), { "retry-after": 0.4 }]);
    const client = connect([node], options);
    const { put } = (subject ? client.as(subject) : client).commands;
    const first = put({ text: "M" });
    await until(() => node.requests.length === 1);
    await Promise.all([first, put({ text: "Mi" }), put({ text: "Milk" })]);
    const texts = node.requests.flatMap(({ body }) => body.match(/(?<="text":")\w+/g));
    assert.equal(texts.at(-1), isOrdered ? "Milk" : "M");
    if (isOrdered) assert.deepEqual(texts, ["M", "M", "Mi", "Milk"]);
  }
});

test("an unknown outcome stops the commands that wait for it, but a refusal does not", async (context) => {
  const node = await startNode(context);
  const { put } = connect([node], { token: "a.b.c" }).commands;
  const outcomes = async () =>
    (await Promise.allSettled([put(), put()])).map((it) => it.reason?.code ?? it.reason?.name);
  node.answers.push([problem(422, "refused", { failure: { code: 10, message: "no" } })]);
  assert.deepEqual(await outcomes(), [10, undefined]);
  node.answers.push([problem(504, "timeout", { outcome: "unknown" })], [problem(403, "permission_denied")]);
  assert.deepEqual(await outcomes(), ["OutcomeUnknown", "not_sent"]);
  assert.deepEqual(await outcomes(), [undefined, undefined]);
});
