// The origins whose pages may call a service.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h, view } from "../../lib/dom.js";
import { wordsOf } from "../../lib/formats.js";
import { forRoot } from "../../lib/rights.js";
import { ask } from "../../ui/dialog.js";
import { asCommand, button, empty, forbidden, loadInto, table } from "../../ui/parts.js";

/** @param {string} machine @param {string[]} origins @param {() => Promise<void>} reload */
const edit = (machine, origins, reload) =>
  ask({
    title: `Origins of ${machine}`,
    fields: [
      {
        name: "origins",
        label: "Origins",
        type: "textarea",
        value: origins.join("\n"),
        hint: "One on each line, such as https://notes.example.com or http://localhost:*. Leave it empty for none.",
      },
    ],
    calls: (values) => [calls.setOrigins(machine, wordsOf(values.origins))],
    submit: "Save origins",
    done: () => reload().then(() => "The origins are saved."),
  });

/** @param {string} machine */
export const originsTab = (machine) =>
  view("", (signal) => {
    const lacks = forRoot();
    if (lacks) return forbidden(lacks, "see the origins");
    const content = h("div", "stack");
    /** @type {() => Promise<void>} */
    const reload = loadInto(content, signal, async () => {
      /** @type {string[]} */
      const origins = await send(calls.origins(machine), { signal });
      const rows = origins.map((it) => [h("code", "", it)]);
      return [
        h(
          "div",
          "bar spread",
          h("p", "hint", "Pages of these origins can call the functions that the service has opened."),
          button("Edit origins", () => edit(machine, origins, reload)),
        ),
        rows.length ? [table("Origins", ["Origin"], rows), asCommand(calls.origins(machine))] : empty("No origins yet"),
      ];
    });
    return content;
  });
