import { command, query, service, t, table } from "rkv";
import { cases } from "./cases.js";

const results = table("results", { row: { name: t.string, json: t.string }, key: ["name"] });
const Name = t.enum(...Object.keys(cases));

const compute = (name: string): string => JSON.stringify(cases[name]());

export default service({
  name: "packages",
  tables: [results],
  commands: {
    store: command({ name: Name }, t.string, (tx, { name }) => {
      const json = compute(name);
      tx.put(results, { name, json });
      return json;
    }),
  },
  queries: {
    compute: query({ name: Name }, t.string, (_, { name }) => compute(name)),
    stored: query({ name: Name }, t.string, (db, { name }) => db.require(results, name).json),
  },
});
