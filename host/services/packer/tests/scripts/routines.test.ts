// The functions that rkv calls by itself: schedules, `init` and `failed`.

import { cron, outbox, refuse, service, type Tx, t, table } from "rkv";
import { assert, start, test } from "rkv/test";

const HOUR = 3_600_000;
const notes = table("notes", { row: { id: t.u64, text: t.string }, key: ["id"] });
const note = (tx: Tx, text: string): void => tx.insert(notes, { id: tx.nextId(), text });

const charges = outbox("charges", {
  data: t.object({ cents: t.u64 }),
  failed(tx, { cents }, error) {
    note(tx, `${cents + 1n}: ${error}`);
    if (error === "odd") refuse(10, "unknown reason");
  },
});

const version = (options: Partial<Parameters<typeof service>[0]>) =>
  service({ name: "a", tables: [notes], outboxes: [charges], ...options });
const texts = (running: ReturnType<typeof start>) => running.read((db) => [...db.all(notes)].map((it) => it.text));

test("a schedule runs once in each period, and once after an outage", () => {
  const digest = cron("0 9 * * *", (tx) => {
    const due = tx.due as Date;
    const seen = tx.all(notes).filter(() => Number(tx.due) === Number(due));
    if (seen.first() !== null) note(tx, due.toISOString().slice(5, 16));
  });
  const first = start(version({ init: (tx) => note(tx, "first") }));
  first.setTimestamp(new Date("2100-01-01T00:00:00Z"));
  const running = first.activate(version({ crons: { digest } }));
  running.advance(34 * HOUR);
  running.setTimestamp(new Date("2100-01-09T10:00:00Z"));
  running.advance(24 * HOUR);
  running.activate(version({})).advance(48 * HOUR);
  assert.equal(texts(running), ["first", "01-01T09:00", "01-02T09:00", "01-03T09:00", "01-10T09:00"]);
});

test("init runs once, and its failure refuses the activation", () => {
  const running = start(version({}));
  const message = assert.refused(5, () => running.activate(version({ init: () => refuse(10, "no seeds") })));
  assert.ok(message.includes("no seeds"), message);
  for (const text of ["first", "second"]) {
    const init = (tx: Tx) => {
      note(tx, text);
      tx.emitJson("seeded", text);
    };
    running.activate(version({ init })).advance(1);
  }
  assert.equal(texts(running), ["first"]);
  assert.equal(running.events(), [{ key: "seeded", data: "first" }]);
});

test("failed gets the data and the error", () => {
  const running = start(version({ init: (tx) => tx.send(charges, { cents: 6n }) }));
  assert.refused(10, () => running.fail(charges, "odd"));
  running.fail(charges, "declined");
  assert.equal(texts(running), ["7: declined"]);
  assert.equal(running.messages(charges), []);
});
