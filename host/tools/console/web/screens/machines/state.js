// The raw pairs of a stored machine, a page at a time.

import { send } from "../../lib/api.js";
import { entryOf, fromText, shown } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h } from "../../lib/dom.js";
import { size } from "../../lib/formats.js";
import { forRoot } from "../../lib/rights.js";
import { input, valuesOf } from "../../ui/form.js";
import { following } from "../../ui/live.js";
import { asCommand, button, empty, forbidden, table } from "../../ui/parts.js";

/** @param {Entry} pair */
const row = (pair) => [
  h("code", "", shown(pair.key)),
  h("code", "", shown(pair.value), pair.size > pair.value.length && "…"),
  size(pair.size),
];

/** @param {string} machine @param {Kind} kind */
export function stateTab(machine, { isStored }) {
  const lacks = forRoot();
  if (lacks) return forbidden(lacks, `read the pairs of ${machine}`);
  if (!isStored) return empty("This state is in the module's memory", h("p", "", "Only its queries can read it."));
  const content = h("div");
  /** @param {Bytes} prefix @param {Bytes[]} trail The last key of each page before this one. */
  const show = (prefix, trail) => {
    const call = calls.pairs(machine, prefix, trail.at(-1));
    /** @param {AbortSignal} signal */
    const read = async (signal) => {
      /** @type {{ items: Item[], more: boolean }} */
      const { items, more } = await send(call, { signal });
      return { pairs: items.map(entryOf), more };
    };
    const page = following(read, ({ pairs, more }) => [
      pairs.length ? table("Pairs", ["Key", "Value", "#Size"], pairs.map(row)) : empty("There are no such pairs"),
      h(
        "div",
        "bar",
        trail.length > 0 && button("Previous page", () => show(prefix, trail.slice(0, -1))),
        more && button("Next page", () => show(prefix, [...trail, pairs[pairs.length - 1].key])),
      ),
    ]);
    fill(content, h("div", "stack", page, asCommand(call)));
  };
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    show(fromText(valuesOf(form).prefix), []);
  };
  const hint = "As the module has written them. Enter shows them.";
  const form = h("form", { submit }, input({ name: "prefix", label: "Keys that begin with", hint }));
  show("", []);
  return h("div", "stack", form, content);
}
