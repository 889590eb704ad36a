// What the dialogs for switches share: the names of modules, and the message afterwards.

import { h } from "../../lib/dom.js";
import { counted } from "../../lib/formats.js";
import { look } from "../../lib/monitor.js";
import { tell } from "../../ui/dialog.js";
import { notice } from "../../ui/parts.js";

/** @param {Module} module */
export const moduleName = ({ description }) =>
  description ? `${description.name} ${description.version}` : "not compiled yet";

/**
 * The name of a module that is or was active. Two builds can have the same name and version, and then get their ids.
 * @param {Activation[]} activations @param {string} module
 */
export function activationName(activations, module) {
  const [own, id] = [activations.find((known) => known.module === module), module.slice(0, 12)];
  if (!own) return `the module ${id}`;
  const isAlike = activations.some(
    (other) => other.module !== module && other.name === own.name && other.version === own.version,
  );
  return `${own.name} ${own.version}${isAlike ? ` (${id})` : ""}`;
}

/** @param {{ protocols: string[] } | null} description */
export const isStore = (description) => description?.protocols.includes("rkv:kv@2") ?? false;

/** @param {Module} module */
export const isRule = ({ description }) => description?.protocols.includes("rkv:rule@1") ?? false;

/** @param {string} id */
export const shortId = (id) => h("code", { title: id }, id.slice(0, 12));

/** @param {KeptState | undefined} kept */
export const whereKept = (kept) => (kept ? ` Its earlier state is under Kept states, with the id ${kept.id}.` : "");

/**
 * What to tell after a switch.
 * @param {string} name @param {Switched} switched
 */
export async function afterSwitch(name, { changed, dropped_commands: dropped, kept, warnings = [] }) {
  await look();
  const title = changed ? `${name} is active` : "Nothing was changed";
  const notices = warnings.map((warning) => notice("warn", warning));
  if (notices.length) tell(title, notices);
  return `${title}.${dropped ? ` ${counted(dropped, "command")} dropped.` : ""}${whereKept(kept)}`;
}
