// The tables of a service, its jobs, and the timers that need attention.

import { fromText, toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { keepCurrent } from "../../lib/current.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { counted, digits } from "../../lib/formats.js";
import { forFunction, forRoot } from "../../lib/rights.js";
import { follow, link, route } from "../../lib/route.js";
import { fetchSchema } from "../../lib/schema.js";
import { refresh } from "../../lib/time.js";
import { ask } from "../../ui/ask.js";
import { lastingProblem } from "../../ui/live.js";
import { badge, button, empty, forbidden, loading, notice, table, tabs } from "../../ui/parts.js";
import { outboxesTable } from "./outboxes.js";
import { rowBrowser } from "./rows/browser.js";
import { followRows, noteRowWrite, rowChanges } from "./rows/source.js";
import { schedulesTable } from "./schedules.js";

/** Rows that a notice about timers names. */
const MAX_NAMED = 5;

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

/** @param {string} machine @param {Record<string, string>} query */
const tablesLink = (machine, query) =>
  link("machines", {
    name: machine,
    tab: "tables",
    ...Object.fromEntries(Object.entries(query).map(([name, text]) => [name, fromText(text)])),
  });

/** @param {string} machine */
function retry(machine) {
  ask({
    title: `Resume the work of ${machine}`,
    content: h(
      "p",
      "",
      "Timers and jobs that have failed run again now. An import that has not finished is ended, with the rows that it has written so far.",
    ),
    calls: () => [calls.retry(machine)],
    submit: "Resume",
    done() {
      noteRowWrite();
      return "The timers and jobs run again.";
    },
  });
}

/**
 * Whether the tab shows this warning of the machine itself, with its rows and a button.
 * @param {string} warning
 */
export const isTrouble = (warning) => /^(jobs:|import:|timers: .*(panicked|has returned an error))/.test(warning);

/** @param {string} machine @param {Schema} schema */
function troubles(machine, { set_aside: aside, retries, jobs, import: importing }) {
  /** @param {{ table: string, timer: string, key: string | null }} row @param {Child} more */
  const named = ({ table, timer, key }, more = null) =>
    h(
      "p",
      "",
      h("code", "", `${table}.${timer} `),
      key !== null && h("a", { class: "data", href: tablesLink(machine, { table, row: key }) }, key),
      more,
    );
  const parts = [
    aside.length > 0 && [
      h(
        "p",
        "title",
        `Timers have trapped on ${counted(aside.length, "row")}. Fix the rows and resume, or ship a fixed module.`,
      ),
      aside.slice(0, MAX_NAMED).map((it) => named(it)),
      aside.map((it) => it.stopped && h("p", "", `${it.table}.${it.timer} has stopped for all its rows.`)),
    ],
    retries.count > 0 && [
      h("p", "title", `Timers have returned an error for ${counted(retries.count, "row")}, and will run again.`),
      retries.next
        .slice(0, MAX_NAMED)
        .map((it) => named(it, [` after ${counted(it.attempts, "attempt")}`, it.message && `: ${it.message}`])),
    ],
    jobs.some((it) => it.state === "failed") && h("p", "title", "A job has failed on a row."),
    importing && h("p", "title", "An import has begun and not ended. No timer runs until it does."),
  ];
  const resume = button("Resume…", () => retry(machine), { lacks: forRoot() });
  return parts.some(Boolean) && notice("warn", parts, h("div", "buttons", resume));
}

/** @param {string} machine @param {Schema} schema Stays current. */
const chooser = (machine, schema) =>
  view("stack", (signal) => {
    const names = Object.keys(schema.tables).sort((a, b) => Number(a === "_schedules") - Number(b === "_schedules"));
    const [nav, content] = [h("div", "pills"), h("div")];
    if (!names.length) return empty("This service lists no table");
    let shown = "";
    follow(signal, ["table"], () => {
      const name = toText(route().query.table ?? "") || names[0];
      if (name === shown) return;
      shown = name;
      fill(
        nav,
        tabs(
          "Tables",
          names.map((it) => [it, tablesLink(machine, { table: it }), it === name]),
        ),
      );
      fill(
        content,
        names.includes(name)
          ? rowBrowser({ ...schema.tables[name], machine, name, columns: schema.columns[name], schema })
          : empty("The active module has no such table"),
      );
    });
    return [nav, content];
  });

/** @param {string} machine */
const service = (machine) =>
  view("stack", (signal) => {
    const [status, content, lacks] = [h("div", "stack"), h("div", "", loading()), forRoot()];
    const schema = /** @type {Schema} */ ({});
    const shape = () => JSON.stringify([schema.tables, schema.columns]);
    const read = async () => {
      const before = shape();
      try {
        Object.assign(schema, await fetchSchema(machine, { signal, retries: 0 }));
      } catch (error) {
        const unknown = notice("warn", "The state of the jobs is unknown: the node does not tell it.");
        patch(status, schema.tables ? unknown : lastingProblem(error));
        if (!schema.tables) fill(content);
        return false;
      }
      const outboxes = outboxesTable(machine, schema, (query) => tablesLink(machine, query));
      patch(status, troubles(machine, schema), jobsTable(schema.jobs), schedulesTable(schema), outboxes);
      // At first, and when another module has been activated.
      if (shape() !== before && !signal.aborted)
        fill(content, lacks ? forbidden(lacks, `read the rows of ${machine}`) : chooser(machine, schema));
      return true;
    };
    // Only root may follow all changes of a service.
    if (lacks) keepCurrent(signal, read);
    else Promise.all([followRows(machine, signal), refresh(signal, rowChanges, read)]);
    return [status, content];
  });

/** @param {string} machine @param {Kind} kind */
export function tablesTab(machine, { hasTables }) {
  if (!hasTables) return empty("This module has no tables", h("p", "", "State has the pairs of a stored machine."));
  const lacks = forFunction(machine);
  return lacks ? forbidden(lacks, `call ${machine}`) : service(machine);
}
