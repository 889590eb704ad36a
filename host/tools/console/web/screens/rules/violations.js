// The existing keys that a rule would refuse.

import { send } from "../../lib/api.js";
import { folderOf, keyOf, shown } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h } from "../../lib/dom.js";
import { counted, digits } from "../../lib/formats.js";
import { forKey } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { open, tell } from "../../ui/dialog.js";
import { asCommand, button, loading, notice, problem, table } from "../../ui/parts.js";

/** @param {Violations["keys"][0]} violation */
function row(violation) {
  const key = keyOf(violation);
  const [name, href] = [h("code", "", shown(key)), link("keys", { prefix: folderOf(key), key })];
  return [forKey(key, "read") ? name : h("a", { href }, name), h("p", "written", violation.message)];
}

/** @param {Violations} found */
const listed = ({ count, keys }) => [
  keys.length > 0 && table("Violations", ["Key", "Refusal"], keys.map(row)),
  count > keys.length && h("p", "hint", `and ${digits(count - keys.length)} more`),
];

/** @param {Violations} found */
function report(found) {
  const { checked, complete, count, failure } = found;
  return [
    h("p", "", `${counted(checked, "key")} checked, ${counted(count, "violation")}.`),
    failure
      ? notice("bad", `The other keys were not checked, because the rule has failed ${failure}`)
      : !complete && notice("warn", "The other keys were not checked in time."),
    listed(found),
  ];
}

/**
 * The node reads every key below the prefix for this, so it does not follow the cluster.
 * @param {string} name
 */
export function showViolations(name) {
  /** @param {() => void} close @param {AbortSignal} signal */
  const build = (close, signal) => {
    const content = h("div", "stack", loading("Checking the existing keys"));
    send(calls.violations(name), { signal })
      .then(report, problem)
      .then((result) => fill(content, result));
    return [content, asCommand(calls.violations(name)), h("div", "buttons", button("Close", close))];
  };
  open(`Violations of ${name}`, build, { kind: "wide" });
}

/** @param {string} name @param {Violations} found */
export function showDryRun(name, found) {
  const tried = `${digits(found.count)} of the ${counted(found.checked, "existing key")} that were tried`;
  tell(`Existing keys violate ${name}`, notice("warn", `The rule would refuse ${tried}. They stay.`), listed(found));
}
