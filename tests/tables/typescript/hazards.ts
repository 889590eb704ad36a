// A service that tries all that could differ between nodes, or between instances on one node.

import { command, query, refuse, service, type Tx, t, table } from "rkv";

const rows = table("rows", { row: { id: t.u64, note: t.optional(t.json) }, key: ["id"] });

const [list, map, date, pattern] = [[0], new Map<string, number>(), new Date(0), /a/g];

class Own extends Error {
  constructor() {
    super("mine");
    this.name = "Own";
  }
}

function depth(): number {
  try {
    return 1 + depth();
  } catch {
    return 0;
  }
}

const recurse = (): number => 1 + recurse();

async function check(): Promise<void> {
  refuse(10, "nobody would see this");
}

function nest(inner: object, wrap: (inner: object) => object): object {
  let outer = inner;
  for (let depth = 0; depth < 100_000; depth++) outer = wrap(outer);
  return outer;
}

const hazards: Record<string, (tx: Tx) => unknown> = {
  exception: () => JSON.parse("null").field,
  async: async () => 1,
  forgottenAwait: () => void check(),
  list: () => list.push(1),
  map: () => map.set("a", 1).size,
  date: () => date.setFullYear(2000),
  global: () => Object.assign(globalThis, { counter: 1 }),
  builtIn: () => Object.assign(Array.prototype, { counter: 1 }),
  transaction: (tx) => Object.assign(tx, { counter: 1 }),
  recursion: recurse,
  nestedJson: () => JSON.parse("[".repeat(1e6)),
  nestedList: () => JSON.stringify(nest([], (it) => [it])),
  flattened: () => (nest([], (it) => [it]) as unknown[]).flat(Number.POSITIVE_INFINITY),
  nestedProxy: () => Object.keys(nest({}, (it) => new Proxy(it, {}))),
  nestedPattern: () => new RegExp("(".repeat(1e5)),
  nestedAttempt: (tx) => tx.attempt(() => hazards.nestedAttempt(tx)),
  memory: () => Array.from({ length: 1e4 }, () => new Uint8Array(1 << 24)),
  loop: () => {
    for (;;) {}
  },
  timeZone: () => new Date(0).toLocaleDateString("de", { timeZone: "Asia/Tokyo" }),
  random: () => [Math.random(), Math.random()],
  clock: (tx) => [Date.now(), Date.parse(new Date().toISOString())].map((it) => it - tx.timestamp.getTime()),
  missing: () => ["WeakRef", "FinalizationRegistry", "performance", "Intl", "Atomics"].filter((it) => it in globalThis),
  zone: () => [new Date(2027, 6, 1).toISOString(), new Date(0).getTimezoneOffset(), new Date("2027-07-01T00:00")],
  locale: () => [
    (1234.5).toLocaleString(),
    "I".toLocaleLowerCase(),
    ["b", "a", "B"].sort((a, b) => a.localeCompare(b)),
  ],
  nan: (tx) => [...new Uint32Array(new Float64Array([(tx.now - tx.now) / 0, Math.sqrt(-1 - tx.now)]).buffer)],
  keys: () => Object.keys({ b: 1, 2: 1, a: 1, 1: 1 }),
  pattern: () => pattern.test("a"),
  override: () => [new Own().name, Object.assign({}, { constructor: 1 })],
  text: () => new TextDecoder().decode(new TextEncoder().encode("é😀")),
  log: () => console.warn("seen", { n: 1n }),
  depth,
  garbage() {
    const cycle: unknown[] = [new Uint8Array(40 << 20)];
    cycle.push(cycle);
  },
  cycles() {
    for (let n = 0; n < 100_000; n++) {
      const cycle: unknown[] = [new Uint8Array(1 << 10)];
      cycle.push(cycle);
    }
  },
};

export default service({
  name: "hazards",
  tables: [rows],
  commands: {
    /** Writes a row first, so that a test can see whether the command was undone. */
    run: command({ id: t.u64, name: t.string }, (tx, { id, name }) => {
      tx.insert(rows, { id });
      return hazards[name](tx);
    }),
    put: command({ id: t.u64, note: t.json }, rows.row, (tx, row) => {
      tx.insert(rows, row);
      return row;
    }),
    /** Returns its argument, which is sent as a text so that the module's own parser does not refuse it. */
    echo: command({ json: t.string }, (_, { json }) => JSON.parse(json)),
  },
  queries: {
    get: query({ id: t.u64 }, t.optional(rows.row), (db, { id }) => db.get(rows, id)),
    shapes: query({}, t.list(t.union("kind", { big: { n: t.i128 }, small: { n: t.int } })), () => [
      { kind: "big" as const, n: 1n },
      { kind: "small" as const, n: 1 },
    ]),
  },
});
