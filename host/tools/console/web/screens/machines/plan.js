// What a switch of the module will do to the tables of a service.

import { send } from "../../lib/api.js";
import { fromText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { hasTables } from "../../lib/schema.js";
import { badge, notice } from "../../ui/parts.js";

/**
 * Sends `confirm=true`. The leader decides which findings need it.
 * @type {Field}
 */
export const ACCEPT = {
  name: "confirm",
  label: "Accept the findings that need confirmation",
  type: "checkbox",
};

/** @param {Outlook} tables */
export function planView({ changes, effects, way_back: wayBack }) {
  /** @param {boolean} needsConfirmation */
  const texts = (needsConfirmation) =>
    effects.filter((it) => it.needs_confirmation === needsConfirmation).map((it) => it.text);
  const lines = [
    ...texts(true).map((it) => h("li", "", h("strong", "", it), " ", badge("bad", "Needs confirmation"))),
    ...[...texts(false), ...changes].map((it) => h("li", "", it)),
    ...wayBack.map((it) => h("li", "", it, " ", badge("warn", "Way back"))),
  ];
  return h(
    "section",
    { class: "plan", "aria-label": "Plan" },
    h("h3", "", "Plan"),
    lines.length ? h("ul", "", lines) : h("p", "", "No table, field, index or timer changes."),
  );
}

/** @param {Outlook} tables */
export const clientWarnings = ({ warnings }) =>
  warnings.length > 0 &&
  notice(
    "warn",
    h("p", "title", "For clients"),
    h(
      "ul",
      "",
      warnings.map((it) => h("li", "", it)),
    ),
  );

/**
 * The plan as of now, for the dialog of a switch. An earlier dry run may have counted other rows and timers.
 * @param {string} machine @param {Activation | null} active @param {string} module
 * @param {Settings} [settings] In place of the active ones.
 * @returns {Promise<Child>}
 */
export async function planOf(machine, active, module, settings) {
  if (!hasTables(active)) return null;
  const edits = settings && {
    set: Object.entries(settings).map(([name, value]) => fromText(`${name}=${value}`)),
    unset: Object.keys(active?.settings ?? {}).filter((name) => !Object.hasOwn(settings, name)),
  };
  const query = { commands: 0, unchecked: true, ...edits };
  try {
    /** @type {DryRun} */
    const { accepted, reason, tables } = await send(calls.dryRun(machine, module, query));
    return accepted
      ? tables && [planView(tables), clientWarnings(tables)]
      : notice("warn", h("strong", "", "It does not take over the present state: "), reason);
  } catch (error) {
    // A switch can work where a dry run fails, as on a quarantined node.
    return notice("warn", h("strong", "", "There is no plan: "), Object(error).message);
  }
}
