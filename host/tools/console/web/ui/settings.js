// The settings of a rule or a state machine.

import { h } from "../lib/dom.js";
import { table } from "./parts.js";

/** Characters of a value that a list shows. */
const MAX_SHOWN = 40;

/** @param {string} value */
function beginning(value) {
  const line = value.replace(/\s+/g, " ");
  const start = [...line.slice(0, 2 * MAX_SHOWN)].slice(0, MAX_SHOWN).join("");
  return start === line ? line : `${start}…`;
}

/**
 * For a cell of a table.
 * @param {Settings} settings
 */
export const shortSettings = (settings = {}) =>
  Object.entries(settings).map(([name, value]) => h("p", "", h("code", "", `${name}=${beginning(value)}`)));

/**
 * With the whole values, below a heading. Nothing if there are no settings.
 * @param {Settings} settings
 */
export function settingsSection(settings = {}) {
  const rows = Object.entries(settings).map(([name, value]) => [
    h("code", "key", name),
    h("pre", { class: "setting", tabindex: 0 }, value),
  ]);
  return rows.length > 0 && [h("h3", "", "Settings"), table("Settings", ["Name", "Value"], rows)];
}
