// Which right the user lacks for something. The node decides: this only disables what it would refuse.

import { either, keyOf, prefixEnd, shown, shownName } from "./bytes.js";
import { session } from "./session.js";

/** @typedef {"read" | "write"} Access */

/** @param {Permission} permission */
const endOf = (permission) => either(permission.range_end, permission.range_end_base64);

/** Behind every key: a byte is at most 255. */
const LAST = "\u0100";

/** @param {Bytes} key @param {Bytes} end */
const bound = (key, end) => (end === "\0" ? LAST : end || `${key}\0`);

/** @param {Access} access @param {Bytes} key @param {Bytes} end */
function covers(access, key, end) {
  const granted = (session.me?.keys ?? []).filter((it) => it.access.includes(access));
  const ranges = granted.map((it) => [keyOf(it), bound(keyOf(it), endOf(it))]).sort(([a], [b]) => (a < b ? -1 : 1));
  let covered = key;
  for (const [first, last] of ranges) if (first <= covered && last > covered) covered = last;
  return covered >= bound(key, end);
}

/** @param {Access[]} needed @param {(access: Access) => boolean} has @param {string} keys */
function lack(needed, has, keys) {
  const missing = needed.filter((access) => !has(access));
  return missing.length ? `the right to ${missing.join(" and ")} ${keys}` : null;
}

/** @param {Bytes} key @param {Access[]} needed */
export const forKey = (key, ...needed) => lack(needed, (access) => covers(access, key, ""), shown(key));

/** @param {Bytes} prefix @param {Access[]} needed */
export const forPrefix = (prefix, ...needed) =>
  lack(
    needed,
    (access) => covers(access, prefix || "\0", prefixEnd(prefix)),
    prefix ? `${shown(prefix)}*` : "all keys",
  );

export const forAnyWrite = () =>
  session.me?.keys.some((it) => it.access.includes("write")) ? null : "the right to write keys";

/** @param {"call" | "members" | "modules" | "rules"} right */
export const forRight = (right) => (session.me?.rights.includes(right) ? null : `the right ${right}`);

/** @param {string} machine */
export const forDeploying = (machine) => (session.me?.deploys?.includes(machine) ? null : forRight("modules"));

/** The right `modules` includes the right `rules` for all keys. */
const rulePrefixes = () => (forRight("rules") && forRight("modules") ? (session.me?.rule_prefixes ?? []) : [""]);

export const forAnyRules = () => (rulePrefixes().length ? null : "the right rules");

/** @param {string} prefix */
export const forRulesOf = (prefix) =>
  rulePrefixes().some((granted) => prefix.startsWith(granted))
    ? null
    : `the right rules for ${prefix ? shownName(prefix) : "all keys"}`;

export const forRoot = () => (session.me?.root ? null : "the role root");

/**
 * Commands of the store would bypass the rights for keys.
 * @param {string} machine @param {boolean} isStore
 */
export function forCalls(machine, isStore) {
  if (machine === "main") return isStore ? forRoot() : forRight("call");
  return session.me?.machines.includes(machine) ? null : forRight("call");
}

/** @param {string} machine */
function forOutboxes(machine) {
  const { root, rights = [], outboxes = [] } = session.me ?? {};
  return root || rights.includes("outbox") || outboxes.includes(machine) ? null : "the right outbox";
}

/**
 * A command or query of a service, or without a name any of them.
 * @param {string} machine @param {string} [name] @param {boolean} isOfOutbox
 */
export function forFunction(machine, name, isOfOutbox = false) {
  /** @param {string} granted */
  const fits = (granted) => (name ? granted === `${machine}/${name}` : granted.startsWith(`${machine}/`));
  if (session.me?.commands?.some(fits) || (!name && !forOutboxes(machine))) return null;
  return isOfOutbox ? forOutboxes(machine) : forCalls(machine, false);
}

/**
 * A range as `rkv role grant` takes it, if it is a key or a prefix.
 * @param {Permission} permission
 */
export function rangeText(permission) {
  const [key, end] = [keyOf(permission), endOf(permission)];
  if (!end) return shown(key);
  if (key === "\0" && end === "\0") return "*";
  return end === prefixEnd(key) ? `${shown(key)}*` : `${shown(key)} .. ${end === "\0" ? "the end" : shown(end)}`;
}
