import { command, query, Refusal, service, t, table } from "rkv";
import { assert, start, test } from "rkv/test";
// @ts-expect-error: a bundle has no types
import { cached } from "./bundle.js";
import state, { frozenMap, ids, letter, Point } from "./state.ts";

const run = (body: () => unknown) => start(service({ name: "a", queries: { run: query({}, body) } })).queries.run();

test("values of the top level cannot change", () => {
  for (const change of [() => ++state.count, () => frozenMap.set("a", 1).size, () => ids.next().value]) {
    assert.refused(2, () => run(change));
  }
});

test("new objects can", () => {
  class Taken extends Refusal {
    override name = "Taken";
  }
  assert.refused(10, () =>
    run(() => {
      assert.equal([new Map().set(1, 2).size, Reflect.construct(Point, [5]).x], [1, 5]);
      Object.assign(new Error(), { toString: null });
      Object.assign(() => {}, { toString: null });
      throw Object.assign(new Taken(10, "taken"), { message: "again" });
    }),
  );
});

test("a bundle reads the clock while it loads, and keeps a cache", () => {
  assert.equal(run(cached), 0.5);
  assert.ok((run(Date.now) as number) > 0);
});

test("a conversion within a query leaves its regular expressions alone", () => {
  const row = { id: t.u32 };
  const [old, rows] = [{}, { version: 2, from: { row, convert: (it: { id: number }) => it } }].map((options) =>
    table("rows", { row, key: ["id"], ...options }),
  );
  const fill = command({}, (tx) => {
    for (let id = 0; id <= 10_100; id++) tx.put(old, { id });
  });
  const letters = query({}, (db) => {
    let count = 0;
    while (count < 10 && letter.exec("abc") && db.get(rows, 10_100)) count++;
    return count;
  });
  const app = start(service({ name: "a", tables: [old], commands: { fill } }));
  app.commands.fill();
  assert.equal(app.activate(service({ name: "a", tables: [rows], queries: { letters } })).queries.letters(), 3);
});
