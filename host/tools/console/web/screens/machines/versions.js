// The modules that a state machine has had, the way back, and all uploaded modules.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { readAgain } from "../../lib/current.js";
import { h } from "../../lib/dom.js";
import { counted, dateTime, digits, size } from "../../lib/formats.js";
import { forDeploying, forRight } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { ask } from "../../ui/ask.js";
import { tell } from "../../ui/dialog.js";
import { following } from "../../ui/live.js";
import { badge, button, notice, problem, table } from "../../ui/parts.js";
import { settingsSection, shortSettings } from "../../ui/settings.js";
import { keptTable } from "./kept.js";
import { ACCEPT, planOf } from "./plan.js";
import { planOfPrevious } from "./previous.js";
import { activationName, afterSwitch, isRule, moduleName, shortId } from "./switch.js";

/**
 * Equal for activations with the same module and the same settings.
 * @param {Activation} activation
 */
const versionOf = ({ module, settings = {} }) => JSON.stringify([module, settings]);

/**
 * The version that takes over the present state in a rollback. `isNewer` if it first came after the active one.
 * @param {Activation} active @param {Activation[]} history A change of limits is in it too.
 */
function earlierOf(active, history) {
  const [versions, present] = [[...history, active].map(versionOf), versionOf(active)];
  const earlier = [...history].reverse().find((one) => versionOf(one) !== present);
  return { earlier, isNewer: earlier && versions.indexOf(versionOf(earlier)) > versions.indexOf(present) };
}

/**
 * Asks for the present numbers first: commands have come since the page was drawn.
 * @param {string} machine @param {Activation} active The one that the user has seen.
 */
async function rollBack(machine, active) {
  /** @type {Overview} */
  const { active: present, history, previous } = await send(calls.overview(machine));
  if (present?.since !== active.since) {
    readAgain();
    throw new Error(`Nothing was changed: somebody has switched ${machine} meanwhile. Look at its versions again.`);
  }
  const { earlier, isNewer } = earlierOf(active, history);
  const nameOf = (/** @type {string} */ module) => activationName([...history, active], module);
  const plan = earlier && (await planOf(machine, active, earlier.module, earlier.settings ?? {}));
  const setback = previous && (await planOfPrevious(machine));
  /** @type {[string, string][]} */
  const options = [];
  const isSameModule = earlier?.module === active.module;
  const kept = isSameModule ? "its earlier settings and the present state" : "the present state";
  if (earlier) options.push(["present", `${nameOf(earlier.module)}, with ${kept}`]);
  if (previous) options.push(["previous", `${nameOf(previous.module)}, with the state from before the last switch`]);
  if (!options.length) throw new Error("No module was active before this one.");
  // After a rollback, neither is the obvious way.
  if (isNewer) options.unshift(["", "Choose one"]);
  const hint = previous
    ? `The earlier state drops ${counted(previous.commands_since, "command")} since the switch, and all further ones until you confirm. The present state is kept.`
    : "The state from before the last switch is no longer kept.";
  const value = previous?.last_copy && !isNewer ? "previous" : undefined;
  const returned = isSameModule
    ? `${machine} has gone back to these settings already. To go forward again, use rkv machine set.`
    : `${machine} has gone back from ${nameOf(earlier?.module ?? "")} already. To go forward again, use Try beside that module.`;
  ask({
    title: `Roll back ${machine}`,
    content: [
      h("p", "", `This replaces ${nameOf(active.module)} on every node, unless another module is activated first.`),
      isNewer && notice("warn", returned),
    ],
    fields: [
      { name: "state", label: "It continues as", options, hint, value, required: true },
      ...(plan ? [ACCEPT] : []),
    ],
    preview: ({ state }) => ({ present: plan, previous: setback })[state],
    calls: (values) => (values.state ? [calls.rollBack(machine, active.module, values)] : []),
    submit: "Roll back",
    isDangerous: true,
    typed: ({ state, confirm }) => (state === "previous" || confirm ? machine : ""),
    done: (switched) => afterSwitch(nameOf(switched.module), switched),
  });
}

/** @param {Module} module */
function removeModule(module) {
  ask({
    title: `Delete the module ${moduleName(module)} (${module.module.slice(0, 12)})`,
    content: h(
      "p",
      "",
      "Every node deletes its file. The cluster refuses this while a state machine or a rule uses the module, or needs it for a rollback or a kept state.",
    ),
    calls: () => [calls.removeModule(module.module)],
    submit: "Delete module",
    isDangerous: true,
    done: () => "The module is deleted.",
  });
}

/** @param {string} machine @param {Module} module */
function moduleRow(machine, module) {
  const [name, href] = [moduleName(module), link("machines", { name: machine, tab: "ship", module: module.module })];
  const actions = [
    !isRule(module) && h("a", { class: "quiet", href, "aria-label": `Try ${name}` }, "Try"),
    button("Delete", () => removeModule(module), { kind: "quiet destructive", name: `Delete ${name}` }),
  ];
  return [name, shortId(module.module), size(module.size), actions];
}

/** @param {Activation} activation @param {boolean} isActive */
function versionRow(activation, isActive) {
  const { name, version, module, schema, since, time_ms: time, user, user_hidden: isHidden, message } = activation;
  return [
    [`${name} ${version} `, isActive && badge("good", "Active")],
    [shortId(module), shortSettings(activation.settings)],
    schema,
    digits(since),
    [
      time ? dateTime(time) : "–",
      (user || isHidden) && h("span", "hint", ` by ${user ?? "a user whom only root sees"}`),
      message && h("p", "written", message),
    ],
  ];
}

/** @param {string} machine */
export function versionsTab(machine) {
  const lacks = forRight("modules");
  /** @param {AbortSignal} signal */
  const read = async (signal) => {
    /** @type {[Overview, Module[] | null]} */
    const [{ active, history, kept }, modules] = await Promise.all([
      send(calls.overview(machine), { signal }),
      lacks ? null : send(calls.modules(), { signal }).catch(() => null),
    ]);
    return { active, history, kept, modules };
  };
  return following(read, ({ active, history, kept, modules }) => {
    const rows = [...history, ...(active ? [active] : [])].reverse().map((one) => versionRow(one, one === active));
    const back = () => active && rollBack(machine, active).catch((error) => tell("Roll back", problem(error)));
    return [
      table("Versions", ["Version", "Module", "#Schema", "#Since log entry", "Activated"], rows),
      h(
        "div",
        "bar spread",
        h("a", { href: link("machines", { name: machine, tab: "ship" }) }, "Ship a new version"),
        active && history.length > 0 && button("Roll back", back, { lacks: forDeploying(machine) }),
      ),
      settingsSection(active?.settings),
      kept.length > 0 && [h("h3", "", "Kept states"), keptTable(kept)],
      modules && [
        h("h3", "", "Modules in the cluster"),
        table(
          "Modules",
          ["Name", "Module", "#Size", ""],
          modules.map((module) => moduleRow(machine, module)),
        ),
      ],
    ];
  });
}
