// The tables of a service: rows a page at a time, jobs, and timers that were set aside.

import { request, send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { counted, digits } from "../../lib/formats.js";
import { forFunction, forRoot } from "../../lib/rights.js";
import { fieldsOf, hasTables, membersOf, objectOf } from "../../lib/schema.js";
import { every } from "../../lib/time.js";
import {
  asCommand,
  badge,
  button,
  empty,
  forbidden,
  input,
  loadInto,
  notice,
  table,
  valuesOf,
} from "../../ui/parts.js";

/** Characters of a value that are shown. */
const MAX_CELL = 200;

/** @type {Record<string, [Tone, string]>} */
const STATES = {
  running: ["good", "Running"],
  queued: ["plain", "Queued"],
  full: ["warn", "Waits for room in the quota"],
  unused: ["warn", "Waits for a module with this table"],
  failed: ["bad", "Trapped: see the log"],
};

/** @param {Job[]} jobs */
export const jobsTable = (jobs) =>
  jobs.length > 0 &&
  table(
    "Jobs",
    ["Job", "State", "#Rows so far"],
    jobs.map((job) => [
      `${job.kind} ${job.index ? `the index ${job.table}.${job.index}` : `the rows of ${job.table}`}`,
      badge(...(STATES[job.state] ?? ["plain", job.state])),
      digits(job.rows),
    ]),
  );

/** @param {Schema["set_aside"]} rows */
const setAside = (rows) =>
  rows.length > 0 &&
  notice(
    "warn",
    h("p", "title", `Timers have trapped on ${counted(rows.length, "row")}. The next activation tries them again.`),
    rows.slice(0, 5).map((it) => h("p", "data", `${it.table}.${it.timer} `, it.key !== null && JSON.stringify(it.key))),
    rows.map((it) => it.stopped && h("p", "", `${it.table}.${it.timer} has stopped for all its rows.`)),
  );

/** @param {string | undefined} json */
function cell(json = "") {
  if (json === "null") return h("span", "hint", "null");
  const text = json.startsWith('"') ? JSON.parse(json) : json;
  return h("code", "", text.slice(0, MAX_CELL), text.length > MAX_CELL && "…");
}

/** @param {string} machine @param {Schema} schema @param {AbortSignal} signal */
function browser(machine, schema, signal) {
  const content = h("div", "stack");
  /**
   * The `after` of each page from the second up to this one.
   * @type {string[]}
   */
  let trail = [];
  /** @param {string[]} next */
  const turn = (next) => {
    trail = next;
    reload();
  };
  /** @param {Event} event */
  const restart = (event) => {
    event.preventDefault();
    turn([]);
  };
  const names = input({ name: "table", label: "Table", options: Object.keys(schema.tables).map((it) => [it, it]) });
  names.addEventListener("change", restart);
  const hint = 'The first value of the key, or several as in [1, "A1"]. Enter shows them.';
  const form = h("form", { submit: restart }, names, input({ name: "prefix", label: "Keys that begin with", hint }));
  const reload = loadInto(content, signal, async () => {
    const { table: name, prefix } = valuesOf(form);
    const { row, key, indexes } = schema.tables[name];
    const call = calls.rows(machine, name, prefix, trail[trail.length - 1]);
    const page = objectOf(await request(call, (response) => response.text(), { signal }));
    const rows = membersOf(page.get("items") ?? "").map(objectOf);
    const next = JSON.parse(page.get("next") ?? "null");
    const known = fieldsOf(schema, row).map(([field]) => field);
    const columns = [...new Set([...key, ...known, ...rows.flatMap((it) => [...it.keys()])])];
    const orders = Object.values(indexes).map(
      (it) => ` · ${it.timer ? "timer" : it.unique ? "unique" : "index"} (${it.fields.join(", ")})`,
    );
    const cells = rows.map((it) => columns.map((column) => cell(it.get(column))));
    return [
      h("p", "hint", `key (${key.join(", ")})`, orders),
      rows.length
        ? h("div", { class: "wide", tabindex: 0, role: "region", "aria-label": name }, table("Rows", columns, cells))
        : empty("There are no such rows"),
      h(
        "div",
        "bar",
        trail.length > 0 && button("Previous page", () => turn(trail.slice(0, -1))),
        next && button("Next page", () => turn([...trail, next])),
      ),
      asCommand(call),
    ];
  });
  return [form, content];
}

/** @param {string} machine */
export const tablesTab = (machine) =>
  view("stack", (signal) => {
    const [status, content] = [h("div", "stack"), h("div", "stack")];
    loadInto(content, signal, async () => {
      /** @type {Overview} */
      const { active } = await send(calls.overview(machine), { signal });
      if (!hasTables(active))
        return empty("This module has no tables", h("p", "", "State has the pairs of a stored machine."));
      const lacks = forFunction(machine);
      if (lacks) return forbidden(lacks, `call ${machine}`);
      /** @type {Schema} */
      const schema = await send(calls.schema(machine), { signal });
      every(signal, 1000, async () => {
        /** @type {Schema | null} */
        const now = await send(calls.schema(machine), { signal, retries: 0 }).catch(() => null);
        if (now) patch(status, setAside(now.set_aside), jobsTable(now.jobs));
        else fill(status, notice("warn", "The state of the jobs is unknown: the node does not tell it."));
      });
      const root = forRoot();
      if (root) return forbidden(root, `read the rows of ${machine}`);
      return Object.keys(schema.tables).length
        ? browser(machine, schema, signal)
        : empty("This service lists no table");
    });
    return [status, content];
  });
