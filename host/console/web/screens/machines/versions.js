// The modules that a state machine has had, the way back, and all uploaded modules.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h, view } from "../../lib/dom.js";
import { counted, digits, size } from "../../lib/formats.js";
import { look } from "../../lib/monitor.js";
import { forRight } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { ask, tell } from "../../ui/dialog.js";
import { badge, button, loadInto, notice, problem, table } from "../../ui/parts.js";

/** @param {Module} module */
export const moduleName = ({ description }) =>
  description ? `${description.name} ${description.version}` : "not compiled yet";

/** @param {string} id */
export const shortId = (id) => h("code", { title: id }, id.slice(0, 12));

/** @type {Field} */
export const FORCE = {
  name: "force",
  label: "Drop the state that is kept for a rollback, although no other has its data",
  type: "checkbox",
};

/** What to tell after a switch. @param {string} name @param {{ dropped_commands: number, warnings?: string[] }} switched */
export async function afterSwitch(name, { dropped_commands: dropped, warnings = [] }) {
  await look();
  if (warnings.length)
    tell(
      `${name} is active`,
      warnings.map((it) => notice("warn", it)),
    );
  return `${name} is active.${dropped ? ` ${counted(dropped, "command")} dropped.` : ""}`;
}

/** Asks for the present numbers first: commands have come since the page was drawn. @param {string} machine @param {() => unknown} onDone */
async function rollBack(machine, onDone) {
  /** @type {Overview} */
  const { active, history, previous } = await send(calls.overview(machine));
  const before = history.at(-1);
  if (!active || !before) throw new Error("No module was active before this one.");
  const name = `${before.name} ${before.version}`;
  /** @type {[string, string][]} */
  const options = [["migrate", "The present state: drops no command"]];
  if (previous)
    options.push(["previous", `The state that it had: drops ${counted(previous.commands_since, "command")} since`]);
  ask({
    title: `Roll back to ${name}`,
    content: h(
      "p",
      "",
      `It replaces ${active.name} ${active.version} on every node, unless another module is activated first.`,
      !previous && " Its own state is no longer kept.",
    ),
    fields: [{ name: "state", label: "State", options }, ...(previous?.last_copy ? [FORCE] : [])],
    calls: (values) => [calls.rollBack(machine, active.module, values)],
    submit: "Roll back",
    isDangerous: true,
    typed: ({ state }) => (state === "previous" ? machine : ""),
    done: (switched) => afterSwitch(name, switched).finally(onDone),
  });
}

/** @param {Module} module @param {() => unknown} onDone */
function removeModule(module, onDone) {
  ask({
    title: `Delete the module ${moduleName(module)}`,
    content: h(
      "p",
      "",
      "Every node deletes its file. The cluster refuses this while a state machine uses the module, or needs it for a rollback.",
    ),
    calls: () => [calls.removeModule(module.module)],
    submit: "Delete module",
    isDangerous: true,
    done() {
      onDone();
      return "The module is deleted.";
    },
  });
}

/** @param {string} machine */
export const versionsTab = (machine) =>
  view("", (signal) => {
    const [content, lacks] = [h("div", "stack"), forRight("modules")];
    /** @param {Module} it */
    const moduleRow = (it) => [
      moduleName(it),
      shortId(it.module),
      size(it.size),
      [
        h(
          "a",
          {
            class: "quiet",
            href: link("machines", { name: machine, tab: "ship", module: it.module }),
            "aria-label": `Try ${moduleName(it)}`,
          },
          "Try",
        ),
        button("Delete", () => removeModule(it, reload), { kind: "quiet", name: `Delete ${moduleName(it)}` }),
      ],
    ];
    /** @type {() => Promise<void>} */
    const reload = loadInto(content, signal, async () => {
      /** @type {[Overview, Module[] | null]} */
      const [{ active, history }, modules] = await Promise.all([
        send(calls.overview(machine), { signal }),
        lacks ? null : send(calls.modules(), { signal }).catch(() => null),
      ]);
      const back = () => rollBack(machine, reload).catch((error) => tell("Roll back", problem(error)));
      const rows = [...history, ...(active ? [active] : [])]
        .reverse()
        .map((it, at) => [
          [`${it.name} ${it.version} `, it === active && badge("good", "Active")],
          shortId(it.module),
          it.schema,
          digits(it.since),
          active && at === 1 && button("Roll back", back, { lacks }),
        ]);
      return [
        table("Versions", ["Version", "Module", "#Schema", "#Since log entry", ""], rows),
        h("p", "", h("a", { href: link("machines", { name: machine, tab: "ship" }) }, "Ship a new version")),
        modules && [
          h("h3", "", "Modules in the cluster"),
          table("Modules", ["Name", "Module", "#Size", ""], modules.map(moduleRow)),
        ],
      ];
    });
    return content;
  });
