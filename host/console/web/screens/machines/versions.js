// The modules that a state machine has had, the way back, and all uploaded modules.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h, view } from "../../lib/dom.js";
import { counted, dateTime, digits, size } from "../../lib/formats.js";
import { forRight } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { ask, tell } from "../../ui/dialog.js";
import { badge, button, loadInto, problem, table } from "../../ui/parts.js";
import { keptTable } from "./kept.js";
import { ACCEPT, planOf } from "./plan.js";
import { planOfPrevious } from "./previous.js";
import { afterSwitch, moduleName, shortId } from "./switch.js";

/**
 * Asks for the present numbers first: commands have come since the page was drawn.
 * @param {string} machine @param {() => unknown} onDone
 */
async function rollBack(machine, onDone) {
  /** @type {Overview} */
  const { active, history, previous } = await send(calls.overview(machine));
  // A change of limits is in the history too. After a reset, the rollback state can be of the active module.
  const before = [...history].reverse().find((it) => it.module !== active?.module) ?? (previous && history.at(-1));
  if (!active || !before) throw new Error("No module was active before this one.");
  // Two builds can have the same name and version.
  const isAlike = before.name === active.name && before.version === active.version;
  /** @param {Activation} it */
  const nameOf = (it) => `${it.name} ${it.version}${isAlike ? ` (${it.module.slice(0, 12)})` : ""}`;
  const name = nameOf(before);
  const plan = await planOf(machine, active, before.module);
  const setback = previous && (await planOfPrevious(machine));
  /** @type {[string, string][]} */
  const options = [["present", "The present state"]];
  if (previous) options.push(["previous", "The state from before the last switch"]);
  const hint = previous
    ? `The earlier state drops ${counted(previous.commands_since, "command")} since the switch, and all further ones until you confirm. The present state is kept.`
    : "The state from before the last switch is no longer kept.";
  ask({
    title: `Roll back to ${name}`,
    content: h("p", "", `It replaces ${nameOf(active)} on every node, unless another module is activated first.`),
    fields: [
      { name: "state", label: "It continues with", options, hint, value: previous?.last_copy ? "previous" : "present" },
      ...(plan ? [ACCEPT] : []),
    ],
    preview: ({ state }) => (state === "present" ? plan : setback),
    calls: (values) => [calls.rollBack(machine, active.module, values)],
    submit: "Roll back",
    isDangerous: true,
    typed: ({ state, confirm }) => (state === "previous" || confirm ? machine : ""),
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
      "Every node deletes its file. The cluster refuses this while a state machine uses the module, or needs it for a rollback or a kept state.",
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
        button("Delete", () => removeModule(it, reload), {
          kind: "quiet destructive",
          name: `Delete ${moduleName(it)}`,
        }),
      ],
    ];
    /** @type {() => Promise<void>} */
    const reload = loadInto(content, signal, async () => {
      /** @type {[Overview, Module[] | null]} */
      const [{ active, history, kept }, modules] = await Promise.all([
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
          [
            it.time_ms ? dateTime(it.time_ms) : "–",
            (it.user || it.user_hidden) && h("span", "hint", ` by ${it.user ?? "a user whom only root sees"}`),
          ],
          active && at === 1 && button("Roll back", back, { lacks }),
        ]);
      return [
        table("Versions", ["Version", "Module", "#Schema", "#Since log entry", "Activated", ""], rows),
        h("p", "", h("a", { href: link("machines", { name: machine, tab: "ship" }) }, "Ship a new version")),
        kept.length > 0 && [h("h3", "", "Kept states"), keptTable(kept, reload)],
        modules && [
          h("h3", "", "Modules in the cluster"),
          table("Modules", ["Name", "Module", "#Size", ""], modules.map(moduleRow)),
        ],
      ];
    });
    return content;
  });
