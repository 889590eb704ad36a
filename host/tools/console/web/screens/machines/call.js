// Sends a command or a query: by a form if the module has tables, or else in its own encoding.

import { fromText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { parseHex } from "../../lib/formats.js";
import { forCalls, forFunction } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { input } from "../../ui/form.js";
import { forbidden, notice } from "../../ui/parts.js";
import { functions } from "./functions.js";
import { sender } from "./sender.js";

/** @param {string} machine */
function form(machine) {
  const fields = [
    h(
      "div",
      "bar",
      input({
        name: "kind",
        label: "Kind",
        options: [
          ["query", "Query: changes nothing"],
          ["command", "Command: changes the state"],
        ],
      }),
      input({
        name: "encoding",
        label: "Written as",
        options: [
          ["text", "Text"],
          ["hex", "Hex"],
        ],
      }),
    ),
    input({
      name: "body",
      label: "Message",
      type: "textarea",
      required: true,
      isData: true,
      hint: "In the encoding of the module, often JSON.",
    }),
  ];
  return sender(machine, fields, ({ kind, encoding, body }) =>
    (kind === "command" ? calls.command : calls.query)(machine, encoding === "hex" ? parseHex(body) : fromText(body)),
  );
}

/** @param {string} machine @param {Kind} kind */
export function callTab(machine, { isStore, hasTables }) {
  if (hasTables && !forFunction(machine)) return functions(machine);
  const lacks = forCalls(machine, isStore);
  if (lacks) return forbidden(lacks, `call ${machine}`);
  const keys = h("a", { href: link("keys") }, "Keys");
  const easier = notice(
    "plain",
    "This is the key-value store, whose messages are protobuf. ",
    keys,
    " is the easier way.",
  );
  return h("div", "stack", isStore && machine === "main" && easier, form(machine));
}
