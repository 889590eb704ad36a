// The origins whose pages may call a service.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { wordsOf } from "../../lib/formats.js";
import { forRoot } from "../../lib/rights.js";
import { asCommand, button, empty, forbidden, table } from "../../ui/parts.js";
import { askVersioned, followingVersioned } from "../../ui/versioned.js";

/** @typedef {import("../../ui/versioned.js").Versioned<string[]>} Seen */

/** @param {string} machine @param {Seen} seen */
const edit = (machine, seen) =>
  askVersioned(seen, {
    title: `Origins of ${machine}`,
    fields: (origins) => [
      {
        name: "origins",
        label: "Origins",
        type: "textarea",
        value: origins.join("\n"),
        separator: "\n",
        hint: "One on each line, such as https://notes.example.com or http://localhost:*. Leave it empty for none.",
      },
    ],
    basis: (origins) => origins,
    calls: (values) => [calls.setOrigins(machine, wordsOf(values.origins))],
    submit: "Save origins",
    done: () => "The origins are saved.",
  });

/** @param {string} machine */
export function originsTab(machine) {
  /** @param {Seen} seen */
  const draw = (seen) => {
    const rows = seen.data.map((origin) => [h("code", "", origin)]);
    return [
      h(
        "div",
        "bar spread",
        h("p", "hint", "Pages of these origins can call the functions that the service has opened."),
        button("Edit origins", () => edit(machine, seen)),
      ),
      rows.length ? [table("Origins", ["Origin"], rows), asCommand(calls.origins(machine))] : empty("No origins yet"),
    ];
  };
  const lacks = forRoot();
  if (lacks) return forbidden(lacks, "see the origins");
  return followingVersioned((signal) => send(calls.origins(machine), { signal }), draw);
}
