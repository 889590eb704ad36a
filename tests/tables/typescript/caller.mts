// Calls `seats` in Rust and `hazards` through their generated clients, which the test puts beside this file.

import { connect as connectHazards } from "./hazards.mjs";
import { connect, OutcomeUnknown, Refusal, RequestFailed } from "./seats.mjs";

declare const process: { argv: string[] };
const node = process.argv[2];

function expect(condition: boolean, what: unknown): void {
  if (!condition) throw new Error(`wrong: ${what}`);
}

const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error) => error);

/** Answers for the endpoint `lossy` as a node that runs a command and then loses the connection. */
const lossy: typeof fetch = async (url, init) => {
  const response = await fetch(String(url).replace("http://lossy", node), init);
  if (String(url).startsWith("http://lossy")) throw new TypeError("the connection broke");
  return response;
};

const seats = connect({ endpoints: ["lossy", node], fetch: lossy });
await seats.commands.hold({ show: 1, seats: ["A1"], seconds: 600n });
const refused = await errorOf(seats.commands.hold({ show: 1, seats: ["A1"] }));
expect(refused instanceof Refusal && refused.code === 6, refused);
const { items, next } = await seats.queries.mine();
expect((next satisfies string | null) === null, next);
expect(items.length === 1 && items[0].show === 1 && typeof items[0].until === "number", items);

const hold = { show: 2, seats: ["A1"] };
const unknown = await errorOf(connect({ endpoints: ["lossy"], fetch: lossy, timeoutMs: 500 }).commands.hold(hold));
expect(unknown instanceof OutcomeUnknown, unknown);
await seats.commands.hold(hold, { idempotencyKey: (unknown as OutcomeUnknown).idempotencyKey });
const gateway: typeof fetch = async () =>
  new Response('{"status":502}', { status: 502, headers: { "content-type": "application/problem+json" } });
const answers = [gateway, async () => new Response("{}"), async () => new Response("", { status: 403 })];
const behind = connect({ endpoints: [node], timeoutMs: 1, fetch: (url) => answers[0](url) });
for (; answers.length > 0; answers.shift()) {
  const error = await errorOf(behind.commands.hold(hold, { idempotencyKey: "repeated" }));
  expect(error instanceof OutcomeUnknown, error);
}
const missing = await errorOf(connect({ endpoints: [node], machine: "none" }).commands.hold(hold));
expect(missing instanceof RequestFailed && missing.code === "no_such_machine", missing);

// @ts-expect-error: a missing argument
expect((await errorOf(seats.commands.buy({ show: 1, seat: "A1" }))) instanceof Refusal, "a missing argument");

const stop = new AbortController();
const counts: number[] = [];
let breaks = 1;
/** Ends the first stream after its first piece. */
const breaking: typeof fetch = async (url, init) => {
  const response = await fetch(url, init);
  if (breaks-- <= 0) return response;
  const reader = response.body?.getReader();
  const piece = await reader?.read();
  await reader?.cancel();
  return new Response(piece?.value, response);
};
for await (const { index, result } of connect({ endpoints: [node], fetch: breaking }).live.mine(
  {},
  { signal: stop.signal },
)) {
  expect(index > 0n, index);
  if (counts.push(result?.items.length ?? -1) < 3) await seats.commands.hold({ show: 3, seats: [`L${counts.length}`] });
  else setTimeout(() => stop.abort(), 100);
}
expect(counts.join() === "2,3,4", counts);

const hazards = connectHazards({ endpoints: [node] });
for (const id of [1n, 2n ** 64n - 1n]) {
  const note = [2n ** 53n + 1n, 1, 'n"1', { ["__proto__"]: 0.5 }];
  await hazards.commands.put({ id, note });
  const row = await hazards.queries.get({ id });
  const read = row?.note as typeof note;
  expect(row?.id === id && note.slice(0, 3).every((it, at) => it === read[at]), read);
  expect(Object.keys(read[3]).join() === "__proto__", "an own property");
}
expect((await errorOf(hazards.commands.put({ id: 2n, note: new (class Money {})() }))) instanceof TypeError, "a class");
const [big, small] = await hazards.queries.shapes();
expect(big.n === 1n && small.n === 1, "the variants");

const paths: string[] = [];
const noting: typeof fetch = (url, init) => {
  paths.push(String(url).replace(/.*\//, ""));
  return lossy(url, init);
};
const batching = connectHazards({ endpoints: [node], fetch: noting });
const ids = [3n, 2n ** 53n + 1n, 2n ** 64n - 2n];
await Promise.all(ids.map((id) => batching.commands.put({ id, note: null })));
const rows = await Promise.all([...ids, 4n].map((id) => batching.queries.get({ id })));
expect(rows[3] === null && ids.every((id, at) => rows[at]?.id === id), "the rows of a batch");
expect(paths.splice(0).join() === "batch,batch", "one request for each turn");

// After a lost response, each command is repeated alone, and gets the outcome that it had in the batch.
for (const [show, endpoints, expected] of [
  [4, [node], "batch"],
  [5, ["lossy", node], "batch,hold,hold,hold"],
] as const) {
  const { commands } = connect({ endpoints, fetch: noting });
  const outcomes = await Promise.all(["A1", "A1", "A2"].map((seat) => errorOf(commands.hold({ show, seats: [seat] }))));
  const codes = outcomes.map((outcome) => (outcome instanceof Refusal ? outcome.code : outcome instanceof Error));
  expect(codes.join() === "false,6,false" && paths.splice(0).join() === expected, outcomes);
}
console.log("done");
