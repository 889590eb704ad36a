import { assert, start, test } from "rkv/test";
import service, { tasks } from "./todo.ts";

test("a task is finished once and then forgotten", () => {
  const app = start(service);
  const id = app.commands.add({ text: "sweep" });
  app.commands.finish({ id });
  assert.refused(10, () => app.commands.finish({ id }));
  app.advance(24 * 60 * 60 * 1000);
  const task = app.read((db) => db.get(tasks, id));
  assert.equal(task, null);
});
