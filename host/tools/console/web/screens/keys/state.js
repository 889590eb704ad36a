// What the parts of the screen of keys share.

import { lacksMajority } from "../../lib/api.js";
import { readable, shown, toText } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { go, route } from "../../lib/route.js";
import { button, distinct, problem } from "../../ui/parts.js";

/** Bytes of a value that a list shows. */
export const PREVIEW = 48;

/**
 * Fires `write` after a write of this page, `seen` when keys may have changed, `choice` when another key is chosen, and
 * `read` with the chosen key whenever that is read.
 */
export const changes = new EventTarget();

export function noteWrite() {
  changes.dispatchEvent(new Event("write"));
  changes.dispatchEvent(new Event("seen"));
}

export const isStale = () => Boolean(route().query.stale);

/**
 * The present place with some parameters changed.
 * @param {Query} changed @returns {Query}
 */
export function here(changed) {
  const { prefix, search, in: within, key, tab, stale } = route().query;
  return { prefix: prefix || undefined, search: search || undefined, in: within, key, tab, stale, ...changed };
}

/**
 * The error of a read, with the way around it if there is one.
 * @param {unknown} error @param {() => unknown} again
 */
export function readProblem(error, again) {
  const offer =
    lacksMajority(error) && !isStale() && button("Show stale data", () => go("keys", here({ stale: true })));
  return problem(error, offer, button("Try again", again));
}

/** @typedef {({ key: Bytes } | undefined)[]} Neighbours */

/** @param {Bytes} key @param {Bytes} prefix @param {Neighbours} neighbours */
export function nameIn(key, prefix, neighbours, kind = "name") {
  const others = neighbours.map((row) => row && shown(row.key.slice(prefix.length)));
  return distinct(shown(key.slice(prefix.length)), others, kind);
}

/**
 * A key in a list, without the prefix that all of them have.
 * @param {Entry} entry @param {Bytes} prefix @param {Neighbours} neighbours
 */
export const keyRow = ({ key, value, size }, prefix, neighbours) => [
  key === prefix ? h("span", "name", h("em", "", "(the folder's own key)")) : nameIn(key, prefix, neighbours),
  h(
    "span",
    "preview",
    (toText(value) ?? readable(value.slice(0, PREVIEW))).slice(0, 4 * PREVIEW).replace(/\s+/g, " "),
    size > value.length && "…",
  ),
];
