// The dialogs that add, change, roll back and remove a rule.

import { send } from "../../lib/api.js";
import { shownName } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { parseName, parsePrefix } from "../../lib/exact.js";
import { forRulesOf } from "../../lib/rights.js";
import { go } from "../../lib/route.js";
import { session } from "../../lib/session.js";
import { ask } from "../../ui/ask.js";
import { valuesOf } from "../../ui/form.js";
import { notice } from "../../ui/parts.js";
import { editsOf, fieldIn, MESSAGE, MODULE_ID, offerUpload, parseModuleId, READY, settingFields } from "./fields.js";
import { showDryRun } from "./violations.js";

/** The choice of a module that is no ready rule. */
const UPLOADED = "uploaded";

/** @param {string} name @param {AbortSignal} [signal] @returns {Promise<Rule | null>} */
export const readRule = (name, signal) =>
  send(calls.rule(name), { signal }).catch((error) => {
    if (error.code !== "no_such_rule") throw error;
    return null;
  });

/**
 * The API has no precondition for a rule, so this looks first. After an unknown outcome, the change may be the user's own.
 * @param {string} name @param {Rule | null} seen @returns {(call: Call) => Promise<RuleOutcome>}
 */
const sendIfStill = (name, seen) => async (call) => {
  if (call.inDoubt || (await readRule(name))?.since === seen?.since) return send(call);
  throw new Error(
    seen
      ? `Nothing was changed: somebody has changed ${name} meanwhile. Close this, and look at it again.`
      : `Nothing was changed: a rule with the name ${name} exists already.`,
  );
};

/** @param {RuleOutcome} outcome */
function afterSwitch({ changed, rule, dry_run: tried }) {
  if (!changed) return "Nothing was changed, because the rule is as requested already.";
  if (!rule) return "The rule is removed.";
  if (tried?.count) showDryRun(rule.name, tried);
  const state = rule.state === "failed" ? "has failed" : `is ${rule.state}`;
  return `The rule ${rule.name} ${state}${rule.warn ? ", and only warns" : ""}.`;
}

/** @param {string} module */
const fieldsOf = (module) => [...(module === UPLOADED ? [MODULE_ID] : []), ...settingFields(module)];

/** @param {Values} values */
function adding(values) {
  const { name, module, prefix, warn, message } = values;
  const lacks = forRulesOf(parsePrefix(prefix));
  if (lacks) throw new Error(`That needs ${lacks}.`);
  return calls.addRule(parseName(name), {
    module: module === UPLOADED ? parseModuleId(values[MODULE_ID.name]) : module,
    prefix,
    edits: editsOf(settingFields(module), values),
    warn: Boolean(warn),
    message,
  });
}

export function add() {
  /** @type {[string, string][]} */
  const options = [...READY].map(([name, { purpose }]) => [name, `${name}: ${purpose}`]);
  options.push([UPLOADED, "A module of your own"]);
  const granted = forRulesOf("") ? (session.me?.rule_prefixes ?? []) : [];
  const prefixHint = granted.length
    ? `You may have rules below ${granted.map(shownName).join(" and ")}.`
    : "Such as shop/. Leave it empty for all keys.";
  const form = ask({
    title: "Add a rule",
    content: h("p", "", "It judges each change of a key that begins with its prefix, from any client."),
    fields: [
      { name: "name", label: "Name", required: true, hint: "Letters, digits, and - _ ." },
      { name: "prefix", label: "Prefix", value: granted[0], hint: prefixHint },
      { name: "module", label: "Module", options },
      ...options.flatMap(([module]) => fieldsOf(module)),
      { name: "warn", label: "Only warn: count and log instead of refusing", type: "checkbox" },
      MESSAGE,
    ],
    preview: ({ name, prefix }) => name && !prefix && notice("warn", "Without a prefix, it judges all keys."),
    calls: (values) => [adding(values)],
    // The same request replaces a rule that has this name and prefix.
    send: (call, { name }) => sendIfStill(name, null)(call),
    submit: "Add rule",
    done(outcome, { name }) {
      go("rules", { name });
      return afterSwitch(outcome);
    },
  });
  const showChosen = () => {
    const chosen = valuesOf(form).module;
    for (const [module] of options)
      for (const { name } of fieldsOf(module)) fieldIn(form, name).hidden = module !== chosen;
  };
  form.addEventListener("input", showChosen);
  showChosen();
  offerUpload(form);
}

/** @param {Rule} rule */
export function change({ name, module, ready, settings }) {
  const fields = settingFields(ready, settings);
  const form = ask({
    title: `Change the rule ${name}`,
    content: h("p", "", "A field that you empty removes its setting. A rollback returns to the present version."),
    fields: [...(ready ? [] : [{ ...MODULE_ID, value: module }]), ...fields, MESSAGE],
    calls(values) {
      const [edits, id] = [editsOf(fields, values), parseModuleId(values[MODULE_ID.name] ?? module)];
      if (!edits.length && id === module) throw new Error("Change a setting first.");
      return [calls.changeRule(name, { module: id === module ? undefined : id, edits, message: values.message })];
    },
    submit: "Change rule",
    done: afterSwitch,
  });
  if (!ready) offerUpload(form);
}

/** @param {Rule} rule */
export const toggleWarning = ({ name, warn }) =>
  ask({
    title: warn ? `Enforce the rule ${name}` : `Let the rule ${name} only warn`,
    content: h(
      "p",
      "",
      warn
        ? "It refuses the changes that it has only counted so far. Existing keys stay."
        : "It lets every change pass, and counts and logs those that it would refuse.",
    ),
    fields: [MESSAGE],
    calls: ({ message }) => [calls.changeRule(name, { warn: !warn, message })],
    submit: warn ? "Enforce" : "Only warn",
    done: afterSwitch,
  });

/**
 * Any change starts a failed rule again, also one that changes nothing.
 * @param {Rule} rule
 */
export const startAgain = (rule) =>
  ask({
    title: `Start the rule ${rule.name} again`,
    content: h("p", "", "It reads the existing keys again. First correct the key on which it has failed."),
    calls: () => [calls.changeRule(rule.name, { warn: rule.warn, message: rule.message })],
    send: sendIfStill(rule.name, rule),
    submit: "Start again",
    done: afterSwitch,
  });

/** @param {Rule} rule */
export const rollBack = (rule) =>
  ask({
    title: `Roll back the rule ${rule.name}`,
    content: h(
      "p",
      "",
      "It returns to the version from before its last change, and the present version is not kept. Keys and other rules stay as they are.",
    ),
    calls: () => [calls.rollBackRule(rule.name)],
    send: sendIfStill(rule.name, rule),
    submit: "Roll back",
    isDangerous: true,
    done: afterSwitch,
  });

/** @param {string} name */
export const bringBack = (name) =>
  ask({
    title: `Bring back the rule ${name}`,
    content: h("p", "", "It returns as it was before its removal, and reads the existing keys again."),
    calls: () => [calls.rollBackRule(name)],
    send: sendIfStill(name, null),
    submit: "Bring it back",
    done: afterSwitch,
  });

/** @param {Rule} rule */
export const remove = (rule) =>
  ask({
    title: `Remove the rule ${rule.name}`,
    content: h("p", "", "Changes that it would refuse pass from then on. Its keys stay, and you can bring it back."),
    calls: () => [calls.removeRule(rule.name)],
    send: sendIfStill(rule.name, rule),
    submit: "Remove rule",
    isDangerous: true,
    typed: rule.name,
    done: afterSwitch,
  });
