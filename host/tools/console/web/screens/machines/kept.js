// The states that resets, rollbacks, removals and other switches have replaced.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { download, h } from "../../lib/dom.js";
import { dateTime, size } from "../../lib/formats.js";
import { look } from "../../lib/monitor.js";
import { forRight, forRoot } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { hasTables } from "../../lib/schema.js";
import { commandLines } from "../../lib/shell.js";
import { ask } from "../../ui/ask.js";
import { tell } from "../../ui/dialog.js";
import { following } from "../../ui/live.js";
import { asCommand, button, copyable, empty, forbidden, table } from "../../ui/parts.js";
import { whole } from "./rows/export.js";
import { afterSwitch, isStore } from "./switch.js";

const CAUSES = new Map([
  ["activation", "An activation"],
  ["rollback", "A rollback"],
  ["return", "A return to the rollback state"],
  ["reset", "A reset"],
  ["removal", "The removal"],
  ["deletion", "A deletion of rows"],
  ["restore", "A restore"],
]);

/** @param {KeptState} state */
const titleOf = ({ id, machine }) => `the state ${id} of ${machine}`;

/** @param {KeptState} state */
function endOf(state) {
  if (state.ends_ms === null) return "The next switch";
  return `${dateTime(state.ends_ms)}${state.protected ? "" : " at the latest"}`;
}

/** @param {KeptState} state */
function restore(state) {
  const module = `${state.name} ${state.version}`;
  ask({
    title: `Restore ${titleOf(state)}`,
    content: [
      h(
        "p",
        "",
        `The state machine returns to this state, with the module ${module}. If it has a state now, that one is kept.`,
      ),
      h("p", "", "Timers that are overdue run, and messages may be delivered again."),
    ],
    calls: () => [calls.restoreKept(state)],
    submit: "Restore",
    isDangerous: true,
    typed: state.machine,
    done: (switched) => afterSwitch(module, switched),
  });
}

/** @param {KeptState} state */
function remove(state) {
  ask({
    title: `Delete ${titleOf(state)}`,
    content: h("p", "", "Every node deletes it for good. Only a backup from before can bring it back."),
    calls: () => [calls.removeKept(state)],
    submit: "Delete kept state",
    isDangerous: true,
    typed: state.machine,
    async done() {
      await look();
      return "The kept state is deleted.";
    },
  });
}

/** @param {KeptState} state */
function exportState(state) {
  const title = `Export ${titleOf(state)}`;
  if (isStore(state)) {
    const command = copyable(commandLines(calls.exportKept(state, "keys")).rkv ?? "", "the rkv command");
    tell(title, h("p", "", "This command saves the keys in a file that rkv import reads:"), command);
    return;
  }
  ask({
    title,
    content: h("p", "", "Lines of JSON with the schema, the rows and the counters. rkv machine import reads the file."),
    calls: () => [calls.exportKept(state, "export")],
    submit: "Export",
    async run(_, signal, progress, [call]) {
      const file = await whole(call, signal, progress);
      download(call.saveAs ?? "rows.ndjson", [file]);
      return `Downloaded ${call.saveAs}, ${size(file.size)}.`;
    },
    done: (text) => text,
  });
}

/** @param {KeptState[]} states Oldest first. */
export function keptTable(states) {
  const lacks = forRight("modules");
  /** @param {KeptState} state */
  const row = (state) => [
    state.id,
    h("span", "data", state.machine),
    [CAUSES.get(state.cause) ?? state.cause, state.time_ms && h("p", "hint", dateTime(state.time_ms))],
    `${state.name} ${state.version}`,
    size(state.bytes),
    endOf(state),
    [
      (isStore(state) || hasTables(state)) &&
        button("Export", () => exportState(state), {
          kind: "quiet",
          lacks: forRoot(),
          name: `Export ${titleOf(state)}`,
        }),
      button("Restore", () => restore(state), { kind: "quiet", lacks, name: `Restore ${titleOf(state)}` }),
      button("Delete", () => remove(state), {
        kind: "quiet destructive",
        lacks,
        name: `Delete ${titleOf(state)}`,
      }),
    ],
  ];
  const heads = ["Id", "State machine", "From before", "Module", "#Size", "Kept until", ""];
  return table("Kept states", heads, states.map(row).reverse());
}

export function keptView() {
  const lacks = forRight("modules");
  const head = [h("a", { class: "back", href: link("machines") }, "‹ All state machines"), h("h2", "", "Kept states")];
  if (lacks) return h("div", "stack", head, forbidden(lacks, "list the kept states"));
  return h(
    "div",
    "stack",
    head,
    h("p", "", "A reset, a rollback or a removal keeps the state that it replaces, on every node and in backups."),
    following(
      (signal) => send(calls.keptStates(), { signal }),
      (states) => (states.length > 0 ? keptTable(states) : empty("No state is kept")),
    ),
    asCommand(calls.keptStates()),
  );
}
