// The calls of a machine that have trapped or thrown, and their replays.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { fill, h } from "../../lib/dom.js";
import { counted, dateTime, digits } from "../../lib/formats.js";
import { askEach } from "../../lib/monitor.js";
import { forRoot } from "../../lib/rights.js";
import { open } from "../../ui/dialog.js";
import { following } from "../../ui/live.js";
import { asCommand, badge, button, empty, facts, forbidden, loading, notice, problem, table } from "../../ui/parts.js";
import { shortId } from "./switch.js";

/** @type {Record<Replay["ending"], [Tone, string]>} */
const ENDINGS = { succeeded: ["good", "Succeeded"], refused: ["warn", "Refused"], failed: ["bad", "Failed"] };

/** @param {ModuleName} module */
const moduleOf = ({ name, version, id }) => [`${name} ${version} (`, shortId(id), ")"];

/** @param {RecordedCall} call */
const nameOf = ({ index, query }) => (query === undefined ? `index ${index}` : `query ${query}`);

/** @param {string} label @param {string[]} lines */
const block = (label, lines) =>
  lines.some(Boolean) &&
  h("pre", { class: "value", role: "group", "aria-label": label, tabindex: 0 }, lines.join("\n"));

/** @param {string} title @param {Child} content */
const part = (title, content) => content && [h("h3", "", title), content];

/** @param {string | null} value */
const stored = (value) => (value === null ? h("span", "null", "none") : h("code", "", value));

/** @param {Replay} replay */
function report({ call, module, ending, result, stack, log, reads, writes, events, more }) {
  /** @param {string} title @param {string[]} heads @param {Child[][]} rows */
  const pairs = (title, heads, rows) => part(title, rows.length > 0 && table(title, heads, rows));
  return [
    facts([
      ["Ending", badge(...ENDINGS[ending])],
      ["Fuel", digits(call.fuel)],
      ["Time", dateTime(call.time_ms)],
      ["Caller", call.caller ?? "–"],
      ["Module", moduleOf(module)],
    ]),
    block("Result", [result, ...stack]),
    part("Input", block("Input", [call.input])),
    part("Log", block("Log", log)),
    pairs(
      "Reads",
      ["Key", "Value"],
      reads.map(({ key, value }) => [h("code", "", key), stored(value)]),
    ),
    pairs(
      "Writes",
      ["Key", "Before", "After"],
      writes.map((it) => [h("code", "", it.key), stored(it.old), it.old === it.new ? "Undone" : stored(it.new)]),
    ),
    part("Events", block("Events", events)),
    more && notice("plain", "Further reads, writes or events are not listed."),
  ];
}

/** @param {string} machine @param {number} node @param {RecordedCall} recorded */
function replay(machine, node, recorded) {
  const call = calls.replay(machine, node, recorded);
  /** @param {() => void} close @param {AbortSignal} signal */
  const build = (close, signal) => {
    const content = h("div", "stack", loading("Running the call again"));
    send(call, { signal })
      .then(report, problem)
      .then((result) => fill(content, result));
    return [
      // It takes the focus, so that a long report opens at its top.
      h(
        "p",
        { class: "hint", tabindex: -1, autofocus: true },
        "It runs on a copy of the state that the call saw, and changes nothing.",
      ),
      content,
      asCommand(call),
      h("div", "buttons", button("Close", close)),
    ];
  };
  open(`Replay of ${nameOf(recorded)}`, build, { kind: "wide" });
}

/** @param {FailureGroup} group */
const isOfQueries = (group) => group.calls[0].query !== undefined;

/**
 * Every node runs each command, but only its own queries. The commands are those of the node that has counted the most, because
 * a restart clears the records.
 * @param {Failures[]} nodes
 */
function merged(nodes) {
  /** @param {Failures} failures */
  const count = ({ groups }) => groups.reduce((sum, group) => sum + (isOfQueries(group) ? 0 : group.count), 0);
  const fullest = nodes.reduce((best, it) => (count(it) > count(best) ? it : best));
  return nodes
    .flatMap(({ node, groups }) => groups.map((group) => ({ ...group, node })))
    .filter((group) => isOfQueries(group) || group.node === fullest.node)
    .sort((a, b) => b.calls[0].time_ms - a.calls[0].time_ms);
}

/** @param {string} machine @param {FailureGroup & { node: number }} group */
function groupOf(machine, group) {
  const { count, node } = group;
  const where = isOfQueries(group) ? ` on node ${node}` : "";
  /** @param {RecordedCall} call */
  const row = (call) => [
    [isOfQueries(group) && "after ", call.index],
    dateTime(call.time_ms),
    call.caller ?? "–",
    h("code", "", call.input),
    button("Replay", () => replay(machine, node, call), { kind: "quiet", name: `Replay ${nameOf(call)}${where}` }),
  ];
  return h(
    "section",
    "stack failure",
    h(
      "div",
      "bar",
      h("h3", "data", group.function),
      badge("bad", counted(count, "failure") + where),
      h("span", "hint", moduleOf(group.module), count > 1 && ` · since ${dateTime(group.first_ms)}`),
    ),
    h("p", "written", group.error),
    block("Stack", group.stack),
    table(`Failed calls of ${group.function}${where}`, ["#Index", "Time", "Caller", "Input", ""], group.calls.map(row)),
  );
}

/** @param {string} machine */
export function failuresTab(machine) {
  const lacks = forRoot();
  if (lacks) return forbidden(lacks, `see the failures of ${machine}`);
  /** @param {AbortSignal} signal */
  const read = async (signal) => {
    const { answers, silent } = await askEach((node) => calls.failures(machine, node), signal);
    return { groups: merged(answers), silent };
  };
  const list = following(read, ({ groups, silent }) => [
    silent.map((node) => notice("warn", `Node ${node} has not answered, so its failed queries are missing.`)),
    groups.length
      ? groups.map((group) => groupOf(machine, group))
      : empty("No failures", h("p", "", "No call has trapped or thrown in the last day, or since the nodes started.")),
  ]);
  return h("div", "stack", list, asCommand(calls.failures(machine)));
}
