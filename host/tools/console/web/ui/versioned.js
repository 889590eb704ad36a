// Users, roles, tokens, issuers and origins have one revision. A change names the one at which its data was read.

import { ApiError, send } from "../lib/api.js";
import { fromText } from "../lib/bytes.js";
import * as calls from "../lib/calls.js";
import { h } from "../lib/dom.js";
import { ask } from "./ask.js";
import { setValues, valuesOf } from "./form.js";
import { following } from "./live.js";
import { diffView } from "./value.js";

/** How often a read or a change is repeated while others change the revision. */
const ATTEMPTS = 3;

/** @template T @typedef {{ revision: number, data: T, read: (signal?: AbortSignal) => Promise<T> }} Versioned */

/**
 * The data is never older than the revision, so a race can only cause a needless refusal.
 * @template T
 * @param {Versioned<T>["read"]} read @param {AbortSignal} [signal] @returns {Promise<Versioned<T>>}
 */
export async function readVersioned(read, signal) {
  let { revision } = await send(calls.auth(), { signal });
  for (let attempt = 1; ; attempt++) {
    const data = await read(signal);
    const after = (await send(calls.auth(), { signal })).revision;
    if (after === revision || attempt === ATTEMPTS) return { revision, data, read };
    revision = after;
  }
}

/** @template T @param {Versioned<T>["read"]} read @param {(seen: Versioned<T>) => Child} draw */
export const followingVersioned = (read, draw) => following((signal) => readVersioned(read, signal), draw);

/**
 * The user's text on top of another change. In a list, the items that either side has added or removed count.
 * @param {Field} theirs @param {string} base @param {string} mine
 */
function merged({ value = "", separator }, base, mine) {
  if (mine === base) return value;
  if (!separator || value === base) return mine;
  const [before, own, other] = [base, mine, value].map((text) =>
    text.split(separator.trim() || separator).flatMap((item) => item.trim() || []),
  );
  const kept = other.filter((item) => own.includes(item) || !before.includes(item));
  return [...new Set([...kept, ...own.filter((item) => !before.includes(item))])].join(separator);
}

/** @param {HTMLFormElement} form @param {Field[]} before @param {Field[]} now */
function rebase(form, before, now) {
  const values = valuesOf(form);
  for (const field of now.filter(({ value, options }) => value !== undefined && !options)) {
    const base = before.find(({ name }) => name === field.name)?.value ?? "";
    setValues(form, { [field.name]: merged(field, base, values[field.name] ?? "") });
  }
  form.dispatchEvent(new Event("input"));
}

/**
 * `basis` is the part of the data that the user's decision rests on. A change of anything else does not stop it.
 * `readsFirst` is for a basis that can change without a new revision, as a token can.
 * @template T
 * @typedef {Omit<import("./ask.js").Action, "calls" | "fields"> & {
 *   fields?: (data: T) => Field[], calls: (values: Values, data: T) => Call[], basis?: (data: T, values: Values) => unknown,
 *   readsFirst?: boolean
 * }} Change
 */

/**
 * As `ask`. If the basis has changed meanwhile, nothing is sent again until the user has seen how.
 * @template T
 * @param {Versioned<T>} seen @param {Change<T>} change
 */
export function askVersioned(seen, { basis, fields, readsFirst, ...change }) {
  let known = seen;
  /** @type {Child} */
  let difference = null;
  /** @param {Call} call @param {Values} values @returns {Promise<unknown>} */
  const sendChecked = async (call, values, attempt = 1) => {
    /** @param {Versioned<T>} version */
    const basisOf = ({ data }) => JSON.stringify(basis?.(data, values), null, 2) ?? "";
    const isStale = readsFirst && basisOf(await readVersioned(seen.read)) !== basisOf(known);
    try {
      if (!isStale) return await send(call);
    } catch (error) {
      if (!(error instanceof ApiError && error.status === 412)) throw error;
    }
    const before = known;
    known = await readVersioned(seen.read);
    const [old, now] = [before, known].map(basisOf);
    if (basis && old === now && attempt < ATTEMPTS)
      return sendChecked(Object.assign(call, { revision: known.revision }), values, attempt + 1);
    difference = old !== now && [h("h3", "", "Changed meanwhile"), diffView(fromText(old), fromText(now))];
    rebase(form, fields?.(before.data) ?? [], fields?.(known.data) ?? []);
    const cause = call.inDoubt
      ? "This has changed meanwhile, perhaps by your first attempt."
      : `Nothing was changed: somebody has changed ${difference ? "this" : "users, roles or issuers"} meanwhile.`;
    throw new Error(`${cause} Check the form, and confirm again if you still want it.`);
  };
  const form = ask({
    ...change,
    fields: fields?.(seen.data),
    preview: () => difference,
    calls(values) {
      // The first call changes the revision. Those after it only add to what it has made.
      const [first, ...rest] = change.calls(values, known.data);
      return [{ ...first, revision: known.revision }, ...rest];
    },
    send: sendChecked,
  });
}
