import { command, query, refuse, service, t, table } from "rkv";

const notes = table("notes", { row: { author: t.string, text: t.string }, key: ["author"] });

export default service({
  name: "notes",
  tables: [notes],
  commands: {
    post: command({ text: t.string }, (tx, { text }) => {
      tx.insert(notes, { author: tx.caller, text });
      return tx.caller;
    }).allow("users"),
    taken: command({}, () => refuse(10, "taken", { seat: 7 })).allow("anyone"),
    broken: command({}, () => {
      throw new Error("a secret");
    }).allow("anyone"),
    spin: command({}, () => {
      for (;;) {}
    }).allow("anyone"),
    work: command({ rounds: t.u32 }, (_, { rounds }) => {
      for (let round = 0; round < rounds; round++) {}
    }).allow("anyone"),
    draw: command({}, (tx) => [tx.uuid(), tx.secret(), crypto.randomUUID()]).allow("anyone"),
    closed: command({}, () => {}),
  },
  queries: {
    mine: query({}, (db) => db.get(notes, db.caller)?.text ?? refuse(11, "none")).allow("users"),
    texts: query({ after: t.optional(t.cursor) }, t.page(t.string), (db, { after }) => {
      const { items, next } = db.all(notes).page(after, 1);
      return { items: items.map((it) => it.text), next };
    }).allow("anyone"),
    more: query({}, (db) => {
      return refuse(12, "there are more", { next: db.all(notes).page(undefined, 1).next });
    }).allow("anyone"),
    me: query({}, (db) => `${db.caller} ${db.claims.email ?? "-"}`).allow("anyone"),
  },
});
