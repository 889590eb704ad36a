// The plan of a return to the rollback state.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { counted } from "../../lib/formats.js";
import { notice } from "../../ui/parts.js";

/**
 * @param {string} machine
 * @returns {Promise<Child>}
 */
export async function planOfPrevious(machine) {
  try {
    /** @type {{ dropped_commands: number, effects: string[], warnings: string[] }} */
    const plan = await send(calls.previousPlan(machine));
    const lines = [`discards ${counted(plan.dropped_commands, "command")}`, ...plan.effects];
    const items = lines.map((it) => h("li", "", it));
    return [
      h("section", { class: "plan", "aria-label": "Plan" }, h("h3", "", "Plan"), h("ul", "", items)),
      plan.warnings.map((it) => notice("warn", it)),
    ];
  } catch (error) {
    // Going back is the emergency exit, so it must work without a plan.
    const risk = "There is no plan. Timers may run again, and messages may be delivered again: ";
    return notice("warn", h("strong", "", risk), Object(error).message);
  }
}
