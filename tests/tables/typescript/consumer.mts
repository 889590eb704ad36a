// Consumes the outbox of `shop.ts` through its generated client, which the test puts beside this file.

import { connect, Rejected, RequestFailed } from "./shop.mjs";

declare const process: { argv: string[] };
const node = process.argv[2];

function expect(found: unknown, expected: unknown): void {
  if (JSON.stringify(found) !== JSON.stringify(expected)) throw new Error(`${found} is not ${expected}`);
}

let isCut = false;
/** While `isCut`, no acknowledgement reaches the node. */
const cutting: typeof fetch = async (url, init) => {
  if (isCut && `${url} ${init?.body}`.includes("charges_ack")) throw new TypeError("the connection broke");
  return fetch(url, init);
};
const shop = connect({ endpoints: [node] });
const { charges } = connect({ endpoints: [node], fetch: cutting, timeoutMs: 3_000 }).outbox;

const [stop, seen, errors] = [new AbortController(), [] as string[], [] as string[]];
const consuming = charges.consume(
  async ({ card, cents }, { id, key, attempt }) => {
    expect([cents === 5n, key, id.length], [true, "ann", 36]);
    seen.push(`${card} ${attempt}`);
    if (card === "flaky" && attempt === 1) throw new Error("no answer");
    if (card === "stolen") throw new Rejected("card declined");
    isCut = card === "cut";
    if (card === "last") stop.abort();
    return "ok";
  },
  {
    signal: stop.signal,
    onError(error, id) {
      if (id) errors.push((error as Error).name);
      isCut = false;
    },
  },
);
await shop.commands.charge({ cards: ["flaky", "stolen", "cut", "last", "left"] });
await consuming;
expect(seen, ["flaky 1", "flaky 2", "stolen 1", "cut 1", "last 1"]);
expect([...new Set(errors)].sort(), ["Error", "OutcomeUnknown", "Rejected"]);
const outcomes = ["flaky paid: ok", "stolen failed: card declined", "cut paid: ok", "last paid: ok"];
expect(await shop.queries.outcomes(), outcomes);

// A handler that outlasts its lease is told so, and its reply still counts.
const slow = new AbortController();
await shop.outbox.charges.consume(
  (_, { signal }) => {
    slow.abort();
    return new Promise<string>((resolve) => signal.addEventListener("abort", () => resolve("late")));
  },
  { signal: slow.signal, leaseMs: 2_000, onError: (error) => errors.push((error as Error).name) },
);
expect(errors.includes("TimeoutError"), true);
expect(await shop.queries.outcomes(), [...outcomes, "left paid: late"]);

const missing = await connect({ endpoints: [node], machine: "none" })
  // @ts-expect-error: the reply is a string
  .outbox.charges.consume(() => 1)
  .catch((error) => error);
expect(missing instanceof RequestFailed && missing.code, "no_such_machine");
console.log("done");
