// The requests for rules on keys. `calls.js` exports them with the others.

import { fromText } from "./bytes.js";
import { call, flagIf, patient } from "./call.js";

/** @typedef {[name: string, value: string | null][]} Edits Null removes a setting. */

/** @param {Edits} edits */
const bodyOf = (edits) => (edits.length ? fromText(JSON.stringify(Object.fromEntries(edits))) : undefined);

/**
 * For `rkv`, a value that begins with one `@` names a file.
 * @param {Edits} edits
 */
const assignments = (edits) =>
  edits.flatMap(([name, value]) => (value === null ? [] : `${name}=${value.replace(/^@/, "@@")}`));

export const rules = () => call("GET", ["rules"], {}, ["rule", "ls"]);
/** @param {string} name */
export const rule = (name) => call("GET", ["rules", name], {}, ["rule", "show"], name);
/** @param {string} name */
export const violations = (name) =>
  patient(call("GET", ["rules", name, "violations"], {}, ["rule", "violations"], name));

/**
 * @param {string} name
 * @param {{ module: string, prefix: string, edits: Edits, warn: boolean, message: string }} definition
 * @returns {Call}
 */
export function addRule(name, { module, prefix, edits, warn, message }) {
  const query = {
    module: fromText(module),
    prefix: fromText(prefix),
    warn: warn || undefined,
    message: fromText(message) || undefined,
  };
  const words = [
    ...["rule", "add", `--prefix=${prefix}`],
    ...assignments(edits).map((it) => `--set=${it}`),
    ...flagIf("--warn", warn),
    ...flagIf(`--message=${message}`, message),
  ];
  return patient({ ...call("PUT", ["rules", name], query, words, name, module), body: bodyOf(edits) });
}

/**
 * What is left out stays as it is, except for the message.
 * @param {string} name @param {{ module?: string, edits?: Edits, warn?: boolean, message?: string }} change
 * @returns {Call}
 */
export function changeRule(name, { module = "", edits = [], warn, message = "" }) {
  const query = { module: fromText(module) || undefined, warn, message: fromText(message) || undefined };
  const words = [
    ...["rule", "set", ...flagIf(`--module=${module}`, module)],
    ...edits.flatMap(([setting, value]) => flagIf(`--unset=${setting}`, value === null)),
    ...flagIf(warn ? "--warn" : "--enforce", warn !== undefined),
    ...flagIf(`--message=${message}`, message),
  ];
  return patient({ ...call("PATCH", ["rules", name], query, words, name, ...assignments(edits)), body: bodyOf(edits) });
}

/** @param {string} name */
export const rollBackRule = (name) =>
  patient(call("POST", ["rules", name, "rollback"], {}, ["rule", "rollback"], name));
/** @param {string} name */
export const removeRule = (name) => call("DELETE", ["rules", name], {}, ["rule", "rm"], name);
