// The part of the cluster's screen that tells who keeps the nodes busy.

import { shownName } from "../lib/bytes.js";
import * as calls from "../lib/calls.js";
import { h, patch, view } from "../lib/dom.js";
import { dateTime, digits } from "../lib/formats.js";
import { askEach, monitor } from "../lib/monitor.js";
import { every } from "../lib/time.js";
import { lastingProblem } from "../ui/live.js";
import { asCommand, loading, table } from "../ui/parts.js";

const INTERVAL_MS = 2000;
const [BUSY_ROWS, SLOW_ROWS] = [5, 10];

/** @param {string | null | undefined} text */
const code = (text, kind = "") => (text ? h("code", kind, shownName(text)) : "–");

/** @param {string} title @param {string[]} heads @param {Child[][]} rows */
const list = (title, heads, rows) =>
  h("div", "", h("h3", "", title), rows.length ? table(title, heads, rows) : h("p", "hint", "None"));

/**
 * Adds up the rates of each name. `mostly` is that of the node with the highest rate.
 * @param {Busy[]} rows @returns {Child[][]}
 */
function busiest(rows) {
  /** @param {Busy} a @param {Busy} b */
  const byRate = (a, b) => b.calls_per_second - a.calls_per_second;
  /** @type {Map<string, Busy>} */
  const sums = new Map();
  for (const row of rows.sort(byRate)) {
    const sum = sums.get(row.name);
    if (sum) sum.calls_per_second += row.calls_per_second;
    else sums.set(row.name, { ...row });
  }
  const top = [...sums.values()].sort(byRate).slice(0, BUSY_ROWS);
  return top.map((it) => [code(it.name), digits(it.calls_per_second), code(it.mostly)]);
}

/** @param {Activity} activity */
const latencyRow = ({ node, calls_per_second: rate, median_us: median, p99_us: p99 }) => [
  node,
  digits(rate),
  ...[median, p99].map((us) => (rate ? `${digits(us / 1000)} ms` : "–")),
];

/** @param {Activity[]} nodes */
const slowRows = (nodes) =>
  nodes
    .flatMap(({ node, slow }) => slow.map((request) => ({ ...request, node })))
    .sort((a, b) => b.time_ms - a.time_ms)
    .slice(0, SLOW_ROWS)
    .map((it) => [
      dateTime(it.time_ms),
      `${digits(it.elapsed_ms)} ms`,
      [code(it.route), it.key && [" ", code(it.key)]],
      code(it.caller, "key"),
      it.node,
      it.status,
    ]);

/** @param {Activity[]} nodes */
const lists = (nodes) => [
  h(
    "div",
    "lists",
    list("Latency", ["Node", "#Calls per s", "#Median", "#p99"], nodes.map(latencyRow)),
    list("Busiest callers", ["Caller", "#Calls per s", "Mostly"], busiest(nodes.flatMap((it) => it.callers))),
    list("Busiest key prefixes", ["Prefix", "#Calls per s", "Mostly by"], busiest(nodes.flatMap((it) => it.prefixes))),
    list("Busiest routes", ["Route", "#Calls per s", "Mostly by"], busiest(nodes.flatMap((it) => it.routes))),
  ),
  list("Recent slow requests", ["Time", "#Duration", "Request", "Caller", "#Node", "#Status"], slowRows(nodes)),
];

/** Reads do not move the log, so this asks by the clock. */
export const activity = () =>
  view("stack", (signal) => {
    const [trouble, content] = [h("div"), h("div", "stack", loading())];
    every(signal, INTERVAL_MS, async () => {
      try {
        const { answers, silent } = await askEach(calls.activity, signal);
        patch(
          trouble,
          silent.map((node) => h("p", "hint", `The requests to node ${node} are missing.`)),
        );
        patch(content, lists(answers));
      } catch (error) {
        // The top of the screen already tells if the node is lost.
        patch(trouble, !monitor.error && lastingProblem(error));
        patch(content);
      }
    });
    return [
      h("div", "bar spread", h("h2", "", "Activity"), h("span", "hint", "Of all nodes, in the last 10 to 20 seconds")),
      trouble,
      content,
      asCommand(calls.activity()),
    ];
  });
