import { command, event, query, refuse, service, t, table } from "rkv";

const DAY = 24 * 60 * 60 * 1000;

export const tasks = table("tasks", {
  row: { id: t.int, text: t.string, done: t.bool, until: t.optional(t.timestamp), owner: t.optional(t.string) },
  key: ["id"],
  index: ["done", "owner"],
  timers: {
    until(tx, task) {
      tx.delete(tasks, task);
    },
  },
});

const finished = event("finished", tasks.row);

export default service({
  name: "todo",
  version: "2.0.0",
  tables: [tasks],
  events: [finished],
  commands: {
    add: command({ text: t.string }, t.int, (tx, { text }) => {
      const id = Number(tx.nextId());
      tx.insert(tasks, { id, text, done: false });
      return id;
    }).doc("Adds a task, and returns its id."),

    finish: command({ id: t.int }, (tx, { id }) => {
      if (tx.require(tasks, id).done) refuse(10, `task ${id} is done already`);
      const task = tx.patch(tasks, id, { done: true, until: new Date(tx.timestamp.getTime() + DAY) });
      tx.emit(finished, id, task);
    }).doc("Marks a task as done. It is kept for a day."),

    edit: command({ id: t.int, set: t.partial({ text: t.string, owner: t.string }) }, (tx, { id, set }) => {
      tx.patch(tasks, id, set);
    }).doc("Changes the text or the owner of a task."),
  },
  queries: {
    open: query({ after: t.optional(t.cursor) }, t.page(tasks.row), (db, { after }) =>
      db.find(tasks, "done", false).page(after, 100),
    ).doc("The tasks that are not done, the oldest first."),

    owned: query({ owner: t.string, after: t.optional(t.cursor) }, t.page(tasks.row), (db, { owner, after }) =>
      db.find(tasks, "owner", owner).page(after, 100),
    ).doc("The tasks of somebody."),
  },
});
