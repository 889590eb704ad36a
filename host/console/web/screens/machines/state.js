// The raw pairs of a stored machine, a page at a time.

import { send } from "../../lib/api.js";
import { entryOf, fromText, shown } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h, view } from "../../lib/dom.js";
import { size } from "../../lib/formats.js";
import { forRoot } from "../../lib/rights.js";
import { asCommand, button, empty, forbidden, input, loadInto, table, valuesOf } from "../../ui/parts.js";

/** @param {Entry} pair */
const row = (pair) => [
  h("code", "", shown(pair.key)),
  h("code", "", shown(pair.value), pair.size > pair.value.length && "…"),
  size(pair.size),
];

/** @param {string} machine */
export const stateTab = (machine) =>
  view("stack", (signal) => {
    const lacks = forRoot();
    if (lacks) return forbidden(lacks, `read the pairs of ${machine}`);
    const content = h("div", "stack");
    let prefix = "";
    /**
     * The last key of each page before this one.
     * @type {Bytes[]}
     */
    let trail = [];
    /** @param {Bytes[]} next */
    const turn = (next) => {
      trail = next;
      reload();
    };
    const reload = loadInto(content, signal, async () => {
      /** @type {Overview} */
      const { active } = await send(calls.overview(machine), { signal });
      form.hidden = !active?.stored;
      if (form.hidden)
        return empty("This state is in the module's memory", h("p", "", "Only its queries can read it."));
      const call = calls.pairs(machine, prefix, trail[trail.length - 1]);
      /** @type {{ items: Item[], more: boolean }} */
      const { items, more } = await send(call, { signal });
      const pairs = items.map(entryOf);
      return [
        pairs.length ? table("Pairs", ["Key", "Value", "#Size"], pairs.map(row)) : empty("There are no such pairs"),
        h(
          "div",
          "bar",
          trail.length > 0 && button("Previous page", () => turn(trail.slice(0, -1))),
          more && button("Next page", () => turn([...trail, pairs[pairs.length - 1].key])),
        ),
        asCommand(call),
      ];
    });
    /** @param {Event} event */
    const submit = (event) => {
      event.preventDefault();
      prefix = fromText(valuesOf(form).prefix);
      turn([]);
    };
    const form = h(
      "form",
      { submit, hidden: true },
      input({
        name: "prefix",
        label: "Keys that begin with",
        hint: "As the module has written them. Enter shows them.",
      }),
    );
    return [form, content];
  });
